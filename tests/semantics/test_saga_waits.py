"""A saga lets a real thread end before it undoes its step. `postgres.test_sagas` has the same for transactions."""

from __future__ import annotations

import asyncio
import threading
from contextlib import suppress
from functools import partial

import pytest
from support import skip_marks
from support.memory_nodes import PATIENCE_S, asynchronous, held, open_node, until

from durable import Call, Context, Status, WorkflowCancelled, WorkflowFailed, function, workflow
from durable.storage import InMemoryStore
from durable.testing import check_replay

pytestmark = skip_marks.threads
LEDGER: list[str] = []
MAY_END = threading.Event()


@pytest.fixture(autouse=True)
def _fresh_world():
    global LEDGER, MAY_END
    LEDGER = []
    MAY_END = threading.Event()
    yield
    MAY_END.set()


@function("waits-charge")
def charge() -> str:
    ledger = LEDGER  # the thread may outlast its test
    may_end = MAY_END
    ledger.append("begin")
    may_end.wait()
    ledger.append("charge")
    return "payment"


@function("waits-refund", once=True)
def refund(result: str | None = None) -> None:
    LEDGER.append(f"refund {result}")


@function("waits-note")
def note(event: str) -> None:
    LEDGER.append(event)


@workflow("waits-child")
async def charges(ctx: Context) -> None:
    await ctx.call(charge)


@workflow("waits-order")
async def order(ctx: Context, shape: str) -> None:
    """The message "stop" fails the sibling of the charge, or wins the race against it."""

    async def pay() -> None:
        await saga.call(charge, undo=refund)
        await saga.call(note, "ship", undo=partial(note, "recall"))

    async def fail() -> None:
        await ctx.receive("stop")
        raise LookupError("sold out")

    async with ctx.saga() as saga:
        match shape:
            case "gather":
                await asyncio.gather(pay(), fail())
            case "task group":
                async with asyncio.TaskGroup() as group:
                    group.create_task(pay())
                    group.create_task(fail())
            case "race":
                await ctx.first(payment=saga.call(charge, undo=refund), stop=ctx.receive("stop"))
            case "timeout":
                await saga.call(charge, timeout=0.2, undo=refund)
            case "child":
                await ctx.first(child=saga.start(charges, undo=refund), failure=fail())
            case "last step":
                await saga.call(charge, undo=refund)


async def begun(node, shape):
    handle = await node.submit(order, shape, "order")
    await until(lambda: "begin" in LEDGER)
    return handle


async def saga_is_waiting(handle):
    """Wait until the journal has the sleep with which a saga waits for a step, or the compensation."""
    while not any(charge.name in entry.name or entry.name == refund.name for entry in (await handle.journal())[1:]):
        await asyncio.sleep(0.002)


async def ending(handle):
    with suppress(WorkflowCancelled, WorkflowFailed):
        await handle
    return await handle.status()


@pytest.mark.parametrize("shape", ["gather", "last step"])
@pytest.mark.parametrize("actions", ["cancel", "cancel cancel", "pause cancel"])
@asynchronous
async def test_cancel_returns_at_once_and_the_step_under_way_is_undone(shape, actions):
    async with await open_node() as node:
        handle = await begun(node, shape)
        for action in actions.split():
            await getattr(handle, action)()
        MAY_END.set()
        assert await ending(handle) is Status.CANCELLED
        check_replay(order, await node.export("order"))
    assert LEDGER == ["begin", "charge", "refund payment"]


@pytest.mark.parametrize("shape", ["gather", "task group"])
@pytest.mark.parametrize("is_paused", [False, True])
@asynchronous
async def test_failed_sibling_waits_for_the_step_and_no_further_step_begins(shape, is_paused):
    async with await open_node() as node:
        handle = await begun(node, shape)
        await handle.send("stop")
        await saga_is_waiting(handle)
        if is_paused:
            await handle.pause()
        MAY_END.set()
        await until(lambda: "charge" in LEDGER)
        await handle.resume()
        assert await ending(handle) is Status.FAILED
    assert LEDGER == ["begin", "charge", "refund payment"]


@asynchronous
async def test_loser_of_a_race_is_undone_although_the_saga_succeeds():
    async with await open_node() as node:
        handle = await begun(node, "race")
        await handle.send("stop")
        await saga_is_waiting(handle)
        MAY_END.set()
        assert await ending(handle) is Status.COMPLETED
        check_replay(order, await node.export("order"))
    assert LEDGER == ["begin", "charge", "refund payment"]


@pytest.mark.parametrize("shape", ["timeout", "child"])
@asynchronous
async def test_compensation_does_not_overtake_its_step(shape):
    async with await open_node() as node:
        handle = await begun(node, shape)
        if shape == "child":
            await handle.send("stop")
        await saga_is_waiting(handle)
        asyncio.get_running_loop().call_later(0.05, MAY_END.set)
        assert await ending(handle) is Status.FAILED
    assert LEDGER == ["begin", "charge", "refund None"]


@asynchronous
async def test_terminate_ends_the_wait():
    async with await open_node() as node:
        handle = await begun(node, "last step")
        await handle.cancel()
        await handle.terminate()
        assert await ending(handle) is Status.CANCELLED
    assert LEDGER == ["begin"]


@pytest.mark.parametrize(("shape", "status"), [("gather", Status.FAILED), ("race", Status.COMPLETED)])
@asynchronous
async def test_close_during_the_wait_keeps_the_result(shape, status):
    store = InMemoryStore.open()
    async with await open_node(store, drain=PATIENCE_S) as node:
        handle = await begun(node, shape)
        await handle.send("stop")
        await saga_is_waiting(handle)
        asyncio.get_running_loop().call_later(0.05, MAY_END.set)
    async with await open_node(store) as node:
        assert await ending(node.handle("order")) is status
    assert LEDGER == ["begin", "charge", "refund payment"]


@asynchronous
async def test_compensation_with_once_that_was_waiting_runs_after_a_restart():
    store = InMemoryStore.open()
    async with await open_node(store) as node:
        await saga_is_waiting(await begun(node, "timeout"))
    async with await open_node(store) as node:
        assert await ending(node.handle("order")) is Status.FAILED
    assert LEDGER == ["begin", "refund None"]


@asynchronous
async def test_step_that_ends_before_the_log_has_its_cancel_is_undone():
    log = held()
    async with await open_node(log=log) as node:
        handle = await begun(node, "last step")
        log.hold()
        cancelling = asyncio.create_task(handle.cancel())
        await asyncio.sleep(0.05)
        MAY_END.set()
        await until(lambda: "charge" in LEDGER)
        log.release()
        await cancelling
        assert await ending(handle) is Status.CANCELLED
    assert LEDGER == ["begin", "charge", "refund payment"]


def test_call_takes_cancelled_as_a_keyword():
    assert Call("order", b"", 0, 0, 1, None, print, cancelled=True).cancelled
