"""`Saga.call` and `Saga.start`, to the second, in virtual time. `properties.test_saga_plans` disturbs them at random."""

import asyncio
from contextlib import suppress
from functools import partial
from unittest.mock import Mock

import pytest
from support.memory_nodes import in_virtual_time, open_node

from durable import Limit, NotAllowedHere, RetryPolicy, WorkflowError, WorkflowFailed, function, workflow
from durable.display import formatting
from durable.engine.executions import store_requirements
from durable.journal.unawaited_operations import entries_for_display
from durable.storage import InMemoryStore
from durable.testing import crash_everywhere

pytestmark = pytest.mark.usefixtures("own_registrations")
EVENTS = []
CLIENT = object()


def note(event):
    EVENTS.append(f"{event} at {asyncio.get_running_loop().time():.0f}")


@function("steps-book")
async def book(part: str, duration_s: float = 0, overrun_s: float = 0, fails: bool = False) -> str:
    try:
        await asyncio.sleep(duration_s)
    except asyncio.CancelledError:
        if not overrun_s:
            raise
        await asyncio.sleep(overrun_s)  # like a thread
    note(part)
    if fails:
        raise LookupError(part)
    return part.upper()


@function("steps-release")
async def release(part: str, result: str | None = None) -> None:
    note(f"release {part} {result}")


@workflow("steps-child")
async def child(ctx, part: str) -> str:
    try:
        return await ctx.receive("answer", str)
    finally:
        await ctx.call(book, "clean-up", 30)


def order_with(block):
    @workflow("steps-order")
    async def order(ctx) -> None:
        async with ctx.saga() as saga:
            await block(ctx, saga)

    EVENTS.clear()
    return order


async def run(block, actions="cancel", **config):
    """Run ``block(ctx, saga)`` in a saga, take one of the ``actions`` every ten seconds, and return the journal."""
    store = InMemoryStore.open()
    node = await open_node(store, drain=5, **config)
    await node.submit(order_with(block), workflow_id="order")
    for action in actions.split():
        await asyncio.sleep(10)
        if action == "restart":
            await node.close()
            node = await open_node(store, drain=5, **config)
        else:
            await getattr(node.handle("order"), action)()
    async with node:
        await asyncio.sleep(2000)
        assert (await node.handle("order").status()).finished
        return await node.handle("order").journal()


# --- a rollback


@pytest.mark.parametrize(
    ("options", "events"),
    [
        ({"duration_s": 59}, ["car at 59", "release car CAR at 59"]),
        ({"duration_s": 61}, ["release car None at 60"]),
        ({"duration_s": 61, "overrun_s": 500}, ["car at 560", "release car None at 560"]),
        ({"duration_s": 40, "timeout": 30, "retry": RetryPolicy()}, ["release car None at 30"]),
        ({"duration_s": 590, "timeout": 3600}, ["car at 590", "release car CAR at 590"]),
        ({"duration_s": 610, "timeout": 3600}, ["release car None at 600"]),
        ({"duration_s": 160, "overrun_s": 900, "timeout": 100}, ["release car None at 700", "car at 1000"]),
        ({"fails": True, "timeout": 60, "retry": RetryPolicy(initial_delay=50)}, ["car at 0", "release car None at 15"]),
        ({"fails": True}, ["car at 0", "release car None at 0"]),
        ({"fails": True, "retry": RetryPolicy(initial_delay=12, jitter=0)}, ["car at 0", "release car None at 15"]),
    ],
)
@in_virtual_time
async def test_step_under_way_ends_before_it_is_undone(options, events):
    await run(lambda ctx, saga: saga.call(book, "car", undo=release, **options))
    assert events == EVENTS


@in_virtual_time
async def test_slow_step_does_not_delay_the_cancel_of_another():
    def block(ctx, saga):
        return asyncio.gather(saga.call(book, "a", 90, timeout=100, undo=release), saga.call(book, "b", 70, undo=release))

    await run(block)
    assert EVENTS == ["a at 90", "release b None at 90", "release a A at 90"]


