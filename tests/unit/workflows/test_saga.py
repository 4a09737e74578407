"""Which steps a saga undoes although its block succeeds, and how often it tries a compensation. Time is virtual."""

import asyncio
from contextlib import suppress

import pytest
from support.memory_nodes import in_virtual_time, open_node

from durable import EncodingError, RetryPolicy, SagaRollbackFailed, WorkflowError, WorkflowFailed, function, workflow
from durable.storage import InMemoryStore

pytestmark = pytest.mark.usefixtures("own_registrations")
EVENTS = []


def note(event):
    EVENTS.append(f"{event} at {asyncio.get_running_loop().time():.0f}")


@function("saga-book")
async def book(part: str, duration_s: float = 0, fails: bool = False, order: str = "order") -> str:
    await asyncio.sleep(duration_s)
    note(part)
    if fails:
        raise ConnectionError(part)
    return part


@function("saga-release")
async def release(part: str) -> None:
    note(f"release {part}")


@function("saga-release-order")
async def release_order(order: str) -> None:
    note(f"release {order}")


@function("saga-release-booking")
async def release_booking(result: str | None = None) -> None:
    note(f"release {result}")


@workflow("saga-child")
async def child(ctx, order: str) -> None:
    await ctx.sleep(100)


async def ending_of(block):
    """Run ``block(ctx, saga)`` in a saga, and return the name of its error, or else its status."""

    @workflow("saga-order")
    async def order(ctx) -> None:
        async with ctx.saga() as saga:
            await block(ctx, saga)

    EVENTS.clear()
    async with await open_node(InMemoryStore.open()) as node:
        handle = await node.submit(order)
        with suppress(WorkflowFailed):
            await handle.result()
        metadata = await handle.metadata()
    return metadata.status.value if metadata.error is None else metadata.error.qualname


async def give_up(step):
    with suppress(TimeoutError):
        async with asyncio.timeout(1):
            await step


# --- steps that the code does not take


@pytest.mark.parametrize("fails", [False, True])
@in_virtual_time
async def test_loser_is_undone_if_it_had_ended_before_the_race(fails):
    async def block(ctx, saga):
        steps = {"car": saga.call(book, "car", undo=release), "van": saga.call(book, "van", 1, fails, undo=release)}
        await ctx.sleep(10)
        await ctx.first(**steps)

    assert await ending_of(block) == "COMPLETED"
    assert EVENTS == ["car at 0", "van at 1", "release van at 10"]


@in_virtual_time
async def test_step_is_undone_with_the_one_that_it_was_begun_with():
    async def block(ctx, saga):
        flight = saga.call(book, "flight", 8, undo=release)
        hotel = saga.call(book, "hotel", 0, undo=release)
        with suppress(TimeoutError):
            async with asyncio.timeout(1):
                await flight
                await hotel

    assert await ending_of(block) == "COMPLETED"
    assert EVENTS == ["hotel at 0", "release hotel at 1", "flight at 8", "release flight at 8"]


@in_virtual_time
async def test_earlier_step_is_not_undone_with_the_loser_of_a_race():
    async def block(ctx, saga):
        saga.call(book, "flight", undo=release)
        await ctx.sleep(1)
        await give_up(saga.call(book, "hotel", 8, undo=release))

    assert await ending_of(block) == "COMPLETED"
    assert EVENTS == ["flight at 0", "hotel at 9", "release hotel at 9"]


@pytest.mark.parametrize(
    ("then", "ending"), [("await", "COMPLETED"), ("poll", "COMPLETED"), ("cancel", "COMPLETED"), ("leave", "WorkflowError")]
)
@in_virtual_time
async def test_shielded_step_stands_if_the_code_returns_to_it(then, ending):
    async def block(ctx, saga):
        step = saga.call(book, "car", 8, undo=release)
        await give_up(asyncio.shield(step))
        await ctx.sleep(20)
        if then == "await":
            await step
        elif then == "poll":
            assert step.done()
        elif then == "cancel":
            step.cancel()

    assert await ending_of(block) == ending
    assert EVENTS[1:] == ([] if then in ("await", "poll") else ["release car at 21"])


def book_three(saga):
    return [saga.call(book, part, duration_s, undo=release) for part, duration_s in (("a", 0), ("b", 0), ("c", 8))]


