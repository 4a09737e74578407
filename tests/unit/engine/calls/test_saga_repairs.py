"""A retry finishes a failed rollback, and no restart or fork contradicts what a saga has done."""

import asyncio
from collections import defaultdict
from contextlib import asynccontextmanager, nullcontext, suppress

import pytest
from support.deployments import KINDS, deployed
from support.memory_nodes import in_virtual_time

import durable
from durable import Context, RetryPolicy, Status, WorkflowError, WorkflowFailed
from durable.client.requests import JournalOf
from durable.storage import InMemoryStore
from durable.testing import check_replay
from durable.testing.lives import MortalLog, Witness
from durable.workflows.registry import REGISTRY
from durable.workflows.rollbacks import RunHistory

EVENTS: list[str] = []
BROKEN: set[str] = set()
KEYS = defaultdict[str, set[str]](set)
SECONDS: dict[str, float] = {}
UNDONE = ["undo card", "undo stock"]


@pytest.fixture(autouse=True)
def clean_world():
    for collection in EVENTS, BROKEN, KEYS, SECONDS:
        collection.clear()


async def work(name: str) -> None:
    KEYS[name].add(durable.current_call().idempotency_key)
    await asyncio.sleep(SECONDS.get(name, 0))
    if name in BROKEN:
        raise ConnectionError(f"no answer to {name}")
    EVENTS.append(name)


@durable.function("mend-do")
async def do(part: str) -> None:
    await work(part)


@durable.function("mend-undo", retry=RetryPolicy(max_attempts=1))
async def undo(part: str) -> None:
    await work(f"undo {part}")


@durable.function("mend-undo-once", once=True, timeout=5)
async def undo_once(part: str) -> None:
    await work(f"undo {part}")


async def buy(ctx: Context, way: str) -> None:
    async with ctx.saga() as saga:
        await saga.call(do, "stock", undo=undo)  # entry 0
        await saga.call(do, "card", undo=undo_once if way == "undoes once" else undo)  # entry 1
        await ctx.call(do, "ship")  # entry 2


@durable.workflow("mend-order")
async def order(ctx: Context, way: str = "") -> None:
    try:
        if way == "has a task group":
            async with asyncio.TaskGroup() as group:
                group.create_task(buy(ctx, way))
        else:
            async with asyncio.timeout(30 if way == "has a timeout" else None):
                await buy(ctx, way)
    except durable.SagaRollbackFailed as error:
        if way == "alerts":
            await ctx.call(do, "alert")
        if way == "wraps":
            raise LookupError("a person is needed") from error
        if way == "hides":
            raise LookupError("a person is needed") from None
        if way not in ("goes on", "raises later"):
            raise
    if way == "raises later":
        raise LookupError("a person is needed")
    await ctx.call(do, "receipt")


@durable.workflow("mend-parent")
async def parent(ctx: Context, way: str) -> None:
    try:
        await ctx.start(order, way, workflow_id="child")
    except WorkflowFailed:
        if way == "tells":
            await ctx.call(do, "tell")
        raise


@durable.workflow("mend-plain")
async def plain(ctx: Context) -> None:
    await ctx.call(do, "card")
    try:
        await ctx.call(do, "ship")
    except ConnectionError:
        await ctx.call(do, "alert")
        raise


async def settle() -> None:
    await asyncio.sleep(3600)


@asynccontextmanager
async def after_outage(*broken, workflow=order, way="", **options):
    """Run an execution while these actions fail. Then mend them, and forget the events so far."""
    BROKEN.update(broken)
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(workflow, *([] if workflow is plain else [way]), workflow_id="order-7", **options)
        await settle()
        BROKEN.clear()
        EVENTS.clear()
        yield runtime, handle


async def ending(handle) -> str:
    await settle()
    metadata = await handle.metadata()
    return metadata.error.qualname if metadata.status is Status.FAILED else metadata.status.value


# --- a retry finishes the rollback


@pytest.mark.parametrize("way", ["", "alerts", "wraps", "hides", "has a task group"])
@in_virtual_time
async def test_retry_finishes_the_rollback_newest_first_under_the_old_keys(way):
    SECONDS["undo card"] = 10
    async with after_outage("ship", *UNDONE, way=way) as (runtime, handle):
        await handle.retry()
        assert await ending(handle) == ("ExceptionGroup" if way == "has a task group" else "ConnectionError")
        assert "SagaRollbackFailed" not in (await handle.metadata()).error.traceback
        check_replay(order, await runtime.export("order-7"))
    assert EVENTS == UNDONE
    assert all(len(keys) == 1 for keys in KEYS.values())


