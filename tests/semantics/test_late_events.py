"""Events that pile up while an execution cannot run count in the order in which they happened, and a cancel waits for no slot."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest
from support.memory_nodes import asynchronous, open_node, reached, until

from durable import Context, MailRefused, NodeRuntime, WorkflowCancelled, WorkflowError, WorkflowFailed, function, workflow
from durable.client.requests import ReplyTo
from durable.journal.entries import Status
from durable.storage import InMemoryStore
from durable.world import SystemClock

DONE: list[str] = []


@pytest.fixture(autouse=True)
def _nothing_done() -> Iterator[None]:
    yield
    DONE.clear()


class Clock(SystemClock):
    """A clock that a test moves forward."""

    skipped_ms = 0

    def now_ms(self) -> int:
        return super().now_ms() + self.skipped_ms


async def _do(what: str) -> str:
    DONE.append(what)
    if what == "block":
        await asyncio.Event().wait()
    return what


do = function("late-do")(_do)
do_once = function("late-do-once", once=True)(_do)


@workflow("late-does")
async def does(ctx: Context, what: str) -> str:
    return await ctx.call(do_once, what)


@workflow("late-delegates")
async def delegates(ctx: Context, what: str) -> str:
    return await ctx.start(does, what, f"{ctx.workflow_id}/child")


@workflow("late-listens")
async def listens(ctx: Context) -> Any:
    return await ctx.receive("a")


@workflow("late-races")
async def races(ctx: Context) -> str:
    child = ctx.start(listens, workflow_id="child")
    return (await ctx.first(a=ctx.receive("a"), b=ctx.receive("b"), child=child, late=ctx.sleep(3_600))).name


@workflow("late-refunds")
async def refunds(ctx: Context) -> None:
    await ctx.receive("paid")
    try:
        await ctx.call(do, "ship")
    except asyncio.CancelledError:
        await ctx.call(do_once, "refund")
        raise


async def fill(node: NodeRuntime) -> Any:
    hog = await node.submit(does, "block")
    await until(lambda: "block" in DONE)
    return hog


@pytest.mark.parametrize("order", ["a late", "late a", "b a late", "child a late", "a child late", "late child"])
@asynchronous
async def test_the_oldest_event_wins_a_race_that_was_paused_across_a_restart(order: str) -> None:
    store = InMemoryStore.open()
    clock = Clock()
    async with await open_node(store, clock=clock) as node:
        handle = await node.submit(races, workflow_id="race")
        await until(lambda: node._engine.storage.status("child"))
        await handle.pause()
        for event in order.split():
            clock.skipped_ms += 3_600_000 if event == "late" else 60_000
            if event == "child":
                await node.handle("child").send("a")
                await node.handle("child")
            elif event != "late":
                await handle.send(event)
    async with await open_node(store, clock=clock) as node:
        if "child" in order:
            await until(lambda: "race" in node._engine.live and node._engine.live["race"].inbox, "the result came again")
        await node.handle("race").resume()
        assert await node.handle("race") == order.split()[0]


@workflow("late-awaits")
async def awaits(ctx: Context) -> Any:
    return await ctx.start(listens, workflow_id="child")


@asynchronous
async def test_a_result_from_after_the_deadline_loses_even_if_it_arrives_before_the_timer_fires() -> None:
    async with await open_node(clock=(clock := Clock()), park_after=0.0) as node:
        handle = await node.submit(awaits, workflow_id="parent", timeout=3_600)
        while len(await node.list(status=Status.WAITING)) < 2 or node.counts["in_memory"]:  # until both are parked
            await asyncio.sleep(0.001)
        clock.skipped_ms += 7_200_000
        with suppress(MailRefused):  # the timer may be quick after all
            await node.handle("child").send("a")
        with pytest.raises(WorkflowFailed, match="timed out"):
            await handle


@pytest.mark.parametrize("flow", [does, delegates])
@asynchronous
async def test_a_queued_execution_is_cancelled_without_a_slot_and_calls_nothing_until_it_is_retried(flow: Any) -> None:
    async with await open_node(max_concurrent_workflows=1) as node:
        hog = await fill(node)
        handle = await node.submit(flow, "charge")
        await handle.cancel()
        await hog.terminate()
        with pytest.raises(WorkflowCancelled):
            await handle
        assert DONE == ["block"]
        await handle.retry()
        assert await handle == "charge"


@asynchronous
async def test_a_cancel_reaches_the_child_that_holds_the_only_slot() -> None:
    async with await open_node(max_concurrent_workflows=1) as node:
        handle = await node.submit(delegates, "block")
        await until(lambda: DONE)
        await handle.cancel()
        await reached(handle, Status.CANCELLED)


@asynchronous
async def test_a_payment_before_a_cancel_is_refunded_once_a_slot_is_free_even_after_a_restart() -> None:
    store = InMemoryStore.open()
    async with await open_node(store, max_concurrent_workflows=1) as node:
        handle = await node.submit(refunds, workflow_id="order")
        await reached(handle, Status.WAITING)
        await fill(node)
        await handle.send("paid")
        await handle.cancel()
        assert [entry.name for entry in await handle.journal()] == ["paid", do.name, "cancel requested", do_once.name]
    assert DONE == ["block"]
    async with await open_node(store) as node:
        with pytest.raises(WorkflowCancelled):
            await node.handle("order")
    assert DONE == ["block", "refund"]


@workflow("late-holds")
async def holds(ctx: Context, ending: str) -> None:
    question = await ctx.receive_question("q", int)
    if question.value == 2:
        question.reply("answered")
    await ctx.receive("end")
    if ending == "fail":
        raise ValueError(ending)
    ctx.continue_as_new(ending)


@pytest.mark.parametrize("ending", ["continue", "fail"])
@asynchronous
async def test_a_question_that_a_replaced_run_had_received_is_refused(ending: str) -> None:
    async with await open_node(park_after=0.0) as node:
        handle = await node.submit(holds, ending)
        with pytest.raises(TimeoutError):
            await handle.ask("q", 1, key="first", timeout=0)
        await handle.send("end")
        if ending == "fail":
            with suppress(WorkflowFailed):
                await handle
            await handle.retry(from_start=True)
            assert b"ended without replying" in await node._desk.ask(ReplyTo(handle.workflow_id, 0.0, "first"))
        else:
            with pytest.raises(WorkflowError, match="ended without replying"):
                await handle.ask("q", 1, key="first")
        assert await handle.ask("q", 2, key="first" if ending == "fail" else "second") == "answered"


@workflow("late-collects")
async def collects(ctx: Context, earlier: list[int]) -> list[int]:
    got = [*earlier, await ctx.receive("n", int)]
    if not earlier:
        ctx.continue_as_new(got)
    await ctx.receive("go")
    if "mended" not in DONE:
        raise ValueError("broken")
    with suppress(TimeoutError):
        while True:
            got.append(await ctx.receive("n", int, timeout=0))
    return got


@asynchronous
async def test_a_retry_from_the_start_frees_only_the_keys_that_its_run_had_received() -> None:
    async with await open_node() as node:
        handle = await node.submit(collects, [])
        for _ in range(2):
            for number in (1, 2, 3):  # for the earlier run, for this run, and unread
                await handle.send("n", number, key=str(number))
            await handle.send("go", key="go")
            if not DONE:
                with suppress(WorkflowFailed):
                    await handle
                DONE.append("mended")
                await handle.retry(from_start=True)
        assert await handle == [1, 3, 2]
