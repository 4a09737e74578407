"""Limits on whole executions, and limits that are kept in the store, on one node in virtual time."""

from __future__ import annotations

import asyncio
from pathlib import Path
from random import Random
from typing import Any

import pytest
from support.memory_nodes import held, in_virtual_time, open_node, own_schedules

from durable import Context, Limit, NodeRuntime, Status, TryAgain, WorkflowCancelled, WorkflowFailed, function, schedule, workflow
from durable.journal import keys
from durable.runtime.offline import unattended
from durable.storage import InMemoryStore, open_store
from durable.storage.queries import NodeStorage
from durable.testing import crash_everywhere

PARKING = pytest.mark.parametrize("config", [{"park_after": 1e6}, {"park_after": 0.0}, {"max_waiting_in_memory": 0}], ids=str)


class Imports:
    """Registers a workflow that takes ten seconds, and notes when each execution begins."""

    def __init__(self, limit: Any, fails: set[int] | None = None) -> None:
        self.begun: list[tuple[int, float]] = []

        @function("queued-note")
        async def note(n: int) -> None:
            self.begun.append((n, round(asyncio.get_running_loop().time(), 1)))
            if fails and n in fails:
                fails.remove(n)
                raise OSError("the supplier is down")

        @workflow("queued-import", limit=limit)
        async def an_import(ctx: Context, n: int) -> int:
            await ctx.call(note, n)
            await ctx.sleep(10)
            return n


async def submit(node: NodeRuntime, count: int) -> list[Any]:
    return [await node.submit("queued-import", n, f"import-{n}") for n in range(count)]


async def tickets(store: Any) -> list[bytes]:
    await asyncio.sleep(4000)
    return [key for key, _ in store.scan(b"") if keys.TICKETS in key]


@PARKING
@in_virtual_time
async def test_sleeping_execution_keeps_its_permit_and_the_others_stay_pending(config: dict[str, Any]) -> None:
    imports = Imports(Limit("imports", at_once=2))
    store = InMemoryStore.open()
    async with await open_node(store, max_concurrent_workflows=1, **config) as node:
        handles = await submit(node, 5)
        await asyncio.sleep(5)
        seen = [await handle.metadata() for handle in handles]
        assert [(one.status, one.waits_for_limits) for one in seen] == [(Status.WAITING, ())] * 2 + [
            (Status.PENDING, ("imports",))
        ] * 3
        assert await asyncio.gather(*handles) == [0, 1, 2, 3, 4]
        assert not await tickets(store)
    assert imports.begun == [(0, 0), (1, 0), (2, 10), (3, 10), (4, 20)]


@pytest.mark.parametrize(
    ("limit", "times"),
    [
        (lambda: Limit(per_hour=2), [0, 0, 3600, 3600, 7200]),
        (lambda: Limit(at_once=2, per_second=10**30), [0, 0, 10, 10, 20]),
        (lambda: Limit(at_once=1, priority=lambda n: n), [0, 40, 30, 20, 10]),
        (lambda: Limit(at_once=1, key=lambda n: n % 2), [0, 0, 10, 10, 20]),
        (lambda: [Limit(at_once=2), Limit(at_once=1, key=lambda n: n < 3)], [0, 10, 20, 0, 10]),
    ],
)
@pytest.mark.parametrize("ending", ["none", "close", "crash"])
@in_virtual_time
async def test_rates_keys_and_priorities_hold_across_a_restart(limit: Any, times: list[int], ending: str) -> None:
    imports = Imports(limit())
    log = held()
    async with await open_node(log=log) as node:
        handles = await submit(node, 5)
        await (asyncio.gather(*handles) if ending == "none" else asyncio.sleep(5))
        left = log.survivors() if ending == "crash" else log.store
    async with await open_node(left) as node:
        await asyncio.gather(*await submit(node, 5))
        assert not await tickets(left)
    assert sorted(imports.begun) == list(enumerate(times))


@pytest.mark.parametrize("verb", ["pause", "cancel", "terminate"])
@in_virtual_time
async def test_an_execution_that_is_stopped_in_the_queue_runs_no_code(verb: str) -> None:
    imports = Imports(Limit(at_once=1, per_minute=2))
    async with await open_node() as node:
        _, stopped, third, last = await submit(node, 4)
        await asyncio.sleep(5)
        await getattr(stopped, verb)()
        assert await stopped.status() is (Status.PAUSED if verb == "pause" else Status.CANCELLED)
        await third
        await (stopped.resume() if verb == "pause" else stopped.retry())
        await asyncio.gather(stopped, last)
    assert [n for n, _ in imports.begun[:2]] == [0, 2]
    assert [at for _, at in imports.begun] == [0, 10, 60, 70]