@in_virtual_time
async def test_retry_finishes_the_rollback_of_code_that_raises_outside_its_handler():
    async with after_outage("ship", "undo card", way="raises later") as (_, handle):
        await handle.retry()
        assert await ending(handle) == "LookupError"
    assert EVENTS == ["undo card"]


@in_virtual_time
async def test_retry_leaves_a_compensation_alone_if_the_code_went_on_and_a_later_call_failed():
    async with after_outage("ship", "undo card", "receipt", way="goes on") as (_, handle):
        await handle.retry()
        assert await ending(handle) == "COMPLETED"
        with pytest.raises(WorkflowError, match=r"a step still stands\. A plain retry finishes it"):
            await handle.fork(0)
    assert EVENTS == ["receipt"]


@pytest.mark.parametrize("still_broken", UNDONE)
@in_virtual_time
async def test_further_retries_repeat_only_the_compensation_that_has_failed_again(still_broken):
    async with after_outage("ship", *UNDONE) as (_, handle):
        BROKEN.add(still_broken)
        for _ in range(2):
            await handle.retry()
            assert await ending(handle) == "SagaRollbackFailed"
        BROKEN.clear()
        await handle.retry()
        assert await ending(handle) == "ConnectionError"
    assert sorted(EVENTS) == UNDONE
    assert len(KEYS[still_broken]) == 1


@pytest.mark.parametrize("way", ["", "hides"])
@in_virtual_time
async def test_after_the_finished_rollback_only_a_new_start_is_advised_and_accepted(way):
    async with after_outage("ship", "undo card", way=way) as (_, handle):
        await handle.retry()
        await settle()
        with pytest.raises(WorkflowError, match=r"Nothing was changed\. Retry it from the start\.$"):
            await handle.retry()
        await handle.retry(from_start=True)
        assert await ending(handle) == "COMPLETED"
    assert EVENTS == ["undo card", "stock", "card", "ship", "receipt"]


@pytest.mark.parametrize(("timeout", "end"), [(30, "TimeoutError"), (2000, "CANCELLED"), (None, "CANCELLED")])
@in_virtual_time
async def test_cancelled_or_timed_out_execution_ends_as_such(timeout, end):
    SECONDS["ship"] = 1000
    BROKEN.add("undo card")
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(order, timeout=timeout)
        await asyncio.sleep(600)
        await handle.cancel()
        await settle()
        await handle.retry()
        assert await ending(handle) == "SagaRollbackFailed"
        BROKEN.clear()
        await handle.retry()
        assert await ending(handle) == end
        check_replay(order, await runtime.export(handle.workflow_id))
        with pytest.raises(WorkflowError, match="Retry it from the start"):
            await handle.retry()
    assert EVENTS == ["stock", "card", "undo stock", "undo card"]


@in_virtual_time
async def test_saga_that_its_own_code_has_cancelled_ends_as_failed():
    SECONDS["ship"] = 1000
    async with after_outage("undo card", way="has a timeout") as (_, handle):
        await handle.retry()
        assert await ending(handle) == "WorkflowError"
        with pytest.raises(WorkflowError, match="Retry it from the start"):
            await handle.retry()
    assert EVENTS == ["undo card"]


@pytest.mark.parametrize("broken", [[], ["undo card"]])
@pytest.mark.parametrize("cause", ["cancel", "failure"])
@in_virtual_time
async def test_retry_continues_a_rollback_that_was_terminated(cause, broken):
    SECONDS.update({"ship": 20, "undo stock": 600})
    BROKEN.update(["ship", *broken])
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(order)
        await asyncio.sleep(10)
        if cause == "cancel":
            await handle.cancel()
        await asyncio.sleep(300)
        await handle.terminate()
        BROKEN.clear()
        with pytest.raises(WorkflowError, match="A plain retry finishes it"):
            await handle.retry(from_start=True)
        await handle.retry()
        assert await ending(handle) == ("CANCELLED" if cause == "cancel" else "ConnectionError")
    assert ["stock", "card", *UNDONE] == EVENTS
    assert all(len(keys) == 1 for keys in KEYS.values())


