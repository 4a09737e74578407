"""When a saga undoes its steps, to the second, in virtual time. `semantics.test_saga_waits` has the steps in threads."""

import asyncio
from contextlib import suppress
from unittest.mock import Mock

import pytest
from support.memory_nodes import in_virtual_time, open_node

from durable import FunctionTimeout, RetryPolicy, current_call, function, workflow
from durable.storage import InMemoryStore

pytestmark = pytest.mark.usefixtures("own_registrations")
EVENTS = []
LEDGER = {}
"""The JSON that each committed transaction has returned, by its idempotency key."""
LATE_RETRY = RetryPolicy(initial_delay=3600, max_delay=3600)


@function("timeline-note")
async def note(event: str) -> None:
    EVENTS.append(f"{event} {asyncio.get_running_loop().time():.0f}")


@function("timeline-charge")
async def charge(duration_s: int, clean_up_s: int = 0) -> None:
    try:
        await asyncio.sleep(duration_s)
        await note.body("charge")
    except asyncio.CancelledError:
        await asyncio.sleep(clean_up_s)
        raise


@function("timeline-decline")
async def decline(duration_s: int) -> None:
    await asyncio.sleep(duration_s)
    raise LookupError("sold out")


@function("timeline-count-stock")
async def count_stock(duration_s: int) -> None:
    await asyncio.sleep(duration_s)


@function("timeline-withdraw")
async def withdraw(duration_s: int) -> None:
    """A transaction that commits at once, and only once. Its answer is slow."""
    key = current_call().idempotency_key
    if key not in LEDGER:
        LEDGER[key] = b"null"
        await note.body("withdraw")
        await asyncio.sleep(duration_s)


withdraw.look_up_commit = lambda engine, call: LEDGER.get(call.idempotency_key)


@workflow("timeline-charges")
async def charges(ctx, duration_s: int) -> None:
    await ctx.call(charge, duration_s, clean_up_s=3)


async def pay(ctx, saga, *call, **options):
    await ctx.call(*call, **options)
    saga.on_rollback(note, "refund")
    await ctx.call(note, "ship")
    await ctx.receive("never")


async def fail_after(step):
    await step
    raise LookupError("too late")


async def report(ctx, event, step):
    with suppress(LookupError):
        await step
    await ctx.call(note, event)


def withdraw_in_doubt(ctx):
    return ctx.call(withdraw, 20, timeout=2, retry=LATE_RETRY)


def beside_a_failure(failure_s, *call, **options):
    return lambda ctx, saga: asyncio.gather(ctx.call(decline, failure_s), pay(ctx, saga, *call, **options))


async def timeline(block, *actions, before=lambda ctx: None, **config):
    """Run ``block(ctx, saga)`` in a saga, take one action every ten seconds, and return what has happened in which second.

    ``before(ctx)`` starts work that is outside the saga.
    """

    @workflow("timeline-order")
    async def order(ctx) -> None:
        before(ctx)
        async with ctx.saga() as saga:
            saga.on_rollback(note, "undo")
            await block(ctx, saga)

    EVENTS.clear()
    LEDGER.clear()
    asyncio.get_running_loop().set_exception_handler(lambda loop, context: EVENTS.append(context["message"]))
    store = InMemoryStore.open()
    config = {"drain": 5, **config}
    node = await open_node(store, **config)
    await node.submit(order, workflow_id="order")
    for action in actions:
        await asyncio.sleep(10)
        if action == "restart":
            await node.close()
            node = await open_node(store, **config)
        elif action == "send":
            await node.handle("order").send("stop")
        else:
            await getattr(node.handle("order"), action)()
    await asyncio.sleep(100)
    await node.close()
    return ", ".join(EVENTS)


@pytest.mark.parametrize(
    ("timeout", "drain", "events"),
    [
        (60, 5, "charge 20, refund 20, undo 20"),
        (61, 5, "undo 5"),
        (None, 5, "undo 5"),
        (None, 30, "charge 20, refund 20, undo 20"),
        (None, 0, "undo 1"),
    ],
)
@in_virtual_time
async def test_timeout_of_up_to_a_minute_extends_the_wait_beyond_drain(timeout, drain, events):
    assert await timeline(beside_a_failure(0, charge, 20, timeout=timeout), drain=drain) == events


