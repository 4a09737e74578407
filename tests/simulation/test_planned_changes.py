"""No planned change of a healthy cluster interrupts a function that is shorter than ``drain``.

`partitions.test_draining` has the rules for one partition.
"""

import asyncio
from collections import Counter
from functools import partial
from random import Random

import pytest

from durable import Limit, NodeConfig, NodeStorage, current_call, function, workflow
from durable.cluster import ClusterNode
from durable.sim.world import SimWorld

pytestmark = pytest.mark.slow
STARTS = Counter()
"""How often each body has begun, by its idempotency key."""
ENDS = Counter()
LOAD = {"is_on": True}
LIMIT = Limit("planned", at_once=4)


async def work() -> bool:
    key = current_call().idempotency_key
    STARTS[key] += 1
    await asyncio.sleep(Random(key).uniform(0.5, 4.5))
    ENDS[key] += 1
    return LOAD["is_on"]


FUNCTIONS = [
    function(f"planned-{kind}-{once}", once=once, **options)(work)
    for kind, options in {"plain": {}, "routed": {"on": "gpu"}, "limited": {"limit": LIMIT}}.items()
    for once in (False, True)
]


@workflow("planned-load")
async def load(ctx, number: int) -> None:
    while await ctx.call(FUNCTIONS[number % len(FUNCTIONS)]):
        pass


def make_node(world, name, transport, clock, entropy, store, **config):
    ports = {"transport": transport, "clock": clock, "entropy": entropy, "syncer": world.machine(name).process.syncer}
    node_config = NodeConfig(serves=["gpu"] if name in ("node-2", "node-4") else [], **config)
    return ClusterNode(world.config_of(name), NodeStorage.make(store), node_config=node_config, **ports)


def begin_load(world):
    STARTS.clear()
    ENDS.clear()
    LOAD["is_on"] = True
    workflow_ids = [f"load-{number}" for number in range(24)]
    for number, workflow_id in enumerate(workflow_ids):
        world.call("node-1", world.node("node-1").submit(load, number, workflow_id))
    return workflow_ids


def end_load(world, workflow_ids):
    LOAD["is_on"] = False
    for workflow_id in workflow_ids:
        world.call("node-1", world.node("node-1").handle(workflow_id).result(), 300)  # raises after an `OutcomeUnknown`
    assert set(STARTS.values()) == {1}
    assert STARTS == ENDS


def wait_for_exit(world, *names):
    assert world.run_until(lambda: not any(world.machine(name).running for name in names), 60)


@pytest.mark.parametrize("slots", [100, 4])
def test_no_body_runs_twice_at_a_founding_a_restart_a_join_or_a_leave(slots):
    with SimWorld(1, make_node=partial(make_node, max_concurrent_workflows=slots)) as world:
        for name in "node-1", "node-2", "node-3":
            world.start(name)
        world.run(1)
        workflow_ids = begin_load(world)
        world.run(30)
        for name in "node-2", "node-3":  # only the first of these serves the routed calls
            world.stop(name)
            wait_for_exit(world, name)
            world.start(name)
            world.run(25)
        world.start("node-4")
        world.run(35)
        assert world.node("node-4")._host.owned_epoch_by_partition
        world.leave("node-2")
        wait_for_exit(world, "node-2")
        world.run(15)
        end_load(world, workflow_ids)


def test_no_body_runs_twice_if_no_node_can_take_over():
    with SimWorld(1, make_node=make_node, seeds=["node-1"]) as world:
        world.start_converged(1)
        workflow_ids = begin_load(world)
        world.run(5)
        world.stop("node-1")
        wait_for_exit(world, "node-1")
        world.start_converged(2)
        end_load(world, workflow_ids)
