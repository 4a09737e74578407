"""Events that seldom come in this order: a repeat after the end, a retry beside a retry, a cancel between two runs."""

import asyncio

import pytest
from support.memory_nodes import asynchronous, open_node, reached

from durable import MailRefused, Status, WorkflowCancelled, WorkflowError, WorkflowFailed, function, workflow
from durable.journal.entries import Address, Envelope, EnvelopeKind

broken = set()


@function("rare-step")
async def step(name: str) -> str:
    if name in broken:
        raise ValueError(f"{name} is broken")
    return name


@workflow("rare-box")
async def box(ctx) -> str:
    return await ctx.receive("box", str)


@workflow("rare-child")
async def child(ctx, refunds: bool) -> str:
    try:
        await ctx.call(step, "charge")
    except ValueError:
        if refunds:
            await ctx.call(step, "refund")
        raise
    return await ctx.receive("box", str)


@workflow("rare-parent")
async def parent(ctx, refunds: bool) -> str:
    return await ctx.start(child, refunds, workflow_id="child")


@pytest.fixture(autouse=True)
def _mended():
    broken.clear()


async def failed_family(runtime, *, refunds):
    broken.add("charge")
    handle = await runtime.submit(parent, refunds)
    with pytest.raises(WorkflowFailed):
        await handle
    broken.clear()
    return handle


@asynchronous
async def test_a_retried_parent_waits_for_a_child_that_was_retried_by_hand():
    async with await open_node() as runtime:
        handle = await failed_family(runtime, refunds=False)
        await runtime.handle("child").retry()
        await handle.retry()
        await reached(handle, Status.WAITING)
        await runtime.handle("child").send("box", "hello")
        assert await handle == "hello"


@asynchronous
async def test_retry_of_a_parent_is_refused_with_the_reason_of_its_child():
    async with await open_node() as runtime:
        handle = await failed_family(runtime, refunds=True)
        with pytest.raises(WorkflowError, match=r"'child' did more after the failure \(rare-step\)"):
            await handle.retry()


@asynchronous
async def test_terminating_a_parent_spares_its_detached_child():
    @workflow("rare-two-children")
    async def two_children(ctx) -> None:
        await asyncio.gather(ctx.start(box, workflow_id="detached", detached=True), ctx.start(box, workflow_id="attached"))

    async with await open_node(park_after=0) as runtime:
        handle = await runtime.submit(two_children)
        await reached(handle, Status.WAITING)
        while handle.workflow_id in runtime._engine.live:  # without its code, it must read from its rows what it has started
            await asyncio.sleep(0.001)
        await handle.terminate()
        with pytest.raises(WorkflowCancelled):
            await runtime.handle("attached")
        await runtime.handle("detached").send("box", "still here")
        assert await runtime.handle("detached") == "still here"


@asynchronous
async def test_cancel_for_a_child_spares_an_unrelated_execution_with_that_id():
    async with await open_node() as runtime:
        handle = await runtime.submit(box, workflow_id="taken")
        await runtime._desk.post(Envelope(EnvelopeKind.CANCEL, Address("parent", b"12345678", 0, 0), "taken", 0))
        await handle.send("box", "still here")
        assert await handle == "still here"


@asynchronous
async def test_a_child_that_was_purged_is_not_started_again_by_a_repeated_envelope():
    start = Envelope(EnvelopeKind.START, Address("parent", b"12345678", 0, 0), "child", 1, "rare-box", body_json=b"null")
    async with await open_node() as runtime:
        assert await runtime._desk.post(start) is None
        await runtime.handle("child").send("box", "hello")
        await runtime.handle("child")
        await runtime.handle("child").forget()
        assert await runtime._desk.post(start) is None
        assert not await runtime.list()


@asynchronous
async def test_a_submit_that_joins_a_run_with_a_full_mailbox_is_refused():
    async with await open_node(mailbox_max=1) as runtime:
        await runtime.submit(box, workflow_id="full", send=("other", 1))
        with pytest.raises(MailRefused, match="holds 1 unread"):
            await runtime.submit(box, workflow_id="full", send=("other", 2))


@asynchronous
async def test_a_message_passes_over_a_receive_that_was_given_up():
    @workflow("rare-three-receives")
    async def three_receives(ctx) -> list[str]:
        first, second, third = (asyncio.ensure_future(ctx.receive("box", kind)) for kind in (int, str, str))
        await ctx.receive("go")
        second.cancel()
        return [await third, str(await first)]

    async with await open_node() as runtime:
        handle = await runtime.submit(three_receives)
        for channel, value in (("go", None), ("box", "text"), ("box", 7)):
            await handle.send(channel, value)
        assert await handle == ["text", "7"]


@asynchronous
async def test_an_outcome_for_an_earlier_run_of_the_waiter_is_dropped():
    @workflow("rare-waiter")
    async def waiter(ctx) -> str:
        return await ctx.result_of("other", str)

    async with await open_node() as runtime:
        other = await runtime.submit(box, workflow_id="other")
        handle = await runtime.submit(waiter, workflow_id="waiter")
        await reached(handle, Status.WAITING)
        incarnation = bytes.fromhex((await handle.metadata()).incarnation)
        for run, retries in ((1, 0), (0, 1)):
            target = Address("waiter", incarnation, run, 0)
            sender = Address("other", b"12345678", 0, 0)
            await runtime._desk.post(Envelope(EnvelopeKind.OUTCOME, sender, "waiter", retries, target=target, body_json=b'"stale"'))
        await other.send("box", "current")
        assert await handle == "current"
