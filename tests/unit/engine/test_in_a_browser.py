"""What an engine in a browser does without: threads and a disk. Here no thread may start; `nox -s pyodide` runs it in Pyodide."""

from __future__ import annotations

import asyncio
import sys
import threading
import time

import pytest

import durable
from durable import Context, StoreError, storage
from durable.executors import threads
from durable.sim.world import SimWorld
from durable.storage import syncer
from durable.testing import crash_everywhere, run

took: list[str] = []


@durable.function("browser-blocks", retry=durable.RetryPolicy(max_attempts=1))
def blocks(word: str) -> str:
    took.append(word)
    time.sleep(0.001)
    if word == "wrong":
        raise ValueError(word)
    return word.upper()


@durable.workflow("browser-order")
async def order(ctx: Context, words: str) -> list[str]:
    return list(await asyncio.gather(*(ctx.call(blocks, word) for word in words.split())))


async def result_of(words: str) -> object:
    async with durable.open("memory:", durable.NodeConfig(max_threads=1)) as runtime:
        return await (await runtime.submit(order, words)).result()


@pytest.fixture
def _browser(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (threads, syncer, storage):
        monkeypatch.setattr(module, "IN_BROWSER", True)
    monkeypatch.setattr(threading.Thread, "start", lambda thread: pytest.fail("a thread was started"))


@pytest.mark.usefixtures("_browser")
def test_functions_that_are_not_async_run_on_the_event_loop_one_after_another() -> None:
    took.clear()
    assert asyncio.run(result_of("a b c")) == ["A", "B", "C"]
    assert took == ["a", "b", "c"]
    with pytest.raises(durable.WorkflowFailed, match="wrong"):
        asyncio.run(result_of("wrong"))


@pytest.mark.usefixtures("_browser")
def test_however_long_a_sync_takes_it_happens_on_the_event_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(syncer, "FAST_SYNC_S", -1.0)
    assert asyncio.run(result_of("a")) == ["A"]


def test_virtual_time_passes_while_an_event_loop_and_its_task_stand_still() -> None:
    async def cell() -> None:
        loop = asyncio.get_running_loop()
        task = asyncio.current_task()
        assert run(result_of("a b")) == ["A", "B"]
        assert run(asyncio.to_thread(str.upper, "c")) == "C"
        assert crash_everywhere(order, "a").check().ok
        with pytest.raises(durable.WorkflowFailed, match="wrong"):
            run(result_of("wrong"))
        assert asyncio.get_running_loop() == loop
        assert asyncio.current_task() == task

    asyncio.run(cell())


def test_a_simulated_cluster_needs_no_cryptography_and_plays_alike_inside_a_task(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "cryptography.hazmat.primitives.ciphers.aead", None)

    def play() -> str:
        with SimWorld(3) as world:
            world.start_converged(2)
            return world.digest()

    async def cell() -> str:
        return play()

    assert asyncio.run(cell()) == play()


@pytest.mark.usefixtures("_browser")
@pytest.mark.parametrize("path", ["orders.db", "leveldb:orders.db"])
def test_a_store_on_a_disk_is_refused_and_the_error_names_the_one_that_works(path: str) -> None:
    async def main() -> None:
        await durable.open(path)

    with pytest.raises(StoreError, match=r"no RocksDB or LevelDB in a browser. Use 'memory:'"):
        asyncio.run(main())
