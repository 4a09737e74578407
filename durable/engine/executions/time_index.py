"""Finds and counts executions by time, without reading them all.

Three tables of empty rows serve as indexes (see `durable.journal.keys`): every execution, the failed ones, and the open ones that
may have left memory. All other open ones are in memory. So an execution that runs straight through costs one row, and a step none.

The executions that are retrying a call are indexed only in memory, where no other release can leave the index stale. The owner
reads the parked executions for that once after each adoption, when somebody first asks.

A store from release 0.1.0 lacks these tables. A partition's clock row tells whether they are complete
(`durable.storage.queries.clock_write`), and if not, the partition is indexed when it is first searched.

The generators here are run in slices of time: see `durable.engine.core.time_slices`.
"""

from __future__ import annotations

import heapq
import logging
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from itertools import chain, groupby, islice

from durable.client.listing import Found, Mark
from durable.client.requests import Search
from durable.engine.core.execution import Execution, time_index_key
from durable.engine.core.state import NodeState
from durable.engine.core.write_barrier import PartitionBatch
from durable.engine.executions import search_index
from durable.errors import JournalCorrupted
from durable.journal import keys
from durable.journal.entries import INSTANT, OPEN, Command, EntryType, Row, Status, StatusRow, WorkflowMetadata
from durable.storage.queries import NodeStorage, clock_write

log = logging.getLogger("durable")
MISSES_MAX = 500
"""A search stops after passing over this many executions, and says how far it has looked."""
TAIL_ROWS = 12
"""How many rows at the end of a journal are read to see what an execution is doing."""


def needs_search_rows(request: Search) -> bool:
    """Whether `merge_newest_first` needs the rows of `durable.engine.executions.search_index`."""
    if request.is_retrying:
        return False
    is_rare_status = request.statuses is not None and Status.COMPLETED not in request.statuses and not _asks_only_for_open(request)
    return not request.of_failures and bool(request.labels or request.workflow is not None or is_rare_status)


def _asks_only_for_open(request: Search) -> bool:
    return request.statuses is not None and OPEN.issuperset(request.statuses)


def add_candidate_sources(engine: NodeState, request: Search, sources: list[Iterable[Mark]], partition: int) -> Iterator[None]:
    """Add the partition's candidates for a search to ``sources``, from the smallest tables that have them all."""
    if request.is_retrying:
        yield from find_retrying(engine, partition)
        retrying_marks = engine.ownerships[partition].retrying_marks
        partition_sources = [iter(_newest_first(retrying_marks, request.before))]
    elif needs_search_rows(request) and (search_rows := search_index.rows_of(engine, partition)) is not None:
        prefixes = search_rows.narrowest(request.statuses, request.workflow, request.labels)
        partition_sources = [search_rows.marks(prefix, request.before, reverse=True) for prefix in prefixes]
    else:
        if request.of_failures:
            table = keys.FAILED
        elif _asks_only_for_open(request):
            table = keys.PARKED
        else:
            table = keys.BORN
        partition_sources = [engine.storage.by_time(partition, table, request.before, reverse=True)]
    for marks in partition_sources:
        first_mark = next(marks, None)  # read in this step, so that the merge does not open every source at once
        if first_mark is not None:
            sources.append(chain([first_mark], marks))
    yield


def candidates_in_memory(engine: NodeState, partitions: Collection[int], request: Search) -> list[Mark]:
    """The candidates that `add_candidate_sources` may lack because they are at work, newest first."""
    if request.is_retrying or not (_asks_only_for_open(request) or needs_search_rows(request)):
        return []
    marks = [
        (execution.created_at, execution.workflow_id)
        for execution in engine.live.values()
        if execution.partition in partitions and _may_match(execution, request)
    ]
    return _newest_first(marks, request.before)


def _newest_first(marks: Iterable[Mark], before: Mark | None) -> list[Mark]:
    return sorted((mark for mark in marks if before is None or mark < before), reverse=True)


def _may_match(execution: Execution, request: Search) -> bool:
    if request.workflow is not None and execution.workflow_name != request.workflow:
        return False
    if request.statuses is not None and execution.status not in request.statuses:
        return False
    if not request.labels or (start := execution.start) is None:
        return True
    return start.terms is not None and request.labels.items() <= start.terms.labels.items()


def merge_newest_first(sources: list[Iterable[Mark]]) -> Iterator[Mark]:
    """Merge sources that each run from the newest to the oldest, and leave out duplicates."""
    return (mark for mark, _ in groupby(heapq.merge(*sources, reverse=True)))


def add_matches(
    request: Search, candidates: Iterable[Mark], read_metadata: Callable[[str], WorkflowMetadata | None], search_result: Found
) -> Iterator[None]:
    """Add the candidates that match to ``search_result``. ``read_metadata`` returns None for an id that is gone."""
    miss_count = 0
    last_mark = None
    for mark in candidates:
        if len(search_result.rows) >= request.limit or miss_count >= MISSES_MAX:
            search_result.stopped_at = last_mark
            return
        last_mark = mark
        _, workflow_id = mark
        metadata = None
        try:
            metadata = read_metadata(workflow_id)
        except JournalCorrupted as error:
            log.error("execution %r is not listed: %s", workflow_id, error)
        if metadata is not None and request.matches(metadata):
            search_result.rows.append(metadata)
        else:
            miss_count += 1
        yield


