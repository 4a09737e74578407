"""How little can a step cost? Three stripped-down engines do the work of W2, in turns with `durable` itself.

Each of the three records a command, syncs, runs the body, and records its result. None of them can replay, retry, cancel or check
a value, so a real engine of the same design costs more. The difference between two of them is the most that leaving out that
part of asyncio could save.
"""

from __future__ import annotations

import asyncio
import statistics
import tempfile
import time
import types
from collections.abc import Awaitable, Callable, Generator, Iterable
from functools import partial
from pathlib import Path
from typing import Any

import durable
from bench.durable_workflows import step, steps
from bench.workloads import WORKLOADS
from durable.journal.codec import ANY, encode_value, pack
from durable.journal.entries import Command, Completion, EntryType
from durable.ports import Store, Write
from durable.storage import open_store
from durable.storage.log import LocalLog
from durable.storage.queries import journal_prefix

SIZE = WORKLOADS["W2"].size
TURNS = 30


async def workflow(name: str, record: Callable[[list[Write]], Awaitable[None]], run: Callable[[Any], Awaitable[int]]) -> None:
    """Journal the steps of one workflow. ``record`` makes rows durable, and ``run`` starts the coroutine of a body."""
    prefix = journal_prefix(name, bytes(8), 0)
    rows: list[Write] = []
    for number in range(SIZE.steps):
        arguments = encode_value((name, number))
        await record([*rows, (prefix + (2 * number).to_bytes(4), pack(Command(EntryType.CALL, "step", arguments, 0, "")))])
        result = await run(step.body(*ANY.decode(arguments)))
        rows = [(prefix + (2 * number + 1).to_bytes(4), pack(Completion(number, encode_value(result), 0)))]
    await record(rows)


def in_place(body: Awaitable[int]) -> Awaitable[int]:
    return body


async def without_tasks(store: Store, names: Iterable[str]) -> None:
    @types.coroutine
    def record(rows: list[Write]) -> Generator[list[Write], None, None]:
        yield rows

    running = [workflow(name, record, in_place) for name in names]
    for _ in range(SIZE.steps + 1):
        store.write([row for each in running for row in each.send(None)])
        store.sync()


async def with_tasks(run: Callable[[Any], Awaitable[int]], store: Store, names: Iterable[str]) -> None:
    log = LocalLog(store, inline=True)
    await asyncio.gather(*(workflow(name, partial(log.append, 0), run) for name in names))
    log.close()


ENGINES: dict[str, Callable[[Store, Iterable[str]], Awaitable[None]]] = {
    "rows": without_tasks,
    "workflow_tasks": partial(with_tasks, in_place),
    "body_tasks": partial(with_tasks, asyncio.create_task),
}


async def measure(folder: Path) -> dict[str, float]:
    """Return the median CPU time of a step in microseconds, for each of `ENGINES` and for "durable"."""

    async def submit(name: str) -> None:
        await (await runtime.submit(steps, SIZE.steps, name)).result()

    stores = {name: open_store(folder / name) for name in ENGINES}
    engines: dict[str, Callable[[Iterable[str]], Awaitable[Any]]] = {name: partial(ENGINES[name], stores[name]) for name in ENGINES}
    engines["durable"] = lambda names: asyncio.gather(*map(submit, names))
    spent: dict[str, list[float]] = {name: [] for name in engines}
    async with durable.open(folder / "durable") as runtime:
        for turn in range(TURNS):
            for name, engine in engines.items():
                began = time.process_time()
                await engine(f"fan{turn}-{number}" for number in range(SIZE.workflows))
                spent[name].append((time.process_time() - began) * 1e6 / (SIZE.workflows * SIZE.steps))
    for store in stores.values():
        store.close()
    return {name: statistics.median(times) for name, times in spent.items()}


def add(document: dict[str, Any], folder: Path) -> None:
    """Measure on the disk of this folder, and put the figures into the document."""
    with tempfile.TemporaryDirectory(dir=folder) as own:
        document["floor"] = asyncio.run(measure(Path(own)))