@pytest.mark.parametrize(
    ("failure_s", "charge_s", "actions", "events"),
    [
        (12, 12, [], "charge 12, refund 12, undo 12"),
        (12, 14, ["pause", "resume"], "charge 14, refund 20, undo 20"),
        (12, 14, ["pause", "cancel"], "charge 14, refund 20, undo 20"),
        (14, 12, ["pause", "restart", "resume"], "charge 12, refund 30, undo 30"),
        (8, 12, ["pause", "cancel"], "charge 12, refund 20, undo 20"),
        (8, 12, ["restart"], "charge 12, refund 12, undo 12"),
    ],
)
@in_virtual_time
async def test_step_beside_a_failure_is_refunded_and_nothing_is_shipped(failure_s, charge_s, actions, events):
    assert await timeline(beside_a_failure(failure_s, charge, charge_s), *actions) == events


@pytest.mark.parametrize(
    ("failure_s", "actions", "refund_s"),
    [
        (1, [], 2),
        (12, [], 12),
        (12, ["cancel"], 10),
        (12, ["pause", "resume"], 20),
        (12, ["pause", "restart", "resume"], 42),
        (16, ["restart", "pause", "restart", "resume"], 56),
    ],
)
@in_virtual_time
async def test_transaction_that_has_committed_and_waits_for_its_retry_is_refunded(failure_s, actions, refund_s):
    block = beside_a_failure(failure_s, withdraw, 20, timeout=2, retry=LATE_RETRY)
    assert await timeline(block, *actions) == f"withdraw 0, refund {refund_s}, undo {refund_s}"


@in_virtual_time
async def test_cancel_during_the_wait_lets_a_transaction_answer(monkeypatch, caplog):
    monkeypatch.setattr(withdraw, "look_up_commit", Mock(side_effect=OSError))
    assert await timeline(beside_a_failure(8, withdraw, 12), "cancel") == "withdraw 0, refund 12, undo 12"
    assert "cannot be looked up" not in caplog.text


@pytest.mark.parametrize("actions", [["pause", "resume"], ["pause", "restart", "resume"]])
@in_virtual_time
async def test_transaction_that_times_out_after_its_commit_has_succeeded(actions):
    events = await timeline(lambda ctx, saga: pay(ctx, saga, withdraw, 20, timeout=12), *actions)
    assert events == f"withdraw 0, ship {10 * len(actions)}"


@pytest.mark.parametrize("is_database_down", [False, True])
@in_virtual_time
async def test_log_names_a_transaction_only_if_its_look_up_fails(is_database_down, monkeypatch, caplog):
    monkeypatch.setattr(withdraw, "look_up_commit", Mock(return_value=None, side_effect=OSError if is_database_down else None))
    assert await timeline(lambda ctx, saga: pay(ctx, saga, withdraw, 20), "cancel") == "withdraw 0, undo 10"
    assert ("cannot be looked up" in caplog.text) == is_database_down


@pytest.mark.parametrize("look_up", [None, Mock(return_value=None)], ids=["function", "transaction"])
@pytest.mark.parametrize(("timeout", "events"), [(None, "tidy 10, undo 13"), (8, "tidy 8, undo 11")])
@in_virtual_time
async def test_only_the_compensation_waits_for_an_async_step_to_clean_up(timeout, events, look_up, monkeypatch):
    monkeypatch.setattr(charge, "look_up_commit", look_up)

    async def block(ctx, saga):
        try:
            await ctx.call(charge, 20, clean_up_s=3, timeout=timeout)
        finally:
            await ctx.call(note, "tidy")

    assert await timeline(block, "cancel") == events


@in_virtual_time
async def test_step_that_a_held_failure_abandons_is_cancelled_at_once():
    async def block(ctx, saga):
        ctx.call(charge, 4)
        await ctx.first(step=ctx.call(charge, 3), failure=ctx.call(decline, 1))

    assert await timeline(block) == "charge 4, undo 4"


