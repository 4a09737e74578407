"""A saga waits for its own steps before it undoes them. `postgres.test_sagas` has the same for transactions."""

from __future__ import annotations

import asyncio
import threading
from contextlib import nullcontext, suppress

import pytest
from support import skip_marks
from support.memory_nodes import PATIENCE_S, Gate, asynchronous, held, open_node, until

from durable import (
    Call,
    Context,
    RetryPolicy,
    Status,
    WorkflowCancelled,
    WorkflowFailed,
    current_call,
    function,
    workflow,
)
from durable.runtime import deadlines, engine, run_queue, saga_waits
from durable.storage import InMemoryStore
from durable.testing import check_replay

pytestmark = skip_marks.threads
EVENTS: list[str] = []
MAY_END = threading.Event()


@pytest.fixture(autouse=True)
def _fresh_world():
    global EVENTS, MAY_END
    EVENTS = []
    MAY_END = threading.Event()
    yield
    MAY_END.set()


@function("waits-charge")
def charge(watches_cancel: bool = False) -> str:
    events = EVENTS  # the thread may outlast its test
    may_end = MAY_END
    events.append("begin")
    while not may_end.wait(0.002):
        if watches_cancel and current_call().cancelled:
            events.append("give up")
            return "nothing"
    events.append("charge")
    return "payment"


@function("waits-note", once=True)
async def note(event: str) -> None:
    EVENTS.append(event)


@function("waits-fail")
async def fail() -> None:
    await until(lambda: "begin" in EVENTS)
    raise LookupError("sold out")


@workflow("waits-charges")
async def charges(ctx: Context) -> None:
    await ctx.call(charge)


@workflow("waits-registers-after")
async def registers_after(ctx: Context, how: str = "alone") -> None:
    async def pay() -> None:
        try:
            payment = await ctx.call(charge, how == "watching")
            saga.on_rollback(note, f"refund {payment}")
            await ctx.call(note, "ship")
        except asyncio.CancelledError:
            ctx.logger.warning("no shipment")
            raise

    async with ctx.saga() as saga:
        if how == "gather":
            await asyncio.gather(pay(), ctx.call(fail))
        elif how == "task group":
            async with asyncio.TaskGroup() as group:
                group.create_task(pay())
                group.create_task(ctx.call(fail))
        else:
            await pay()


@workflow("waits-registers-first")
async def registers_first(ctx: Context, how: str) -> None:
    step = ctx.call(charge) if how == "outside" else None
    async with ctx.saga() as saga:
        saga.on_rollback(note, "refund")
        step = step or (ctx.start(charges) if how == "child" else ctx.call(charge))
        await ctx.first(step=step, stop=ctx.receive("stop"))
        raise LookupError("stopped")


async def begun(node, flow, how="alone"):
    handle = await node.submit(flow, how, "order")
    await until(lambda: "begin" in EVENTS)
    return handle


async def saga_is_waiting(node):
    waits = node._engine.calls.saga_waits_of(node._engine.live["order"])
    await until(lambda: waits.held_event or waits._postponed_calls, "the wait of the saga")


async def ending(handle):
    with suppress(WorkflowCancelled, WorkflowFailed):
        await handle
    return await handle.status()


@asynchronous
async def test_cancel_returns_at_once_and_the_step_under_way_is_undone(caplog):
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, registers_after)
        await handle.cancel()
        await handle.cancel()
        MAY_END.set()
        assert await ending(handle) is Status.CANCELLED
        assert caplog.text.count("no shipment") == 1
        check_replay(registers_after, await node.export("order"))
    assert EVENTS == ["begin", "charge", "refund payment"]


@asynchronous
async def test_body_that_has_seen_the_cancel_is_not_taken_for_done():
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, registers_after, "watching")
        await handle.cancel()
        assert await ending(handle) is Status.CANCELLED
    assert EVENTS == ["begin", "give up"]


@pytest.mark.parametrize("how", ["gather", "task group"])
@pytest.mark.parametrize("is_paused", [False, True])
@asynchronous
async def test_failed_sibling_waits_for_the_step_and_no_further_step_begins(how, is_paused):
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, registers_after, how)
        await saga_is_waiting(node)
        if is_paused:
            await handle.pause()
        MAY_END.set()
        await until(lambda: "charge" in EVENTS)
        await handle.resume()
        assert await ending(handle) is Status.FAILED
    assert EVENTS == ["begin", "charge", "refund payment"]


