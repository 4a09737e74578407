"""Queues: a limit holds for all workers together, on functions and on whole workflows."""

from __future__ import annotations

import asyncio
import threading
import time
from collections import Counter

import pytest
from support.deployments import PATIENCE_S, Deployment, until

from durable import Context, Limit, Status, TryAgain, WorkflowCancelled, function, workflow


class Counted:
    """A service that counts its callers, and keeps them until it is opened."""

    def __init__(self) -> None:
        self.open = threading.Event()
        self.order: list[int] = []
        self.running = Counter[int]()
        self.peak = Counter[int]()

    async def serve(self, n: int, lane: int = 0) -> None:
        self.order.append(n)
        self.running[lane] += 1
        self.peak |= self.running
        try:
            while not self.open.is_set():
                await asyncio.sleep(0.01)
            await asyncio.sleep(0.02)
        finally:
            self.running[lane] -= 1


def limited(name: str, whole: bool, limit: Limit, lanes: int = 1) -> Counted:
    """Register the workflow ``name``, with the limit on itself or on its one function."""
    service = Counted()

    @function(f"{name}-step", limit=None if whole else limit)
    async def step(n: int) -> None:
        await service.serve(n, n % lanes)

    @workflow(name, limit=limit if whole else None)
    async def flow(ctx: Context, n: int) -> int:
        await ctx.call(step, n)
        return n

    return service


def waiting(store: Deployment, name: str) -> int:
    return sum(one.waits_for_limits == (name,) for one in store.client.list(workflow=name))


WHOLE = pytest.mark.parametrize("whole", [False, True], ids=["function", "workflow"])


@pytest.mark.feature("limits on how many run at once")
@WHOLE
@pytest.mark.parametrize("lanes", [1, 2])
def test_concurrency_limit_holds_per_key_and_waiters_show_the_reason(store: Deployment, whole: bool, lanes: int) -> None:
    name = f"peers-at-once-{whole}-{lanes}"
    service = limited(name, whole, Limit(name, at_once=2, key=lambda n: n % lanes), lanes)
    handles = [store.client.submit(name, n) for n in range(10)]
    until(lambda: len(service.order) == 2 * lanes and waiting(store, name) == 10 - 2 * lanes)
    service.open.set()
    assert [handle.result(PATIENCE_S) for handle in handles] == list(range(10))
    assert service.peak == dict.fromkeys(range(lanes), 2)


@pytest.mark.feature("priorities, for calls and for whole workflows")
@WHOLE
def test_queue_is_served_by_priority_then_age_and_skips_cancelled_waiters(store: Deployment, whole: bool) -> None:
    name = f"peers-priority-{whole}"
    handles = []
    service = limited(name, whole, Limit(name, at_once=1, priority=lambda n: n % 3 == 0))
    for n in range(9):
        handles.append(store.client.submit(name, n))
        until(lambda n=n: service.order and waiting(store, name) == n)
    handles[2].cancel()
    with pytest.raises(WorkflowCancelled):
        handles.pop(2).result(PATIENCE_S)
    service.open.set()
    assert [handle.result(PATIENCE_S) for handle in handles] == [0, 1, 3, 4, 5, 6, 7, 8]
    assert service.order == [0, 3, 6, 1, 4, 5, 7, 8]


@pytest.mark.feature("rate limits")
def test_no_more_calls_begin_in_a_second_than_the_rate_allows(store: Deployment) -> None:
    @function("peers-rate-step", limit=Limit(per_second=4))
    async def step() -> float:
        return time.monotonic()

    @workflow("peers-rate")
    async def flow(ctx: Context) -> float:
        return await ctx.call(step)

    times = sorted(handle.result(PATIENCE_S) for handle in [store.client.submit(flow) for _ in range(8)])
    assert all(later - earlier > 0.99 for earlier, later in zip(times, times[4:], strict=False))


def test_a_sleeping_execution_keeps_its_place_across_a_restart_of_everything(deploy) -> None:
    @workflow("peers-mutex", limit=Limit("peers-mutex", at_once=1))
    async def mutex(ctx: Context) -> None:
        await ctx.receive("leave")

    store = deploy()
    first = store.client.submit(mutex, workflow_id="first")
    until(lambda: first.status() is Status.WAITING)
    store.client.submit(mutex, workflow_id="second").send("leave", None)
    until(lambda: waiting(store, mutex.name) == 1)
    store.restart()
    first = store.client.handle("first")
    second = store.client.handle("second")
    until(lambda: waiting(store, mutex.name) == 1)
    first.send("leave", None)
    second.result(PATIENCE_S)
    assert first.status() is Status.COMPLETED


def test_try_again_holds_back_its_own_function_and_no_other(store: Deployment) -> None:
    name = "peers-polled"
    limit = Limit(name, at_once=1)
    polls = []

    @function(f"{name}-poll", limit=limit)
    async def poll() -> None:
        polls.append("not ready")
        raise TryAgain(3600)

    @function(f"{name}-charge", limit=limit)
    async def charge() -> None:
        pass

    @workflow(name)
    async def flow(ctx: Context, step: str) -> None:
        await ctx.call(f"{name}-{step}")

    watchers = [store.client.submit(name, "poll") for _ in range(3)]
    until(lambda: polls and waiting(store, name) == 2)
    store.client.submit(name, "charge").result(PATIENCE_S)
    assert polls == ["not ready"]
    for watcher in watchers:
        watcher.cancel()
