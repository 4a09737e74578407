"""`Cell`: what the running cell has met, and the words of each notice.

A notice about what is starting is printed at once, because the cell may run for hours. The others are counted, and printed when the
cell ends. They go to standard error even if logging is configured, unless the logger ``durable.notices`` is set above WARNING.
The notice about resuming is an ordinary output instead, because Jupyter paints standard error red.
"""

from __future__ import annotations

import asyncio
import logging
import sys
import threading
from collections.abc import Collection
from dataclasses import dataclass, field
from functools import cache
from typing import Any, NamedTuple, Protocol

from durable.journal.entries import Status
from durable.journal.failures import one_line
from durable.world import SystemClock

IDS_SHOWN = 3
_RESUMING = "Resuming"
_SECONDS_IN = {"day": 86_400, "hour": 3_600, "minute": 60}


class Standing(NamedTuple):
    """What a notice must know about a runtime to give advice that works."""

    outlook: str
    """When its unfinished executions go on, such as "in the background"; empty if they never will."""
    is_awaited: bool = False
    reopening: str = ""
    """If it is closed: the call that opens its store again."""

    def call(self, method: str) -> str:
        return f"await runtime.{method}" if self.is_awaited else f"runtime.{method}"

    def line(self, method: str) -> str:
        """Return a line that calls a method of the runtime, and can be pasted into a cell."""
        if not self.reopening:
            return self.call(method)
        return f"{'async with' if self.is_awaited else 'with'} {self.reopening} as runtime: {self.call(method)}"


class Runner(Protocol):
    """The runtime through which a cell has met an execution."""

    @property
    def standing(self) -> Standing: ...


@dataclass
class OldResults:
    """The results of one function or workflow that come from older code."""

    steps: set[tuple[str, int]] = field(default_factory=set)
    """The run and the step of each. A cell may read a result twice."""
    changes: set[str] = field(default_factory=set)
    """The functions and variables that have changed since."""


@dataclass
class Cell:
    """Everything since the previous cell has ended. Hold `Notebook.lock` to use it."""

    old_results: dict[str, OldResults] = field(default_factory=dict)
    """By the name of the function or the workflow."""
    old_endings: dict[tuple[Runner, Status], dict[str, int]] = field(default_factory=dict)
    """When each execution had failed or been cancelled, in milliseconds since 1970, by runtime, status and id."""
    inputs: dict[str, str] = field(default_factory=dict)
    """The digest of the input that the cell has submitted, by workflow id."""
    other_inputs: dict[str, None] = field(default_factory=dict)
    """The ids whose results were computed from another input than that."""
    unfinished: dict[str, Runner] = field(default_factory=dict)
    """The ids that the cell has submitted or waited for, and whose end it has not seen."""
    woken: dict[str, Runner] = field(default_factory=dict)
    """The ids of executions from before the opening that have gone on by themselves."""
    runs_elsewhere: bool = False
    """Whether another process runs the cell's submits, and would compute afresh with its own code."""
    printed: set[str] = field(default_factory=set)

    def notices(self, now_ms: int, *, was_interrupted: bool) -> list[str]:
        lines = [_older_code(name, results, self.runs_elsewhere) for name, results in self.old_results.items()]
        lines += [
            _old_endings(status, times_ms, now_ms, runner.standing) for (runner, status), times_ms in self.old_endings.items()
        ]
        if self.other_inputs:
            lines.append(_other_input(self.other_inputs))
        lines += [resuming(ids, standing) for standing, ids in _by_standing(self.woken).items()]
        if was_interrupted:
            lines += [_still_running(ids, standing) for standing, ids in _by_standing(self.unfinished).items() if standing.outlook]
        return list(dict.fromkeys(lines))  # a cell may open a store twice


def _by_standing(runners: dict[str, Runner]) -> dict[Standing, list[str]]:
    standings = {runner: runner.standing for runner in set(runners.values())}
    ids: dict[Standing, list[str]] = {}
    for workflow_id, runner in runners.items():
        ids.setdefault(standings[runner], []).append(workflow_id)
    return ids