@pytest.mark.parametrize("interruption", ["terminate", "pause", "cancel"])
@in_virtual_time
async def test_reopened_rollback_outlasts_an_interruption(interruption):
    async with after_outage("ship", *UNDONE) as (_, handle):
        SECONDS["undo card"] = 60
        await handle.retry()
        await asyncio.sleep(10)
        await getattr(handle, interruption)()
        await settle()
        if interruption != "cancel":
            await (handle.resume() if interruption == "pause" else handle.retry())
        assert await ending(handle) == "ConnectionError"
    assert EVENTS == UNDONE


@pytest.mark.parametrize("seconds", [0, 30, 90])
@in_virtual_time
async def test_reopened_rollback_outlasts_a_restart_and_satisfies_the_witness(seconds):
    store = InMemoryStore.open()
    witness = Witness()

    async def open_node():
        log = MortalLog(store, witness, None, 1000)
        return await durable.NodeRuntime.make(durable.NodeStorage.make(store), durable.NodeConfig(drain=0), log=log)

    BROKEN.update(["ship", *UNDONE])
    SECONDS.update(dict.fromkeys(UNDONE, 60))
    async with await open_node() as node:
        handle = await node.submit(order, workflow_id="order-7")
        await settle()
        await handle.retry()
        await settle()
        BROKEN.clear()
        await handle.retry()
        await asyncio.sleep(seconds)
    async with await open_node() as node:
        assert await ending(node.handle("order-7")) == "ConnectionError"
    assert ["stock", "card", *UNDONE] == EVENTS
    assert witness.faults == []


@in_virtual_time
async def test_compensation_with_once_that_may_have_happened_needs_force():
    SECONDS["undo card"] = 60
    async with after_outage("ship", workflow=parent, way="undoes once") as (runtime, handle):
        SECONDS.clear()
        with pytest.raises(WorkflowError, match="retry 'child' with force=True"):
            await handle.retry()
        with pytest.raises(WorkflowError, match="its child 'child'"):
            await handle.retry(from_start=True)
        with pytest.raises(WorkflowError, match="once=True"):
            await runtime.handle("child").retry()
        await runtime.handle("child").retry(force=True)
        assert await ending(runtime.handle("child")) == "ConnectionError"
    assert EVENTS == ["undo card"]


@in_virtual_time
async def test_journal_shows_a_reopened_compensation_as_open_and_then_as_done():
    async with after_outage("ship", "undo card") as (_, handle):
        SECONDS["undo card"] = 60
        await handle.retry()
        assert not (await handle.journal())[3].completed
        followed = [entry async for entry in handle.follow() if entry.sequence_number == 3 and entry.completed]
        entry = (await handle.journal())[3]
    assert entry.completed
    assert entry.error is None
    assert [attempt.error.qualname for attempt in entry.attempts] == ["ConnectionError"]
    assert [each.error for each in followed] == [None]


# --- children, and many at once


@in_virtual_time
async def test_retry_of_a_parent_finishes_the_rollback_of_its_child():
    async with after_outage("ship", "undo card", workflow=parent) as (_, handle):
        await handle.retry()
        with pytest.raises(WorkflowFailed, match="no answer to ship") as failure:
            await handle
    assert "SagaRollbackFailed" not in str(failure.value)
    assert EVENTS == ["undo card"]


@in_virtual_time
async def test_parent_that_has_reacted_hands_the_retry_on_to_its_child():
    async with after_outage("ship", "undo card", workflow=parent, way="tells") as (runtime, handle):
        for repair in handle.retry(from_start=True), handle.fork(0):
            with pytest.raises(WorkflowError, match="its child 'child' has failed"):
                await repair
        await handle.retry()
        assert await ending(runtime.handle("child")) == "ConnectionError"
    assert EVENTS == ["undo card"]


@pytest.mark.parametrize(("way", "only"), [("", None), ("tells", None), ("", "mend-order")])
@in_virtual_time
async def test_bulk_retry_finishes_the_rollback_of_a_child(way, only):
    async with after_outage("ship", "undo card", workflow=parent, way=way) as (runtime, _):
        assert not await runtime.retry(workflow=only, from_start=True)
        outcome = await runtime.retry(workflow=only)
        await settle()
    assert outcome == ["order-7"]
    assert not outcome.refused
    assert EVENTS == ["undo card"]