@pytest.mark.parametrize("how", ["call", "child"])
@asynchronous
async def test_compensation_does_not_overtake_its_step(how):
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, registers_first, how)
        await handle.send("stop")
        await saga_is_waiting(node)
        MAY_END.set()
        assert await ending(handle) is Status.FAILED
    assert EVENTS == ["begin", "charge", "refund"]


@asynchronous
async def test_child_gets_the_only_slot_to_clean_up_before_the_compensation():
    @workflow("waits-cleans-up")
    async def cleans_up(ctx: Context) -> None:
        try:
            await ctx.call(note, "begin")
            await ctx.receive("never")
        finally:
            await ctx.call(note, "clean up")

    @workflow("waits-parent")
    async def parent(ctx: Context, how: str) -> None:
        async with ctx.saga() as saga:
            saga.on_rollback(note, "refund")
            await ctx.start(cleans_up)

    async with await open_node(drain=PATIENCE_S, max_concurrent_workflows=1) as node:
        handle = await begun(node, parent)
        await handle.cancel()
        assert await ending(handle) is Status.CANCELLED
    assert EVENTS == ["begin", "clean up", "refund"]


@asynchronous
async def test_saga_does_not_wait_for_a_call_from_outside_its_block():
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, registers_first, "outside")
        await handle.cancel()
        assert await ending(handle) is Status.CANCELLED
    assert EVENTS == ["begin", "refund"]


@asynchronous
async def test_step_that_outlasts_the_wait_is_named_once(caplog, monkeypatch):
    monkeypatch.setattr(saga_waits, "CLEAN_UP_S", 0.01)
    async with await open_node() as node:
        handle = await begun(node, registers_first, "call")
        await handle.cancel()
        assert await ending(handle) is Status.CANCELLED
    assert EVENTS == ["begin", "refund"]
    assert caplog.text.count("'waits-charge' (entry 0) of execution 'order' is still under way") == 1


@asynchronous
async def test_cancel_of_a_paused_saga_waits_for_its_step():
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, registers_after)
        await handle.pause()
        await handle.cancel()
        MAY_END.set()
        assert await ending(handle) is Status.CANCELLED
    assert EVENTS == ["begin", "charge", "refund payment"]


@asynchronous
async def test_terminate_ends_the_wait():
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, registers_after)
        await handle.cancel()
        await handle.terminate()
        assert await ending(handle) is Status.CANCELLED
    assert EVENTS == ["begin"]


@asynchronous
async def test_close_during_the_wait_keeps_the_cancel_and_the_result():
    store = InMemoryStore.open()
    async with await open_node(store, drain=PATIENCE_S) as node:
        await (await begun(node, registers_after)).cancel()
        asyncio.get_running_loop().call_later(0.05, MAY_END.set)
    async with await open_node(store) as node:
        assert await ending(node.handle("order")) is Status.CANCELLED
    assert EVENTS == ["begin", "charge", "refund payment"]


@asynchronous
async def test_compensation_with_once_that_was_waiting_runs_after_a_restart():
    store = InMemoryStore.open()
    async with await open_node(store, drain=PATIENCE_S) as node:
        await (await begun(node, registers_first, "call")).send("stop")
        await saga_is_waiting(node)
    async with await open_node(store) as node:
        assert await ending(node.handle("order")) is Status.FAILED
    assert EVENTS == ["begin", "refund"]


@workflow("waits-last")
async def ends_with_charge(ctx: Context, how: str = "alone") -> None:
    async def pay() -> None:
        async with ctx.saga() as saga:
            saga.on_rollback(note, "refund")
            await ctx.call(charge)

    if how == "task group":
        async with asyncio.TaskGroup() as group:
            group.create_task(pay())
            group.create_task(ctx.call(fail))
    elif how == "nested":
        async with ctx.saga():
            await pay()
    else:
        await pay()


