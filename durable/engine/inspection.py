"""Describes, lists and exports executions, and describes the node that runs them."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial
from itertools import chain, takewhile

import msgspec

from durable.client.backlog import MESSAGES_MAX, Backlog, Unread
from durable.client.limits import LimitReport
from durable.client.past_runs import PastRuns, time_of_run
from durable.client.requests import Listing, RunsOfSchedule
from durable.client.versions import VersionInUse, use_of
from durable.client.workers import LabelQueue, WorkerInfo, WorkerReport, combined
from durable.engine.core.config import worker_name
from durable.engine.engine import Engine
from durable.engine.executions import search_index
from durable.errors import JournalCorrupted, WorkflowNotFound
from durable.journal import keys
from durable.journal.codec import CorruptRow, to_json, unpack_row
from durable.journal.entries import Command, EntryType, Status, StatusRow, WorkflowMetadata
from durable.storage.queries import NodeStorage, paged_keys
from durable.storage.search_rows import SearchRows
from durable.workflows.registry import REGISTRY, SCHEDULE_ID, SCHEDULE_WORKFLOW

log = logging.getLogger("durable")


def metadata(engine: Engine, workflow_id: str, status_row: StatusRow) -> WorkflowMetadata:
    """Return the stored metadata, with the current status of an execution in memory, and this node as its owner."""
    stored_metadata = engine.storage.metadata(workflow_id, status_row)
    execution = engine.live.get(workflow_id)
    status = stored_metadata.status
    if execution is not None and not status.finished and not execution.status.finished:
        status = execution.status
    epoch = engine.epoch(keys.partition_of(workflow_id))
    if workflow_id in engine.awaiting_admission:  # a limit that is counted in memory has no rows
        awaited_limits = engine.calls.admission.awaited_limits(workflow_id)
        stored_metadata = msgspec.structs.replace(stored_metadata, waits_for_limits=awaited_limits)
    return msgspec.structs.replace(stored_metadata, status=status, owner=engine.config.node_id, epoch=epoch)


def backlog(storage: NodeStorage, workflow_id: str, status_row: StatusRow) -> Backlog:
    return Backlog([Unread.of(mail) for _, mail in storage.mail(workflow_id, status_row.incarnation, MESSAGES_MAX)])


def list_executions(engine: Engine, limit: int) -> list[WorkflowMetadata]:
    """List executions without letting the event loop turn, for callers that cannot await."""
    matches: list[WorkflowMetadata] = []
    for partition in sorted(engine.ownerships):
        for _ in listing(engine, partition, Listing(None, None, None, limit, None), matches):
            pass
    return matches


def listing(engine: Engine, partition: int, request: Listing, matches: list[WorkflowMetadata]) -> Iterator[None]:
    """Add a partition's matching executions to ``matches``, up to the limit. Other code may run between two steps."""
    wanted_status = request.status
    wanted_workflow = request.workflow
    limit = request.limit
    after_id = request.after
    if len(matches) >= limit or (after_id is not None and partition < keys.partition_of(after_id)):
        return
    yield  # even a partition without a candidate takes some reads
    search_rows = search_index.rows_of(engine, partition)
    get_live_ids = partial(_live_ids, engine, partition)
    for workflow_id, status_row in candidates(engine.storage, search_rows, partition, request, matches, get_live_ids):
        execution = engine.live.get(workflow_id)
        current_status = execution.status if execution is not None else status_row.status
        has_wanted_status = wanted_status is None or current_status is wanted_status
        has_wanted_workflow = wanted_workflow is None or status_row.workflow == wanted_workflow
        if has_wanted_status and has_wanted_workflow:
            try:
                summary = metadata(engine, workflow_id, status_row)
                if summary.has_labels(request.labels):
                    matches.append(summary)
            except JournalCorrupted as error:
                log.error("execution %r is not listed: %s", workflow_id, error)
        if len(matches) >= limit:
            return
        yield


def needs_search_rows(request: Listing) -> bool:
    """Whether `candidates` would read every status without them. Schedules are found by the beginning of their ids."""
    return request.workflow != SCHEDULE_WORKFLOW and bool(request.status or request.workflow is not None or request.labels)


def candidates(
    storage: NodeStorage,
    search_rows: SearchRows | None,
    partition: int,
    request: Listing,
    matches: list[WorkflowMetadata],
    get_live_ids: Callable[[], Iterable[str]] = tuple,
) -> Iterator[tuple[str, StatusRow]]:
    """The executions of a partition that may belong in a listing, by id. See `SearchRows.in_order` for the last two arguments."""
    after_id = request.after if request.after is not None and keys.partition_of(request.after) == partition else None
    if search_rows is None or not needs_search_rows(request):
        lists_schedules = request.workflow == SCHEDULE_WORKFLOW and (after_id is None or after_id.startswith(SCHEDULE_ID))
        yield from storage.executions(partition, after_id, SCHEDULE_ID if lists_schedules else "")
        return
    candidate_ids = search_rows.in_order(
        storage, request.status, request.workflow, request.labels, after_id or "", matches, get_live_ids
    )
    for workflow_id in candidate_ids:
        try:
            if (status_row := storage.status(workflow_id)) is not None:
                yield workflow_id, status_row
        except JournalCorrupted as error:
            log.error("%s", error)