class Notebook:
    """Follows the cells of an IPython shell. Any thread may report to it."""

    def __init__(self, shell: Any) -> None:
        self._shell = shell
        self.lock = threading.RLock()
        self.cell = Cell()
        self.cell_began_ms = now_ms()
        shell.events.register("pre_run_cell", self._before_cell)
        shell.events.register("post_run_cell", self._after_cell)

    def tell(self, notice: str) -> None:
        """Print a notice now, unless this cell has printed it already."""
        with self.lock:
            is_new = notice not in self.cell.printed
            self.cell.printed.add(notice)
        if is_new:
            self._print(notice)

    def _before_cell(self, *_: object) -> None:
        self.cell_began_ms = now_ms()

    def _after_cell(self, result: Any) -> None:
        with self.lock:
            cell = self.cell
            self.cell = Cell()
        error = getattr(result, "error_in_exec", None)
        was_interrupted = isinstance(error, KeyboardInterrupt | asyncio.CancelledError)  # a cell that awaits is cancelled
        for notice in cell.notices(now_ms(), was_interrupted=was_interrupted):
            self._print(notice)

    def _print(self, notice: str) -> None:
        if logging.getLogger("durable.notices").getEffectiveLevel() > logging.WARNING:
            return
        line = f"durable: {one_line(notice)}"
        sys.stdout.flush()  # so that the notice comes after what the cell has printed
        if notice.startswith(_RESUMING):
            self._shell.display_pub.publish({"text/plain": line})  # not on standard output, which the cell may be capturing
        else:
            sys.stderr.write(line + "\n")
            sys.stderr.flush()


@cache
def notebook_of(shell: Any) -> Notebook:
    return Notebook(shell)


def now_ms() -> int:
    return SystemClock().now_ms()


# --- words


def executions(ids: Collection[str]) -> str:
    """
    >>> executions(["a"]), executions(["a", "b", "c", "d"])
    ("'a'", "4 executions ('a', 'b', 'c', …)")
    """
    return _first(ids) if len(ids) == 1 else f"{len(ids):,} executions ({_first(ids)})"


def _first(ids: Collection[str]) -> str:
    shown = ", ".join(map(repr, sorted(ids)[:IDS_SHOWN]))
    return f"{shown}, …" if len(ids) > IDS_SHOWN else shown


def _how_to_stop(ids: Collection[str], standing: Standing) -> str:
    if len(ids) == 1:
        return f"To stop it: {standing.line(f'handle({_first(ids)}).cancel()')}"
    reopen = "open the store, and " if standing.reopening else ""
    return f"To stop them, {reopen}run {standing.call('handle(id).cancel()')} for each id."


def resuming(ids: Collection[str], standing: Standing) -> str:
    return f"{_RESUMING} {executions(ids)}, left unfinished earlier. {_how_to_stop(ids, standing)}"


def _still_running(ids: Collection[str], standing: Standing) -> str:
    """There is no count, because a submit does not say whether its execution has finished already."""
    subject = f"{_first(ids)} goes" if len(ids) == 1 else "its unfinished executions go"
    return f"The interrupt stopped the cell, but {subject} on {standing.outlook}. {_how_to_stop(ids, standing)}"


def _other_input(ids: Collection[str]) -> str:
    which = "that id" if len(ids) == 1 else "those ids"
    return f"{executions(ids)} ran with another input. To use the new one, submit only {which} with again=True."


def _older_code(name: str, results: OldResults, runs_elsewhere: bool) -> str:
    count = len(results.steps)
    subject = f"1 result of {name} comes" if count == 1 else f"{count:,} results of {name} come"
    changes = "" if results.changes == {name} else f" (changed since: {', '.join(sorted(results.changes))})"
    first = "shut the other process down, and " if runs_elsewhere else ""
    cure = f"To compute afresh, {first}submit the ids from durable.notebook.outdated with again=True."
    return f"{subject} from older code{changes}. {cure}"


def _old_endings(status: Status, times_ms: dict[str, int], now_ms: int, standing: Standing) -> str:
    when = ago(now_ms - max(times_ms.values()))
    has_failed = status is Status.FAILED
    if len(times_ms) == 1:
        ending = "failed" if has_failed else "was cancelled"
        cure = standing.line(f"handle({_first(times_ms)}).retry()")
        return f"{_first(times_ms)} {ending} {when}, and was not run again. To continue it: {cure}"
    ending = "failed" if has_failed else "were cancelled"
    cure = standing.line("retry()" if has_failed else "retry(status='CANCELLED')")
    return f"{executions(times_ms)} {ending}, the last {when}, and were not run again. To continue them: {cure}"


def ago(elapsed_ms: int) -> str:
    """
    >>> ago(900), ago(60_000), ago(7_300_000)
    ('a moment ago', '1 minute ago', '2 hours ago')
    """
    for unit, seconds in _SECONDS_IN.items():
        count = elapsed_ms // (seconds * 1000)
        if count > 0:
            return f"{count} {unit} ago" if count == 1 else f"{count} {unit}s ago"
    return "a moment ago"
