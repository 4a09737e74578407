"""The timeout of a whole execution.

The deadline is in the start row (`Terms`), and has a timer that belongs to no operation and outlasts ``continue_as_new``. When it
fires, the execution is cancelled, so that its code can clean up. A run that ends as cancelled after its deadline has FAILED, with a
`TimeoutError`.
"""

from __future__ import annotations

from collections import deque

from msgspec.structs import replace

from durable.journal import failures, keys
from durable.journal.entries import CANCEL, Failure, Start, Status, StatusRow
from durable.runtime.execution import Execution
from durable.runtime.operations import Answer
from durable.runtime.state import NodeState
from durable.runtime.write_barrier import PartitionBatch
from durable.workflows.machine import Outcome


def of(start: Start | None) -> int:
    """Return a run's deadline, or 0 if it has none."""
    return 0 if start is None or start.terms is None else start.terms.deadline_at


def renewed(start: Start, now_ms: int) -> Start:
    """Give a retry or a fork the whole timeout again."""
    return start if start.terms is None else replace(start, terms=start.terms.counted_from(max(now_ms, start.begins_at)))


def arm(execution: Execution, batch: PartitionBatch) -> None:
    if at_ms := of(execution.start):
        timer = at_ms, execution.workflow_id, 0, keys.DEADLINE
        batch.writes.append((keys.timer(execution.partition, *timer), b""))
        batch.effects.append((execution.node.arm_timer, execution, timer))


def enforce(engine: NodeState, execution: Execution, at_ms: int) -> None:
    """Cancel an execution whose deadline, ``at_ms``, has passed. The cancel takes its turn by that time, however late this is."""
    is_told = execution.cancelled or (execution.machine is not None and execution.machine.cancel_requested)
    if not is_told:
        engine.answer(execution, Answer(CANCEL, recorded=lambda: None, at_ms=at_ms))
        execution.inbox = deque(sorted(execution.inbox, key=lambda answer: answer.at_ms))


def close(execution: Execution, outcome: Outcome, batch: PartitionBatch, now_ms: int) -> Outcome:
    """Delete the timer of an execution that ends, and return the outcome to record."""
    if at_ms := of(execution.start):
        batch.writes.append((keys.timer(execution.partition, at_ms, execution.workflow_id, 0, keys.DEADLINE), None))
        if at_ms <= now_ms and outcome.status is Status.CANCELLED and outcome.error is None:  # a terminate has its own error
            assert execution.start is not None
            execution.status = Status.RUNNING  # it fails even if its code could not run
            return Outcome(Status.FAILED, error=_failure(execution.start))
    return outcome


def has_ended(start: Start, row: StatusRow) -> bool:
    """Whether the timeout is why a run has failed."""
    return bool(of(start)) and row.error is not None and row.error.message == _failure(start).message


def _failure(start: Start) -> Failure:
    assert start.terms is not None
    return failures.record(TimeoutError(f"the execution timed out: its timeout is {start.terms.timeout_ms / 1000:,.10g} s"))