@pytest.mark.parametrize("how", ["alone", "nested", "deadline", "task group"])
@asynchronous
async def test_last_step_is_undone(how):
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, ends_with_charge, how)
        if how == "deadline":
            execution = node._engine.live["order"]
            deadlines.enforce(node._engine, execution, execution.now_ms())
        elif how != "task group":
            await handle.cancel()
        await saga_is_waiting(node)
        MAY_END.set()
        assert await ending(handle) is not Status.COMPLETED
        check_replay(ends_with_charge, await node.export("order"))
    assert EVENTS == ["begin", "charge", "refund"]


@asynchronous
async def test_last_step_is_undone_after_a_close_during_the_wait():
    store = InMemoryStore.open()
    async with await open_node(store, drain=PATIENCE_S) as node:
        await (await begun(node, ends_with_charge)).cancel()
        asyncio.get_running_loop().call_soon(MAY_END.set)
    async with await open_node(store) as node:
        assert await ending(node.handle("order")) is Status.CANCELLED
    assert EVENTS == ["begin", "charge", "refund"]


@workflow("waits-last-after")
async def registers_last(ctx: Context, how: str) -> None:
    async def pay() -> None:
        async with ctx.saga() as saga:
            if how != "spare compensation":
                await ctx.call(note, "reserve")
            saga.on_rollback(note, "release")
            payment = await ctx.call(charge)
            saga.on_rollback(note, f"refund {payment}")
            ctx.state["paid"] = True
            if how == "next run":
                ctx.continue_as_new(how)

    if how == "nested":
        async with ctx.saga():
            await pay()
            await ctx.receive("never")
    elif how == "task group":
        async with asyncio.TaskGroup() as group:
            group.create_task(pay())
            group.create_task(ctx.call(fail))
    else:
        await pay()
    if how == "then send":
        await ctx.send("warehouse", "ship")
    elif how != "then return":
        await ctx.call(note, "confirm")


ALL_UNDONE = ["begin", "charge", "refund payment", "release"]


@pytest.mark.parametrize(
    "how", ["alone", "nested", "deadline", "paused", "spare compensation", "then send", "then return", "next run"]
)
@asynchronous
async def test_last_function_whose_compensation_comes_after_it_is_undone(how, caplog):
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, registers_last, how)
        if how == "deadline":
            execution = node._engine.live["order"]
            deadlines.enforce(node._engine, execution, execution.now_ms())
        else:
            if how == "paused":
                await handle.pause()
            await handle.cancel()
        await saga_is_waiting(node)
        MAY_END.set()
        assert await ending(handle) is Status.CANCELLED
        check_replay(registers_last, await node.export("order"))
    assert EVENTS[-4:] == ALL_UNDONE
    assert "saga" not in "".join(caplog.messages)


@pytest.mark.parametrize(("place", "compensations"), [("inside", ["release", "refund"]), ("after", ["release and refund"])])
@asynchronous
async def test_last_function_of_an_inner_saga_is_undone_by_the_outer_one(place, compensations):
    @workflow("waits-outer")
    async def pays(ctx: Context, place: str) -> None:
        async with ctx.saga() as outer_saga:
            async with ctx.saga() as inner_saga:
                await ctx.call(note, "reserve")
                inner_saga.on_rollback(note, "release")
                await ctx.call(charge)
                if place == "inside":
                    outer_saga.on_rollback(note, "refund")
            if place == "after":
                outer_saga.on_rollback(note, "release and refund")

    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, pays, place)
        await handle.cancel()
        MAY_END.set()
        assert await ending(handle) is Status.CANCELLED
    assert EVENTS[3:] == compensations


@asynchronous
async def test_last_function_that_returns_during_a_close_is_undone():
    store = InMemoryStore.open()
    async with await open_node(store, drain=PATIENCE_S) as node:
        await (await begun(node, registers_last)).cancel()
        asyncio.get_running_loop().call_soon(MAY_END.set)
    async with await open_node(store) as node:
        assert await ending(node.handle("order")) is Status.CANCELLED
    assert EVENTS[-4:] == ALL_UNDONE