@pytest.mark.parametrize(("verb", "then"), [("pause", 100), ("cancel", 5), ("terminate", 5)])
@in_virtual_time
async def test_started_execution_keeps_its_permit_until_it_has_finished(verb: str, then: int) -> None:
    imports = Imports(Limit(at_once=1))
    async with await open_node() as node:
        first, second = await submit(node, 2)
        await asyncio.sleep(5)
        await getattr(first, verb)()
        await asyncio.sleep(95)
        await first.resume()
        await second
    assert imports.begun == [(0, 0), (1, then)]


@pytest.mark.parametrize("how", ["retry", "from the start", "fork"])
@in_virtual_time
async def test_retry_and_fork_wait_for_a_permit(how: str) -> None:
    imports = Imports(Limit(at_once=1), fails={0})
    async with await open_node() as node:
        failed, _ = await submit(node, 2)
        await asyncio.sleep(5)
        if how == "fork":
            failed = await failed.fork(0)
        else:
            await failed.retry(from_start=how != "retry")
        assert await failed == 0
    assert imports.begun == [(0, 0), (1, 0), (0, 10)]


@PARKING
@in_virtual_time
async def test_a_delayed_execution_joins_the_queue_when_its_delay_is_over(config: dict[str, Any]) -> None:
    imports = Imports(Limit("imports", at_once=1))
    store = InMemoryStore.open()
    async with await open_node(store, **config) as node:
        later, cancelled = [await node.submit("queued-import", n, f"later-{n}", delay=3) for n in (7, 8)]
        await submit(node, 2)
        await asyncio.sleep(5)
        assert (await later.metadata()).waits_for_limits == ("imports",)
        await cancelled.cancel()
        with pytest.raises(WorkflowCancelled):
            await cancelled
    async with await open_node(store, **config) as node:
        await node.handle("later-7")
        assert not await tickets(store)
    assert imports.begun == [(0, 0), (1, 10), (7, 20)]


@in_virtual_time
async def test_children_and_scheduled_runs_wait_too(monkeypatch: pytest.MonkeyPatch) -> None:
    own_schedules(monkeypatch)
    imports = Imports(Limit(at_once=1))

    @workflow("queued-parent")
    async def parent(ctx: Context) -> list[int]:
        return await asyncio.gather(*(ctx.start("queued-import", n) for n in range(3)))

    schedule("queued-often", "queued-import", 9, every=4, overlap="allow")
    async with await open_node() as node:
        assert await (await node.submit(parent)) == [0, 1, 2]
        await asyncio.sleep(15)
    assert imports.begun == [(0, 0), (1, 10), (2, 20), (9, 30), (9, 40)]


@PARKING
@in_virtual_time
async def test_execution_keeps_its_permit_when_it_continues_as_new(config: dict[str, Any]) -> None:
    @workflow("queued-rounds", limit=Limit(at_once=1))
    async def rounds(ctx: Context, left: int) -> None:
        await ctx.sleep(10)
        if left:
            ctx.continue_as_new(left - 1)

    async with await open_node(**config) as node:
        long, short = [await node.submit(rounds, left) for left in (2, 0)]
        await short
        assert await long.status() == Status.COMPLETED
        assert round(asyncio.get_running_loop().time()) == 40


@pytest.mark.parametrize(
    ("before", "after", "times"),
    [(1, 3, [0, 5, 5, 10]), (1, None, [0, 5, 5, 5]), (3, 1, [0, 0, 0, 10]), (None, 1, [0, 0, 0, 0])],
)
@in_virtual_time
async def test_a_deploy_may_change_the_limit(before: int | None, after: int | None, times: list[int]) -> None:
    first = Imports(before and Limit(at_once=before))
    store = InMemoryStore.open()
    async with await open_node(store) as node:
        await submit(node, 4)
        await asyncio.sleep(5)
    second = Imports(after and Limit(at_once=after))
    async with await open_node(store) as node:
        await asyncio.gather(*await submit(node, 4))
        assert not await tickets(store)
    assert [at for _, at in first.begun + second.begun] == times


@in_virtual_time
async def test_a_limit_that_is_defined_again_in_a_running_process_applies_to_later_executions() -> None:
    async with await open_node() as node:
        Imports(Limit("redefined", at_once=1))
        await node.submit("queued-import", 0)
        await asyncio.sleep(1)
        imports = Imports(Limit("redefined", at_once=2))
        await (await node.submit("queued-import", 1))
    assert imports.begun == [(1, 1)]


@pytest.mark.parametrize(("verb", "stopped", "order"), [("terminate", 0, [0, 1, 2]), ("pause", 1, [0, 2]), ("cancel", 1, [0, 2])])
@in_virtual_time
async def test_request_to_a_folder_without_a_host_frees_the_permit(
    verb: str, stopped: int, order: list[int], tmp_path: Path
) -> None:
    imports = Imports(Limit(at_once=1))
    async with await NodeRuntime.make(NodeStorage.make(open_store(tmp_path)), owns_store=True) as node:
        await submit(node, 3)
        await asyncio.sleep(5)
    async with unattended(tmp_path) as client:
        await getattr(client.handle(f"import-{stopped}"), verb)()
    async with await NodeRuntime.make(NodeStorage.make(open_store(tmp_path)), owns_store=True) as node:
        await node.handle("import-2")
    assert [n for n, _ in imports.begun] == order


