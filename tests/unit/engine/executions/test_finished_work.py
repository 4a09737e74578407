"""On a folder, finished work costs nothing: reads follow their answers, and a purge gives the disk back."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from support.memory_nodes import asynchronous, held, in_virtual_time, open_node, reached, turns, until

import durable
from durable import Context, Keyring, NodeConfig, NodeRuntime, NodeStorage, Status
from durable.cli import main
from durable.client.requests import Purge, Submit
from durable.engine import local_desk
from durable.engine.core import time_slices
from durable.engine.executions import purging
from durable.journal import keys
from durable.sim.trials.journal_invariants import misindexed
from durable.storage import InMemoryStore, compaction, open_store
from durable.storage.diskstore import DiskStore
from durable.storage.encrypted import seal_all

IDS = [each for n in range(120_000) if keys.partition_of(each := f"n{n}") == 0][:400]
DAY_S = 86_400
KEYRING = Keyring({1: b"k" * 32})


class CountingStore(InMemoryStore):
    rows_read = 0

    def get(self, key: bytes) -> bytes | None:
        self.rows_read += 1
        return super().get(key)

    def scan(self, prefix: bytes, **options: Any) -> Iterator[tuple[bytes, bytes]]:
        for row in super().scan(prefix, **options):
            self.rows_read += 1
            yield row


@durable.workflow("finished-order")
async def order(ctx: Context, fails: bool = False) -> None:
    if fails:
        raise ValueError("as planned")


@durable.workflow("finished-report")
async def report(ctx: Context) -> None:
    await ctx.receive("go")


@durable.function
async def scan() -> bytes:
    return os.urandom(300_000)


@durable.workflow("finished-archive")
async def archive(ctx: Context) -> None:
    await ctx.call(scan)


async def fill(runtime: NodeRuntime, ids: list[str], fails: bool = False) -> None:
    handles = await asyncio.gather(*(runtime.submit(order, fails, each, labels={"id": each, "shop": "main"}) for each in ids))
    await asyncio.gather(*(each.result() for each in handles), return_exceptions=True)


def opened(store: Any, keyring: Keyring | None = None) -> Any:
    return NodeRuntime.make(NodeStorage.make(store, keyring), NodeConfig(park_after=0))


def ids_of(found: Any) -> list[str]:
    return [one.workflow_id for one in found]


READS = {
    "list by status": lambda runtime: runtime.list(status="RUNNING"),
    "list by workflow": lambda runtime: runtime.list(workflow=report.name),
    "list by label": lambda runtime: runtime.list(labels={"shop": "main", "id": IDS[3]}),
    "list by a common label": lambda runtime: runtime.list(labels={"shop": "main"}, limit=5),
    "list a common workflow": lambda runtime: runtime.list(workflow=order.name, limit=5),
    "latest by status": lambda runtime: runtime.latest(status="CANCELLED"),
    "latest by workflow": lambda runtime: runtime.latest(workflow=report.name),
    "latest by label": lambda runtime: runtime.latest(labels={"id": IDS[3]}),
    "totals": lambda runtime: runtime.totals(),
    "versions": lambda runtime: runtime._desk.versions(None),
    "a sweep": lambda runtime: runtime._desk.ask(Purge(None, 3_600, "sweep", None, {report.name: 0})),
}


@pytest.mark.parametrize("keyring", [None, KEYRING], ids=["plain", "encrypted"])
@asynchronous
async def test_read_cost_does_not_grow_with_finished_executions(keyring: Keyring | None) -> None:
    store = CountingStore()
    costs = []
    async with await opened(store, keyring) as runtime:
        await runtime.submit(report)
        for ids in (IDS[:80], IDS[80:]):
            await fill(runtime, ids[::2])
            await fill(runtime, ids[1::2], fails=True)
            await runtime.totals(), await runtime.latest(workflow=order.name)  # each builds something once, in memory
            costs.append({})
            for name, read in READS.items():
                before = store.rows_read
                await read(runtime)
                costs[-1][name] = store.rows_read - before
    assert {name: (cost, costs[1][name]) for name, cost in costs[0].items() if costs[1][name] > cost + 20} == {}


@asynchronous
async def test_tombstones_are_not_read_by_every_sweep_and_still_expire() -> None:
    store = CountingStore()
    async with await opened(store) as runtime:
        before = store.rows_read
        await runtime.purge(0)
        of_nothing = store.rows_read - before
        await fill(runtime, IDS[:100])
        await runtime.purge(0)
    async with await opened(store) as runtime:
        before = store.rows_read
        await runtime.purge(0)
        assert store.rows_read - before <= of_nothing
        runtime._engine.clock.at_least(runtime._engine.clock.now_ms() + purging.TOMBSTONE_LIFETIME_MS)
        await runtime.purge(0)
    assert {key[2:3] for key, _ in store.scan(b"\0")} == {keys.CLOCK}


@asynchronous
async def test_the_index_is_mended_under_load_after_an_earlier_release_has_written(monkeypatch: pytest.MonkeyPatch) -> None:
    store = InMemoryStore()
    async with await opened(store) as runtime:
        await fill(runtime, IDS[:5])
        stale = [row for row in store.scan(b"\0") if row[0][2:3] in keys.BY_SEARCH]
        await runtime.purge(0)
        await fill(runtime, IDS[5:60])
        waiting = [await runtime.submit(report, workflow_id=each, labels={"shop": "main"}) for each in IDS[60:70]]
    rows = list(store.scan(b"\0"))  # as an earlier release would have left them
    store.write([(key, None) for key, _ in rows if key[2:3] in keys.BY_SEARCH] + stale)
    store.write([(key, value[-9:]) for key, value in rows if key[2:] == keys.CLOCK])
    monkeypatch.setattr(time_slices, "SLICE_S", 0.0)
    async with await opened(store) as runtime:
        listing = asyncio.ensure_future(runtime.list(labels={"shop": "main"}))
        for each in waiting[:3]:
            await runtime.handle(each.workflow_id).send("go")
        assert not listing.done(), "the event loop turns meanwhile"
        assert ids_of(await listing) == sorted(IDS[5:70])
        assert ids_of(await runtime.list(workflow=report.name)) == sorted(IDS[60:70])
    assert NodeStorage(store).is_searchable(0)
    assert not misindexed(store.scan(b""))


def as_the_first_release_left_it(store: InMemoryStore) -> None:
    rows = list(store.scan(b""))
    store.write([(key, None) for key, _ in rows if key < keys.NODE and key[2:3] in (*keys.BY_SEARCH, *keys.BY_TIME)])
    store.write([(key, value[-8:]) for key, value in rows if key[2:] == keys.CLOCK])


@asynchronous
async def test_a_purge_that_passes_over_many_executions_builds_the_index_that_spares_the_next_one() -> None:
    async with await opened(store := CountingStore()) as runtime:
        await fill(runtime, IDS[: 4 * purging.PASSED_OVER_MAX])
    as_the_first_release_left_it(store)
    async with await open_node(store) as runtime:
        await runtime.submit(report, workflow_id=IDS[-1])  # it stays in memory
        await runtime._desk.ask(Purge([0], 3_600, "first"))
        before = store.rows_read
        await runtime._desk.ask(Purge([0], 3_600, "second"))
        assert store.rows_read - before < purging.PASSED_OVER_MAX
    assert not misindexed(store.scan(b""))


@asynchronous
async def test_versions_count_a_diverged_execution_in_a_store_without_the_index() -> None:
    async with await opened(store := InMemoryStore()) as runtime:
        await runtime._desk.ask(Submit(order.name, 1, b'"no bool"', "stopped"))
        await reached(runtime.handle("stopped"), Status.DIVERGED)
    as_the_first_release_left_it(store)
    async with await opened(store) as runtime:
        await until(lambda: not runtime._engine.live)
        assert [(each.workflow, each.oldest) for each in await runtime._desk.versions(None)] == [(order.name, "stopped")]


@asynchronous
async def test_a_purge_waits_for_the_log_when_many_rows_are_under_way(monkeypatch: pytest.MonkeyPatch) -> None:
    async with await open_node(log=(log := held())) as runtime:
        await fill(runtime, IDS[:30])
        monkeypatch.setattr(time_slices, "SLICE_S", 0.0)
        monkeypatch.setattr(local_desk, "ROWS_UNDER_WAY_MAX", 20)
        log.hold()
        purged = asyncio.ensure_future(runtime._desk.ask(Purge([0], 0, "all")))
        await turns(500)
        assert 0 < len(runtime._engine.ownerships[0].ids_being_purged) < 10
        log.release()
        assert await purged == sorted(IDS[:30])


@asynchronous
async def test_an_encrypted_folder_holds_no_trace_of_labels_or_workflows(tmp_path: Path) -> None:
    digests = keys.label(0, "shop", "main")[4:], keys.group(0, "COMPLETED", order.name)[6:]

    def traces() -> list[bytes]:
        return [each for each in digests for file in tmp_path.iterdir() if each in file.read_bytes()]

    async with durable.open(tmp_path) as runtime:
        await fill(runtime, IDS[:3])
    assert traces()
    seal_all(store := open_store(str(tmp_path)), KEYRING)
    store.close()
    async with durable.open(tmp_path, NodeConfig(keyring=KEYRING)) as runtime:
        await fill(runtime, IDS[3:6])
        assert ids_of(await runtime.list(labels={"shop": "main"}, status=Status.COMPLETED)) == sorted(IDS[:6])
        await runtime.purge(0)
    assert not traces()


@asynchronous
async def test_retention_does_not_rest_long_after_a_sweep_that_deleted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(purging, "SWEEP_MIN_S", 0.001)
    monkeypatch.setattr(purging, "REST_PER_WORK", 1e9)
    async with await opened(store := InMemoryStore()) as runtime:
        await fill(runtime, IDS[:3])
    await asyncio.sleep(0.002)  # so that they are older than keep
    async with await open_node(store, keep=timedelta(milliseconds=1)) as runtime:
        rests: list[float] = []
        monkeypatch.setattr(runtime._engine.retention, "_schedule_sweep", rests.append)
        await until(lambda: rests)
        assert rests == [0.001]
        assert not await runtime.list()


@in_virtual_time
async def test_retention_visits_a_partition_that_holds_only_tombstones_once_a_day(monkeypatch: pytest.MonkeyPatch) -> None:
    async with await open_node(keep=timedelta(days=1)) as runtime:
        await fill(runtime, IDS[:1])
        await asyncio.sleep(2 * DAY_S)
        monkeypatch.setattr(purging, "_candidates", visit := Mock(wraps=purging._candidates))
        await asyncio.sleep(3 * DAY_S)
        assert visit.call_count == 3


@pytest.mark.parametrize("keep_s", [600, DAY_S])
@pytest.mark.parametrize("begins_after_s", [2, 300, 5 * 3_600])
@in_virtual_time
async def test_retention_purges_on_time_in_a_partition_that_it_has_found_empty(keep_s: int, begins_after_s: int) -> None:
    sweep_pause_s = min(keep_s / 10, purging.SWEEP_MAX_S)
    async with await open_node(keep=timedelta(seconds=keep_s)) as runtime:
        await asyncio.sleep(begins_after_s)
        await fill(runtime, IDS[:1])
        await asyncio.sleep(keep_s + sweep_pause_s)
        assert not await runtime.list()


@in_virtual_time
async def test_retention_drops_tombstones_from_a_partition_without_executions_however_long_it_keeps_executions() -> None:
    async with await open_node(keep=timedelta(days=365)) as runtime:
        await fill(runtime, IDS[:1])
        await runtime.purge(older_than=timedelta(0))
        await asyncio.sleep(6.9 * DAY_S)
        assert purging.has_tombstone(runtime._engine, IDS[0])
        await asyncio.sleep(2 * DAY_S)
        assert not purging.has_tombstone(runtime._engine, IDS[0])


async def archived(url: str) -> None:
    async with durable.open(url) as runtime:
        await asyncio.gather(*[await runtime.submit(archive, workflow_id=each, again=True) for each in IDS[:20]])


@pytest.mark.parametrize("engine", ["rocksdb", "leveldb"])
@asynchronous
async def test_a_large_purge_compacts_the_folder_off_the_event_loop(engine: str, tmp_path: Path, monkeypatch: Any) -> None:
    pytest.importorskip("plyvel" if engine == "leveldb" else "rocksdict")
    threads = set()
    compact = DiskStore._compact_beside_writes
    monkeypatch.setattr(DiskStore, "_compact_beside_writes", lambda *given: (threads.add(threading.get_ident()), compact(*given)))
    monkeypatch.setattr(compaction, "PIECE_BYTES", 4 << 20)
    monkeypatch.setattr(compaction, "DELAY_S", 3_600)
    await archived(f"{engine}:{tmp_path}")
    before = compaction.size_of(tmp_path)
    async with durable.open(f"{engine}:{tmp_path}") as runtime:
        await runtime.purge(0)
        await asyncio.to_thread(runtime._engine.storage.store.compactor.finish, whole=True)
        assert await (await runtime.submit(order)) is None
    assert compaction.size_of(tmp_path) < before / 4
    assert threads
    assert threading.get_ident() not in threads


@asynchronous
async def test_a_close_waits_for_the_compaction_off_the_event_loop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    threads = []
    finish = compaction.Compactor.finish
    monkeypatch.setattr(compaction.Compactor, "finish", lambda self: (threads.append(threading.get_ident()), finish(self)))
    monkeypatch.setattr(compaction, "DELAY_S", 3_600)
    async with durable.open(tmp_path) as runtime:
        (compactor := runtime._engine.storage.store.compactor).add_garbage(compaction.GARBAGE_BYTES_MIN)
    assert threads[0] != threading.get_ident()
    assert not compactor.is_busy


def test_purge_and_compact_commands_free_disk_space(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Any) -> None:
    asyncio.run(archived(str(tmp_path)))
    before = compaction.size_of(tmp_path)
    assert main(["purge", "--older-than=0", "--store", str(tmp_path)]) == 0
    assert compaction.size_of(tmp_path) < before / 4
    asyncio.run(archived(str(tmp_path)))
    monkeypatch.setattr(compaction, "GARBAGE_BYTES_MIN", 1 << 40)
    assert main(["purge", "--older-than=0", "--store", str(tmp_path)]) == 0
    assert compaction.size_of(tmp_path) > before / 2
    assert main(["compact", "--store", str(tmp_path)]) == 0
    assert compaction.size_of(tmp_path) < before / 4
    assert "now takes 0." in capsys.readouterr().out
    assert main(["compact", "--store", str(tmp_path / "typo")]) == 1
    assert "holds no store" in capsys.readouterr().err