@in_virtual_time
async def test_held_message_is_received_once():
    async def block(ctx, saga):
        with suppress(LookupError):
            async with ctx.saga():
                ctx.call(charge, 12)
                await ctx.receive("stop")
                raise LookupError("stopped")
        await ctx.receive("stop")
        await ctx.call(note, "second stop")

    assert await timeline(block, "send", "send") == "charge 12, second stop 20"


@in_virtual_time
async def test_branch_cleans_up_during_the_rollback():
    async def branch(ctx):
        try:
            await ctx.call(decline, 3)
        finally:
            await ctx.call(note, "tidy")

    async def block(ctx, saga):
        saga.on_rollback(charge, 4)
        await asyncio.gather(ctx.call(decline, 1), branch(ctx))

    assert await timeline(block) == "tidy 3, charge 7, undo 7"


@in_virtual_time
async def test_inner_saga_does_not_wait_for_a_step_of_the_outer_one():
    async def block(ctx, saga):
        with suppress(FunctionTimeout):
            await ctx.call(charge, 20, clean_up_s=3, timeout=1)
        async with ctx.saga() as inner_saga:
            inner_saga.on_rollback(note, "release")
            await ctx.call(decline, 1)

    assert await timeline(block) == "release 2, undo 4"


@in_virtual_time
async def test_work_that_a_timer_would_cancel_goes_on_if_the_transaction_has_won():
    async def block(ctx, saga):
        work = asyncio.gather(ctx.call(charge, 8), ctx.start(charges, 9))
        withdrawal = ctx.call(withdraw, 20)
        await ctx.first(withdrawal=withdrawal, timer=ctx.sleep(5))
        if withdrawal.cancelled():
            work.cancel()
        await ctx.receive("never")

    assert await timeline(block) == "withdraw 0, charge 8, charge 9"


@in_virtual_time
async def test_saga_keeps_its_slot_while_it_waits_for_a_running_step():
    async def block(ctx, saga):
        ctx.start(charges, 1, detached=True)
        await asyncio.gather(ctx.call(decline, 1), ctx.call(charge, 4))

    assert await timeline(block, max_concurrent_workflows=1) == "charge 4, undo 4, charge 5"


@in_virtual_time
async def test_commit_that_a_wait_has_found_is_refunded_if_a_cancel_ends_a_pause():
    def block(ctx, saga):
        payment = pay(ctx, saga, withdraw, 20, timeout=2, retry=LATE_RETRY)
        return asyncio.gather(payment, ctx.call(decline, 8), ctx.call(charge, 30, timeout=60))

    assert await timeline(block, "pause", "cancel") == "withdraw 0, refund 20, undo 20"


@in_virtual_time
async def test_transaction_that_outlasts_a_close_is_refunded_if_a_result_began_the_rollback():
    def block(ctx, saga):
        return asyncio.gather(pay(ctx, saga, withdraw, 30, timeout=60), fail_after(ctx.call(count_stock, 8)))

    assert (await timeline(block, "restart")).endswith("refund 23, undo 23")


@in_virtual_time
async def test_transaction_whose_retry_has_waited_for_a_slot_is_refunded():
    async def block(ctx, saga):
        ctx.start(charges, 20, detached=True)
        payment = pay(ctx, saga, withdraw, 20, timeout=2, retry=RetryPolicy(initial_delay=10))
        await asyncio.gather(payment, fail_after(ctx.sleep(18)))

    assert await timeline(block, max_concurrent_workflows=1, park_after=60) == "withdraw 0, charge 22, refund 22, undo 22"


@in_virtual_time
async def test_transaction_that_answers_after_a_failure_in_a_pause_is_refunded():
    def block(ctx, saga):
        return ctx.first(payment=pay(ctx, saga, withdraw, 14), failure=ctx.call(decline, 12))

    assert (await timeline(block, "pause", "restart", "resume")).endswith("refund 30, undo 30")


@in_virtual_time
async def test_shielded_step_ends_after_a_cancel_and_is_refunded():
    events = await timeline(lambda ctx, saga: asyncio.shield(pay(ctx, saga, charge, 12)), "cancel")
    assert events == "charge 12, refund 12, undo 12"