def _live_ids(engine: Engine, partition: int) -> list[str]:
    return [execution.workflow_id for execution in engine.live.values() if execution.partition == partition]


def code_in_use(engine: Engine, versions_in_use: list[VersionInUse], partition: int) -> Iterator[None]:
    """Add what each unfinished execution of a partition needs. The tables by time must be complete."""
    storage = engine.storage
    sources = [storage.by_time(partition, keys.PARKED)]
    search_rows = search_index.rows_of(engine, partition)
    if search_rows is None:
        sources.append(storage.by_time(partition, keys.FAILED))
    else:
        sources += map(search_rows.marks, search_rows.groups(Status.DIVERGED))
    workflow_ids = set(_live_ids(engine, partition))
    for marks in sources:
        workflow_ids.update(workflow_id for _, workflow_id in marks)
    for workflow_id in sorted(workflow_ids):
        try:
            status_row = storage.status(workflow_id)
            if status_row is not None and not status_row.status.finished and status_row.workflow != SCHEDULE_WORKFLOW:
                raw_rows = storage.raw_rows(workflow_id, status_row.incarnation, status_row.run)
                rows = [unpack_row(raw_row) for raw_row in raw_rows if b"PATCH" in raw_row]  # the others need no decoding
                patches = [row.name for row in rows if type(row) is Command and row.entry_type is EntryType.PATCH]
                versions_in_use.append(use_of(workflow_id, storage.start(workflow_id, status_row), patches))
        except (JournalCorrupted, CorruptRow) as error:
            log.error("execution %r is not counted: %s", workflow_id, error)
        yield


def limits(engine: Engine, partitions: Collection[int], waiters: list[str] | None) -> LimitReport:
    """See `LimitsInUse`. Only a folder counts places in memory, and it keeps the rows of those limits with partition 0."""
    from durable.engine.limiting.report import report_of

    stored_tickets = () if engine.limits.stored_if_made is None else engine.limits.stored_if_made.tickets(partitions)
    in_memory_tickets = engine.calls.tickets() if 0 in partitions else ()
    return report_of(chain(stored_tickets, in_memory_tickets), waiters)


def workers(engine: Engine, partitions: Collection[int]) -> WorkerReport:
    """See `WorkersAtWork`."""
    name = engine.config.node_id if engine.courier else worker_name(engine.config)
    served_labels = list(engine.config.serves)
    workflow_names = [workflow for workflow in sorted(REGISTRY.workflows) if workflow != SCHEDULE_WORKFLOW]
    versions_by_workflow = {workflow: sorted(REGISTRY.versions(workflow)) for workflow in workflow_names}
    known_labels = {function.on for function in list(REGISTRY.functions.values()) if function.on is not None}.union(served_labels)
    label_queues = [LabelQueue(label, [name] if label in served_labels else []) for label in known_labels]
    own_info = WorkerInfo(name, len(partitions), versions_by_workflow, served_labels, engine.late_code.missing_workflows())
    return combined([WorkerReport([own_info], [*label_queues, *engine.calls.labels(partitions)])])


def past_runs(storage: NodeStorage, request: RunsOfSchedule, found: PastRuns, partition: int) -> Iterator[None]:
    """Add what a partition knows of a schedule's runs. See `RunsOfSchedule`."""

    def ids_in(table: bytes, first_id: str = "", key_end: bytes = b"") -> Iterator[str]:
        table_prefix = keys.table(partition, table)
        prefix = table_prefix + f"{request.name}/".encode()
        row_keys = paged_keys(storage, prefix, max(prefix, table_prefix + first_id.encode()))
        return (keys.parse_id(key) for key in row_keys if key.endswith(key_end))

    sources = (keys.STATUS, b"", found.kept), (keys.TOMBSTONE, b"", found.purged), (keys.REQUEST, keys.SERVED, found.purged)
    for table, key_end, run_ids in sources:
        for workflow_id in takewhile(lambda each: each <= request.last_id, ids_in(table, request.first_id, key_end)):
            if time_of_run(request.name, workflow_id) is not None:
                run_ids.append(workflow_id)
            yield
    for workflow_id in ids_in(keys.STATUS):
        is_run = time_of_run(request.name, workflow_id) is not None
        if is_run and (status_row := storage.status(workflow_id)) is not None and status_row.status is Status.COMPLETED:
            found.first_completed.append(workflow_id)
            return
        yield


def export(storage: NodeStorage, workflow_id: str) -> str:
    """One JSON object a line: a header with the metadata, then every row of the journal."""
    status_row = storage.status(workflow_id)
    if status_row is None:
        raise WorkflowNotFound(f"there is no execution with the id {workflow_id!r}")
    summary = storage.metadata(workflow_id, status_row)
    if status_row.output_json is not None:  # no row of the journal has the result, so it keeps its notes here
        summary = msgspec.structs.replace(summary, output_json=status_row.output_json.decode())
    header = {"durable_export": 1, "workflow_id": workflow_id, "metadata": summary}
    rows = storage.rows(workflow_id, status_row.incarnation, status_row.run)
    return "".join(to_json(line).decode() + "\n" for line in [header, *rows])
