"""A node that is stopped gives its running functions ``drain`` seconds, and no more."""

from __future__ import annotations

import asyncio
from collections import Counter

import pytest

from durable import Context, NodeConfig, NodeStorage, current_call, function, workflow
from durable.cluster import ClusterNode
from durable.sim.world import SimWorld

BEGUN: Counter[str] = Counter()


@function("sim-stopping")
async def slow() -> None:
    BEGUN[current_call().workflow_id] += 1
    await asyncio.sleep(12)


@workflow("sim-stopping")
async def stopping(ctx: Context) -> None:
    await ctx.call(slow)


@pytest.mark.slow
@pytest.mark.parametrize(("drain", "most_runs"), [(20, 1), (1, 2)])
def test_a_function_runs_again_only_if_it_outlasts_drain(drain: float, most_runs: int) -> None:
    def make_node(world, name, transport, clock, entropy, store):
        ports = {"transport": transport, "clock": clock, "entropy": entropy, "syncer": world.machine(name).process.syncer}
        return ClusterNode(world.config_of(name), NodeStorage.make(store), node_config=NodeConfig(drain=drain), **ports)

    BEGUN.clear()
    with SimWorld(1, make_node=make_node) as world:
        world.start_converged(3)
        world.run(30.0)
        handles = [world.call("node-1", world.node("node-1").submit(stopping, workflow_id=f"job-{number}")) for number in range(12)]
        world.stop("node-2")
        for handle in handles:
            world.call("node-1", handle.result(), 300.0)
    assert max(BEGUN.values()) == most_runs