@in_virtual_time
async def test_result_that_waits_behind_a_failure_in_a_pause_reaches_its_compensation():
    def block(ctx, saga):
        return asyncio.gather(saga.call(book, "hotel", 22, fails=True, undo=release), saga.call(book, "car", 29, undo=release))

    await run(block, "cancel pause resume")  # the timer that gives the car up is due in second 15, before its result
    assert EVENTS == ["hotel at 22", "car at 29", "release car CAR at 30", "release hotel None at 30"]


UNDOS = {"with result": release, "without result": partial(book, "undo", 0, 0)}


async def forget_step_that_times_out(ctx, saga, undo):
    saga.call(book, "car", 9, timeout=3, undo=undo)
    await ctx.sleep(5)


@function("steps-ask")
async def ask(part: str) -> None:
    await asyncio.wait_for(asyncio.sleep(9), 3)


@function("steps-queue", limit=Limit(at_once=1))
async def book_in_turn(part: str) -> None:
    await asyncio.sleep(12)


LATER = RetryPolicy(initial_delay=50)
UNKNOWN_OUTCOMES = {
    "timeout of its client": lambda ctx, saga, undo: saga.call(ask, "car", undo=undo),
    "timeout before a retry": lambda ctx, saga, undo: saga.call(book, "car", 50, timeout=3, retry=LATER, undo=undo),
    "cancelled child": lambda ctx, saga, undo: saga.start(child, "car", undo=undo),
    "cancelled call": lambda ctx, saga, undo: saga.call(book, "car", 90, undo=undo),
    "timeout": lambda ctx, saga, undo: saga.call(book, "car", 50, timeout=3, undo=undo),
    "body that outlasts its wait": lambda ctx, saga, undo: saga.call(book, "car", 50, 900, timeout=3, undo=undo),
    "timeout that is not awaited": forget_step_that_times_out,
}


@pytest.mark.parametrize("undo", UNDOS.values(), ids=UNDOS)
@pytest.mark.parametrize("step", UNKNOWN_OUTCOMES.values(), ids=UNKNOWN_OUTCOMES)
@in_virtual_time
async def test_log_names_a_step_with_an_unknown_outcome_once(step, undo, caplog):
    await run(lambda ctx, saga: step(ctx, saga, undo))
    warnings = [record.message for record in caplog.records if record.levelname == "WARNING"]
    [line] = [message for message in warnings if "(entry" in message or "never awaited" in message]
    assert "(entry 0)" in line


@in_virtual_time
async def test_log_names_a_step_once_although_its_saga_is_parked_before_the_compensation(caplog):
    await run(lambda ctx, saga: asyncio.gather(saga.call(book, "car", 90, undo=release), saga.start(child, "van", undo=release)))
    assert caplog.text.count("steps-book") == 1


KNOWN_OUTCOMES = {
    "slow": lambda ctx, saga: saga.call(book, "car", 19, timeout=30, undo=release),
    "refused": lambda ctx, saga: saga.call(book, "car", fails=True, undo=release),
    "refused before a retry": lambda ctx, saga: saga.call(book, "car", fails=True, retry=LATER, undo=release),
    "never begun": lambda ctx, saga: asyncio.gather(*(saga.call(book_in_turn, part, undo=release) for part in "abc")),
}


@pytest.mark.parametrize("step", KNOWN_OUTCOMES.values(), ids=KNOWN_OUTCOMES)
@in_virtual_time
async def test_log_does_not_name_a_step_that_has_nothing_under_way(step, caplog):
    await run(step)
    assert "(entry" not in caplog.text


