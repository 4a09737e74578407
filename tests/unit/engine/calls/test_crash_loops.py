"""`NodeConfig.max_crashes` stops the call that kills its process, and no other."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from support import skip_marks
from support.memory_nodes import HeldLog, in_virtual_time, open_node

from durable import Context, NodeConfig, StoreError, current_call, function, workflow
from durable.journal import keys
from durable.storage import InMemoryStore

FORTY = """
import asyncio, os, signal, sys, durable

@durable.function
async def resize(n: int) -> int:
    begun.append(n)
    if len(begun) == 40:
        together.set()
    if int(sys.argv[2]) < 2:
        await together.wait()
        await asyncio.sleep(0 if n == 17 else 600)
    if n == 17:
        os.kill(os.getpid(), signal.SIGKILL)
    return durable.current_call().attempt

@durable.workflow
async def upload(ctx, n: int) -> int:
    return await ctx.call(resize, n)

async def main():
    async with durable.open(sys.argv[1], durable.NodeConfig(max_crashes=3, crash_window=600)) as node:
        done = await asyncio.gather(*[await node.submit(upload, n, f"upload-{n}") for n in range(40)], return_exceptions=True)
        print(done.count(1), done[17])

begun, together = [], asyncio.Event()
asyncio.run(main())
"""


@skip_marks.posix
@pytest.mark.slow
def test_one_fatal_call_among_forty_costs_three_processes_and_one_execution(tmp_path: Path) -> None:
    lives = [
        subprocess.run([sys.executable, "-c", FORTY, tmp_path / "db", str(life)], capture_output=True, text=True, timeout=120)
        for life in range(4)
    ]
    assert [each.returncode for each in lives] == [-signal.SIGKILL] * 3 + [0]
    assert lives[3].stdout.startswith("39 'upload-17' failed")
    assert "ProcessDied" in lives[3].stdout
    assert "'resize' of execution 'upload-17' keeps killing the process" in lives[3].stderr


@function("max-crashes-slow")
async def slow() -> tuple[int, float]:
    began = asyncio.get_running_loop().time()
    await asyncio.sleep(100)
    return current_call().attempt, began


slow_once = function("max-crashes-slow-once", once=True)(slow.body)


@workflow("max-crashes-order")
async def order(ctx: Context, once: bool) -> tuple[int, float]:
    return await ctx.call(slow_once if once else slow)


async def live(store: InMemoryStore, for_s: float, *, killed: bool = True, newcomer: bool = False, **config: Any) -> InMemoryStore:
    """Run three orders for a while, and return the store that the process leaves behind."""
    log = HeldLog(store)
    log.durable.append(list(store.scan(b"")))
    async with await open_node(log=log, **config) as node:
        for n in range(3):
            await node.submit(order, False, f"order-{n}")
        await asyncio.sleep(for_s)
        if newcomer:
            await node.submit(order, True, "order-3")
            await asyncio.sleep(2)
        return log.survivors() if killed else store


async def finish(store: InMemoryStore, count: int, **config: Any) -> list[Any]:
    async with await open_node(store, **config) as node:
        done = await asyncio.gather(*(node.handle(f"order-{n}") for n in range(count)))
    assert not [key for key, _ in store.scan(b"") if key[2:3] == keys.CRASHES]
    return sorted(done)


@pytest.mark.parametrize(
    ("max_crashes", "life_s", "killed"), [(None, 1, True), (3, 1, False), (3, 11, True)], ids=["default", "closed", "killed later"]
)
@in_virtual_time
async def test_restarts_cost_innocent_calls_neither_attempts_nor_time(max_crashes: int | None, life_s: int, killed: bool) -> None:
    store = InMemoryStore.open()
    for _ in range(8):
        store = await live(store, life_s, killed=killed, max_crashes=max_crashes)
    assert await finish(store, 3, max_crashes=max_crashes) == [[1, 8 * life_s]] * 3


@in_virtual_time
async def test_each_suspect_has_its_window_to_itself_and_a_bystander_survives_the_next_crash() -> None:
    store = InMemoryStore.open()
    for life in range(3):
        store = await live(store, 1, newcomer=life == 2, max_crashes=4)
    assert await finish(store, 4, max_crashes=4) == [[1, 5], [1, 15], [1, 25], [1, 35]]


@in_virtual_time
async def test_a_node_whose_store_has_failed_writes_nothing_when_it_gives_up_its_watched_calls() -> None:
    store = await live(InMemoryStore.open(), 1, max_crashes=3)
    async with await open_node(store, max_crashes=3) as node:
        await asyncio.sleep(1)
        before = list(store.scan(b""))
        node._engine.fail(StoreError("the disk is gone"))
    assert list(store.scan(b"")) == before
    assert sum(key[2:3] == keys.CRASHES for key, _ in before) == 3


def test_max_crashes_below_three_is_refused() -> None:
    with pytest.raises(ValueError, match="at least 3"):
        NodeConfig(max_crashes=2)
