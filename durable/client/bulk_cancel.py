"""Cancels many executions, in an order in which no cancel sets off other work.

- A parent goes before its children. Otherwise it would take a cancelled child for a failure, and fail or try something else.
- An execution that waits for its turn goes before one that is at work. Otherwise each cancel would pass a permit or a slot to the
  next in the queue, which would start.
- Among equals, the newest goes first, because the oldest is the next to get its turn.
"""

from __future__ import annotations

from enum import IntEnum
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from durable.client.arguments import checked_labels, checked_statuses
from durable.client.bulk import Matches, in_waves
from durable.client.listing import Cancelled
from durable.client.requests import Search
from durable.errors import WorkflowError
from durable.journal.entries import Status, WorkflowMetadata
from durable.workflows.registry import SCHEDULE_WORKFLOW

if TYPE_CHECKING:
    from durable.client.base import Client


class _Activity(IntEnum):
    QUEUED = 0
    """It waits for a slot, or for its workflow's limit."""
    CALL_QUEUED = 1
    """A call waits for its function's limit. The execution may hold a permit of its own."""
    AT_WORK = 2


async def find_cancellable(client: Client, status: Status | str | None = None, **filters: Any) -> Matches:
    """Return the unfinished executions that match. Raises `ValueError` if the filters may be a slip."""
    if not filters.get("workflow") and not checked_labels(filters.get("labels")):
        raise ValueError("name a workflow or a label, so that a slip cannot cancel everything. Nothing was cancelled.")
    if "" in (status, filters.get("workflow"), filters.get("text")):
        raise ValueError("a filter is empty, and so would match every execution. Nothing was cancelled.")
    if any(wanted.finished for wanted in checked_statuses(status) or ()):
        raise ValueError(f"status is {status!r:.80}; only unfinished executions can be cancelled")
    by_text = Search(None, None, None, filters.get("text"), 0, None, 0)

    def is_meant(execution: WorkflowMetadata) -> bool:
        """A customer's name may also occur in an error that everybody is retrying."""
        return status == "retrying" or execution.retrying is None or by_text.matches(replace(execution, retrying=None))

    matches = Matches()
    await matches.search(client, status or "open", is_meant, **filters)
    if status is None:  # a diverged execution is not "open", but it continues after the next deploy
        await matches.search(client, Status.DIVERGED, **filters)
    return matches


async def cancel_all(client: Client, matches: Matches) -> Cancelled:
    parent_ids = {execution.parent for execution in matches.by_id.values()}

    def rank(workflow_id: str) -> tuple[bool, int, _Activity]:
        activity = _activity(matches, workflow_id)
        # Only a parent has to go before the queued executions of later generations.
        can_go_last = activity is _Activity.AT_WORK and workflow_id not in parent_ids
        return can_go_last, matches.depth(workflow_id), activity

    async def cancel(workflow_id: str) -> None:
        if matches.by_id[workflow_id].workflow == SCHEDULE_WORKFLOW:
            raise WorkflowError("this execution is a schedule. To end it, cancel it by its id.")
        await client.handle(workflow_id).cancel()

    cancelled = Cancelled()
    cancelled.missing = matches.missing
    cancelled.refused = await in_waves(cancel, matches.by_id, rank)
    cancelled.extend(workflow_id for workflow_id in reversed(matches.by_id) if workflow_id not in cancelled.refused)
    return cancelled


def _activity(matches: Matches, workflow_id: str) -> _Activity:
    execution = matches.by_id[workflow_id]
    if execution.status is not Status.PENDING and not execution.waits_for_limits:
        return _Activity.AT_WORK
    return _Activity.CALL_QUEUED if workflow_id in matches.busy_ids else _Activity.QUEUED