@in_virtual_time
async def test_each_run_of_a_reused_id_waits_for_a_permit() -> None:
    imports = Imports(Limit(at_once=1))
    store = InMemoryStore.open()
    async with await open_node(store) as node:
        await submit(node, 2)
        await (await node.submit("queued-import", 0, "import-0", again=True, send=("unread", None)))  # which starts a second run
        await (await node.submit("queued-import", 1, "import-1", again=True))
        assert not await tickets(store)
    assert imports.begun == [(0, 0), (1, 10), (0, 20), (1, 30)]


@in_virtual_time
async def test_execution_timeout_runs_while_it_waits_for_a_permit() -> None:
    imports = Imports(Limit(at_once=1))
    store = InMemoryStore.open()
    async with await open_node(store) as node:
        await submit(node, 1)
        with pytest.raises(WorkflowFailed, match="timed out"):
            await (await node.submit("queued-import", 1, timeout=5))
        assert not await tickets(store)
    assert imports.begun == [(0, 0)]


@pytest.mark.slow
def test_no_crash_loses_or_leaks_a_permit() -> None:
    @function("queued-step", limit=[Limit(per_hour=100), Limit(at_once=1)])
    async def step(n: int) -> int:
        return n

    @workflow("queued-child", limit=Limit(at_once=1))
    async def child(ctx: Context, n: int) -> int:
        return await ctx.call(step, n)

    @workflow("queued-family")
    async def family(ctx: Context) -> list[int]:
        return await asyncio.gather(ctx.start(child, 1), ctx.start(child, 2))

    assert (report := crash_everywhere(family)).ok, report


@in_virtual_time
async def test_error_in_a_limit_key_fails_only_its_execution() -> None:
    Imports([Limit("a", at_once=1, key=lambda n: 0), Limit("b", at_once=1, key=lambda n: 1 // n)])
    async with await open_node() as node:
        failed, other = await submit(node, 2)
        with pytest.raises(WorkflowFailed, match=r"ZeroDivisionError.*must take the workflow's input"):
            await failed
        assert await other == 1


def test_limit_of_the_wrong_type_is_refused() -> None:
    with pytest.raises(TypeError, match=r"workflow .* must be a Limit"):
        Imports(5)


@pytest.mark.parametrize("seed", range(6))
@in_virtual_time
async def test_no_permit_is_lost_or_doubled_whatever_happens(seed: int) -> None:
    Imports([Limit(at_once=2), Limit(at_once=1, per_minute=4, key=lambda n: n % 3)], fails={1, 4, 7})
    random = Random(seed)
    store = InMemoryStore.open()
    for _ in range(5):
        async with await open_node(store, park_after=random.choice([0.0, 1.0])) as node:
            handles = await submit(node, 10)
            for _ in range(12):
                await asyncio.sleep(random.choice([0, 0, 2]))
                handle = random.choice(handles)
                verbs = {Status.COMPLETED: ["status"], Status.FAILED: ["retry"], Status.CANCELLED: ["retry"]}
                await getattr(handle, random.choice(verbs.get(await handle.status(), ["resume", "cancel", "terminate"])))()
                assert len(await node.list(status="WAITING")) <= 2
            left = list(store.scan(b""))  # what a kill would leave
        (store := InMemoryStore.open()).write(left)
    async with await open_node(store) as node:
        await asyncio.gather(*await submit(node, 10), return_exceptions=True)
        assert not await tickets(store)


@pytest.mark.parametrize("crash", [False, True])
@in_virtual_time
async def test_an_hourly_rate_of_calls_continues_after_a_restart_without_waiting_for_an_hour(crash: bool) -> None:
    times = list[int]()
    log = held()

    @function("queued-hourly", limit=[Limit(per_hour=4), Limit(at_once=1)])
    async def hourly() -> None:
        times.append(round(asyncio.get_running_loop().time()))
        if len(times) == 2:
            raise TryAgain(30)

    @workflow("queued-calls-hourly")
    async def calls(ctx: Context) -> None:
        await ctx.call(hourly)

    async with await open_node(log=log) as node:
        for n in range(4):
            await node.submit(calls, workflow_id=f"call-{n}")
        await asyncio.sleep(10)
        left = log.survivors() if crash else log.store
    async with await open_node(left) as node:
        await asyncio.gather(*(node.handle(f"call-{n}") for n in range(4)))
        assert not await tickets(left)
    assert times == [0, 0, 30, 30, 3600]