@pytest.mark.parametrize("attempt", [1, 2])
@in_virtual_time
async def test_log_names_a_step_that_a_restart_has_cut_off(attempt, caplog):
    store = InMemoryStore.open()
    options = {"fails": True, "timeout": 30, "retry": RetryPolicy(jitter=0), "undo": UNDOS["without result"]}
    order = order_with(lambda ctx, saga: saga.call(book, "car", 20, **options))
    async with await open_node(store) as node:
        handle = await node.submit(order)
        await asyncio.sleep(1 if attempt == 1 else 25)
        await handle.cancel()
    async with await open_node(store):
        await asyncio.sleep(60)
    assert EVENTS[attempt - 1].startswith("undo")
    assert caplog.text.count("steps-book (entry 0) was cut off") == 1


@in_virtual_time
async def test_journal_says_what_the_sleep_is_for_and_that_it_is_over():
    journal = await run(lambda ctx, saga: saga.call(book, "car", 12, undo=release))
    call, _cancel, sleep, _undo = entries_for_display(journal)
    assert formatting.label(sleep) == "saga waits for steps-book #0 to end"
    assert sleep.completed_at == call.completed_at


@pytest.mark.parametrize("delay_s", [2, 5])
@in_virtual_time
async def test_branch_takes_no_step_during_or_after_the_rollback(delay_s):
    async def late_branch(ctx, saga):
        await ctx.sleep(delay_s)
        await saga.call(book, "late", undo=release)

    async def block(ctx, _):
        with suppress(LookupError):
            async with ctx.saga() as saga:
                await saga.call("steps-book", "car", undo=partial(book, "undo", 3))
                await asyncio.gather(late_branch(ctx, saga), ctx.call(book, "card", 1, fails=True))
        await ctx.sleep(5)

    await run(block)
    assert EVENTS == ["car at 0", "card at 1", "undo at 4"]


@in_virtual_time
async def test_branch_cleans_up_during_the_rollback():
    async def branch(ctx):
        try:
            await ctx.call(book, "van", 3, fails=True)
        finally:
            await ctx.call(book, "clean-up")

    async def block(ctx, saga):
        await saga.call(book, "car", undo=partial(book, "undo", 4))
        await asyncio.gather(ctx.call(book, "card", 1, fails=True), branch(ctx))

    await run(block)
    assert EVENTS == ["car at 0", "card at 1", "van at 3", "clean-up at 3", "undo at 7"]


@in_virtual_time
async def test_saga_does_not_wait_for_a_call_from_outside_its_block():
    async def block(ctx, _):
        letter = ctx.call(book, "letter", 3)
        with suppress(LookupError):
            async with ctx.saga() as saga:
                await saga.call(book, "car", fails=True, undo=release)
        await letter

    await run(block)
    assert EVENTS == ["car at 0", "release car None at 0", "letter at 3"]


@in_virtual_time
async def test_clean_up_follows_the_compensation_of_a_step_that_was_given_up():
    async def block(ctx, saga):
        try:
            async with asyncio.timeout(1):
                await saga.call(book, "car", 9, timeout=30, undo=release)
        finally:
            await ctx.call(book, "clean-up", 7)

    await run(block, "")
    assert EVENTS == ["car at 9", "release car CAR at 9", "clean-up at 16"]


@in_virtual_time
async def test_saga_that_is_entered_again_undoes_no_step_twice():
    async def block(ctx, _):
        saga = ctx.saga()
        for part in "ab":
            with suppress(LookupError):
                async with saga:
                    await saga.call(book, part, fails=True, undo=release)

    await run(block)
    assert EVENTS == ["a at 0", "release a None at 0", "b at 0", "release b None at 0"]


def test_rollback_survives_a_crash_at_every_write():
    def block(ctx, saga):
        return asyncio.gather(saga.call(book, "a", 3, undo=release), saga.call(book, "b", 1, fails=True, undo=release))

    crash_everywhere(order_with(block)).check()


# --- a saga that goes on