@in_virtual_time
async def test_held_cancel_goes_before_an_older_message_that_would_complete_the_saga():
    async def block(ctx, saga):
        await ctx.call(withdraw, 30)
        saga.on_rollback(note, "refund")
        await ctx.receive("stop")

    assert await timeline(block, "send", "cancel") == "withdraw 0, refund 20, undo 20"


@pytest.mark.parametrize(
    ("before", "steps", "events"),
    [
        (lambda ctx: None, lambda ctx: [withdraw_in_doubt(ctx), ctx.call(charge, 14)], "charge 14"),
        (lambda ctx: None, lambda ctx: [ctx.call(withdraw, 1), ctx.call(decline, 12)], "undo 30"),
        (withdraw_in_doubt, lambda ctx: [ctx.call(decline, 12)], "undo 30"),
        (
            lambda ctx: ctx.call(charge, 14),
            lambda ctx: [withdraw_in_doubt(ctx), report(ctx, "declined", ctx.call(decline, 12))],
            "charge 14, declined 42",
        ),
    ],
)
@in_virtual_time
async def test_call_that_ends_in_a_pause_does_not_run_again_after_a_restart(before, steps, events):
    actions = "pause", "restart", "resume"
    assert await timeline(lambda ctx, saga: asyncio.gather(*steps(ctx)), *actions, before=before) == f"withdraw 0, {events}"


@in_virtual_time
async def test_transaction_that_fails_in_a_pause_does_not_run_again_after_a_restart(monkeypatch):
    monkeypatch.setattr(decline, "look_up_commit", Mock(return_value=None))
    assert await timeline(lambda ctx, saga: ctx.call(decline, 12), "pause", "restart", "resume") == "undo 30"


@pytest.mark.parametrize("second_function", [decline, count_stock])
@pytest.mark.parametrize("is_in_saga", [True, False])
@in_virtual_time
async def test_answers_keep_their_order_in_a_pause(second_function, is_in_saga):
    def race(ctx):
        return asyncio.gather(report(ctx, "first", ctx.call(decline, 12)), report(ctx, "second", ctx.call(second_function, 14)))

    if is_in_saga:
        events = await timeline(lambda ctx, saga: race(ctx), "pause", "resume")
    else:
        events = await timeline(lambda ctx, saga: ctx.receive("never"), "pause", "resume", before=race)
    assert events == "first 20, second 20"


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (lambda ctx: ctx.call(count_stock, 9), lambda ctx: ctx.sleep(11)),
        (lambda ctx: ctx.sleep(9), lambda ctx: ctx.call(decline, 11)),
    ],
)
@in_virtual_time
async def test_answers_and_timers_keep_their_order_during_the_wait(first, second):
    async def block(ctx, saga):
        with suppress(LookupError):
            async with ctx.saga():
                reports = asyncio.gather(report(ctx, "first", first(ctx)), report(ctx, "second", second(ctx)))
                await asyncio.gather(ctx.call(decline, 8), ctx.call(charge, 12))
        await reports

    assert await timeline(block) == "charge 12, first 12, second 12"


@in_virtual_time
async def test_result_that_a_held_failure_waits_for_outlasts_a_restart():
    async def block(ctx, saga):
        with suppress(LookupError):
            async with ctx.saga():
                step = ctx.call(charge, 12)
                await ctx.call(decline, 8)
        await step

    assert await timeline(block, "restart") == "charge 12"


@in_virtual_time
async def test_held_timer_wins_its_race_after_a_restart():
    def block(ctx, saga):
        return ctx.first(step=asyncio.shield(ctx.call(charge, 12)), timer=fail_after(ctx.sleep(8)))

    assert await timeline(block, "restart") == "charge 12, undo 12"


@in_virtual_time
async def test_step_is_refunded_while_a_cancelled_child_cleans_up():
    async def block(ctx, saga):
        await ctx.first(child=ctx.start(charges, 20), timer=ctx.sleep(1))
        await beside_a_failure(1, charge, 2)(ctx, saga)

    assert await timeline(block) == "charge 3, refund 4, undo 4"


