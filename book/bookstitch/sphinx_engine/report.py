"""Shows the build's progress. At the end, it counts the results that were run or cached, and names the slowest."""

from __future__ import annotations

import multiprocessing
import os
import re
import sys
import time
from collections import Counter
from collections.abc import Iterable
from logging import LogRecord, getLogger
from pathlib import Path
from typing import Any

from sphinx.util import logging
from sphinx.util.parallel import parallel_available

from bookstitch.notebooks import qmd
from bookstitch.stitching.build_state import LINES_PER_CELL, Work

log = logging.getLogger(__name__)
PHASES = ("notebooks", "reading", "writing")
SLOWEST_LISTED = 5
PAGES_PER_LOG_LINE = 50  # a terminal shows every page, on one line


class Report:
    """The progress of one build."""

    def __init__(self, *, is_quiet: bool, is_parallel: bool) -> None:
        # In one process, Sphinx counts the pages itself.
        self.shows_reading_progress = is_parallel and parallel_available and not is_quiet
        self.main_pid = os.getpid()
        self.phase_starts: list[float] = []  # when each of the `PHASES` so far began, in monotonic seconds
        self.reading_began = 0.0  # in seconds since the epoch
        self.work_outside_pages: list[Work] = []
        self.page_count = 0  # how many pages are to be read
        self.pages_read: Any = None  # how many have been read; the processes that read them share this counter

    def begin(self, description: str) -> None:
        """Announce the next phase."""
        self.phase_starts.append(time.monotonic())
        log.info("bookstitch: phase %d of %d: %s", len(self.phase_starts), len(PHASES), description)

    def count_runs(self, run_count: int, failure_count: int, notebook_count: int) -> None:
        failures = f", and {failure_count} of those failed" if failure_count else ""
        log.info("bookstitch: %d of %d notebooks executed%s", run_count, notebook_count, failures)

    def begin_reading(self, page_count: int) -> None:
        self.page_count = page_count
        self.pages_read = multiprocessing.get_context("fork").Value("i") if self.shows_reading_progress else None
        self.reading_began = time.time()
        del self.phase_starts[1:]  # one application can build several times
        log.info("")
        self.begin(f"reading {page_count} page(s), and running their directives" if page_count else "no page has to be read")

    def note_page_read(self, docname: str) -> None:
        """Show a page that another process has read. Sphinx hears of those only in batches, half a minute apart."""
        if os.getpid() != self.main_pid and self.pages_read is not None:
            with self.pages_read.get_lock():
                self.pages_read.value += 1
                read_count = self.pages_read.value
            line = f"read {read_count} of {self.page_count}: {docname}"
            if sys.stdout.isatty():
                sys.stdout.write(f"\x1b[2K{line}\r" if read_count < self.page_count else "\x1b[2K")
            elif read_count % PAGES_PER_LOG_LINE == 0 or read_count == self.page_count:
                sys.stdout.write(f"{line}\n")
            sys.stdout.flush()

    def finish(self, page_work: Iterable[Work]) -> None:
        phase_ends = [*self.phase_starts[1:], time.monotonic()]
        phase_durations = ", ".join(
            f"{name} {end - start:.0f} s" for name, start, end in zip(PHASES, self.phase_starts, phase_ends, strict=False)
        )
        log.info("bookstitch: built in %.0f s (%s)", phase_ends[-1] - self.phase_starts[0], phase_durations)
        for line in summary([*self.work_outside_pages, *page_work]):
            log.info("  %s", line)


def summary(work: list[Work]) -> list[str]:
    """Return the lines that count the results by kind, and that name the slowest."""
    new_results = [result for result in work if result.seconds is not None]
    new_results.sort(key=lambda result: result.seconds or 0, reverse=True)
    cached_results = [result for result in work if result.seconds is None]
    lines = [f"ran:  {count_by_kind(new_results)}", f"kept: {count_by_kind(cached_results)}"]
    if new_results:
        lines.append("slowest:")
    for result in new_results[:SLOWEST_LISTED]:
        lines.append(f"{result.seconds:6.1f} s  {result.where} ({result.kind.replace('-', ' ')})")
    return lines


def count_by_kind(work: list[Work]) -> str:
    count_by_noun = Counter(result.kind.replace("-", " ") for result in work)
    phrases = []
    for noun, count in sorted(count_by_noun.items()):
        plural_ending = "zes" if noun == "quiz" else "s"
        phrases.append(f"{count} {noun}" if count == 1 else f"{count} {noun}{plural_ending}")
    return ", ".join(phrases) or "nothing"


def name_cells_in_warnings() -> None:
    """Make this build's warnings say `cell 3, line 2` instead of MyST-NB's line 30002, or give the line of a `.qmd`."""

    def rewrite_location(record: LogRecord) -> bool:
        match = re.fullmatch(r"(.*):(\d{5,})", str(getattr(record, "location", "")))
        if match:
            cell_number, line = divmod(int(match[2]), LINES_PER_CELL)
            place = qmd.place_of(Path(match[1]), cell_number, line)
            record.location = f"{place.path}:{place.number}" if place else f"{match[1]}: cell {cell_number}, line {line}"
        return True

    for handler in getLogger(logging.NAMESPACE).handlers:
        handler.addFilter(rewrite_location)