@in_virtual_time
async def test_gather_that_times_out_is_undone_newest_first():
    async def block(ctx, saga):
        await asyncio.wait_for(asyncio.gather(*book_three(saga)), 1)

    assert await ending_of(block) == "TimeoutError"
    assert EVENTS[3:] == ["release c at 8", "release b at 8", "release a at 8"]


@in_virtual_time
async def test_result_that_is_read_after_a_gather_has_timed_out_stands():
    async def block(ctx, saga):
        steps = book_three(saga)
        await give_up(asyncio.gather(*steps))
        assert steps[0].result() == "a"

    assert await ending_of(block) == "COMPLETED"
    assert EVENTS[2:] == ["release b at 1", "c at 8", "release c at 8"]


@pytest.mark.parametrize("return_exceptions", [False, True])
@in_virtual_time
async def test_gather_that_has_timed_out_may_be_tried_again(return_exceptions):
    async def block(ctx, saga):
        await give_up(asyncio.gather(*book_three(saga), return_exceptions=return_exceptions))
        await asyncio.gather(*book_three(saga))

    assert await ending_of(block) == "COMPLETED"
    for part in "abc":
        assert [event.split()[0] for event in EVENTS if part in event.split()] == [part, "release", part]


@in_virtual_time
async def test_race_may_end_the_block_before_its_cancel_has_reached_the_loser():
    async def block(ctx, saga):
        async def book_in_group():
            async with asyncio.TaskGroup() as group:
                group.create_task(saga.call(book, "car", 8, undo=release))

        await ctx.first(car=book_in_group(), late=ctx.sleep(1))

    assert await ending_of(block) == "COMPLETED"
    assert EVENTS == ["car at 8", "release car at 8"]


@in_virtual_time
async def test_child_is_undone_after_cancel_and_wait():
    async def block(ctx, saga):
        step = saga.start(child, "order", undo=release_order)
        await ctx.sleep(1)
        await step.cancel_and_wait()

    assert await ending_of(block) == "COMPLETED"
    assert EVENTS == ["release order at 1"]


@in_virtual_time
async def test_child_is_not_undone_in_silence_with_a_call_beside_it():
    async def block(ctx, saga):
        saga.start(child, "order", undo=release_order)
        await give_up(saga.call(book, "coupon", 8, undo=release))

    assert await ending_of(block) == "WorkflowError"


@pytest.mark.parametrize("duration_s", [0, 8])
@pytest.mark.parametrize(("return_exceptions", "ending", "release_count"), [(False, "WorkflowError", 2), (True, "COMPLETED", 0)])
@in_virtual_time
async def test_caught_error_of_a_gather_does_not_decide_for_the_other_step(duration_s, return_exceptions, ending, release_count):
    async def block(ctx, saga):
        steps = saga.call(book, "payment", duration_s, undo=release), saga.call(book, "tip", 1, True, undo=release)
        with suppress(ConnectionError):
            await asyncio.gather(*steps, return_exceptions=return_exceptions)

    assert await ending_of(block) == ending
    assert sum(event.startswith("release") for event in EVENTS) == release_count


@in_virtual_time
async def test_child_that_nothing_awaits_goes_on():
    async def block(ctx, saga):
        saga.start(child, "order", undo=release_order)

    assert await ending_of(block) == "COMPLETED"
    assert EVENTS == []


# --- steps that share their compensation


@in_virtual_time
async def test_saga_rolls_back_if_the_loser_cannot_be_undone_alone():
    async def block(ctx, saga):
        await ctx.first(car=saga.call(book, "car", undo=release_order), van=saga.call(book, "van", 8, undo=release_order))
        await ctx.call(book, "bus")

    assert await ending_of(block) == WorkflowError.__name__
    assert EVENTS == ["car at 0", "van at 8", "release order at 8", "release order at 8"]


@in_virtual_time
async def test_result_tells_the_loser_from_the_winner():
    def block(ctx, saga):
        return ctx.first(car=saga.call(book, "car", undo=release_booking), van=saga.call(book, "van", 8, undo=release_booking))

    assert await ending_of(block) == "COMPLETED"
    assert EVENTS == ["car at 0", "van at 8", "release van at 8"]


