"""Logs the failure of an execution: as an error, or as a warning if a parent hears of it and so can handle it.

A detached child may outlive its parent. If the child's node cannot see whether it has, that node logs the warning, and the parent's
node adds the error when the result arrives.
"""

from __future__ import annotations

import logging

from durable.errors import WorkflowAlreadyExists
from durable.journal import failures
from durable.journal.entries import Address, Envelope, Failure, Status
from durable.runtime.execution import Execution
from durable.runtime.state import NodeState
from durable.workflows.registry import SCHEDULE_ID

log = logging.getLogger("durable")
REMEMBERED_MAX = 10_000
"""How many of its lines `Unheard` remembers, so as not to repeat them."""
NOTHING_LOST = " The child was not started; nothing is lost."
"""Ends the refusal of a child's id. It is true only for a parent that hears it."""


def has_outlived_parent(engine: NodeState, execution: Execution) -> bool:
    """Whether this is a detached child, and this node can see that the run which started it has ended."""
    start = execution.start
    if start is None or start.parent is None or not start.is_detached:
        return False
    parent_id = start.parent.workflow_id
    if not engine.owned.runs(parent_id) or not engine.storage.is_cached(parent_id):
        return False
    parent = engine.live.get(parent_id) or engine.storage.status(parent_id)
    return (
        parent is None or parent.status.finished or (parent.incarnation, parent.run) != (start.parent.incarnation, start.parent.run)
    )


def log_failure(execution: Execution, failure: Failure, raised_error: BaseException | None, is_orphan: bool) -> None:
    """Log that an execution has failed, once that is durable."""
    parent = execution.start.parent if execution.start and not is_orphan else None
    if parent is not None and parent.workflow_id.startswith(SCHEDULE_ID):
        parent = None  # a schedule does not handle the failures of its runs
    shows_traceback = parent is None or log.isEnabledFor(logging.DEBUG)
    level = logging.ERROR if parent is None else logging.WARNING
    parent_clause = "" if parent is None else f", and its parent {parent.workflow_id!r} is told"
    log.log(
        level,
        "execution %r of workflow %r failed%s: %s",
        execution.workflow_id,
        execution.workflow_name,
        parent_clause,
        failures.headline(failure),
        exc_info=failures.exc_info(raised_error) if shows_traceback else None,
    )


class Unheard:
    """Logs the bad news of a child that arrives after its parent's run has ended."""

    def __init__(self) -> None:
        self._reported: dict[tuple[str, bytes, int, int], None] = {}
        """The subjects of the latest lines, oldest first."""

    def report_result(self, result: Envelope) -> None:
        if result.is_detached and result.name == Status.FAILED.value and result.error and self._is_new(result.sender, result.at_ms):
            log_format = "execution %r failed after its parent %r had ended: %s"
            log.error(log_format, result.sender.workflow_id, result.receiver, failures.headline(result.error))

    def report_refusal(self, parent: Address, refusal: Failure) -> None:
        """Name one child of a run whose id is taken. A run may have thousands."""
        is_schedule = parent.workflow_id.startswith(SCHEDULE_ID)  # a backfill takes the ids of its runs on purpose
        if refusal.qualname == WorkflowAlreadyExists.__qualname__ and not is_schedule and self._is_new(parent):
            reason = refusal.message.removesuffix(NOTHING_LOST)
            log.warning("execution %r has ended without starting a child, and perhaps others: %s", parent.workflow_id, reason)

    def _is_new(self, run: Address, at_ms: int = 0) -> bool:
        subject = run.workflow_id, run.incarnation, run.run, at_ms
        if subject in self._reported:
            return False
        self._reported[subject] = None
        if len(self._reported) > REMEMBERED_MAX:
            del self._reported[next(iter(self._reported))]
        return True