@asynchronous
async def test_saga_that_is_kept_open_rolls_back_after_a_crash_before_the_result():
    log = held()
    stores_after_writes = []
    async with await open_node(log=log, drain=PATIENCE_S) as node:
        handle = await begun(node, registers_last)
        await handle.cancel()
        await node._engine.batches.drain()
        node._engine.batches.on_durable = lambda batch: stores_after_writes.append(log.survivors())
        MAY_END.set()
        await until(lambda: EVENTS[-4:] == ALL_UNDONE)
    EVENTS.clear()
    async with await open_node(stores_after_writes[0]) as node:
        assert await ending(node.handle("order")) is Status.CANCELLED
        assert "(cancel follows)" in await node.export("order")
    assert EVENTS == ["release"]  # as after any crash, the result is lost with the compensation that needs it


@asynchronous
async def test_fork_from_before_the_cancel_completes_the_saga_that_was_kept_open():
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, registers_last)
        await handle.cancel()
        MAY_END.set()
        await ending(handle)
        [state_entry] = [entry for entry in await handle.journal() if entry.name == "paid"]
        assert await ending(await handle.fork(state_entry.sequence_number)) is Status.COMPLETED
    assert EVENTS[-5:] == [*ALL_UNDONE, "confirm"]


@asynchronous
async def test_saga_completes_if_a_failure_outside_it_interrupts_its_last_function(caplog):
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, registers_last, "task group")
        await saga_is_waiting(node)
        MAY_END.set()
        assert await ending(handle) is Status.FAILED
    assert EVENTS == ["reserve", "begin", "charge"]
    assert "the saga is complete and nothing is undone" in caplog.text


@pytest.mark.usefixtures("own_registrations")
@pytest.mark.parametrize(
    ("sagas", "has_compensation", "compensations"),
    [
        ("shared", True, ["deposit", "refund"]),
        ("shared", False, []),
        ("nested", True, ["deposit", "refund"]),
        ("nested", False, []),
        ("apart", True, ["refund"]),
        ("apart", False, ["refund"]),
    ],
)
@asynchronous
async def test_last_function_beside_a_commit_ends_whole_or_undone(sagas, has_compensation, compensations):
    @function("waits-withdraw")
    async def withdraw() -> None:
        await asyncio.Event().wait()

    withdraw.look_up_commit = lambda engine, call: b"null"

    @workflow("waits-last-two")
    async def pays(ctx: Context, how: str) -> None:
        async def take_step(step, compensation, shared_saga):
            async with nullcontext(shared_saga) if shared_saga else ctx.saga() as saga:
                await ctx.call(step)
                if compensation:
                    saga.on_rollback(note, compensation)

        async with nullcontext() if sagas == "apart" else ctx.saga() as outer_saga, asyncio.TaskGroup() as group:
            group.create_task(take_step(withdraw, "deposit" if has_compensation else "", outer_saga if sagas == "shared" else None))
            group.create_task(take_step(charge, "refund", outer_saga))

    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, pays)
        await handle.cancel()
        await until(lambda: not node._engine.live["order"].saga_waits._look_ups)
        MAY_END.set()
        assert await ending(handle) is (Status.CANCELLED if compensations else Status.COMPLETED)
    assert sorted(EVENTS[2:]) == compensations


@workflow("waits-gathers-child")
async def gathers_child(ctx: Context, how: str) -> None:
    with suppress(LookupError if how == "caught" else KeyError):
        async with ctx.saga() as saga:
            saga.on_rollback(note, "release")
            child = ctx.start(ends_with_charge)
            await asyncio.gather(child, ctx.call(fail))
    await child


@asynchronous
async def test_child_that_the_failure_will_cancel_does_not_complete_during_the_wait():
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, gathers_child)
        await until(lambda: any(execution.has_held_event for execution in node._engine.live.values()))
        MAY_END.set()
        assert await ending(handle) is Status.FAILED
    assert EVENTS == ["begin", "charge", "refund", "release"]


@asynchronous
async def test_child_that_is_awaited_after_the_rollback_is_not_cancelled():
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, gathers_child, "caught")
        await saga_is_waiting(node)
        MAY_END.set()
        assert await ending(handle) is Status.COMPLETED
    assert EVENTS == ["begin", "charge", "release"]


