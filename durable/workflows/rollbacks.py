"""What a journal's sagas have undone, so that a retry or a fork does not contradict it. Only a replay tells a compensation from
another call."""

from __future__ import annotations

from collections.abc import Sequence

from durable.errors import NotRegistered, ReplayError, WorkflowError
from durable.journal.codec import VALUE_BYTES_MAX
from durable.journal.entries import CANCEL, Command, Completion, EntryType, Row, Start
from durable.workflows.machine import WorkflowMachine
from durable.workflows.replayer import replay_registered


def replayed(workflow_id: str, rows: Sequence[Row], value_bytes_max: int = VALUE_BYTES_MAX) -> WorkflowMachine | None:
    """Return the closed machine, or None if no code here fits the journal."""
    assert isinstance(rows[0], Start)
    try:
        machine = replay_registered(rows[0], rows, workflow_id, 0, value_bytes_max)
    except (NotRegistered, ReplayError):
        return None
    machine.close()
    return machine


def check_fork(workflow_id: str, rows: Sequence[Row], at: int) -> None:
    """Raise `WorkflowError` if a fork would count on a step that was undone, or repeat one that still stands."""
    machine = replayed(workflow_id, rows)
    if machine is None:
        answers = ((index, row) for index, row in enumerate(rows) if type(row) is Completion)
        first_setback = next((index for index, row in answers if row.error or row.sequence_number == CANCEL), len(rows))
        if any(type(row) is Command and row.entry_type is EntryType.CALL for row in rows[first_setback:]):
            raise WorkflowError(
                f"{workflow_id!r} made calls after a failure or a cancel, and only its code can tell whether they undid a step. "
                "Nothing was forked. Fork it from a process that has the code."
            )
    elif machine.sagas.unfinished_compensations:
        raise WorkflowError(f"a compensation of {workflow_id!r} has not succeeded. Nothing was forked. Retry it first.")
    elif undone_numbers := [step for step, compensation in machine.sagas.undone_by.items() if step < at <= compensation]:
        raise WorkflowError(
            f"a saga of {workflow_id!r} has undone entry {min(undone_numbers)}, and a fork at {at} would go on as if that step "
            f"stood. Nothing was forked. Fork it at {min(undone_numbers)} or earlier."
        )
