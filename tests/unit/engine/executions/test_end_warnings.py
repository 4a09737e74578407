"""The log names a failure that the code never awaits, and a cancel that nobody asked for. A right program stays quiet."""

import asyncio
import logging
from contextlib import suppress

import pytest
from support.memory_nodes import in_virtual_time, open_node

from durable import Status, function, workflow

pytestmark = pytest.mark.usefixtures("own_registrations")


@function("ends-charge")
async def charge(duration_s: float = 0) -> None:
    await asyncio.sleep(duration_s)
    raise ValueError("card declined")


@function("ends-refund")
async def refund() -> None:
    pass


@workflow("ends-child")
async def child(ctx, number: int = 0) -> None:
    await ctx.call(charge)


async def remind(delay_s=0):
    await asyncio.sleep(delay_s)
    raise KeyError("no address")


async def run(code, caplog):
    """Run ``code(ctx)``, followed by three parkings. Return the status, and the warnings that are not a child's own."""

    @workflow("ends-order")
    async def order(ctx) -> None:
        await code(ctx)
        for _ in range(3):
            await ctx.sleep(60)

    async with await open_node() as node:
        handle = await node.submit(order, workflow_id="order")
        await asyncio.sleep(1000)
        return await handle.status(), [message for message in caplog.messages if "is told" not in message]


async def forgets_call(ctx):
    _ = ctx.call(charge)


async def forgets_side_effect(ctx):
    _ = ctx.side_effect("notes", charge.body)


async def forgets_message(ctx):
    ctx.send("nobody", "news")


async def forgets_repeated_child(ctx):
    ctx.start(child, 1, "shared").cancel()
    ctx.start(child, 1, "shared")


async def forgets_task(ctx):
    tasks = {asyncio.create_task(remind())}
    for task in tasks:
        task.add_done_callback(tasks.discard)


async def forgets_gather(ctx):
    asyncio.gather(ctx.call(charge), ctx.call(refund))


async def forgets_kept_gather(ctx):
    both = asyncio.gather(remind(), ctx.call(refund))
    await ctx.sleep(60)
    assert both.done()


async def forgets_task_in_a_cycle(ctx):
    cycle = [asyncio.create_task(ctx.call(charge))]
    cycle.append(cycle)


async def cancels_dead_task(ctx):
    task = asyncio.create_task(remind())
    await ctx.sleep(60)
    task.cancel()


async def handles_only_a_later_failure(ctx):
    _ = ctx.call(charge)
    with suppress(ValueError):
        await ctx.call(charge, 5)


@pytest.mark.parametrize(("code", "words"), [
    (forgets_call, "CALL 'ends-charge' (entry 0), which failed: ValueError: card declined (test_end_warnings.py:"),
    (forgets_side_effect, "SIDE_EFFECT 'notes' (entry 0), which failed: ValueError"),
    (forgets_message, "SEND 'news' (entry 0), which failed: durable.errors.MailRefused"),
    (forgets_repeated_child, "CHILD 'ends-child' (entry 1), which failed: durable.errors.WorkflowAlreadyExists"),
    (forgets_task, "task 'remind', which failed: KeyError: 'no address' (test_end_warnings.py:"),
    (forgets_gather, "gather or other future, which failed: ValueError"),
    (forgets_kept_gather, "gather or other future, which failed: KeyError"),
    (forgets_task_in_a_cycle, "CALL 'ends-charge' (entry 0)"),
    (cancels_dead_task, "task 'remind'"),
    (handles_only_a_later_failure, "CALL 'ends-charge'"),
])  # fmt: skip
@in_virtual_time
async def test_failure_that_is_never_awaited_is_logged_once(code, words, caplog):
    status, [warning] = await run(code, caplog)
    assert status is Status.COMPLETED
    assert f"execution 'order' never awaited its {words}" in warning


async def awaits_at_once(ctx, failing):
    await failing


async def awaits_later(ctx, failing):
    await ctx.sleep(60)
    await failing


async def polls(ctx, failing):
    await ctx.sleep(60)
    assert failing.exception()


async def gathers(ctx, failing):
    await asyncio.gather(failing, ctx.call(charge, 5), remind(7))


async def groups(ctx, failing):
    async def branch():
        await failing

    async with asyncio.TaskGroup() as group:
        group.create_task(branch())
        group.create_task(remind())


async def waits(ctx, failing):
    await asyncio.wait([failing if isinstance(failing, asyncio.Task) else asyncio.create_task(failing)])


async def races(ctx, failing):
    await ctx.first(one=failing, other=remind())


async def loses_a_race(ctx, failing):
    winner = ctx.sleep(1)
    await ctx.sleep(60)
    await ctx.first(winner=winner, loser=failing)


async def takes_the_first(ctx, failing):
    await next(asyncio.as_completed([failing, ctx.call(charge, 5)]))


async def times_out(ctx, failing):
    await asyncio.wait_for(asyncio.shield(failing), 30)


