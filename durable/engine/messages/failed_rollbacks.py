"""Lists a failed rollback among the failures, if its run does not fail: the code has caught `SagaRollbackFailed`.

The run itself must not fail, or a parent might start its work again. So a *record* fails in its place: an execution without code,
whose parent is that run. A retry of the record goes to the run, and the record completes when the rollback is finished.

Both requests are CANCEL envelopes, as in `durable.engine.messages.unstarted_children`.
"""

from __future__ import annotations

from msgspec.structs import replace

from durable.engine.core import operations
from durable.engine.core.execution import Execution, child_base
from durable.engine.core.state import NodeState
from durable.engine.core.transitions import Trigger
from durable.engine.core.write_barrier import PartitionBatch
from durable.engine.executions import creation
from durable.errors import Overloaded, SagaRollbackFailed
from durable.journal import failures, keys
from durable.journal.entries import Envelope, EnvelopeKind, Status
from durable.workflows.machine import ENTRIES_MAX, Outcome, WorkflowMachine
from durable.workflows.registry import ROLLBACK_WORKFLOW

_SENDER_NUMBER = ENTRIES_MAX
"""The sequence number in the address of a record's parent. No command has it."""


def at_end_of_run(execution: Execution, machine: WorkflowMachine, outcome: Outcome, batch: PartitionBatch) -> None:
    """Ask for a record, or complete the record of a rollback that a retry has finished."""
    if not machine.has_failed_saga:
        return
    is_unfinished = bool(machine.sagas.unfinished_compensations)
    envelope = Envelope(EnvelopeKind.CANCEL, execution.address(_SENDER_NUMBER), _record_id(execution), 0)
    if is_unfinished and outcome.status is not Status.FAILED:
        error = SagaRollbackFailed(
            f"{execution.workflow_id!r} of the workflow {execution.workflow_name!r} has gone on after a compensation failed, so a "
            "step still stands. Its journal has the error. Unless it has made up for that step, mend the cause, and retry it."
        )
        operations.post(execution, replace(envelope, name=ROLLBACK_WORKFLOW, error=failures.record(error), is_detached=True), batch)
    elif not is_unfinished and machine.start.reopened_compensations:
        operations.post(execution, envelope, batch)


def _record_id(execution: Execution) -> str:
    suffix = f"{child_base('', execution.incarnation, execution.run)}.rollback"
    return execution.workflow_id.encode()[: keys.WORKFLOW_ID_BYTES_MAX - len(suffix)].decode(errors="ignore") + suffix


def complete_record(engine: NodeState, envelope: Envelope) -> bool:
    """Handle a CANCEL whose receiver has finished. Return False unless that is a failed record, which is then completed."""
    record_id = envelope.receiver
    start = creation.start_of(engine, record_id) if envelope.sender.sequence_number == _SENDER_NUMBER else None
    if start is None or start.parent != envelope.sender:
        return False
    if not engine.is_at_rest(record_id) or (status_row := engine.storage.status(record_id)) is None:
        raise Overloaded(f"{record_id!r} is still delivering its result")
    if status_row.status is not Status.FAILED:
        return False
    record = engine.load_into_memory(record_id, status_row)
    record.start = start
    record.move(Trigger.RETRY)
    record.move(Trigger.STEP)
    record.finish(Outcome(Status.COMPLETED, b"null"), engine.batch(record), record.now_ms(), may_go_unheard=False)
    return True