@pytest.mark.parametrize("rival", ["message", "timer", "failure"])
@asynchronous
async def test_event_that_came_first_wins_its_race(rival):
    @workflow(f"waits-race-{rival}")
    async def races(ctx: Context, how: str) -> None:
        async with ctx.saga() as saga:
            saga.on_rollback(note, "refund")
            step = ctx.call(charge)
            await ctx.receive("go")
            rivals = {"message": lambda: ctx.receive("go"), "timer": lambda: ctx.sleep(0.001), "failure": lambda: ctx.call(fail)}
            await ctx.first(step=asyncio.shield(step), rival=rivals[how]())
            if not step.done():
                raise LookupError("too late")
            saga.on_rollback(note, "recall")
            await ctx.call(note, "ship")

    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, races, rival)
        await handle.send("go")
        await handle.send("go")
        await saga_is_waiting(node)
        MAY_END.set()
        assert await ending(handle) is Status.FAILED
    assert EVENTS == ["begin", "charge", "refund"]


@pytest.mark.parametrize("how", ["send", "detach"])
@asynchronous
async def test_nothing_leaves_a_saga_after_its_cancel(how, caplog):
    @workflow(f"waits-then-{how}")
    async def goes_on(ctx: Context, how: str) -> None:
        async with ctx.saga() as saga:
            saga.on_rollback(note, await ctx.call(charge))
            await (ctx.send("warehouse", "ship") if how == "send" else ctx.start(charges, detached=True))

    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, goes_on, how)
        await handle.cancel()
        MAY_END.set()
        assert await ending(handle) is Status.CANCELLED
        assert not {"ship", "waits-charges"} & {entry.name for entry in await handle.journal()}
    assert "has returned too late" in caplog.text


@asynchronous
async def test_queued_child_does_not_begin_during_the_wait():
    @workflow("waits-queued-child")
    async def parent(ctx: Context, how: str) -> None:
        async with ctx.saga():
            await asyncio.gather(ctx.start(charges, workflow_id="child"), ctx.call(charge))

    async with await open_node(drain=PATIENCE_S, max_concurrent_workflows=1) as node:
        handle = await begun(node, parent)
        await until(lambda: "child" in node._engine.live)
        await handle.cancel()
        assert await ending(node.handle("child")) is Status.CANCELLED
        MAY_END.set()
        await ending(handle)
    assert EVENTS == ["begin", "charge"]


@asynchronous
async def test_step_does_not_run_after_its_own_compensation():
    @workflow("waits-late-branch")
    async def books(ctx: Context, how: str) -> None:
        async def book() -> None:
            await ctx.call(charge)
            saga.on_rollback(note, "unbook")
            await ctx.call(note, "book")

        with suppress(LookupError):
            async with ctx.saga() as saga:
                branch = asyncio.create_task(book())
                await asyncio.gather(branch, ctx.call(fail))
        await branch

    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, books)
        await saga_is_waiting(node)
        MAY_END.set()
        with pytest.raises(WorkflowFailed, match="its saga has rolled back"):
            await handle
    assert EVENTS == ["begin", "charge", "unbook"]


@function("waits-decline", once=True)
async def decline() -> None:
    await fail.body()


@workflow("waits-long-job")
async def runs_long_job(ctx: Context, how: str) -> None:
    async with ctx.saga() as saga:
        saga.on_rollback(note, "refund")
        await asyncio.gather(ctx.call(charge, True, timeout=3600), ctx.call(decline))


@asynchronous
async def test_long_timeout_does_not_stall_the_rollback(monkeypatch):
    monkeypatch.setattr(saga_waits, "CLEAN_UP_S", 0.01)
    async with await open_node() as node:
        assert await ending(await begun(node, runs_long_job)) is Status.FAILED
    assert EVENTS[:2] == ["begin", "refund"]


@asynchronous
async def test_cancel_during_the_wait_reaches_the_step():
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, runs_long_job)
        await saga_is_waiting(node)
        await handle.cancel()
        await ending(handle)
    assert EVENTS == ["begin", "give up", "refund"]


