"""Asks an execution's children before it is retried, because they may live on other nodes.

A parent that needs only children which all refuse is refused itself, so its error stays. And if a child's rollback has failed, but
the parent must not continue, the retry goes to that child and leaves the parent as it is.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from durable.client.bulk import in_batches
from durable.client.desk import Desk
from durable.client.requests import Metadata, Repairs, RepairsOf, Retry
from durable.errors import WorkflowNotFound
from durable.journal.entries import Status

ASKS_AT_ONCE = 16
"""How many children are asked at a time."""
_FOR_ROLLBACK = "/rollback"
"""Ends the request id that a child gets. A bulk retry may give the plain id to the same child."""


class OwnCheck(NamedTuple):
    """The verdict on a retry from the execution's own rows, and the children that have yet to be asked."""

    repairs: Repairs
    rollback_ids: Collection[str] = ()
    """The executions to ask in any case, because this one has heard that their rollback has failed."""
    needed_ids: Collection[str] = ()
    """The children that the retry would retry, if it would mend nothing else."""
    stays_ended: bool = True
    """Whether a child's failed rollback is finished without this execution."""
    parent_id: str | None = None
    """If set, an execution with another parent is not one of those children: its id was used again."""

    @property
    def has_questions(self) -> bool:
        return bool(self.rollback_ids or self.needed_ids)


class Decision(NamedTuple):
    repairs: Repairs
    handed_on: Collection[Retry] = ()
    """The retries of other executions that take the place of this one."""


async def decide(desk: Desk, request: Retry, own: OwnCheck) -> Decision:
    """Ask the children, and return what the retry would do."""
    request_id = request.request_id.removesuffix(_FOR_ROLLBACK) + _FOR_ROLLBACK
    despite = (*request.despite, *own.repairs.later_steps)
    answers: dict[str, Repairs] = {}

    async def ask(child_id: str) -> None:
        if child_id not in answers:
            answers[child_id] = await _ask_child(desk, own.parent_id, Retry(child_id, False, request_id, despite=despite))

    await in_batches(ask, list(own.rollback_ids), ASKS_AT_ONCE)
    needed_ids = list(own.needed_ids)
    can_continue = not needed_ids
    while needed_ids and not can_continue:  # a fan-out has thousands, and one that continues is enough
        asked_ids, needed_ids = needed_ids[:ASKS_AT_ONCE], needed_ids[ASKS_AT_ONCE:]
        await in_batches(ask, asked_ids)
        can_continue = any(not answers[each].retry and not answers[each].finishes_rollback for each in asked_ids)
    rollback_ids = [child_id for child_id, answer in answers.items() if answer.finishes_rollback]
    if rollback_ids and own.stays_ended:
        refusals = [answers[child_id].retry for child_id in rollback_ids]
        retries = [Retry(child_id, False, request_id) for child_id in rollback_ids if not answers[child_id].retry]
        return Decision(Repairs("" if retries else refusals[0], finishes_rollback=True), retries)
    if can_continue or request.force:
        return Decision(own.repairs)
    needed_answers = [answers[child_id] for child_id in own.needed_ids]
    if not all(answer.retry for answer in needed_answers):
        return Decision(Repairs(own.repairs.retry, later_steps=own.repairs.later_steps, finishes_rollback=True))
    return Decision(_refusal_for(request.workflow_id, own.repairs, needed_answers))


async def _ask_child(desk: Desk, parent_id: str | None, request: Retry) -> Repairs:
    child_id = request.workflow_id
    try:
        child = await desk.ask(Metadata(child_id))
        if parent_id in (None, child.parent):
            if parent_id is not None and child.status is Status.COMPLETED:  # it may have made up for a failed rollback
                return Repairs()
            repairs = await desk.ask(RepairsOf(child_id, [], request))
            has_failed = child.status in (Status.FAILED, Status.CANCELLED)
            return repairs if has_failed or repairs.finishes_rollback else Repairs()  # the parent gets its new result
    except WorkflowNotFound:
        pass
    return Repairs(
        f"{child_id!r} was purged or never started. Retry its parent from the start, which takes force=True if a saga's step still "
        "stands."
    )


def _refusal_for(parent_id: str, own: Repairs, refusals: list[Repairs]) -> Repairs:
    """Report the child whose refusal ``despite`` can lift, if there is one."""
    refusal = next((each for each in refusals if each.later_steps), refusals[0])
    reason = f"{parent_id!r} can go on only after its child. {refusal.retry}"
    if not refusal.later_steps:
        return Repairs(reason)
    later_steps = dict.fromkeys(name for each in (*refusals, own) for name in each.later_steps)
    return Repairs(f"{own.retry} {reason}".lstrip(), later_steps=list(later_steps))
