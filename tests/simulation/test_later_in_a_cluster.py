"""In a cluster, a schedule and a delayed start survive their owner, and a limit is refused."""

from __future__ import annotations

from datetime import datetime
from functools import partial

import pytest
from nodes import own_schedules

from durable import Context, Limit, ReplayError, function, schedule, workflow
from durable.sim.world import SimWorld
from durable.trials.workloads import make_runner


@workflow("cluster-tick")
async def tick(ctx: Context, at: datetime) -> float:
    return at.timestamp()


@function("cluster-limited", limit=Limit(at_once=1))
async def limited() -> None:
    pass


@workflow("cluster-calls-limited")
async def calls_limited(ctx: Context) -> None:
    await ctx.call(limited)


def test_three_nodes_keep_one_schedule_through_the_death_of_its_owner(monkeypatch: pytest.MonkeyPatch) -> None:
    own_schedules(monkeypatch)
    schedule("often", tick, every=10, missed="all")
    with SimWorld(1, make_node=partial(make_runner, tuning={})) as world:
        world.start_converged(3)
        world.run(30.0)
        [owner] = [name for name in world.machines if world.node(name)._host.engine.tenures.runs("schedule:often")]
        other = next(name for name in world.machines if name != owner)
        node = world.node(other)
        delayed = world.call(other, node.submit(calls_limited, delay=40))
        before = len(world.call(other, node.list(workflow=tick.name)))
        world.crash(owner)
        world.run(60.0)
        times = sorted(float(each.output_json) for each in world.call(other, node.list(workflow=tick.name, status="COMPLETED")))
        assert len(times) >= before + 5 and times == [times[0] + 10 * n for n in range(len(times))]
        assert [each.name for each in world.call(other, node.schedules())] == ["often"]
        with pytest.raises(ReplayError, match="limits need a store in a folder"):
            world.call(other, delayed.result())
        sleep, call = world.call(other, delayed.journal())
        assert call.timestamp - sleep.timestamp >= 39_000