# --- no repair contradicts the journal


@pytest.mark.parametrize(
    ("broken", "at", "refusal"),
    [
        (["ship", "undo card"], None, "A plain retry finishes it"),
        (["ship", "undo card"], 0, "A plain retry finishes it"),
        (["receipt"], None, r"mend-do \(entry 0\) was not undone"),
        (["receipt"], 1, r"mend-do \(entry 1\) was not undone"),
        ([], 0, "was not undone"),
        (["ship"], 1, "was undone.*Fork it at 0 instead"),
        (["ship"], 2, "was undone.*Fork it at 0 instead"),
        (["ship"], 4, "was undone"),
    ],
)
@in_virtual_time
async def test_repair_that_contradicts_a_saga_needs_force(broken, at, refusal):
    async with after_outage(*broken) as (runtime, handle):

        def repair(**options):
            return handle.retry(from_start=True, **options) if at is None else handle.fork(at, "copy", **options)

        with pytest.raises(WorkflowError, match=f"{refusal}.*force=True"):
            await repair()
        await settle()
        assert EVENTS == []
        assert (await runtime.totals()).all == 1
        await repair(force=True)
        await settle()
    assert EVENTS


@pytest.mark.parametrize(("broken", "at", "events"), [("ship", 0, 4), ("ship", 5, 0), ("receipt", 2, 2), ("receipt", 3, 1)])
@in_virtual_time
async def test_fork_that_agrees_with_the_saga_is_accepted(broken, at, events):
    async with after_outage(broken) as (_, handle):
        await handle.fork(at)
        await settle()
    assert len(EVENTS) == events


@in_virtual_time
async def test_fork_inherits_the_second_answer_of_a_compensation_or_is_refused():
    async with after_outage("ship", "undo card", way="alerts") as (_, handle):
        await handle.retry()
        await settle()
        with pytest.raises(WorkflowError, match="was undone"):
            await handle.fork(5)
        assert await ending(await handle.fork(6)) == "ConnectionError"
    assert EVENTS == ["undo card"]


@pytest.mark.parametrize("is_paused", [False, True])
@in_virtual_time
async def test_open_execution_is_forked_only_after_a_terminate(is_paused):
    SECONDS["ship"] = 10_000
    async with after_outage() as (_, handle):
        SECONDS.clear()
        if is_paused:
            await handle.pause()
        with pytest.raises(WorkflowError, match="Terminate it first"):
            await handle.fork(2, "copy")
        await handle.terminate()
        with pytest.raises(WorkflowError, match="was not undone"):
            await handle.retry(from_start=True)
        await (await handle.fork(2, "copy"))
        await handle.retry()
        await handle.fork(2, "copy")  # recognised, although the original is open again


@in_virtual_time
async def test_run_that_was_terminated_before_its_first_step_may_start_again():
    async with after_outage(delay=10_000) as (_, handle):
        await handle.terminate()
        await handle.retry(from_start=True)


@in_virtual_time
async def test_refused_retry_advises_no_restart_that_would_be_refused():
    @durable.workflow("mend-late-alert")
    async def late_alert(ctx: Context, way: str) -> None:
        await buy(ctx, way)
        await plain.run(ctx, None)

    SECONDS["ship"] = 60
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(late_alert, "")
        await asyncio.sleep(90)
        BROKEN.add("ship")
        await settle()
        with pytest.raises(WorkflowError, match=r"--despite mend-do\. A retry from the start is refused too"):
            await handle.retry()
        await handle.retry(despite="mend-do")


@pytest.mark.parametrize(
    ("workflow", "broken", "at", "is_refused"),
    [
        (order, ["ship"], 0, False),
        (order, ["ship"], 2, True),
        (order, ["ship", "undo card"], 0, True),
        (order, [], 0, True),
        (plain, ["ship"], 1, False),
    ],
)
@in_virtual_time
async def test_without_the_code_a_fork_is_judged_by_the_rows(monkeypatch, workflow, broken, at, is_refused):
    async with after_outage(*broken, workflow=workflow, way="hides") as (_, handle):
        monkeypatch.setattr(REGISTRY, "workflow", lack_code)
        with pytest.raises(WorkflowError, match=r"No code here fits.*force=True") if is_refused else nullcontext():
            await handle.fork(at)


