"""Finds and counts executions by time, without reading them all.

Three tables of empty rows serve as indexes (see `durable.journal.keys`): every execution, the failed ones, and the open ones that
may have left memory. All other open ones are in memory. So an execution that runs straight through costs one row, and a step none.

Version 0.1.0 does not maintain these tables. A partition's clock row tells whether it has written there
(`durable.storage.queries.clock_write`), and such a partition is indexed again when it is first searched. That is why old and new
versions can take turns on a store, or share a cluster.

The generators here are run in slices of time: see `durable.runtime.time_slices`.
"""

from __future__ import annotations

import heapq
import logging
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from itertools import groupby, islice, takewhile

from durable.client.listing import Found, Mark
from durable.client.requests import Search
from durable.errors import JournalCorrupted
from durable.journal import keys
from durable.journal.entries import INSTANT, OPEN, Command, EntryType, Row, StatusRow, WorkflowMetadata
from durable.runtime.execution import time_index_key
from durable.runtime.state import NodeState
from durable.storage.queries import NodeStorage, clock_write

log = logging.getLogger("durable")
MISSES_MAX = 500
"""A search stops after passing over this many executions, and says how far it has looked."""
TAIL_ROWS = 12
"""How many rows at the end of a journal are read to see what an execution is doing."""


def newest(engine: NodeState, partitions: Collection[int], request: Search) -> Iterator[Mark]:
    """Return the candidates for a search, newest first, from the smallest table that has them all."""
    only_open = request.statuses is not None and OPEN.issuperset(request.statuses)
    table = keys.FAILED if request.of_failures else keys.PARKED if only_open else keys.BORN
    sources: list[Iterable[Mark]] = [engine.storage.by_time(each, table, request.before, reverse=True) for each in partitions]
    if only_open:
        live = [(each.created_at, each.workflow_id) for each in engine.live.values() if each.partition in partitions]
        sources.append(sorted((mark for mark in live if request.before is None or mark < request.before), reverse=True))
    return (mark for mark, _ in groupby(heapq.merge(*sources, reverse=True)))


def sift(
    request: Search, candidates: Iterable[Mark], look: Callable[[str], WorkflowMetadata | None], found: Found
) -> Iterator[None]:
    """Add the candidates that match to ``found``. ``look`` returns None for an id that is gone."""
    misses, last = 0, None
    for mark in candidates:
        if len(found.rows) >= request.limit or misses >= MISSES_MAX:
            found.stopped_at = last
            return
        last, one = mark, None
        try:
            one = look(mark[1])
        except JournalCorrupted as error:
            log.error("execution %r is not listed: %s", mark[1], error)
        if one is not None and request.matches(one):
            found.rows.append(one)
        else:
            misses += 1
        yield


def add_doing(storage: NodeStorage, found: Found) -> Iterator[None]:
    """Fill in `Found.doing`."""
    for one in found.rows:
        if one.status in OPEN:
            with suppress(JournalCorrupted):
                tail = list(islice(storage.rows_from(one.workflow_id, bytes.fromhex(one.incarnation), one.run, None), TAIL_ROWS))
                if (command := _doing([row for row, _ in tail])) is not None:
                    found.doing[one.workflow_id] = command
            yield


def _doing(tail: list[Row]) -> Command | None:
    """Return what an execution has asked for since its last answer, given its last rows in reverse. A sleep is the last choice,
    because it may only be the timeout of something else."""
    asked = [row for row in takewhile(lambda row: type(row) is Command, tail) if type(row) is Command]
    waits = [command for command in asked if command.entry_type not in INSTANT]
    return min(waits, key=lambda command: command.entry_type is EntryType.SLEEP, default=None)


def count(engine: NodeState, partition: int) -> Iterator[None]:
    """Count the rows of a partition, once after each adoption. After that, `Ownership.index` keeps the counts current."""
    ownership = engine.ownerships[partition]
    for table in keys.BY_TIME:
        if table not in ownership.counts:
            prefix = keys.table(partition, table)
            rows: dict[bytes, bytes | None] = dict(engine.storage.scan(prefix))
            rows.update(write for write in engine.batches.unsettled(partition) if write[0].startswith(prefix))
            ownership.counts[table] = sum(value is not None for value in rows.values())
            yield


def rebuild(engine: NodeState, partition: int) -> Iterator[None]:
    """Make the tables of a partition agree with its statuses, unless they are known to."""
    if partition in engine.batches.indexed:
        return

    def write(key: bytes, value: bytes | None) -> None:
        batch = engine.batches.of(partition)
        batch.cut()
        batch.writes.append((key, value))

    for table in keys.BY_TIME:
        for at_ms, workflow_id in engine.storage.by_time(partition, table):
            if (key := keys.by_time(partition, table, at_ms, workflow_id)) not in _due(engine, partition, workflow_id):
                write(key, None)
            yield
    for workflow_id, _ in engine.storage.executions(partition):
        for key in _due(engine, partition, workflow_id):
            write(key, b"")
        yield
    engine.batches.indexed.add(partition)
    write(*clock_write(partition, engine.now_ms(partition), indexed=True))


def _due(engine: NodeState, partition: int, workflow_id: str) -> list[bytes]:
    """The rows that an execution should have at this moment, given the writes that are still under way."""
    if (live := engine.live.get(workflow_id)) is not None:
        return [key for key in (keys.by_time(partition, keys.BORN, live.created_at, workflow_id), live.index_key) if key]
    with suppress(JournalCorrupted):
        if workflow_id not in engine.ownerships[partition].buried and (row := engine.storage.status(workflow_id)) is not None:
            return keys_of(workflow_id, row)
    return []


def keys_of(workflow_id: str, row: StatusRow) -> list[bytes]:
    """The keys by which an execution with this status row is found."""
    born = keys.by_time(keys.partition_of(workflow_id), keys.BORN, row.created_at, workflow_id)
    return [key for key in (born, time_index_key(workflow_id, row)) if key]
