"""An execution with a long journal waits in memory, and other processes see the same as if it were parked."""

import asyncio
import threading
from collections import Counter

from support.deployments import PATIENCE_S, until

import durable
from durable import NodeConfig, Status

RUNS = Counter()
MAY_SHIP = threading.Event()


@durable.function("long-waits-ship")
async def ship() -> None:
    await asyncio.to_thread(MAY_SHIP.wait, PATIENCE_S)


@durable.workflow("long-waits-order")
async def order(ctx) -> None:
    RUNS[ctx.workflow_id] += 1
    timers = [ctx.sleep(86_400) for _ in range(1000)]  # each puts the next parking off, so that no test is too slow for it
    await ctx.receive("packed")
    await ctx.call(ship)
    await ctx.receive("approved")
    await ctx.call(ship)
    await ctx.receive("delivered")
    assert not any(timer.done() for timer in timers)


def test_client_finds_the_execution_while_it_waits_and_only_then(deploy):
    RUNS.clear()
    MAY_SHIP.clear()
    store = deploy(NodeConfig(park_after=0.1))

    def listed(status):
        return [found.workflow_id for found in store.client.list(status=status)]

    def is_in_memory():
        engines = [worker._host.engine if store.kind == "cluster" else worker._engine for worker in store.workers]
        return any("order" in engine.live for engine in engines)

    handle = store.client.submit(order, workflow_id="order")
    until(lambda: RUNS["order"] and not is_in_memory())
    handle.send("packed")
    until(lambda: listed(Status.RUNNING))
    MAY_SHIP.set()
    until(lambda: listed(Status.WAITING))
    assert is_in_memory()
    assert not listed(Status.RUNNING)
    MAY_SHIP.clear()
    handle.send("approved")
    until(lambda: listed(Status.RUNNING))
    assert not listed(Status.WAITING)
    MAY_SHIP.set()
    until(lambda: listed(Status.WAITING))
    assert RUNS["order"] == 2
    store.restart()
    handle = store.client.handle("order")
    handle.send("delivered")
    handle.result(PATIENCE_S)
