"""A damaged row, or a bug in the library, stops one execution. A store that fails stops the node, and every caller is told."""

import asyncio
from unittest.mock import Mock

import pytest
from support.memory_nodes import held, in_virtual_time, open_node

from durable import (
    InMemoryStore,
    Limit,
    NodeConfig,
    NodeStorage,
    Status,
    StoreClosed,
    StoreError,
    WorkflowNotFound,
    function,
    workflow,
)
from durable.engine.core.execution import Execution
from durable.executors.runner import FunctionRunner
from durable.journal import keys

DAMAGED = "damaged"
SOUND = "sound"


@function("damage-work")
async def work(seconds: float) -> None:
    await asyncio.sleep(seconds)


@workflow("damage-working")
async def working(ctx, seconds: float) -> str:
    await ctx.call(work, seconds)
    return "done"


@workflow("damage-waiting")
async def waiting(ctx) -> str:
    await ctx.call(work, 0)
    return await ctx.receive("box", str)


@workflow("damage-limited", limit=Limit(at_once=1))
async def limited(ctx) -> str:
    return await ctx.receive("box", str)


def damage(store, table, workflow_id=DAMAGED, index=0):
    key, _ = list(store.scan(keys.of(keys.partition_of(workflow_id), table, workflow_id)))[index]
    store.write([(key, b"\xc1 is not a row")])


async def store_with(definition, *given):
    """Return a store in which two executions have had five seconds."""
    store = InMemoryStore.open()
    async with await open_node(store) as runtime:
        for workflow_id in (DAMAGED, SOUND):
            await runtime.submit(definition, *given, workflow_id=workflow_id)
        await asyncio.sleep(5)
    return store


@in_virtual_time
async def test_recovery_passes_over_an_unreadable_execution(caplog):
    store = await store_with(working, 60)
    damage(store, keys.STATUS)
    async with await open_node(store) as runtime:
        assert await runtime.handle(SOUND).result(600) == "done"
    assert "'damaged' cannot be recovered" in caplog.text


@in_virtual_time
async def test_reports_leave_out_an_unreadable_execution_and_name_it_in_the_log(caplog):
    store = await store_with(waiting)
    damage(store, keys.STATUS)
    async with await open_node(store) as runtime:
        assert [each.workflow_id for each in await runtime.latest()] == [SOUND]
        assert [(each.workflow, each.executions) for each in await runtime.versions()] == [("damage-waiting", 1)]
    assert "'damaged' is not listed" in caplog.text
    assert "'damaged' is not counted" in caplog.text


@in_virtual_time
async def test_a_purge_passes_over_an_unreadable_execution():
    store = await store_with(working, 0)
    damage(store, keys.STATUS)
    async with await open_node(store) as runtime:
        assert list(await runtime.purge(0)) == [SOUND]


@in_virtual_time
async def test_an_execution_with_an_unreadable_journal_can_be_terminated(caplog):
    store = await store_with(waiting)
    damage(store, keys.JOURNAL, index=1)
    async with await open_node(store) as runtime:
        await runtime.handle(DAMAGED).terminate("it cannot be read")
        assert await runtime.handle(DAMAGED).status() is Status.CANCELLED
    assert "what it has under way is not known" in caplog.text


@in_virtual_time
async def test_a_list_by_status_leaves_out_an_unreadable_execution(caplog):
    store = await store_with(working, 0)
    damage(store, keys.STATUS)
    async with await open_node(store) as runtime:
        assert [each.workflow_id for each in await runtime.list(status="COMPLETED")] == [SOUND]
    assert "'damaged'" in caplog.text


@in_virtual_time
async def test_the_cancel_of_an_execution_with_an_unreadable_journal_does_not_wait_for_a_clean_up():
    store = await store_with(waiting)
    damage(store, keys.JOURNAL, index=1)
    async with await open_node(store) as runtime:
        await runtime.handle(DAMAGED).cancel()
        assert await runtime.handle(DAMAGED).status() is Status.CANCELLED


@in_virtual_time
async def test_an_id_with_an_unreadable_journal_can_run_again():
    store = await store_with(working, 0)
    damage(store, keys.JOURNAL, index=1)
    async with await open_node(store) as runtime:
        assert await (await runtime.submit(working, 1, DAMAGED, again=True)).result(600) == "done"
        assert len(await runtime.handle(DAMAGED).journal()) == 1


@in_virtual_time
async def test_unreadable_execution_gives_up_its_permit():
    store = await store_with(limited)
    damage(store, keys.STATUS)
    async with await open_node(store) as runtime:
        await runtime.handle(SOUND).send("box", "hello")
        assert await runtime.handle(SOUND).result(600) == "hello"


