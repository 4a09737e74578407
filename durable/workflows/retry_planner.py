"""Decides what a retry of a finished run would do: continue it, finish its rollback, or nothing.

`durable.journal.reopening` rewrites the rows. This module adds what only a replay can tell: which calls are a saga's, and whether
the code that is here now gets any further than the run did.
"""

from __future__ import annotations

import shlex
import textwrap
from bisect import bisect_left
from collections.abc import Collection, Sequence
from contextlib import closing
from functools import cached_property

from durable.errors import NonDeterminismError, NotRegistered, ReplayError, WorkflowError
from durable.journal import failures, reopening
from durable.journal.entries import Command, Failure, Row, Start, Status, StatusRow, Verdict
from durable.journal.reopening import Reopened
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
        if not plan.later_steps and self._needs_replay():
            plan = self._try_in_replay(plan)
        if not plan.later_steps:
            return plan
        has_saga_work = self._history.has_saga_work(plan.first_passed_over)
        if (has_saga_work or self._unnamed_steps(plan)) and self._history.has_unfinished_rollback:
            return self._finish_rollback()
        if has_saga_work:
            raise WorkflowError(f"{self._describe_later_steps(plan.later_steps)} {self._history.advice()}")
        return plan

    def refusal_of(self, plan: Reopened, *, force: bool) -> str:
        """Say what the operator has yet to vouch for. Return "" if the plan may be carried out."""
        if unnamed_steps := self._unnamed_steps(plan):
            flags = " ".join(f"--despite {shlex.quote(name)}" for name in plan.later_steps)
            restart = "If it has undone the earlier steps, as a refund does, retry from the start, which does everything again."
            return (
                f"{self._describe_later_steps(unnamed_steps)} If that work did no harm, such as an alert, retry with "
                f"despite={plan.later_steps!r}, or {flags}. {self._history.advice(restart)}"
            )
        return "" if force else reopening.refusal_to_repeat(self._workflow_id, plan.failed_calls)

    def _unnamed_steps(self, plan: Reopened) -> list[str]:
        return [name for name in plan.later_steps if name not in self._despite]

    def _describe_later_steps(self, names: list[str]) -> str:
        cause = "it was cancelled" if self._error is None else "the failure"
        steps = ", ".join(names)
        return f"{self._workflow_id!r} did more after {cause} ({steps}), and a retry would forget that. Nothing was changed."

    def _reopen(self, error: Failure | None, first_dropped: int | None = None) -> Reopened:
        return reopening.reopen(self._workflow_id, self._rows, error, self._despite, self._fits_code, first_dropped)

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

    # --- if the rows point to no step

    def _needs_replay(self) -> bool:
        """Whether the workflow's own code has raised, or the operator names steps of a run that was stopped."""
        error = self._error
        if error is None:
            return bool(self._despite)
        return error.verdict != Verdict.IMPOSED and not reopening.rows_of_culprits(self._rows, error)

    def _try_in_replay(self, plan: Reopened) -> Reopened:
        """Run the code to see what it does now."""
        rows = plan.rewrite(self._rows)
        assert isinstance(rows[0], Start)
        try:
            machine = replay_registered(rows[0], rows, self._workflow_id, 0, self._value_bytes_max)
        except NonDeterminismError:  # the mended code no longer enters its `except` block
            return self._reopen(self._error, self._first_misfit(rows))
        except (NotRegistered, ReplayError):
            if self._despite and self._error is not None:
                raise WorkflowError(
                    f"only the code of {self._workflow_id!r} can tell which steps followed its error. Nothing was changed. Start a "
                    "process with the mended code, and retry then."
                ) from None
            return plan  # the execution will wait for its code
        with closing(machine):
            outcome = machine.code_outcome
            if outcome is None or outcome.error is None or machine.commands:
                return plan
            raised_error = machine.root_task.exception() if machine.root_task and machine.root_task.done() else None
        while raised_error is not None:  # `raise … from None` hides a step's error from the traceback, but not from this chain
            error = failures.record(raised_error)
            if reopening.rows_of_culprits(self._rows, error):
                return self._reopen(error)
            if (receive_number := reopening.expired_receive(self._rows, error)) is not None:
                return self._reopen(self._error, receive_number)
            raised_error = raised_error.__context__
        headline = textwrap.shorten(failures.headline(outcome.error), HEADLINE_CHARS_MAX, placeholder=" …")
        restart = "If a step has returned something wrong, retry from the start, which does everything again."
        raise WorkflowError(
            f"{self._workflow_id!r} would fail again at once, with {headline}. Nothing was changed. "
            f"If that is a bug, deploy the mended code first. {self._history.advice(restart)}"
        )

    def _first_misfit(self, rows: Sequence[Row]) -> int:
        """Return the number of the first command that the code does not make."""
        command_rows = [row_number for row_number, row in enumerate(rows) if type(row) is Command]
        return bisect_left(command_rows, True, key=lambda row_number: not self._fits_code(rows[: row_number + 1]))