def fill_in_activity(storage: NodeStorage, search_result: Found) -> Iterator[None]:
    """Fill in `Found.doing` and `Found.waits_for_worker`."""
    for metadata in search_result.rows:
        if metadata.status in OPEN:
            with suppress(JournalCorrupted):
                incarnation = bytes.fromhex(metadata.incarnation)
                tail = list(islice(storage.rows_from(metadata.workflow_id, incarnation, metadata.run, None), TAIL_ROWS))
                command = _current_command([row for row, _ in tail])
                if command is not None:
                    search_result.doing[metadata.workflow_id] = command
                    if command.entry_type is EntryType.CALL and (label := _awaited_label(storage, metadata, command)):
                        search_result.waits_for_worker[metadata.workflow_id] = label
            yield


def _current_command(tail: list[Row]) -> Command | None:
    """Return what an execution has asked for since its last answer, given its last rows in reverse. A sleep is the last choice,
    because it may only be the timeout of something else."""
    waiting_commands: list[Command] = []
    for row in tail:
        if type(row) is not Command:
            break
        if row.entry_type not in INSTANT:
            waiting_commands.append(row)
    return min(waiting_commands, key=lambda command: command.entry_type is EntryType.SLEEP, default=None)


def _awaited_label(storage: NodeStorage, metadata: WorkflowMetadata, call: Command) -> str | None:
    """Return the label for which this call waits, or a call that was made with it. An older wait may belong to a cancelled call."""
    waits = islice(storage.queue_waits(metadata.workflow_id, bytes.fromhex(metadata.incarnation), metadata.run), TAIL_ROWS)
    for wait in waits:
        if wait.label and wait.until is None and wait.since >= call.timestamp:
            return wait.label
    return None


def count(engine: NodeState, partition: int) -> Iterator[None]:
    """Count the rows of a partition, once after each adoption. After that, `Ownership.index` keeps the counts current."""
    ownership = engine.ownerships[partition]
    for table in keys.BY_TIME:
        if table not in ownership.row_counts:
            prefix = keys.table(partition, table)
            rows: dict[bytes, bytes | None] = dict(engine.storage.scan(prefix))
            rows.update((key, value) for key, value in engine.batches.unsettled_writes(partition) if key.startswith(prefix))
            ownership.row_counts[table] = sum(value is not None for value in rows.values())
            yield


def find_retrying(engine: NodeState, partition: int) -> Iterator[None]:
    """Complete `Ownership.retrying_marks`. An execution in memory keeps its own mark current, and may be ahead of its row."""
    ownership = engine.ownerships[partition]
    if ownership.has_all_retrying_marks:
        return
    for created_at, workflow_id in engine.storage.by_time(partition, keys.PARKED):
        with suppress(JournalCorrupted):
            status_row = None if workflow_id in engine.live else engine.storage.status(workflow_id)
            if status_row is not None and status_row.retrying is not None:
                ownership.retrying_marks.add((created_at, workflow_id))
        yield
    ownership.has_all_retrying_marks = True


def rebuild(engine: NodeState, partition: int) -> Iterator[None]:
    """Make the tables of a partition agree with its statuses, unless they are known to."""
    if partition in engine.batches.indexed_partitions:
        return

    def write(key: bytes, value: bytes | None) -> None:
        engine.batches.of(partition).add_after_cut((key, value))

    for table in keys.BY_TIME:
        for at_ms, workflow_id in engine.storage.by_time(partition, table):
            key = keys.by_time(partition, table, at_ms, workflow_id)
            if key not in _expected_keys(engine, partition, workflow_id):
                write(key, None)
            yield
    for workflow_id, _ in engine.storage.executions(partition):
        for key in _expected_keys(engine, partition, workflow_id):
            write(key, b"")
        yield
    engine.batches.indexed_partitions.add(partition)
    write(*clock_write(partition, engine.now_ms(partition), indexed=True))


def _expected_keys(engine: NodeState, partition: int, workflow_id: str) -> list[bytes]:
    """The rows that an execution should have at this moment, given the writes that are still under way."""
    if (execution := engine.live.get(workflow_id)) is not None:
        creation_key = keys.by_time(partition, keys.BORN, execution.created_at, workflow_id)
        return [key for key in (creation_key, execution.index_key) if key]
    if workflow_id in engine.ownerships[partition].ids_being_purged:
        return []
    with suppress(JournalCorrupted):
        if (status_row := engine.storage.status(workflow_id)) is not None:
            return keys_of(workflow_id, status_row)
    return []


def remove(engine: NodeState, workflow_id: str, status_row: StatusRow, batch: PartitionBatch) -> None:
    """Take a finished execution out of every index."""
    ownership = engine.ownerships[keys.partition_of(workflow_id)]
    for key in keys_of(workflow_id, status_row):
        ownership.index(batch, key, is_present=False)
    for key in search_index.keys_of(engine, workflow_id, status_row):
        ownership.index_for_search(batch, key, is_present=False)


def keys_of(workflow_id: str, status_row: StatusRow) -> list[bytes]:
    """The keys by which an execution with this status row is found."""
    creation_key = keys.by_time(keys.partition_of(workflow_id), keys.BORN, status_row.created_at, workflow_id)
    return [key for key in (creation_key, time_index_key(workflow_id, status_row)) if key]
