"""The findings of `crash_everywhere`: a table to read, and a check to assert.

The table has a line for each step: its name, how often its body ran, and whether its recorded result was the same in every
run. A body runs twice if the crash falls between doing its work and recording it. That is what "at least once" means.
"""

from __future__ import annotations

from html import escape

import msgspec

from durable.journal.entries import EntryType
from durable.journal.failures import one_line
from durable.testing.lives import Ending
from durable.testing.plain_tables import html_table, text_table

PROBLEMS_SHOWN_MAX = 10


class StepLine(msgspec.Struct, frozen=True, kw_only=True):
    """One line of a `CrashReport`: a step of the workflow, how often it ran, and whether crashes changed its outcome."""

    workflow_id: str
    """The id of the execution that took the step: the one under test, or another, such as its child."""
    run: int
    """The number of the execution's run that took the step, from 0. It grows with each ``continue_as_new``."""
    sequence_number: int
    """The step's position in the journal of its run."""
    entry_type: EntryType
    """The kind of step, such as CALL or SLEEP."""
    name: str
    """The name of the function, channel or workflow that the step concerns."""
    runs_undisturbed: int | None
    """How often the step's function ran in the test without a crash. None if the step is neither a call nor a side effect."""
    runs_max: int | None
    """The most times that the step's function ran in any one test, with a crash or without. None if the step is neither a call nor
    a side effect."""
    same: bool
    """Whether the step's outcome after every crash agrees with its outcome in the test without a crash. False does not fail the
    test by itself, since a result may hold the real time, for example."""


class CrashReport(msgspec.Struct, frozen=True, kw_only=True):
    """The result of `crash_everywhere`.

    ``writes`` and ``ending`` describe the run without a crash, and ``crashes`` counts the runs with a crash. ``problems`` has a
    sentence for each difference or violation found.
    """

    workflow: str
    """The name of the workflow that was tested."""
    workflow_id: str
    """The id under which the tested workflow ran."""
    writes: int
    """How many journal writes the workflow made in the run without a crash."""
    crashes: int
    """How many times the workflow was run with a crash."""
    ending: Ending
    """The final status and the result or error of the run without a crash, with which the other runs are compared."""
    steps: tuple[StepLine, ...]
    """A `StepLine` for each step of the workflow and its children, which says how often the step ran."""
    problems: tuple[str, ...]
    """A sentence for each run that ended differently because of a crash, for each broken invariant, and for each execution that
    died of a programming error. Empty if the test has passed."""

    @property
    def ok(self) -> bool:
        """Whether the test has passed: every run with a crash ended like the run without one, and there are no other
        `problems`."""
        return not self.problems

    def check(self) -> CrashReport:
        """Return this report if it is `ok`. Otherwise raise `AssertionError` with a message that lists the problems and the
        report's table of steps."""
        if not self.ok:
            raise AssertionError(str(self))
        return self

    def runs_max(self, name: str) -> int:
        """Return how often a step with this name ran at most, in any one of the test's runs. Raises `KeyError` if the workflow made
        no call or side effect of that name.

        Args:
            name: the name of a function or a side effect.
        """
        runs = [line.runs_max for line in self.steps if line.name == name and line.runs_max is not None]
        if not runs:
            raise KeyError(name)
        return max(runs)

    # --- display

    def __str__(self) -> str:
        table = text_table(_HEADER, self._cells())
        return "\n".join([one_line(self._title()), "", table, "", *map(one_line, [self._verdict(), *self._shown_problems()])])

    def _repr_html_(self) -> str:
        problems = "".join(f"<li>{escape(problem)}</li>" for problem in self._shown_problems())
        return (
            f"<div><p>{escape(self._title())}</p>{html_table(_HEADER, self._cells())}"
            f"<p><strong>{escape(self._verdict())}</strong></p>{f'<ul>{problems}</ul>' if problems else ''}</div>"
        )

    def _title(self) -> str:
        return f"{self.workflow}: {self.writes} journal writes, {self.crashes} runs with a crash"

    def _verdict(self) -> str:
        if self.ok:
            return f"Every run ended alike: {self.ending}"
        return f"{len(self.problems)} problems; undisturbed it ended as {self.ending}"

    def _shown_problems(self) -> list[str]:
        shown = [f"- {problem}" for problem in self.problems[:PROBLEMS_SHOWN_MAX]]
        more = len(self.problems) - len(shown)
        return [*shown, f"- and {more} more"] if more > 0 else shown

    def _cells(self) -> list[tuple[str, ...]]:
        return [
            (
                self._place(line),
                "SLEEP" if line.entry_type is EntryType.SLEEP else f"{line.entry_type.value} {line.name}",
                _runs(line),
                "yes" if line.same else "NO",
            )
            for line in self.steps
        ]

    def _place(self, line: StepLine) -> str:
        whose = "" if line.workflow_id == self.workflow_id else f"{line.workflow_id} "
        run = f"run {line.run} " if line.run else ""
        return f"{whose}{run}#{line.sequence_number}"


_HEADER = ("step", "name", "body ran", "same result")


def _runs(line: StepLine) -> str:
    if line.runs_max is None:
        return "-"
    if line.runs_max == line.runs_undisturbed:
        return f"{line.runs_max}"
    return f"{line.runs_undisturbed} to {line.runs_max}"
