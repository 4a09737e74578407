"""Cancels, deadlines, versions and schedules, where they meet a bad deploy or a rollback. In virtual time."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any

import pytest
from support.delayed_log import DelayedLog
from support.memory_nodes import in_virtual_time, open_node, own_schedules
from support.releases import withdraw

import durable
from durable import Context, Status
from durable.client.requests import Declare, Options, Submit
from durable.journal.codec import encode_value
from durable.storage import InMemoryStore
from durable.testing import check_replay
from durable.workflows.registry import REGISTRY

ORDER = "deploys-order"
HOUR = 3_600
DONE: list[str] = []
DEFINED: dict[int, Any] = {}
"""The last definition of each version, registered or not."""
BAD_DEPLOYS = {"missing": (), "rolled back": (1,), "retired": (3,), "diverged": (-2,)}


@pytest.fixture(autouse=True)
def _fresh(monkeypatch: pytest.MonkeyPatch) -> None:
    own_schedules(monkeypatch)
    DONE.clear()
    withdraw(ORDER)


@durable.function("deploys-do")
async def do(what: str) -> None:
    DONE.append(what)


def deploy(*versions: int, **settings: Any) -> None:
    """Register only these versions of the order. A negative one has a step that the journals lack."""

    def define(version: int) -> None:
        async def order(ctx: Context) -> int:
            if version < 0:
                await ctx.sleep(1)
            async with ctx.saga() as saga:
                await saga.call(do, "charge", undo=partial(do, "refund"))
                while await ctx.receive("go") == "ship":
                    await ctx.call(do, f"ship {version}")
            return version

        order.__qualname__ = f"order_{abs(version)}"
        DEFINED[abs(version)] = durable.workflow(ORDER, version=abs(version), **settings)(order)

    withdraw(ORDER)
    for version in versions:
        define(version)


@durable.workflow("deploys-parent")
async def parent(ctx: Context) -> int:
    return await ctx.start(DEFINED[2], workflow_id="order")


@durable.workflow("deploys-stops")
async def stops(ctx: Context) -> None:
    await ctx.cancel("order")


def opened(store: InMemoryStore, **config: Any) -> Any:
    return open_node(store, log=DelayedLog(store, seed=1), **config)


@pytest.mark.parametrize("bad", BAD_DEPLOYS)
@pytest.mark.parametrize("stop", ["timeout", "paused timeout", "parent's timeout", "cancel", "paused cancel", "ctx.cancel"])
@pytest.mark.parametrize("restarts", [False, True])
@in_virtual_time
async def test_a_stop_during_a_bad_deploy_waits_for_the_code_and_then_refunds(
    bad: str, stop: str, restarts: bool, caplog: pytest.LogCaptureFixture
) -> None:
    deploy(2)
    async with await opened(store := InMemoryStore.open()) as node:
        submitted = (parent, "parent") if stop.startswith("parent") else (ORDER, "order")
        await node.submit(submitted[0], workflow_id=submitted[1], timeout=HOUR if "timeout" in stop else None)
        await asyncio.sleep(60)
        if stop.startswith("paused"):
            await node.handle("order").pause()
    deploy(*BAD_DEPLOYS[bad])
    node = await opened(store)
    if stop == "ctx.cancel":
        await (await node.submit(stops))
    elif "cancel" in stop:
        await node.handle("order").cancel()
        await node.handle("order").cancel()
    await asyncio.sleep(2 * HOUR)
    waiting = await node.handle("order").metadata()
    assert DONE == ["charge"]
    assert waiting.status == (Status.DIVERGED if bad == "diverged" else Status.WAITING)
    is_overdue = stop in ("timeout", "paused timeout")
    assert waiting.is_overdue(node._engine.clock.now_ms()) == ("'order' is overdue" in caplog.text) == is_overdue
    assert "To end it without that, terminate it" in caplog.text
    if restarts:
        await node.close()
    deploy(1, 2)
    async with await opened(store) if restarts else node as node:
        await asyncio.sleep(60)
        ended = await node.handle(submitted[1]).status()
        assert DONE == ["charge", "refund"]
        assert ended == (Status.FAILED if "timeout" in stop else Status.CANCELLED)
        check_replay(None, await node.export("order"))
        check_replay(None, await node.export(submitted[1]))


@pytest.mark.parametrize("bad", BAD_DEPLOYS)
@in_virtual_time
async def test_a_message_that_came_before_the_deadline_wins_when_the_code_is_back(bad: str) -> None:
    deploy(2)
    async with await opened(InMemoryStore.open(), park_after=0) as node:
        handle = await node.submit(ORDER, timeout=HOUR)
        await asyncio.sleep(60)
        deploy(*BAD_DEPLOYS[bad])
        await handle.send("go")
        await asyncio.sleep(2 * HOUR)
        deploy(2)
        await asyncio.sleep(60)
        assert await handle == 2
        assert DONE == ["charge"]


@pytest.mark.parametrize("bad", BAD_DEPLOYS)
@in_virtual_time
async def test_terminate_needs_no_code_and_neither_does_cancelling_an_unstarted_execution(bad: str) -> None:
    deploy(2)
    async with await opened(InMemoryStore.open(), park_after=0) as node:
        begun = await node.submit(ORDER)
        delayed = await node.submit(ORDER, delay=HOUR)
        await asyncio.sleep(60)
        deploy(*BAD_DEPLOYS[bad])
        for step in (begun.cancel, begun.terminate, delayed.cancel):
            await step()
        await asyncio.sleep(1)
        assert await begun.status() == Status.CANCELLED
        assert await delayed.status() == Status.CANCELLED
        assert DONE == ["charge"]


@pytest.mark.parametrize("limit", [None, durable.Limit(at_once=9)])
@in_virtual_time
async def test_execution_never_runs_on_a_lower_version_than_its_own(limit: Any, caplog: pytest.LogCaptureFixture) -> None:
    deploy(1, 2, limit=limit)
    async with await opened(InMemoryStore.open(), park_after=0) as node:
        waiting, retried, restarted = [await node.submit(ORDER) for _ in range(3)]
        await node.schedule("s", ORDER, every=HOUR)
        await asyncio.sleep(0.5)
        await retried.terminate()
        await restarted.terminate()
        deploy(1, limit=limit)
        await node._desk.ask(Submit(ORDER, 2, b"null", "new"))  # from a client that has the new release
        await retried.retry()
        await restarted.retry(from_start=True, force=True)
        fork = await waiting.fork(1, force=True)
        await asyncio.sleep(HOUR)
        handles = [node.handle(one.workflow_id) for one in await node.list(workflow=ORDER)]
        for handle in handles:
            await handle.send("go", "ship")
            await handle.send("go")
        await asyncio.sleep(60)
        assert DONE == ["charge"] * 3
        assert f"{fork.workflow_id!r} waits: version 2 of its workflow" in caplog.text
        with pytest.raises(durable.NotRegistered, match="version 2"):
            check_replay(None, await node.export(waiting.workflow_id))
        deploy(1, 2, limit=limit)
        assert [await handle for handle in handles] == [2] * 6


@pytest.mark.parametrize("limit", [None, durable.Limit(at_once=9)])
@in_virtual_time
async def test_execution_waits_for_its_deleted_version(limit: Any, caplog: pytest.LogCaptureFixture) -> None:
    deploy(2, limit=limit)
    async with await opened(InMemoryStore.open(), park_after=0) as node:
        await node.submit(ORDER, workflow_id="begun")
        await node.submit(ORDER, workflow_id="delayed", delay=60)
        await asyncio.sleep(1)
        deploy(3, limit=limit)
        await node.submit(DEFINED[2], workflow_id="new")  # as a client with the old release would
        await node.submit(parent)
        await asyncio.sleep(HOUR)
        handles = [node.handle(workflow_id) for workflow_id in ("begun", "delayed", "new", "order")]
        for handle in handles:
            await handle.send("go")
        await asyncio.sleep(HOUR)
        assert DONE == ["charge"]
        assert f"@durable.workflow({ORDER!r}, version=2)" in caplog.text
        assert [(one.version, one.executions) for one in await node.versions() if one.workflow == ORDER] == [(2, 4)]
        assert [worker.lacks for worker in await node.workers()] == [[ORDER]]
        deploy(2, 3, limit=limit)
        assert [await handle for handle in handles] == [2] * 4


@pytest.mark.parametrize("limit", [None, durable.Limit(at_once=9)])
@pytest.mark.parametrize("restarts", [False, True])
@in_virtual_time
async def test_a_run_that_was_meant_for_the_newest_version_takes_it_when_the_code_arrives(limit: Any, restarts: bool) -> None:
    deploy(1)
    node = await opened(store := InMemoryStore.open(), park_after=0)
    retried = await node.submit(ORDER)
    await node.schedule("s", ORDER, every=HOUR)
    await retried.terminate()
    deploy()
    await retried.retry(from_start=True, force=True)
    await node._desk.ask(Submit(ORDER, 1, b"null", "by name"))  # as PostgreSQL hands it to a worker without the code
    await asyncio.sleep(HOUR + 1)
    if restarts:
        await node.close()
    deploy(3, limit=limit)
    async with await opened(store, park_after=0) if restarts else node as node:
        await asyncio.sleep(60)
        deploy(3, 4, limit=limit)
        handles = [node.handle(one.workflow_id) for one in await node.list(workflow=ORDER)]
        for handle in handles:
            await handle.send("go")
        assert [await handle.result(60) for handle in handles] == [3] * 3


@in_virtual_time
async def test_a_retry_or_a_fork_on_a_deleted_version_is_refused() -> None:
    deploy(2)
    async with await opened(InMemoryStore.open(), park_after=0) as node:
        handle = await node.submit(ORDER)
        await asyncio.sleep(1)
        await handle.terminate()
        deploy(3)
        for repair in (handle.retry, partial(handle.fork, 1), partial(handle.fork, 1, force=True)):
            with pytest.raises(durable.WorkflowError, match=r"version 2 .* no longer registered.*from_start=True"):
                await repair()
        assert list((await node.retry(status=Status.CANCELLED)).refused) == [handle.workflow_id]
        assert [one.status for one in await node.list()] == [Status.CANCELLED]
        await handle.retry(from_start=True, force=True)
        await handle.send("go")
        assert await handle == 3


@in_virtual_time
async def test_a_retry_from_the_start_is_refused_if_only_a_deleted_version_takes_its_input() -> None:
    deploy(2)
    async with await opened(InMemoryStore.open()) as node:
        handle = await node.submit(ORDER)
        await handle.terminate()
        deploy()

        @durable.workflow(ORDER, version=3)
        async def order(ctx: Context, cents: int) -> None: ...

        with pytest.raises(durable.WorkflowError, match="does not fit the newest version"):
            await handle.retry(from_start=True, force=True)


@in_virtual_time
async def test_a_parent_whose_child_has_lost_its_version_is_refused_and_can_be_retried_later() -> None:
    deploy(2)
    async with await opened(InMemoryStore.open(), park_after=0) as node:
        handle = await node.submit(parent)
        await asyncio.sleep(1)
        await node.handle("order").terminate()
        await asyncio.sleep(1)
        deploy(3)
        with pytest.raises(durable.WorkflowError, match="'order' cannot be retried"):
            await handle.retry()
        await node.handle("order").retry(from_start=True, force=True)
        await node.handle("order").send("go")
        await handle.retry()
        assert await handle.result(60) == 3


@pytest.mark.parametrize("restarts", [False, True])
@in_virtual_time
async def test_only_an_execution_that_has_begun_holds_a_permit_without_its_version(
    restarts: bool, caplog: pytest.LogCaptureFixture
) -> None:
    limit = durable.Limit(at_once=1)
    deploy(2, limit=limit)
    node = await opened(store := InMemoryStore.open(), park_after=0)
    for workflow_id in ("begun", "queued"):
        await node.submit(ORDER, workflow_id=workflow_id)
        await asyncio.sleep(1)
    if restarts:
        await node.close()
    deploy(3, limit=limit)
    async with await opened(store, park_after=0) if restarts else node as node:
        await node.handle("begun").send("go")
        await asyncio.sleep(1)
        await node.handle("begun").terminate()
        assert await (await node.submit(ORDER, send=("go", None))).result(60) == 3
        assert {line.split()[1] for line in caplog.messages if "holds a permit" in line} == {"'begun'"}
        deploy(2, 3, limit=limit)
        await node.handle("queued").send("go")
        assert await node.handle("queued").result(60) == 2


@in_virtual_time
async def test_the_replay_check_gives_a_queued_submit_by_name_the_newest_version() -> None:
    async with await open_node() as node:
        await node._desk.ask(Submit(ORDER, 1, b"null", "by name"))  # as PostgreSQL hands it to a worker without the code
        journal = await node.export("by name")
    deploy(3)
    assert check_replay(None, journal).operations == 0


@durable.workflow("deploys-keyed", limit=durable.Limit(at_once=1, key=lambda number: 1 // number))
async def keyed(ctx: Context, number: int) -> None:
    await ctx.receive("go")


@in_virtual_time
async def test_unchanged_code_passes_the_replay_check_however_the_execution_ended() -> None:
    deploy(1)
    async with await open_node() as node:
        timed_out = await node.submit(ORDER, timeout=5)
        await node.submit(keyed, 1)
        others = [await node.submit(keyed, 1, timeout=5), await node.submit(keyed, 0), await node.submit(keyed, 0, timeout=5)]
        await asyncio.sleep(10)
        for handle in (timed_out, *others):
            assert check_replay(None, await node.export(handle.workflow_id)).status is Status.FAILED

        @durable.workflow(ORDER)
        async def swallows(ctx: Context) -> None:
            await ctx.call(do, "charge")
            try:
                await ctx.receive("go")
            except asyncio.CancelledError:
                await ctx.call(do, "refund")

        with pytest.raises(durable.NonDeterminismError, match="attempted: COMPLETED"):
            check_replay(None, await node.export(timed_out.workflow_id))


@in_virtual_time
async def test_a_worker_says_that_it_lacks_a_workflow_of_which_it_has_only_a_lower_version() -> None:
    deploy(1)
    async with await open_node() as node:
        await node._desk.ask(Submit(ORDER, 2, b"null", "new"))
        await asyncio.sleep(1)
        assert [worker.lacks for worker in await node.workers()] == [[ORDER]]
        await node.handle("new").terminate()
        assert [worker.lacks for worker in await node.workers()] == [[]]


@in_virtual_time
async def test_an_execution_whose_input_no_longer_gives_its_limit_a_key_waits_for_the_code() -> None:
    def define(hint: Any) -> None:
        async def order(ctx: Context, customer: Any) -> Any:
            return customer

        order.__annotations__["customer"] = hint
        durable.workflow(ORDER, limit=durable.Limit(at_once=1, key=str))(order)

    define(int)
    async with await open_node() as node:
        await node._desk.ask(Submit(ORDER, 1, b'"acme"', "order"))  # from a client that has the earlier code
        await asyncio.sleep(1)
        stopped = await node.handle("order").metadata()
        assert stopped.status is Status.DIVERGED
        assert "cannot be read any more" in stopped.error.message
        define(str)
        await asyncio.sleep(1)
        assert await node.handle("order") == "acme"


@in_virtual_time
async def test_register_refuses_an_unknown_name_and_adds_a_definition() -> None:
    async with await open_node() as node:
        with pytest.raises(durable.NotRegistered, match=ORDER):
            node.register(ORDER)
        deploy(1)
        withdraw(ORDER)
        node.register(DEFINED[1])
        assert (await (await node.submit(ORDER)).metadata()).version == 1


@in_virtual_time
async def test_a_submit_with_again_joins_an_execution_whose_code_is_missing() -> None:
    deploy(1)
    async with await open_node(park_after=0) as node:
        handle = await node.submit(ORDER, workflow_id="order", again=True)
        await asyncio.sleep(10)
        deploy()
        await node._desk.ask(Submit(ORDER, 1, b"null", "order", options=Options(again=True, key="second")))
        deploy(1)
        await handle.send("go")
        assert await handle.result(60) == 1
        assert DONE == ["charge"]


# --- schedules


@pytest.mark.parametrize(("takes", "needed"), [(str, 2), (list[str], 1)])
@in_virtual_time
async def test_versions_and_trigger_agree_with_the_runs_of_a_schedule(takes: Any, needed: int) -> None:
    def define(version: int, hint: Any) -> None:
        async def report(ctx: Context, customer: Any) -> int:
            return version

        report.__annotations__["customer"] = hint
        durable.workflow(ORDER, version=version)(report)

    define(1, str)
    async with await open_node() as node:
        await node.schedule("s", ORDER, "acme", every=HOUR)
        define(2, takes)
        await asyncio.sleep(HOUR + 1)
        assert await (await node.trigger("s")) == needed
        assert [one.version for one in await node.list(workflow=ORDER)] == [needed, needed]
        assert [(one.version, one.oldest) for one in await node.versions()] == [(needed, "schedule:s")]
        await node.schedule("s", None)
        assert not await node.versions()


@pytest.mark.parametrize("between", ["nothing", "a purge", "another end"])
@in_virtual_time
async def test_a_schedule_that_is_made_again_waits_for_the_run_under_way(between: str) -> None:
    deploy(1)
    async with await open_node() as node:
        await node.schedule("s", ORDER, every=HOUR)
        await asyncio.sleep(HOUR + 1)
        for _ in range(1 + (between == "another end")):
            await node.schedule("s", None)
            if between == "a purge":
                await node.purge(0)
            await node.schedule("s", ORDER, every=HOUR)
            await asyncio.sleep(3 * HOUR)
        [run] = await node.list(workflow=ORDER)
        await node.handle(run.workflow_id).send("go")
        await asyncio.sleep(HOUR)
        assert DONE == ["charge", "charge"]


@in_virtual_time
async def test_a_schedule_that_is_made_again_before_it_has_heard_of_its_end_runs() -> None:
    deploy(1)
    async with await open_node() as node:
        await node.schedule("s", ORDER, every=HOUR)
        await asyncio.gather(node.schedule("s", None), node.schedule("s", ORDER, every=HOUR))
        await asyncio.sleep(HOUR + 1)
        assert DONE == ["charge"]


@in_virtual_time
async def test_a_declaration_that_is_overruled_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    deploy(1)
    durable.schedule("s", ORDER, every=60)
    other = encode_value(REGISTRY.schedules["schedule:s"])
    durable.schedule("s", ORDER, every=HOUR)
    async with await open_node() as node:
        for plan_json in (encode_value(REGISTRY.schedules["schedule:s"]), other, None):
            await node._desk.ask(Declare("schedule:s", plan_json, False))
    said = [line.split(",")[0] for line in caplog.messages]
    assert said == [f"another process declares 'schedule:s' {how}" for how in ("differently", "as ended")]


@in_virtual_time
async def test_a_schedule_leaves_another_workflow_that_has_its_id_alone(caplog: pytest.LogCaptureFixture) -> None:
    deploy(1)
    async with await open_node() as node:
        await node._desk.ask(Submit(ORDER, 1, b"null", "schedule:s"))
        durable.schedule("s", ORDER, every=HOUR)
        assert "'schedule:s' cannot be updated: 'schedule:s' is an execution of workflow 'deploys-order'" in caplog.text
        durable.schedule("s", None)
        await asyncio.sleep(2 * HOUR)
        assert [(one.workflow, one.status) for one in await node.list()] == [(ORDER, Status.WAITING)]


@in_virtual_time
async def test_a_declaration_under_the_id_of_another_schedule_is_refused() -> None:
    deploy(1)
    durable.schedule("s", ORDER, every=HOUR)
    async with await open_node(declare_schedules=False) as node:
        with pytest.raises(durable.WorkflowError, match="'schedule:other' is not the id of the schedule 's'"):
            await node._desk.ask(Declare("schedule:other", encode_value(REGISTRY.schedules["schedule:s"]), True))
        assert not await node.list()


@in_virtual_time
async def test_the_cancel_of_an_execution_that_has_only_waited_needs_no_code() -> None:
    @durable.workflow(ORDER)
    async def order(ctx: Context) -> None:
        await ctx.receive("go", timeout=HOUR)

    async with await open_node(park_after=0) as runtime:
        handle = await runtime.submit(order)
        await asyncio.sleep(10)
        withdraw(ORDER)
        await handle.cancel()
        await asyncio.sleep(10)
        assert await handle.status() is Status.CANCELLED


async def hold_seat(ctx: Context) -> None:
    try:
        await ctx.receive("paid")
    except asyncio.CancelledError:
        await ctx.call(do, "release")
        raise


@pytest.mark.parametrize(("holds_seat", "clean_ups"), [(True, ["release"]), (False, [])])
@in_virtual_time
async def test_the_cancel_of_an_execution_that_has_only_waited_waits_for_a_handler(holds_seat: bool, clean_ups: list[str]) -> None:
    is_deploy_bad = False

    async def booking(ctx: Context) -> None:
        await (ctx.sleep(1) if is_deploy_bad else hold_seat(ctx))

    async def reminder(ctx: Context) -> None:
        await (ctx.sleep(1) if is_deploy_bad else ctx.receive("paid"))

    order = booking if holds_seat else reminder
    async with await open_node(park_after=0) as runtime:
        handle = await runtime.submit(durable.workflow(ORDER)(order))
        await asyncio.sleep(10)
        is_deploy_bad = True
        await handle.cancel()
        await asyncio.sleep(10)
        assert await handle.status() is (Status.DIVERGED if holds_seat else Status.CANCELLED)
        is_deploy_bad = False
        durable.workflow(ORDER)(order)
        await asyncio.sleep(10)
        assert await handle.status() is Status.CANCELLED
        assert clean_ups == DONE


@in_virtual_time
async def test_the_cancel_of_a_later_run_waits_for_the_code_although_that_run_has_only_waited() -> None:
    async def order(ctx: Context, is_charged: bool = False) -> None:
        if not is_charged:
            await ctx.call(do, "charge")
            ctx.continue_as_new(True)
        try:
            await ctx.receive("go")
        except asyncio.CancelledError:
            await ctx.call(do, "refund")
            raise

    async with await open_node(park_after=0) as runtime:
        handle = await runtime.submit(durable.workflow(ORDER)(order))
        await asyncio.sleep(10)
        withdraw(ORDER)
        await handle.cancel()
        await asyncio.sleep(10)
        durable.workflow(ORDER)(order)
        await asyncio.sleep(10)
        assert await handle.status() == Status.CANCELLED
        assert DONE == ["charge", "refund"]


async def prepaid_order(ctx: Context) -> None:
    await ctx.receive("paid")
    try:
        await ctx.receive("in stock")
    except asyncio.CancelledError:
        await ctx.call(do, "refund")
        raise


@pytest.mark.parametrize("has_begun", [True, False])
@pytest.mark.parametrize("restarts", [True, False])
@pytest.mark.parametrize(
    ("events", "clean_ups"),
    [
        ("pay cancel", ["refund"]),
        ("pay cancel cancel", ["refund"]),
        ("pay cancel pause", ["refund"]),
        ("pay cancel terminate", []),
        ("pause pay cancel", []),
    ],
)
@in_virtual_time
async def test_a_cancel_without_code_keeps_its_turn(events: str, clean_ups: list[str], restarts: bool, has_begun: bool) -> None:
    store = InMemoryStore.open()
    node = await opened(store, park_after=0)
    durable.workflow(ORDER, version=2 if has_begun else 1)(prepaid_order)
    await node._desk.ask(Submit(ORDER, 2, b"null", "order"))
    await asyncio.sleep(10)
    withdraw(ORDER)
    for event in events.split():
        handle = node.handle("order")
        await (handle.send("paid") if event == "pay" else getattr(handle, event)())
        await asyncio.sleep(10)
        if restarts:
            await node.close()
            node = await opened(store)
    async with node:
        assert not node._engine.busy_partitions()  # that would delay the handover of its partition
        durable.workflow(ORDER, version=2)(prepaid_order)
        await asyncio.sleep(10)
        assert await node.handle("order").status() is Status.CANCELLED
        assert clean_ups == DONE
        assert await node.purge(0) == ["order"]  # a row that is left in its outbox would prevent that


@pytest.mark.parametrize("meanwhile", ["nothing", "it is made again", "the run is retried"])
@in_virtual_time
async def test_a_schedule_waits_for_a_function_that_outlasts_its_run(meanwhile: str) -> None:
    @durable.function("deploys-slow-to-stop", timeout=1)
    async def export() -> None:
        try:
            await asyncio.sleep(60)
        finally:
            await asyncio.sleep(2.5 * HOUR)

    @durable.workflow(ORDER)
    async def exports(ctx: Context) -> None:
        await ctx.call(export)

    async with await open_node() as node:
        await node.schedule("s", exports, every=HOUR)
        while not (runs := await node.list(status=Status.FAILED)):
            await asyncio.sleep(60)
        if meanwhile == "it is made again":
            await node.schedule("s", None)
            await node.schedule("s", exports, every=HOUR)
        elif meanwhile == "the run is retried":
            await node.handle(runs[0].workflow_id).retry()
        await asyncio.sleep(2.75 * HOUR)
        assert len(await node.list(workflow=ORDER)) == 1
        await asyncio.sleep(0.5 * HOUR)
        assert len(await node.list(workflow=ORDER)) == 2


@in_virtual_time
async def test_a_long_patch_id_is_refused_unless_the_journal_has_it(monkeypatch: pytest.MonkeyPatch) -> None:
    @durable.workflow(ORDER)
    async def order(ctx: Context) -> bool:
        is_patched = ctx.patched("p" * 100_000)
        await ctx.receive("go", timeout=HOUR)
        return is_patched

    async with await open_node(park_after=0) as node:
        with monkeypatch.context() as earlier_release:
            earlier_release.setattr("durable.workflows.context.check_name", lambda *_: None)
            earlier = await node.submit(order)
            await asyncio.sleep(10)
        await earlier.send("go")
        assert await earlier is True
        with pytest.raises(durable.WorkflowFailed, match="patch_id takes 100,000 bytes"):
            await (await node.submit(order))
