"""What `Client.retry` and `Client.cancel` share: finding every match, and acting on many executions in waves."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from itertools import groupby
from typing import TYPE_CHECKING, Any, TypeVar

from msgspec.structs import replace

from durable.errors import DurableError, OutcomeUnknown, SagaRollbackFailed, WorkflowError, WorkflowNotFound
from durable.journal.entries import Status, WorkflowMetadata
from durable.journal.failures import is_unstarted_child
from durable.workflows.registry import ROLLBACK_WORKFLOW

if TYPE_CHECKING:
    from durable.client.base import Client

T = TypeVar("T")
R = TypeVar("R")
AT_ONCE = 200
"""How many requests are under way at a time, and the size of a page of the search."""


class Matches:
    """Every execution that a search has found."""

    def __init__(self) -> None:
        self.by_id: dict[str, WorkflowMetadata] = {}
        """Newest first. Inputs and errors are left out, because they may be large."""
        self.busy_ids: set[str] = set()
        """The open executions that have an operation under way."""
        self.failed_rollback_ids: set[str] = set()
        """The executions that have failed with `SagaRollbackFailed` itself, so that a retry only finishes their rollback."""
        self.unstarted_ids: set[str] = set()
        """The children that never started, because their ids were taken."""
        self.missing: dict[int, DurableError] = {}
        """As in `Executions`."""

    def add(self, execution: WorkflowMetadata) -> None:
        self.by_id[execution.workflow_id] = replace(execution, input_json="null", error=None, retrying=None)
        is_record = execution.workflow == ROLLBACK_WORKFLOW
        if execution.error is not None and execution.error.qualname == SagaRollbackFailed.__qualname__ and not is_record:
            self.failed_rollback_ids.add(execution.workflow_id)
        if is_unstarted_child(execution.error):
            self.unstarted_ids.add(execution.workflow_id)

    async def search(
        self, client: Client, status: Status | str | None, keeps: Callable[[WorkflowMetadata], bool] | None = None, **filters: Any
    ) -> None:
        """Add every page of `Client.latest`, or what ``keeps`` accepts of it."""
        before = None
        while True:
            page = await client.latest(AT_ONCE, status=status, before=before, **filters)
            for execution in filter(keeps, page):
                self.add(execution)
            self.busy_ids |= page.doing.keys()
            self.missing |= page.missing
            if (before := page.more) is None:
                return

    def keep_only(self, earlier: Matches) -> None:
        """Drop the executions that an earlier search did not find, even if they have the id of one that it did."""
        known = {(execution.workflow_id, execution.incarnation) for execution in earlier.by_id.values()}
        self.by_id = {each: execution for each, execution in self.by_id.items() if (each, execution.incarnation) in known}

    def ancestor_ids(self, workflow_id: str) -> set[str]:
        """Return the generations above an execution that match too."""
        ancestor_ids = set[str]()
        parent_id = self.by_id[workflow_id].parent
        while parent_id in self.by_id and parent_id not in ancestor_ids:  # ids that were used again can form a circle
            ancestor_ids.add(parent_id)
            parent_id = self.by_id[parent_id].parent
        return ancestor_ids

    def depth(self, workflow_id: str) -> int:
        return len(self.ancestor_ids(workflow_id))


async def in_batches(ask: Callable[[T], Awaitable[R]], subjects: Sequence[T], size: int = AT_ONCE) -> list[R]:
    """Return the answer for each subject, with at most ``size`` questions under way."""
    answers: list[R] = []
    for first in range(0, len(subjects), size):
        answers += await asyncio.gather(*map(ask, subjects[first : first + size]))
    return answers


async def in_waves(
    act: Callable[[str], Awaitable[None]], ids: Iterable[str], rank: Callable[[str], Any]
) -> dict[str, DurableError]:
    """Act on each id, and return the refusals. Ids of equal rank form a wave, which is recorded before a higher one begins."""
    refusals = dict[str, DurableError]()
    for _, wave in groupby(sorted(ids, key=rank), rank):
        refusals |= await _act_until_answered(act, list(wave))
    return refusals


async def _act_until_answered(act: Callable[[str], Awaitable[None]], ids: list[str]) -> dict[str, DurableError]:
    """Act on each id, and return the errors. ``act`` must be safe to repeat.

    A worker that is busy or being replaced carries out a request after its caller has stopped waiting. So the requests whose
    outcome is unknown are repeated, until a round of repeats brings no answer.
    """
    errors = dict[str, DurableError]()

    async def attempt(workflow_id: str) -> None:
        try:
            await act(workflow_id)
            errors.pop(workflow_id, None)
        except DurableError as error:
            # An earlier attempt may have taken effect, although the store is out of reach now, or has purged the execution since.
            is_verdict = isinstance(error, WorkflowError) and not isinstance(error, WorkflowNotFound)
            if is_verdict or workflow_id not in errors:
                errors[workflow_id] = error

    async def ask_round(asked_ids: list[str]) -> list[str]:
        await in_batches(attempt, asked_ids)
        return [each for each in asked_ids if isinstance(errors.get(each), OutcomeUnknown)]

    unknown_ids = await ask_round(ids)
    while (still_unknown_ids := await ask_round(unknown_ids)) != unknown_ids:
        unknown_ids = still_unknown_ids
    return errors
