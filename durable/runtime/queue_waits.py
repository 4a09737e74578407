"""Records how long a call waits for a limit or for a worker, so that any reader of its journal can tell that from its work.

The rows only inform: no replay and no queue depends on them, and nothing waits until they are durable.
"""

from __future__ import annotations

from msgspec.structs import replace

from durable.journal.entries import QUEUE_WAITS, QueueWait, wait_as_row, wait_of_row
from durable.runtime.execution import Execution
from durable.runtime.state import NodeState

KEPT_MS = 50
"""The row of a shorter wait is deleted when the call begins. Where workers share a limit, even a free place takes some time."""


def since_ms(execution: Execution, number: int) -> int:
    """Return when a call joined its queue, perhaps in an earlier process; or now, if it has not."""
    wait = _current(execution, number)
    return execution.now_ms() if wait is None or wait.until is not None else wait.since


def begin(engine: NodeState, execution: Execution, number: int, limits: tuple[str, ...] = (), label: str | None = None) -> None:
    """Record that a call waits for these limits, or for a worker with this label."""
    before = _current(execution, number)
    if before is None or before.until is not None:
        earlier_ms = 0 if before is None else before.earlier_ms + (before.until or 0) - before.since
        wait = QueueWait(_next_attempt(execution, number), execution.now_ms(), None, limits, label, earlier_ms)
    else:
        wait = replace(before, limits=limits or before.limits, label=label)
    if wait != before:
        _write(engine, execution, number, wait)


def end(engine: NodeState, execution: Execution, number: int) -> None:
    """Record that a call begins, if it has waited."""
    if (wait := _current(execution, number)) is None or wait.until is not None:
        return
    if (now_ms := execution.now_ms()) - wait.since + wait.earlier_ms >= KEPT_MS:
        _write(engine, execution, number, replace(wait, until=now_ms))
    else:
        execution.delete_attempt(execution.attempts.pop(QUEUE_WAITS + number), engine.batch(execution))


def _write(engine: NodeState, execution: Execution, number: int, wait: QueueWait) -> None:
    execution.record_attempt(wait_as_row(wait, number), engine.batch(execution))


def _next_attempt(execution: Execution, number: int) -> int:
    return execution.attempts[number].attempt + 1 if number in execution.attempts else 1


def _current(execution: Execution, number: int) -> QueueWait | None:
    """Return the recorded wait of the call's next attempt."""
    row = execution.attempts.get(QUEUE_WAITS + number)
    return wait_of_row(row) if row is not None and row.attempt == _next_attempt(execution, number) else None
