"""Work that begins later, on every kind of log: delayed starts, schedules, `TryAgain`, limits, and calls that crash."""

from __future__ import annotations

import asyncio

import pytest
from support.memory_nodes import Gate, asynchronous, open_node, own_schedules, reached

from durable import (
    Context,
    Limit,
    RetryPolicy,
    Status,
    TryAgain,
    WorkflowFailed,
    current_call,
    function,
    schedule,
    workflow,
)
from durable.storage import InMemoryStore


@workflow("later-calls")
async def calls(ctx: Context) -> int:
    return await ctx.call("later-body")


@workflow("later-tells-time")
async def tells_time(ctx: Context) -> int:
    return round(ctx.now().timestamp() * 1000)


@asynchronous
async def test_the_code_of_a_delayed_execution_begins_after_the_delay() -> None:
    async with await open_node(park_after=0.0) as runtime:
        handle = await runtime.submit(tells_time, delay=0.05)
        assert await handle >= (await handle.metadata()).created_at + 50
        assert (metadata := await handle.metadata()).begins_at == metadata.created_at + 50


@asynchronous
async def test_a_schedule_runs_ends_and_begins_again(monkeypatch: pytest.MonkeyPatch) -> None:
    gate = Gate()
    function("later-body")(gate.wait)
    own_schedules(monkeypatch)
    schedule("often", calls, every=1)
    async with await open_node(park_after=0.0) as runtime:
        await gate.entered()
        schedule("often", None)
        await reached(runtime.handle("schedule:often"), Status.CANCELLED)
        schedule("often", tells_time, every=3_600)
        while [(each.workflow, each.status) for each in await runtime.schedules()] != [(tells_time.name, Status.WAITING)]:
            await asyncio.sleep(0.01)
        gate.open()
        [run] = await runtime.list(workflow=calls.name)
        assert await runtime.handle(run.workflow_id) == 1


@pytest.mark.parametrize("once", [False, True])
@asynchronous
async def test_try_again_is_not_an_attempt(once: bool) -> None:
    errors = [TryAgain(0), TryAgain(0.01), OSError(), TryAgain(0.01)]

    @function("later-body", retry=RetryPolicy(max_attempts=2, initial_delay=0.001, retry_if=lambda _: True), once=once)
    async def body() -> int:
        if errors:
            raise errors.pop(0)
        return current_call().attempt

    async with await open_node(park_after=0.0) as runtime:
        handle = await runtime.submit(calls)
        assert await handle == 2
        [entry] = await handle.journal()
        assert [(each.attempt, each.error.qualname) for each in entry.attempts] == [(0, "TryAgain"), (1, "OSError")]


@asynchronous
async def test_calls_that_must_not_run_twice_wait_for_a_limit() -> None:
    function("later-body", limit=Limit(at_once=1), once=True)(lambda: 7)
    async with await open_node(park_after=0.0) as runtime:
        assert await asyncio.gather(*[await runtime.submit(calls) for _ in range(4)]) == [7] * 4


@asynchronous
async def test_crashes_are_counted_in_the_store() -> None:
    gate = Gate()
    store = InMemoryStore.open()
    function("later-body", retry=RetryPolicy())(gate.wait)
    for life in (1, 2, 3):
        async with await open_node(store, max_crashes=3, crash_window=600) as runtime:
            await runtime.submit(calls, workflow_id="killer")
            await gate.entered(life)
            left = list(store.scan(b""))
        (store := InMemoryStore.open()).write(left)
    async with await open_node(store, max_crashes=3) as runtime:
        with pytest.raises(WorkflowFailed, match="ProcessDied"):
            await runtime.handle("killer")
