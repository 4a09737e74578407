"""What becomes of a cancel, or of a deadline, while the code of an execution is missing or does not fit its journal.

Only that code can clean up, so the execution waits for it. Only a terminate ends an execution without its clean-up.

=========================================== ==========================================================================
the execution                               then
=========================================== ==========================================================================
has not begun, is a schedule, or is corrupt it ends at once, because there is no clean-up to wait for
is cancelled, and has done nothing but wait it ends at once, because it has no step to undo
is cancelled otherwise                      the cancel goes into its journal, and the next replay that fits applies it
is past its deadline                        nothing is written: the deadline is enforced when the code is loaded
=========================================== ==========================================================================
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Sequence

from durable.errors import JournalCorrupted
from durable.journal.entries import CANCEL, Command, Completion, EntryType, Row, Start
from durable.runtime import deadlines
from durable.runtime.execution import Execution
from durable.runtime.state import NodeState
from durable.workflows.registry import SCHEDULE_WORKFLOW

log = logging.getLogger("durable")


def postpone(engine: NodeState, execution: Execution) -> bool:
    """Keep the cancels in an inbox until the code is back. Returns False if the execution should end at once instead.

    The execution must have no machine, and all rows after its start must be durable.
    """
    if execution.rows == 1 or execution.workflow_name == SCHEDULE_WORKFLOW:
        return False
    try:
        rows = engine.storage.rows(execution.workflow_id, execution.incarnation, execution.run)
    except JournalCorrupted:
        return False
    cancels = [answer for answer in execution.inbox if answer.sequence_number == CANCEL]
    requests = [answer for answer in cancels if not deadlines.is_cause_of(answer)]
    if not _has_begun(rows) or (requests and _has_only_waited(rows)):
        return False
    execution.inbox = deque(answer for answer in execution.inbox if answer.sequence_number != CANCEL)
    execution.cancelled, execution.rows = False, len(rows)
    batch = engine.put_down(execution)
    if requests and not is_recorded(rows):
        execution.record_only(requests.pop(0), batch, execution.now_ms())
    batch.effects += [(answer.recorded,) for answer in requests]
    log.warning(
        "execution %r %s, and waits for code that fits its journal, so that it can clean up. To end it without that, terminate it.",
        execution.workflow_id,
        "is overdue: its timeout has passed" if all(map(deadlines.is_cause_of, cancels)) else "is cancelled",
    )
    return True


def is_recorded(rows: Sequence[Row]) -> bool:
    """Whether a journal holds a cancel."""
    return any(type(row) is Completion and row.sequence_number == CANCEL for row in rows)


def _has_begun(rows: Sequence[Row]) -> bool:
    """Whether the workflow's code has made an operation. The sleep of a delayed start does not count."""
    start = rows[0]
    assert isinstance(start, Start)
    return sum(type(row) is Command for row in rows) > bool(start.begins_at)


def _has_only_waited(rows: Sequence[Row]) -> bool:
    """Whether a first run has made no operation but sleeps and receives, and none of those has ended."""
    start, *others = rows
    assert isinstance(start, Start)
    return not start.run and all(type(row) is Command and row.entry_type in (EntryType.SLEEP, EntryType.RECEIVE) for row in others)