def break_steps(monkeypatch, error):
    """Make the next step of the execution `DAMAGED` raise this error."""
    step = Execution.step
    errors = [error]

    def broken(self, *arguments):
        if self.workflow_id == DAMAGED and errors:
            raise errors.pop()
        step(self, *arguments)

    monkeypatch.setattr(Execution, "step", broken)


@in_virtual_time
async def test_a_bug_in_the_library_stops_one_execution_until_a_restart(monkeypatch):
    break_steps(monkeypatch, KeyError("a bug"))
    store = await store_with(working, 1)
    statuses = {name: row.status for name, row in NodeStorage.make(store).statuses()}
    assert statuses == {DAMAGED: Status.DIVERGED, SOUND: Status.COMPLETED}
    async with await open_node(store) as runtime:
        await asyncio.sleep(5)
        assert await runtime.handle(DAMAGED).result(600) == "done"


@in_virtual_time
async def test_a_store_that_fails_during_a_step_stops_the_node(monkeypatch):
    break_steps(monkeypatch, StoreError("the disk is gone"))
    async with await open_node() as runtime:
        handles = [await runtime.submit(working, seconds, name) for name, seconds in ((DAMAGED, 1), (SOUND, 60))]
        for handle in handles:
            with pytest.raises(StoreError, match="the disk is gone"):
                await handle.result(600)


@in_virtual_time
async def test_a_log_that_fails_with_any_error_closes_the_runtime():
    log = held()
    async with await open_node(log=log) as runtime:
        log.hold()
        submitted = asyncio.ensure_future(runtime.submit(waiting))
        await asyncio.sleep(1)
        log._queue.popleft()[1].set_exception(MemoryError())
        await asyncio.wait([submitted])
        assert submitted.exception() is not None
        with pytest.raises(StoreClosed, match="the runtime stopped: MemoryError"):
            await runtime.submit(waiting)


@pytest.mark.parametrize(
    ("owner", "method"), [(Execution, "step"), (FunctionRunner, "_run_task"), (work, "body"), (FunctionRunner, "_encode")]
)
def test_ctrl_c_during_a_step_ends_the_program_and_fails_no_execution(owner, method, monkeypatch):
    store = InMemoryStore.open()

    async def main():
        async with await open_node(store) as runtime:
            return await (await runtime.submit(working, 0, SOUND)).result(60)

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(owner, method, Mock(side_effect=KeyboardInterrupt))
        asyncio.run(main())
    assert not [key for key, _ in store.scan(b"") if key[2:3] == keys.ATTEMPT]
    assert asyncio.run(main()) == "done"


@in_virtual_time
async def test_a_list_that_waits_for_a_write_hears_that_the_log_has_failed():
    log = held()
    async with await open_node(log=log) as runtime:
        log.hold()
        submitted = asyncio.ensure_future(runtime.submit(waiting))
        await asyncio.sleep(1)
        listed = asyncio.ensure_future(runtime.list())
        await asyncio.sleep(1)
        log._queue.popleft()[1].set_exception(StoreError("the disk is gone"))
        for request in (submitted, listed):
            with pytest.raises(StoreError, match="the disk is gone"):
                await request


@in_virtual_time
async def test_a_store_that_fails_while_it_is_opened_runs_nothing(monkeypatch):
    store = await store_with(working, 60)
    scan = store.scan
    steps = []

    def failing(prefix, **options):
        if prefix == keys.table(keys.PARTITIONS - 1, keys.ACTIVE):
            raise StoreError("the disk is gone")
        return scan(prefix, **options)

    monkeypatch.setattr(store, "scan", failing)
    monkeypatch.setattr(Execution, "step", lambda *arguments: steps.append(arguments))
    with pytest.raises(StoreError, match="the disk is gone"):
        await open_node(store)
    await asyncio.sleep(600)
    assert not steps


@in_virtual_time
async def test_the_export_of_an_unknown_id_is_refused():
    async with await open_node() as runtime:
        with pytest.raises(WorkflowNotFound, match="'nobody'"):
            await runtime.export("nobody")


@pytest.mark.parametrize(
    ("setting", "value"),
    [("crash_window", 0), ("max_threads", 0), ("mailbox_max", -1), ("drain", -1), ("park_after", -0.5), ("keyring", "a key")],
)
def test_an_impossible_setting_is_refused_by_its_name(setting, value):
    with pytest.raises((ValueError, TypeError), match=f"NodeConfig: {setting} must"):
        NodeConfig(**{setting: value})