@pytest.mark.parametrize("has_saga", [False, True])
@in_virtual_time
async def test_terminated_run_with_changed_code_needs_force_only_if_it_has_a_saga(has_saga):
    async def first(ctx: Context) -> None:
        await ctx.call(do, "old")
        await ctx.receive("never")

    async def without_saga(ctx: Context) -> None:
        await ctx.sleep(1)

    async def with_saga(ctx: Context) -> None:
        async with ctx.saga():
            await ctx.sleep(1)

    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(durable.workflow("mend-changed")(first))
        await settle()
        await handle.terminate()
        durable.workflow("mend-changed")(with_saga if has_saga else without_saga)
        with pytest.raises(WorkflowError, match="No code here fits") if has_saga else nullcontext():
            await handle.retry(from_start=True)


@in_virtual_time
async def test_without_the_code_a_retry_says_what_can_finish_the_rollback(monkeypatch):
    async with after_outage("ship", "undo card") as (_, handle):
        monkeypatch.setattr(REGISTRY, "workflow", lack_code)
        with pytest.raises(WorkflowError, match=r"Only a running process with that code can .* finish a rollback\.$"):
            await handle.retry()


def lack_code(name, *_):
    raise durable.NotRegistered(name)


# --- on every store, from a client


@pytest.mark.parametrize("kind", [pytest.param(kind, marks=[] if kind == "folder" else [pytest.mark.slow]) for kind in KINDS])
def test_client_is_refused_and_then_finishes_the_rollback(kind, tmp_path):
    BROKEN.update(["ship", *UNDONE])
    with deployed(kind, tmp_path) as store:
        handle = store.client.submit(order, "alerts", workflow_id="order-7")
        for mended in "undo card", "undo stock":
            with pytest.raises(WorkflowFailed, match="SagaRollbackFailed"):
                handle.result(60)
            with pytest.raises(WorkflowError, match="A plain retry finishes it"):
                handle.fork(0)
            BROKEN.remove(mended)
            handle.retry()
        with pytest.raises(WorkflowFailed, match="failed: ConnectionError: no answer to ship"):
            handle.result(60)
        assert ["stock", "card", "alert", *UNDONE] == EVENTS
        with pytest.raises(WorkflowError, match="was undone"):
            handle.fork(2)
        BROKEN.clear()
        handle.fork(2, force=True).result(60)


@in_virtual_time
async def test_replay_inside_an_except_block_finds_the_failed_compensation():
    @durable.workflow("mend-late-branch")
    async def late_branch(ctx: Context, way: str) -> None:
        async def branch() -> None:
            await ctx.sleep(5)
            async with ctx.saga() as inner_saga:
                await inner_saga.call(do, "gift", undo=undo)

        with suppress(durable.SagaRollbackFailed):
            async with ctx.saga() as saga:
                await saga.call(do, "card", undo=undo)
                await asyncio.gather(branch(), ctx.call(do, "ship"))
        await ctx.call(do, "alert")

    SECONDS["undo card"] = 20
    async with after_outage("ship", "undo card", workflow=late_branch) as (_, handle):
        rows, _ = await handle._client._desk.ask(JournalOf(handle.workflow_id))
    try:
        raise LookupError("a retry was refused")
    except LookupError:
        assert RunHistory(handle.workflow_id, rows, Status.COMPLETED, None, 1000).failed_compensations


# --- an abandoned step whose compensation keeps failing


@durable.function("mend-undo-patiently")
async def undo_patiently(part: str) -> None:
    await work(f"undo {part}")


@durable.workflow("mend-gives-up")
async def gives_up_a_step(ctx: Context) -> None:
    async with ctx.saga() as saga:
        await saga.call(do, "stock", undo=undo)
        await ctx.first(card=saga.call(do, "card", undo=undo_patiently), late=ctx.sleep(1))
        await ctx.sleep(60)
        await ctx.call(do, "ship")


@in_virtual_time
async def test_rollback_gives_a_deadline_to_the_compensation_of_an_abandoned_step(monkeypatch):
    monkeypatch.setattr("durable.workflows.saga.RETRY_IN_ROLLBACK", RetryPolicy(deadline=600))  # a day takes long to simulate
    SECONDS["card"] = 2
    BROKEN.update(["undo card", "ship"])
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(gives_up_a_step)
        assert await ending(handle) == "SagaRollbackFailed"
    assert EVENTS == ["stock", "card", "undo stock"]