@pytest.mark.parametrize("kind", ["call", "task"])
@pytest.mark.parametrize("handle", [
    awaits_at_once, awaits_later, polls, gathers, groups, waits, races, loses_a_race, takes_the_first, times_out,
])  # fmt: skip
@in_virtual_time
async def test_failure_that_the_code_waits_for_is_not_logged(handle, kind, caplog):
    async def code(ctx):
        with suppress(ValueError, KeyError, ExceptionGroup):
            await handle(ctx, ctx.call(charge) if kind == "call" else asyncio.create_task(remind()))

    assert await run(code, caplog) == (Status.COMPLETED, [])


@pytest.mark.parametrize("begin", [
    lambda ctx: ctx.call(charge, 5), lambda _ctx: asyncio.create_task(remind(5)), lambda ctx: ctx.receive("never", timeout=5),
], ids=["call", "task", "receive"])  # fmt: skip
@in_virtual_time
async def test_shielded_loser_that_fails_later_and_is_awaited_is_not_logged(begin, caplog):
    """Since Python 3.14, a cancelled shield reports such a failure to the loop."""

    async def code(ctx):
        failing = begin(ctx)
        await ctx.first(winner=ctx.sleep(1), loser=asyncio.shield(failing))
        with pytest.raises((ValueError, KeyError, TimeoutError)):
            await failing

    assert await run(code, caplog) == (Status.COMPLETED, [])


@pytest.mark.parametrize(("call_count", "last_lines"), [
    (3, []), (4, ["execution 'order' never awaited 1 more of its operations or tasks, which failed too"]),
    (50, ["execution 'order' never awaited 47 more of its operations or tasks, which failed too"]),
])  # fmt: skip
@in_virtual_time
async def test_three_failures_are_named_and_the_others_counted(call_count, last_lines, caplog):
    async def code(ctx):
        ctx.start(child)  # its failure has its own line, and is not counted
        for _ in range(call_count):
            _ = ctx.call(charge)

    _, warnings = await run(code, caplog)
    assert all("card declined" in warning for warning in warnings[:3])
    assert warnings[3:] == last_lines


@in_virtual_time
async def test_failed_child_has_only_its_own_line(caplog):
    async def code(ctx):
        ctx.start(child)

    assert await run(code, caplog) == (Status.COMPLETED, [])
    assert caplog.text.count("card declined") == 1


@in_virtual_time
async def test_failure_during_a_pause_is_logged_although_only_a_replay_sees_it(caplog):
    @workflow("ends-paused")
    async def order(ctx) -> None:
        _ = ctx.call(charge, 5)
        await ctx.side_effect("slow", lambda: asyncio.sleep(6))

    async with await open_node() as node:
        handle = await node.submit(order)
        await asyncio.sleep(1)
        await handle.pause()
        await asyncio.sleep(60)
        await handle.resume()
        await handle.result()
    assert caplog.text.count("never awaited") == 1


@in_virtual_time
async def test_each_run_logs_its_own_failures(caplog):
    @workflow("ends-endless")
    async def order(ctx, runs_left: int) -> None:
        _ = ctx.call(charge)
        await ctx.sleep(60)
        if runs_left:
            ctx.continue_as_new(runs_left - 1)

    async with await open_node() as node:
        await (await node.submit(order, 2)).result()
    assert caplog.text.count("never awaited") == 3


@pytest.mark.parametrize("is_shielded", [False, True])
@in_virtual_time
async def test_loser_that_is_awaited_again_is_explained_and_the_advice_works(is_shielded, caplog):
    async def code(ctx):
        deadline = ctx.sleep(100)
        for _ in range(2):
            await ctx.first(bid=ctx.sleep(10), end=asyncio.shield(deadline) if is_shielded else deadline)

    status, warnings = await run(code, caplog)
    assert status is (Status.COMPLETED if is_shielded else Status.CANCELLED)
    assert ["although nobody has cancelled it" in warning for warning in warnings] == [True] * (not is_shielded)


@pytest.mark.parametrize("stop", ["cancel", "terminate", "deadline"])
@in_virtual_time
async def test_stop_that_somebody_has_asked_for_is_not_explained(stop, caplog):
    @workflow("ends-waits")
    async def order(ctx) -> None:
        await ctx.receive("never")

    async with await open_node() as node:
        handle = await node.submit(order, timeout=10)
        await asyncio.sleep(5)
        if stop != "deadline":
            await getattr(handle, stop)()
        await asyncio.sleep(60)
        assert (await handle.status()).finished
    assert "nobody has cancelled" not in caplog.text


@in_virtual_time
async def test_finally_block_logs_at_the_end_and_not_at_each_parking(caplog):
    async def code(ctx):
        try:
            await ctx.sleep(60)
            await ctx.sleep(60)
        finally:
            ctx.logger.log(logging.WARNING, "tidies up")

    assert await run(code, caplog) == (Status.COMPLETED, ["[order] tidies up"])