@pytest.mark.parametrize(
    ("fallback", "events"),
    [
        (lambda ctx, saga: saga.call(book, "road", 1, undo=release), ["road at 2"]),
        (lambda ctx, saga: ctx.sleep(1), []),
    ],
    ids=["another step", "a pause"],
)
@in_virtual_time
async def test_step_that_is_given_up_for_a_fallback_is_undone(fallback, events):
    async def block(ctx, saga):
        try:
            async with asyncio.timeout(1):
                await saga.call(book, "rail", 7, undo=release)
        except TimeoutError:
            await fallback(ctx, saga)

    await run(block, "")
    assert [*events, "rail at 7", "release rail RAIL at 7"] == EVENTS


@in_virtual_time
async def test_step_whose_error_is_caught_is_left_alone():
    async def block(ctx, saga):
        with suppress(LookupError):
            await saga.call(book, "car", fails=True, undo=release)

    await run(block, "")
    assert EVENTS == ["car at 0"]


@pytest.mark.parametrize(("duration_s", "events"), [(1, ["car at 1"]), (3, ["car at 3", "release car CAR at 3"])])
@in_virtual_time
async def test_step_that_is_never_awaited_stands_only_if_it_has_ended_in_the_block(duration_s, events):
    async def block(ctx, saga):
        saga.call(book, "car", duration_s, undo=release)
        await ctx.sleep(2)

    await run(block, "")
    assert events == EVENTS


# --- transactions


@function("steps-withdraw")
async def withdraw(part: str) -> None:
    """A transaction that commits at once. Its answer takes 200 seconds."""
    note(part)
    await asyncio.sleep(200)


@pytest.mark.parametrize("actions", ["pause resume", "pause restart resume"])
@in_virtual_time
async def test_transaction_that_times_out_after_its_commit_has_succeeded(actions, monkeypatch):
    monkeypatch.setattr(withdraw, "look_up_commit", Mock(return_value=b"null"))
    journal = await run(lambda ctx, saga: saga.call(withdraw, "money", timeout=12, undo=release), actions)
    assert [(entry.name, entry.error) for entry in journal] == [(withdraw.name, None)]


@pytest.mark.parametrize("is_database_down", [False, True])
@in_virtual_time
async def test_log_names_a_transaction_only_if_its_look_up_fails(is_database_down, monkeypatch, caplog):
    monkeypatch.setattr(withdraw, "look_up_commit", Mock(return_value=None, side_effect=OSError if is_database_down else None))
    await run(lambda ctx, saga: saga.call(withdraw, "money", undo=release))
    assert EVENTS == ["money at 0"]
    assert ("cannot be looked up" in caplog.text) == is_database_down


# --- nested sagas


@function("steps-release-slowly")
async def release_slowly(part: str) -> None:
    await asyncio.sleep(1)
    note(f"release {part}")


@pytest.mark.parametrize("failure_s", [1, 20])  # before the cancel, or too late
@pytest.mark.parametrize("sleep_s", [2, 30])
@in_virtual_time
async def test_open_inner_saga_of_a_branch_is_undone_before_older_steps(failure_s, sleep_s):
    async def branch(ctx):
        async with ctx.saga() as inner:
            await inner.call(book, "b", undo=release_slowly)
            await inner.call(book, "c", undo=release_slowly)
            await ctx.sleep(failure_s + sleep_s)
        await ctx.call(book, "confirmation")

    async def block(ctx, _):
        with suppress(LookupError):
            async with ctx.saga() as outer:
                await outer.call(book, "a", undo=release_slowly)
                await asyncio.gather(branch(ctx), ctx.call(book, "card", failure_s, fails=True))
        await ctx.sleep(4)

    await run(block)
    assert [event.partition(" at")[0] for event in EVENTS[3:] if "card" not in event] == ["release c", "release b", "release a"]


