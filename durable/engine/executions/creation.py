"""Creates executions: submitted, started by a parent, or forked from another.

In each case, one batch holds the start row, the status, and the *active row*, which tells a restarted node to resume the
execution. The execution enters memory at once, because the store does not show yet that its id is taken.
"""

from __future__ import annotations

from contextvars import Context

from msgspec.structs import replace

from durable.engine.core.execution import Execution, Folded, child_base
from durable.engine.core.state import NodeState
from durable.engine.core.transitions import Trigger
from durable.engine.core.write_barrier import PartitionBatch
from durable.engine.executions import deadlines, purging
from durable.errors import ValueTooLarge
from durable.journal import failures, forks, idempotency_keys, keys
from durable.journal.codec import pack
from durable.journal.entries import ENCODING, Address, Row, Start, Status, StatusRow, Verdict
from durable.storage.queries import journal_prefix
from durable.storage.search_rows import label_keys
from durable.workflows.machine import Outcome, WorkflowMachine
from durable.workflows.registry import REGISTRY, is_schedule

KEY_OVERHEAD_BYTES_MAX = 64
"""The most bytes that a row's key adds to its workflow id."""


def new_start(
    engine: NodeState,
    workflow_name: str,
    version: int,
    input_json: bytes,
    workflow_id: str,
    parent: Address | None = None,
    module: str = "",
    trace: str = "",
) -> Start:
    if engine.observers is not None and (parent is not None or not trace):  # the current context is that of some other request
        trace = Context().run(engine.observers.notify, "submitted", workflow_name, workflow_id, trace) or trace
    if is_schedule(parent):
        module, version, input_json = REGISTRY.for_new_run(workflow_name, module, version, input_json)
    incarnation = engine.entropy.random_bytes(8)
    return Start(
        workflow=workflow_name,
        version=version,
        input_json=input_json,
        timestamp=engine.now_ms(keys.partition_of(workflow_id)),
        python=engine.python,
        incarnation=incarnation,
        seed=f"{workflow_id}/{incarnation.hex()}/0",
        child_base=child_base(workflow_id, incarnation, 0),
        parent=parent,
        module=module,
        encoding=ENCODING,
        trace=trace,
        has_strict_sagas=True,
        keeps_decimals=True,
    )


def create(engine: NodeState, start: Start, workflow_id: str, *, is_unused: bool = False) -> Execution:
    """Accept a new execution: its rows are in the open batch, and it runs as soon as it has a slot.

    ``is_unused`` saves a read, if the caller has just seen that the id has no tombstone.
    """
    if engine.scheduler.has_slots and start.workflow in REGISTRY.workflows and start.workflow not in REGISTRY.limited:
        execution = _add_to_memory(Execution, engine, start, workflow_id, start.timestamp)
        execution.move(Trigger.STEP)
    else:  # it has to queue, so it should take little memory
        execution = _add_to_memory(Folded, engine, start, workflow_id, start.timestamp)
    batch = engine.batches.of(execution.partition)
    if not is_unused:
        purging.free_purged_id(engine, workflow_id, start.incarnation, batch)
    _write_index_rows(execution, start, batch)
    execution.append(start, batch)
    execution.write_status(batch, start.timestamp)
    execution.set_active(batch, True)
    if start.terms is not None:
        deadlines.arm(execution, batch)
    engine.scheduler.wake(execution)
    return execution


def _add_to_memory(execution_class: type[Execution], engine: NodeState, start: Start, workflow_id: str, now_ms: int) -> Execution:
    owner = engine.config.node_id
    status_row = StatusRow(start.workflow, Status.PENDING, start.incarnation, start.run, now_ms, now_ms, owner)
    execution = engine.live[workflow_id] = execution_class(workflow_id, status_row, engine, start)
    return execution


def _write_index_rows(execution: Execution, start: Start, batch: PartitionBatch) -> None:
    creation_key = keys.by_time(execution.partition, keys.BORN, execution.created_at, execution.workflow_id)
    execution.ownership.index(batch, creation_key, is_present=True)
    if start.terms is not None:
        for label_key in label_keys(execution.workflow_id, execution.created_at, start.terms.labels):
            execution.ownership.index_for_search(batch, label_key, is_present=True)


def start_of(engine: NodeState, workflow_id: str) -> Start | None:
    """Return the execution's start row, which may not be durable yet, or None if the id is unknown."""
    execution = engine.live.get(workflow_id)
    if execution is not None and execution.start is not None:
        return execution.start
    status_row = engine.storage.status(workflow_id)
    return None if status_row is None else engine.storage.start(workflow_id, status_row)


def fork(engine: NodeState, new_id: str, fork_at: int, rows: list[Row], request_key: bytes) -> None:
    """Begin a new execution with the rows of another one before command ``fork_at``; it starts when they are durable."""
    start, *copied_rows = rows
    assert isinstance(start, Start)
    incarnation = engine.entropy.random_bytes(8)
    now_ms = engine.now_ms(keys.partition_of(new_id))
    fork_start = forks.start_of(start, copied_rows, fork_at, incarnation, child_base(new_id, incarnation, 0))
    fork_start = replace(fork_start, encoding=idempotency_keys.encoding_for(new_id, start.encoding))
    fork_start = deadlines.with_new_deadline(fork_start, now_ms)
    packed_rows = [pack(row) for row in (fork_start, *copied_rows)]
    prefix = journal_prefix(new_id, incarnation, 0)
    total_bytes = sum([len(prefix) + 20 + len(packed_row) for packed_row in packed_rows])
    bytes_max = engine.log.batch_bytes_max
    if total_bytes > bytes_max:
        raise ValueTooLarge(
            f"the rows before entry {fork_at} take {total_bytes:,} bytes, and a fork records them at once, but this node's limit "
            f"is {bytes_max:,}. Nothing was forked; fork at an earlier entry."
        )
    execution = _add_to_memory(Folded, engine, fork_start, new_id, now_ms)
    batch = execution.parking_batch = engine.batch(execution)  # it is read from its rows, so they must be there
    purging.free_purged_id(engine, new_id, incarnation, batch)
    _write_index_rows(execution, fork_start, batch)
    batch.writes.extend((prefix + keys.number(row_number), packed_row) for row_number, packed_row in enumerate(packed_rows))
    engine.accept(execution, request_key)
    execution.write_status(batch, now_ms)
    execution.set_active(batch, True)
    deadlines.arm(execution, batch)
    batch.effects.append((engine.on_parked, execution, batch))
    batch.effects.append((engine.scheduler.wake, execution))


def check_next_run_size(execution: Execution, machine: WorkflowMachine, outcome: Outcome, bytes_max: int) -> Outcome:
    """Return the outcome unchanged, or a failure if the new run would begin with more than the log takes at once."""
    carried_values = [outcome.next_input_json, machine.checkpoint, *machine.state.values()]
    total_bytes = sum([len(value_json) for value_json in carried_values if value_json])
    deleted_row_count = execution.row_count + len(execution.attempt_and_heartbeat_keys)
    total_bytes += deleted_row_count * (len(execution.workflow_id) + KEY_OVERHEAD_BYTES_MAX)
    if total_bytes <= bytes_max:
        return outcome
    error = ValueTooLarge(
        f"continue_as_new: the input, the last checkpoint and the keyed state take {total_bytes:,} bytes with what is deleted, "
        f"and are recorded at once, but this node's limit is {bytes_max:,}. Keep large data in a file or an object store and "
        "pass its name."
    )
    return Outcome(Status.FAILED, error=failures.with_verdict(failures.record(error), Verdict.IMPOSED))