@pytest.mark.parametrize("step_ends", [True, False])
@asynchronous
async def test_close_during_the_wait_keeps_the_failure(step_ends, monkeypatch):
    monkeypatch.setattr(saga_waits, "CLEAN_UP_S", PATIENCE_S)
    store = InMemoryStore.open()
    async with await open_node(store, drain=PATIENCE_S if step_ends else 0) as node:
        await begun(node, runs_long_job)
        await saga_is_waiting(node)
        if step_ends:
            asyncio.get_running_loop().call_soon(MAY_END.set)
    async with await open_node(store) as node:
        with pytest.raises(WorkflowFailed, match="sold out"):
            await node.handle("order")
    assert EVENTS.count("begin") == 1


def test_call_takes_cancelled_as_a_keyword():
    assert Call("order", b"", 0, 0, 1, None, print, cancelled=True).cancelled


@asynchronous
async def test_results_that_pile_up_during_the_wait_are_not_computed_again(monkeypatch):
    monkeypatch.setattr(engine, "BURST", 1)
    monkeypatch.setattr(run_queue, "TURN_MAX", 1)

    @workflow("waits-many")
    async def many(ctx: Context, how: str) -> None:
        async with ctx.saga() as saga:
            saga.on_rollback(note, "refund")
            await asyncio.gather(*(ctx.call(charge) for _ in range(20)), ctx.call(fail))

    async with await open_node(drain=PATIENCE_S) as node:
        handle = await begun(node, many)
        await saga_is_waiting(node)
        MAY_END.set()
        assert await ending(handle) is Status.FAILED
    assert EVENTS.count("begin") == 20


@pytest.mark.usefixtures("own_registrations")
@pytest.mark.parametrize("status", [Status.FAILED, Status.CANCELLED])
@asynchronous
async def test_wait_that_ends_before_the_log_has_caught_up_wakes_the_execution(status, caplog):
    @function("waits-flaky", retry=RetryPolicy(initial_delay=3600, max_delay=3600))
    def flaky() -> None:
        charge.body()
        raise ConnectionError

    @workflow("waits-slow-log")
    async def gives_up(ctx: Context, how: str) -> None:
        async with ctx.saga() as saga:
            saga.on_rollback(note, "refund")
            ctx.call(flaky)
            await ctx.receive("stop")
            raise LookupError("too late")

    log = held()
    async with await open_node(log=log, drain=PATIENCE_S) as node:
        handle = await begun(node, gives_up)
        log.hold()
        sending = asyncio.create_task(handle.send("stop") if status is Status.FAILED else handle.cancel())
        await saga_is_waiting(node)
        MAY_END.set()
        await until(lambda: not node._engine.live["order"].has_held_event)
        log.release()
        await sending
        assert await ending(handle) is status
    assert "AttributeError" not in caplog.text


@asynchronous
async def test_cancelled_saga_needs_no_slot_to_wait_or_to_end():
    gate = Gate()

    @function("waits-at-gate")
    async def wait_at_gate() -> None:
        await gate.wait()

    @workflow("waits-one-step")
    async def one_step(ctx: Context, how: str) -> None:
        async with ctx.saga():
            await ctx.call(wait_at_gate if how == "gate" else charge)

    async with await open_node(drain=PATIENCE_S, max_concurrent_workflows=1) as node:
        handle = await begun(node, one_step)
        await handle.cancel()
        await node.submit(one_step, "gate")
        await gate.entered()
        MAY_END.set()
        assert await ending(handle) is Status.CANCELLED
        gate.open()


@asynchronous
async def test_result_that_outlasts_the_wait_does_not_reach_the_next_run(monkeypatch):
    monkeypatch.setattr(saga_waits, "CLEAN_UP_S", 0.01)

    @workflow("waits-next-run")
    async def goes_on(ctx: Context, how: str) -> str:
        if how != "next run":
            with suppress(LookupError):
                async with ctx.saga():
                    await ctx.first(step=ctx.call(charge), failure=ctx.call(fail))
            ctx.continue_as_new("next run")
        return await ctx.receive("stop")

    async with await open_node() as node:
        handle = await begun(node, goes_on)
        await until(lambda: node._engine.live["order"].run == 1)
        MAY_END.set()
        await until(lambda: "order" not in node._engine.runner.stragglers)
        await handle.send("stop", "message")
        assert await handle == "message"