@in_virtual_time
async def test_inner_failure_leaves_a_step_of_the_outer_saga_alone():
    async def block(ctx, outer):
        with suppress(LookupError):
            async with ctx.saga() as inner:
                step = outer.call(book, "a", 8, undo=release)
                await inner.call(book, "b", fails=True, undo=release)
        await step

    await run(block)
    assert EVENTS == ["b at 0", "release b None at 0", "a at 8"]


@in_virtual_time
async def test_branch_of_a_failed_saga_begins_another_saga_only_to_clean_up():
    async def branch(ctx):
        await ctx.sleep(3)
        try:
            async with ctx.saga() as saga:
                await saga.call(book, "late", undo=release)
        finally:
            async with ctx.saga() as saga:
                await saga.call(book, "clean-up", undo=release)

    async def block(ctx, _):
        with suppress(LookupError):
            async with ctx.saga():
                await asyncio.gather(branch(ctx), ctx.call(book, "card", fails=True))
        await ctx.sleep(5)

    await run(block)
    assert EVENTS == ["card at 0", "clean-up at 3"]


# --- children


@in_virtual_time
async def test_child_takes_a_message_and_its_compensation_gets_the_result():
    async def block(ctx, saga):
        hotel = saga.start(child, "hotel", "hotel-1", undo=release)
        await hotel.send("answer", hotel.workflow_id)
        raise LookupError(await hotel)

    async with await open_node() as node:
        with pytest.raises(WorkflowFailed, match="hotel-1"):
            await (await node.submit(order_with(block))).result()
    assert EVENTS == ["clean-up at 30", "release hotel hotel-1 at 30"]


@in_virtual_time
async def test_postponed_call_leaves_the_only_slot_to_the_child():
    async def block(ctx, saga):
        saga.start("steps-child", "hotel", undo=release)
        await ctx.sleep(1)
        _ = ctx.call(book, "letter", 1)
        raise LookupError

    await run(block, max_concurrent_workflows=1)
    assert EVENTS[-1].startswith("release hotel None")


@workflow("steps-booking")
async def booking(ctx, part: str) -> None:
    await ctx.call(book, part, 1)


@in_virtual_time
async def test_saga_takes_back_the_slot_that_it_has_lent_to_its_child():
    async def block(ctx, _):
        with suppress(LookupError):
            async with ctx.saga() as saga:
                await saga.call(book, "car", undo=release)
                await asyncio.gather(ctx.start(booking, "van"), ctx.call(book, "card", 1, fails=True), ctx.call(book, "note", 2))
        ctx.start(booking, "other", detached=True)
        await ctx.call(book, "letter", 4)

    await run(block, max_concurrent_workflows=1)
    assert EVENTS[3:] == ["van at 2", "release car CAR at 2", "letter at 6", "other at 7"]


@pytest.mark.parametrize(("overrun_s", "release_s"), [(4, 13), (60, 16)])
@in_virtual_time
async def test_close_waits_for_the_step_of_a_cancelled_child(overrun_s, release_s):
    @workflow("steps-slow-child")
    async def slow_child(ctx, part: str) -> None:
        await ctx.call(book, part, 20, overrun_s)

    def block(ctx, saga):
        return asyncio.gather(saga.start(slow_child, "car", undo=release), ctx.call(book, "card", 9, fails=True))

    await run(block, "restart")
    assert f"release car None at {release_s}" in EVENTS


@in_virtual_time
async def test_child_whose_id_is_taken_is_not_undone():
    await run(lambda ctx, saga: saga.start(child, "hotel", "order", undo=release))
    assert EVENTS == []


# --- the compensation's arguments


async def undo_with(undo):
    """Return the message with which an order fails after its charge."""

    @function("steps-charge")
    async def charge(items: list[str], timeout: int, currency: str = "EUR", client=CLIENT, **extras: int) -> list[int]:
        EVENTS.append("charge")
        return [7]

    async def block(ctx, saga):
        items = ["tea"]
        result = await saga.call(partial(charge, items), timeout=3, tip=1, retry=RetryPolicy(), undo=undo)
        items.clear()
        result.clear()
        raise LookupError("sold out")

    async with await open_node() as node:
        with pytest.raises(WorkflowFailed) as failure:
            await (await node.submit(order_with(block))).result()
    return str(failure.value)


