"""The workload on an old store: a peer on PostgreSQL runs one workflow, which is then copied in SQL until the store is full."""

from __future__ import annotations

import asyncio
import statistics
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from bench.workloads import Size

REPEATS = 9
AT_ONCE = 50


async def on_old_store(peer: Any, folder: Path, size: Size) -> dict[str, float]:
    """OLD: what operators read, and new work, beside ``size.workflows`` finished executions."""
    import psycopg

    from bench import postgres

    await peer.open(folder)
    await peer.run("sleep", "rare", 0)
    await peer.run("steps", "model", size.steps)
    with psycopg.connect(postgres.url(folder), autocommit=True) as connection:
        peer.age(connection.execute, "model", [f"old-{n}" for n in range(size.workflows)])
        connection.execute("vacuum analyze")
        return await _measured(peer, size)


async def _measured(peer: Any, size: Size) -> dict[str, float]:
    reads = {
        "latest_ms": (peer.latest, 20),
        "by_workflow_ms": (lambda: peer.latest(kind="sleep"), 1),
        "failed_ms": (lambda: peer.latest(failed=True), 0),
        "totals_ms": (peer.total, size.workflows + 2),
    }
    metrics = {name: await _median_ms(read, expected) for name, (read, expected) in reads.items()}
    began = time.perf_counter()
    await asyncio.gather(*(peer.run("steps", f"new-{n}", size.steps) for n in range(AT_ONCE)))
    return {"page_ms": sum(metrics.values()), **metrics, "steps_per_s": AT_ONCE * size.steps / (time.perf_counter() - began)}


async def _median_ms(read: Callable[[], Awaitable[int]], expected: int) -> float:
    took = []
    for _ in range(REPEATS):
        began = time.perf_counter()
        found = await read()
        took.append(1e3 * (time.perf_counter() - began))
        if found != expected:
            raise RuntimeError(f"a read found {found} executions instead of {expected}")
    return statistics.median(took)


DRIVERS = (on_old_store,)