@in_virtual_time
async def test_log_does_not_name_a_step_that_has_ended_in_a_pause(caplog):
    assert await timeline(lambda ctx, saga: ctx.call(charge, 20, clean_up_s=9, timeout=8), "pause", "resume") == "undo 20"
    assert "still under way" not in caplog.text


@in_virtual_time
async def test_saga_takes_back_the_slot_that_it_has_lent_to_its_children():
    async def block(ctx, saga):
        with suppress(LookupError):
            async with ctx.saga() as inner_saga:
                inner_saga.on_rollback(note, "release")
                await asyncio.gather(ctx.start(charges, 1), ctx.start(charges, 1), ctx.call(decline, 1), ctx.call(count_stock, 2))
        ctx.start(charges, 1, detached=True)
        await ctx.call(charge, 4)

    assert await timeline(block, max_concurrent_workflows=1) == "charge 3, charge 4, release 4, charge 8, charge 9"


@pytest.mark.parametrize("actions", [["pause", "resume"], ["restart"]])
@in_virtual_time
async def test_compensation_registered_before_a_transaction_runs_if_a_branch_ends_in_a_pause_or_a_stop(actions):
    async def block(ctx, saga):
        saga.on_rollback(note, "refund")
        await asyncio.gather(withdraw_in_doubt(ctx), fail_after(ctx.call(count_stock, 12)))

    assert (await timeline(block, *actions)).startswith("withdraw 0, refund")


@pytest.mark.parametrize("is_branch_in_saga", [True, False])
@pytest.mark.parametrize(
    ("timeout", "actions", "refund_s"),
    [
        (2, ["pause", "resume"], 20),
        (2, ["pause", "cancel"], 20),
        (None, ["pause", "resume"], 20),
        (None, ["pause", "restart", "resume"], 30),
        (None, ["restart"], 14),
    ],
)
@in_virtual_time
async def test_transaction_is_refunded_if_a_branch_ends_first_in_a_pause_or_a_stop(timeout, actions, refund_s, is_branch_in_saga):
    outside_calls = []

    def before(ctx):
        outside_calls.append(ctx.call(count_stock, 12))

    def block(ctx, saga):
        branch = fail_after(ctx.call(count_stock, 12) if is_branch_in_saga else outside_calls[-1])
        return asyncio.gather(branch, pay(ctx, saga, withdraw, 14, timeout=timeout, retry=LATE_RETRY))

    assert await timeline(block, *actions, before=before) == f"withdraw 0, refund {refund_s}, undo {refund_s}"


@pytest.mark.parametrize("branch_s", [12, 30])
@in_virtual_time
async def test_log_names_a_transaction_in_doubt_only_if_a_stop_records_another_answer(branch_s, caplog):
    await timeline(lambda ctx, saga: asyncio.gather(withdraw_in_doubt(ctx), ctx.call(count_stock, branch_s)), "restart")
    assert ("'timeline-withdraw' (entry 0) of execution 'order' may have committed" in caplog.text) == (branch_s == 12)


@in_virtual_time
async def test_answers_keep_their_order_around_a_commit_in_a_pause():
    def block(ctx, saga):
        reports = report(ctx, "first", ctx.call(count_stock, 12)), report(ctx, "second", ctx.call(count_stock, 16))
        return asyncio.gather(ctx.call(withdraw, 14), *reports)

    assert await timeline(block, "pause", "resume") == "withdraw 0, first 20, second 20"


@pytest.mark.parametrize(("clean_up_s", "undo_s"), [(4, 13), (60, 16)])
@in_virtual_time
async def test_close_waits_for_the_step_of_a_cancelled_child(clean_up_s, undo_s):
    @workflow("timeline-slow-child")
    async def slow_child(ctx) -> None:
        await ctx.call(charge, 20, clean_up_s=clean_up_s)

    def block(ctx, saga):
        return ctx.first(child=ctx.start(slow_child), failure=ctx.call(decline, 9))

    assert await timeline(block, "restart") == f"undo {undo_s}"