@pytest.mark.parametrize(
    ("body", "arguments"),
    [
        (lambda: EVENTS.append(()), ()),
        (lambda timeout, items, /: EVENTS.append((timeout, items)), (3, ["tea"])),
        (lambda *, timeout, tip: EVENTS.append((timeout, tip)), (3, 1)),
        (lambda reason="regret", result=None: EVENTS.append((reason, result)), ("regret", [7])),
        (lambda currency="USD", client=CLIENT: EVENTS.append((currency, client)), ("EUR", CLIENT)),
        (lambda items, **others: EVENTS.append(others), {"timeout": 3, "tip": 1}),
    ],
)
@in_virtual_time
async def test_compensation_gets_the_values_that_its_step_had(body, arguments):
    await undo_with(function("steps-refund")(body))
    assert ["charge", arguments] == EVENTS


@in_virtual_time
async def test_partial_gives_a_compensation_further_arguments():
    await undo_with(partial(book, part="letter"))
    assert EVENTS == ["charge", "letter at 0"]


def refund_of_other_type(items: int) -> None: ...


@pytest.mark.parametrize(
    ("body", "cure"),
    [
        (lambda payment: None, "Name the parameter after one that it has (items, timeout, tip)"),
        (lambda result: None, "Declare the parameter as `result=None`"),
        (refund_of_other_type, "must accept the types of the step's arguments"),
    ],
)
@in_virtual_time
async def test_misfit_is_refused_before_the_step_begins(body, cure):
    assert cure in await undo_with(function("steps-refund")(body))
    assert EVENTS == []


@in_virtual_time
async def test_submit_is_refused_if_the_store_cannot_run_a_compensation(monkeypatch):
    monkeypatch.setitem(store_requirements.REQUIREMENTS, release, lambda engine: "it has no database")

    @workflow("steps-needs-database")
    async def order(ctx) -> None:
        async with ctx.saga() as saga:
            await saga.call(book, "car", undo=release)

    async with await open_node() as node:
        with pytest.raises(NotAllowedHere, match="it has no database"):
            await node.submit(order)


# --- retry and fork


@in_virtual_time
async def test_retry_continues_once_the_compensation_is_deployed():
    async with await open_node() as node:
        handle = await node.submit(order_with(lambda ctx, saga: saga.call(book, "car", undo="steps-later")))
        with pytest.raises(WorkflowFailed, match="steps-later"):
            await handle.result()
        function("steps-later")(lambda part: None)
        await handle.retry()
        await handle.result()
    assert EVENTS == ["car at 0"]


@in_virtual_time
async def test_replay_repeats_a_refusal_that_the_code_has_caught():
    async def block(ctx, saga):
        with suppress(WorkflowError, LookupError):
            await saga.call(book, "car", undo="steps-later")
        await ctx.call(book, "letter")

    async with await open_node() as node:
        handle = await node.submit(order_with(block))
        await handle.result()
        function("steps-later")(lambda part: None)
        await (await handle.fork(1)).result(60)
    assert EVENTS == ["letter at 0", "letter at 0"]


@in_virtual_time
async def test_fork_undoes_inherited_steps_and_a_retry_forgets_no_compensation():
    async def block(ctx, saga):
        await saga.call(book, "a", undo=release)
        await saga.call(book, "b", fails=True, undo=release)

    async with await open_node() as node:
        handle = await node.submit(order_with(block))
        await asyncio.sleep(1)
        with pytest.raises(WorkflowError, match="Retry it from the start"):
            await handle.retry()
        await handle.fork(1, force=True)
        await asyncio.sleep(1)
    assert EVENTS[4:] == ["b at 1", "release b None at 1", "release a A at 1"]
