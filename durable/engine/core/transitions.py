"""`TRANSITIONS`: how the status of an execution can change.

A pair that the table does not have cannot happen: `durable.engine.core.execution.Execution.move` raises for it. The book's diagram
of statuses is drawn from this table.
"""

from __future__ import annotations

import enum

from durable.journal.entries import Status


class Trigger(enum.Enum):
    """An event that affects an execution as a whole."""

    __hash__ = object.__hash__

    STEP = "its code runs"
    WAIT = "everything in it waits for a timer, a message, another workflow or its own code"
    QUEUE = "it waits for a place in a limit of its workflow"
    PAUSE = "an operator pauses it"
    RESUME = "an operator resumes it"
    RETURN = "its code returned"
    RAISE = "its code raised"
    CANCELLED = "a cancel ended its code, or it was stopped without its code"
    TIME_OUT = "the same, after its deadline"
    DIVERGE = "its code does not match its journal"
    NEW_CODE = "its workflow was registered again"
    RETRY = "an operator retries it"


TRANSITIONS: dict[tuple[Status, Trigger], Status] = {
    (Status.PENDING, Trigger.STEP): Status.RUNNING,
    (Status.PENDING, Trigger.WAIT): Status.WAITING,
    (Status.PENDING, Trigger.PAUSE): Status.PAUSED,
    (Status.PENDING, Trigger.DIVERGE): Status.DIVERGED,
    (Status.RUNNING, Trigger.STEP): Status.RUNNING,
    (Status.RUNNING, Trigger.WAIT): Status.WAITING,
    (Status.RUNNING, Trigger.QUEUE): Status.PENDING,
    (Status.RUNNING, Trigger.PAUSE): Status.PAUSED,
    (Status.RUNNING, Trigger.RETURN): Status.COMPLETED,
    (Status.RUNNING, Trigger.RAISE): Status.FAILED,
    (Status.RUNNING, Trigger.DIVERGE): Status.DIVERGED,
    (Status.WAITING, Trigger.STEP): Status.RUNNING,
    (Status.WAITING, Trigger.WAIT): Status.WAITING,
    (Status.WAITING, Trigger.QUEUE): Status.PENDING,
    (Status.WAITING, Trigger.PAUSE): Status.PAUSED,
    (Status.WAITING, Trigger.DIVERGE): Status.DIVERGED,
    (Status.WAITING, Trigger.NEW_CODE): Status.PENDING,
    (Status.PAUSED, Trigger.PAUSE): Status.PAUSED,
    (Status.PAUSED, Trigger.RESUME): Status.PENDING,
    (Status.DIVERGED, Trigger.NEW_CODE): Status.PENDING,
    (Status.DIVERGED, Trigger.DIVERGE): Status.DIVERGED,
    (Status.FAILED, Trigger.RETRY): Status.PENDING,
    (Status.CANCELLED, Trigger.RETRY): Status.PENDING,
    (Status.COMPLETED, Trigger.RETRY): Status.PENDING,  # only to finish a rollback
}
FROM_ANY_STATUS = {Trigger.CANCELLED: Status.CANCELLED, Trigger.TIME_OUT: Status.FAILED}
"""These end any unfinished execution, even one whose code cannot run."""
_UNFINISHED = [status for status in Status if not status.finished]
TRANSITIONS |= {(status, trigger): final_status for status in _UNFINISHED for trigger, final_status in FROM_ANY_STATUS.items()}

ENDINGS = {Status.COMPLETED: Trigger.RETURN, Status.FAILED: Trigger.RAISE, Status.CANCELLED: Trigger.CANCELLED}
