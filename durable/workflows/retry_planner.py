"""Decides what a retry of a finished run would do: continue it, finish its rollback, or nothing.

`durable.journal.reopening` rewrites the rows. This module adds what only a replay can tell: which calls are a saga's, and whether
the code that is here now gets any further than the run did.
"""

from __future__ import annotations

import shlex
import textwrap
from collections.abc import Collection, Sequence
from contextlib import closing
from functools import cached_property

from durable.errors import NonDeterminismError, NotRegistered, ReplayError, WorkflowError
from durable.journal import failures, reopening
from durable.journal.entries import EntryType, Failure, Row, Start, Status, StatusRow, Verdict
from durable.journal.reopening import Reopened
from durable.workflows.registry import REGISTRY
from durable.workflows.replayer import replay_registered
from durable.workflows.rollbacks import RunHistory, try_replay

HEADLINE_CHARS_MAX = 200
"""How much of an error a refusal quotes."""


class RetryPlanner:
    """``despite`` names the steps that the operator calls harmless. ``was_cancelled`` includes a timeout of the whole execution."""

    def __init__(
        self,
        workflow_id: str,
        rows: Sequence[Row],
        status_row: StatusRow,
        despite: Collection[str],
        value_bytes_max: int,
        *,
        was_cancelled: bool,
    ) -> None:
        self._workflow_id = workflow_id
        self._rows = rows
        self._status_row = status_row
        self._despite = despite
        self._value_bytes_max = value_bytes_max
        self._error = None if was_cancelled else status_row.error
        self._expired_channels: list[str] = []
        """The channel whose ``receive`` has expired, if the code still fails because of that."""

    @cached_property
    def _history(self) -> RunHistory:
        """It takes a replay, which most retries do not need."""
        return RunHistory(self._workflow_id, self._rows, self._status_row.status, self._status_row.error, self._value_bytes_max)

    def plan(self) -> Reopened:
        """Finish a rollback that the run has ended with. Otherwise continue the run if that helps, or finish an earlier rollback.

        Raises `WorkflowError` if no retry helps. The plan may still need the operator's word: see `refusal_of`.
        """
        if self._status_row.status is Status.COMPLETED:
            return self._finish_caught_rollback()
        if (self._error is None or reopening.has_failed_rollback([self._error])) and self._history.failed_compensations:
            return self._finish_rollback()
        plan = self._reopen(self._error)
        if plan.cut_row_number == len(self._rows) and self._history.failed_compensations:
            return self._finish_rollback()
        if not plan.later_steps and self._has_raised_by_itself():
            plan = self._try_in_replay(plan)
        if not plan.later_steps:
            return plan
        has_saga_work = self._history.has_saga_work(plan.later_steps)
        if (has_saga_work or self._unnamed_steps(plan)) and self._history.has_unfinished_rollback:
            return self._finish_rollback()
        if has_saga_work:
            raise WorkflowError(f"{self._describe_later_steps(plan.later_names)} {self._history.advice()}")
        return plan

    def names_needed(self, plan: Reopened) -> list[str]:
        """Return what ``despite`` has to name for this plan."""
        return [*self._expired_channels, *plan.later_names]

    def refusal_of(self, plan: Reopened, *, force: bool) -> str:
        """Say what the operator has yet to vouch for. Return "" if the plan may be carried out."""
        if self._unnamed_steps(plan):
            return self._advise_despite(plan)
        if force:
            return ""
        calls = (command.name for command in plan.later_steps.values() if command.entry_type is EntryType.CALL)
        if once_name := next((name for name in calls if name in REGISTRY.functions and REGISTRY.functions[name].once), ""):
            return (
                f"a retry of {self._workflow_id!r} would pass over {once_name}, which is declared once=True, and might call it "
                f"again. Nothing was changed. If that does no harm, add force=True, or --force."
            )
        return reopening.refusal_to_repeat(self._workflow_id, plan.failed_calls)

    def _unnamed_steps(self, plan: Reopened) -> list[str]:
        return [name for name in self.names_needed(plan) if name not in self._despite]

    def _describe_later_steps(self, names: list[str]) -> str:
        cause = "it was cancelled" if self._error is None else "the failure"
        steps = ", ".join(names)
        return f"{self._workflow_id!r} did more after {cause} ({steps}), and a retry would forget that. Nothing was changed."

    def _advise_despite(self, plan: Reopened) -> str:
        names = self.names_needed(plan)
        options = f"retry with despite={names!r}, or {' '.join(f'--despite {shlex.quote(name)}' for name in names)}."
        if self._expired_channels:
            others = " and if its later steps did no harm and may be repeated," if plan.later_steps else ""
            return f"{self._workflow_id!r} gave up waiting for {names[0]!r}. Nothing was changed. To wait again,{others} {options}"
        start = self._rows[0]
        assert isinstance(start, Start)
        has_code = REGISTRY.has(start.workflow, start.module, start.version)
        doubt = "" if has_code else " Without its code, this list may hold steps of other branches, which a retry would keep."
        restart = "If it has undone the earlier steps, as a refund does, retry from the start, which does everything again."
        return (
            f"{self._describe_later_steps(self._unnamed_steps(plan))}{doubt} If that work did no harm and may be repeated, such as "
            f"an alert, {options} {self._history.advice(restart)}"
        )

    def _reopen(self, error: Failure | None) -> Reopened:
        return reopening.reopen(self._workflow_id, self._rows, error, [*self._despite, *self._expired_channels], self._fits_code)

    def _fits_code(self, rows: Sequence[Row]) -> bool:
        machine = try_replay(self._workflow_id, rows, self._value_bytes_max)
        if machine is not None:
            machine.close()
        return machine is not None

    # --- rollbacks

    def _finish_rollback(self) -> Reopened:
        return reopening.reopen_compensations(self._rows, self._history.failed_compensations)

    def _finish_caught_rollback(self) -> Reopened:
        if not self._history.failed_compensations:
            raise WorkflowError(f"{self._workflow_id!r} is COMPLETED: only a failed or cancelled execution can be retried")
        if not self._history.returns_at_once(self._status_row.output_json):
            raise WorkflowError(
                f"the code here would not end {self._workflow_id!r} with the result that it has. Nothing was changed. To finish "
                "its rollback, guard the new code with ctx.patched(…), or give it a new version."
            )
        return self._finish_rollback()

    # --- an error of the workflow's own code

    def _has_raised_by_itself(self) -> bool:
        error = self._error
        return error is not None and error.verdict != Verdict.IMPOSED and not reopening.rows_of_culprits(self._rows, error)

    def _try_in_replay(self, plan: Reopened) -> Reopened:
        """The stored error points to no step, so run the code to see what it does now."""
        rows = plan.rewrite(self._rows)
        assert isinstance(rows[0], Start)
        try:
            machine = replay_registered(rows[0], rows, self._workflow_id, 0, self._value_bytes_max)
        except NonDeterminismError as divergence:
            raise WorkflowError(f"{self._workflow_id!r} was not retried, because it would diverge: {divergence}") from None
        except (NotRegistered, ReplayError):  # the execution will wait for its code
            return plan
        with closing(machine):
            outcome = machine.code_outcome
            if outcome is None or outcome.error is None:
                return plan
            raised_error = machine.root_task.exception() if machine.root_task and machine.root_task.done() else None
        while raised_error is not None:  # `raise … from None` hides an error from the traceback, but not from this chain
            error = failures.record(raised_error)
            if reopening.rows_of_culprits(self._rows, error):
                return self._reopen(error)
            if (channel := reopening.expired_channel(self._rows, error)) is not None:
                self._expired_channels = [channel]
                return self._reopen(error)
            raised_error = raised_error.__context__
        headline = textwrap.shorten(failures.headline(outcome.error), HEADLINE_CHARS_MAX, placeholder=" …")
        restart = "If a step has returned something wrong, retry from the start, which does everything again."
        raise WorkflowError(
            f"{self._workflow_id!r} would fail again at once, with {headline}. Nothing was changed. "
            f"If that is a bug, deploy the mended code first. {self._history.advice(restart)}"
        )