@in_virtual_time
async def test_failed_try_does_not_keep_the_next_from_being_undone():
    async def block(ctx, saga):
        with suppress(ConnectionError):
            await saga.call(book, "car", 8, True, undo=release)
        await give_up(saga.call(book, "car", 8, True, undo=release))

    assert await ending_of(block) == "COMPLETED"
    assert EVENTS == ["car at 8", "car at 16", "release car at 16"]


@in_virtual_time
async def test_child_does_not_begin_while_its_compensation_undoes_another_step():
    async def block(ctx, saga):
        await give_up(saga.call(book, "car", 8, undo=release_order))
        await saga.start(child, "order", undo=release_order)

    assert await ending_of(block) == WorkflowError.__name__


@pytest.mark.parametrize(
    ("fallback", "event"),
    [
        (lambda ctx, saga: saga.call(book, "van", undo=release), "van at 1"),
        (lambda ctx, saga: saga.call(book, "van", undo="saga-hang"), "van at 1008"),
        (lambda ctx, saga: ctx.call(book, "van"), "van at 121"),
        (lambda ctx, saga: ctx.call(release, "seat"), "release seat at 1"),
    ],
)
@in_virtual_time
async def test_call_waits_for_a_compensation_only_if_that_could_undo_it(fallback, event):
    @function("saga-hang")
    async def hang(order: str) -> None:
        await asyncio.sleep(1000)

    async def block(ctx, saga):
        await give_up(saga.call(book, "car", 8, undo=hang))
        await fallback(ctx, saga)

    assert await ending_of(block) == "COMPLETED"
    assert event in EVENTS


# --- a compensation that fails


@pytest.mark.parametrize(
    ("error", "options", "outage_s", "ending", "release_h"),
    [
        (ConnectionError, {}, 3600, "LookupError", 1),
        (RuntimeError, {}, 3600, "LookupError", 1),
        pytest.param(ConnectionError, {}, 90_000, SagaRollbackFailed.__name__, 24, marks=pytest.mark.slow),
        (ConnectionError, {"once": True}, 3600, SagaRollbackFailed.__name__, 0),
        (ConnectionError, {"retry": RetryPolicy(max_attempts=1)}, 3600, SagaRollbackFailed.__name__, 0),
        *((bug, {}, 3600, SagaRollbackFailed.__name__, 0) for bug in (KeyError, ZeroDivisionError, ImportError, EncodingError)),
    ],
)
@in_virtual_time
async def test_compensation_outlasts_an_outage_but_not_a_bug(error, options, outage_s, ending, release_h):
    @function("saga-refund", **options)
    async def refund() -> None:
        if asyncio.get_running_loop().time() < outage_s:
            raise error("no refund")

    async def block(ctx, saga):
        await saga.call(book, "shelf", undo=release)
        await saga.call(book, "payment", undo=refund)
        raise LookupError("sold out")

    assert await ending_of(block) == ending
    assert EVENTS[-1].startswith("release shelf")
    assert round(int(EVENTS[-1].split()[-1]) / 3600) == release_h


@in_virtual_time
async def test_failed_compensation_is_named_with_its_error_even_if_the_code_goes_on(caplog):
    @function("saga-broken")
    async def broken() -> None:
        raise KeyError("booking")

    async def block(ctx, _):
        try:
            async with ctx.saga() as saga:
                await saga.call(book, "car", 0, True, undo=broken)
        except SagaRollbackFailed as error:
            EVENTS.extend(error.__notes__)

    assert await ending_of(block) == "COMPLETED"
    assert "saga-broken raised KeyError: 'booking'" in EVENTS[-1]
    assert "the compensation saga-broken has given up with KeyError" in caplog.text


@in_virtual_time
async def test_saga_rolls_back_if_the_compensation_of_an_abandoned_step_gives_up():
    @function("saga-broken")
    async def broken() -> None:
        raise KeyError("booking")

    async def block(ctx, saga):
        await saga.call(book, "flight", undo=release)
        await give_up(saga.call(book, "car", 8, undo=broken))
        await saga.call(book, "van", undo=release)

    assert await ending_of(block) == SagaRollbackFailed.__name__
    assert EVENTS == ["flight at 0", "van at 1", "car at 8", "release van at 8", "release flight at 8"]
