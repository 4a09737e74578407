"""One pass over a book's notebooks: decides which of them runs next, and clears its way.

The demos come first, and then the chapters in their `ordering`. A chapter may need earlier notebooks to run again, because their
data was set aside (`leftovers`), or because the author's files that they change were put back.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

from bookstitch.assignments.public_version import is_assignment
from bookstitch.caching import store
from bookstitch.config.settings import Settings
from bookstitch.execution import failures, inputs, notices, ordering, reasons
from bookstitch.execution.runner import CANCELLED, run
from bookstitch.kernels import kernel
from bookstitch.notebooks.console import say
from bookstitch.notebooks.discovery import Key, Notebook
from bookstitch.notebooks.results import Result
from bookstitch.writes import originals
from bookstitch.writes.leftovers import Leftovers
from bookstitch.writes.writing_code import may_write

RUNS_MAX = 2  # of one notebook in one build: two that rewrite each other's data would never settle
LOST = "was changed in place while the notebooks ran, and was too large to copy; unless you changed it, restore it from your backup"


class Run(NamedTuple):
    """A notebook that has to run."""

    result: Result
    reason: str


class Execution:
    """One pass over the notebooks of a book."""

    def __init__(
        self,
        settings: Settings,
        results: list[Result],
        *,
        force: bool,
        only: Collection[Key],
        on_start: Callable[[Result], None],
        on_end: Callable[[Result], None],
    ) -> None:
        self.settings = settings
        self.force = force
        self.selected_keys = only
        self.on_start = on_start
        self.on_end = on_end
        # Demos run first.
        self.runnable_results = [
            result for result in sorted(results, key=lambda result: result.demo.is_chapter) if not result.why_cannot_run
        ]
        self.leftovers = Leftovers(settings, (result.demo for result in self.runnable_results))
        self.originals = originals.Originals(settings, self.leftovers)
        self.reason_by_owed_key: dict[Key, str] = {}  # of the notebooks whose data has been set aside, and that have not run since
        # Many results share an input, so each is looked at only once between two runs.
        self.is_input_unchanged = cache(partial(store.is_input_unchanged, settings))
        self.start_lock = threading.Lock()
        self.start_count = 0
        self.waiting_keys: set[Key] = set()  # of the notebooks that are known to be due, and have not started
        self.may_have_written_files = False  # whether a notebook that may write files has run
        self.run_counts: Counter[Key] = Counter()
        self.seconds_by_key: dict[Key, float] = {}  # of each notebook's last run
        self.written_files_by_key: dict[Key, set[Path]] = {}  # by each notebook's last run
        self.problems_by_key: dict[Key, list[str]] = {}  # of the notebooks that stop the build

    def problems(self) -> list[str]:
        losses = [f"{self.settings.name(path)}: {LOST}" for path in self.originals.lost_files]
        return sorted([*losses, *(problem for problems in self.problems_by_key.values() for problem in problems)])

    def is_selected(self, result: Result) -> bool:
        return not self.selected_keys or result.demo.key in self.selected_keys

    def why_due(self, result: Result) -> str:
        """Return why a notebook has to run, or to run again, or else an empty string."""
        run_count = self.run_counts[result.demo.key]
        if not self.is_selected(result) or run_count >= RUNS_MAX or (result.why_cannot_run and self.settings.falls_back):
            return ""
        if self.force and not run_count:
            return "--force was given"
        if self.leftovers.has_to_repeat(result.demo.key):
            return "it has continued the data of an earlier run"
        if run_count and not result.path.exists():  # it has just failed
            could_recover = result.demo.is_chapter and bool(self.failure_cause(result))
            return failures.why_stale(self.settings, result.demo, result.path) if could_recover else ""
        return reasons.why_due(self.settings, result, self.is_input_unchanged)

    def due_runs(self, results: list[Result]) -> list[Run]:
        runs = [Run(result, reason) for result in results if (reason := self.why_due(result))]
        self.waiting_keys.difference_update(result.demo.key for result in results)
        self.waiting_keys.update(result.demo.key for result, _ in runs)
        return runs

    def failure_cause(self, result: Result) -> str:
        return failures.last_cause(self.settings, result.demo, result.path)

    def keep_current_despite_writes(self, results: list[Result]) -> None:
        """Keep these results current, although the notebooks that have run may have changed the `file_groups` that they list.

        Otherwise two notebooks that write data would make each other stale for ever.
        """
        if self.may_have_written_files:
            current_results = [result for result in results if self.is_selected(result) or self.run_counts[result.demo.key]]
            ordering.refresh_group_fingerprints(self.settings, [result for result in current_results if not result.why_cannot_run])

    def run_demos(self, demos: list[Result]) -> None:
        while not self.problems_by_key:
            runs = self.due_runs(demos)
            if not runs:
                return
            ordered_demos = ordering.sharing_a_database(demos, self.leftovers)
            lone_runs = [due_run for due_run in runs if runs_alone(due_run.result.demo) or due_run.result in ordered_demos]
            parallel_runs = [due_run for due_run in runs if due_run not in lone_runs]
            # The author's database is put back after each group, so no demo finds what another has added.
            for group in filter(None, [parallel_runs, *([due_run] for due_run in lone_runs)]):
                with inputs.ignoring_writes_to_neighbours(self.settings), self.originals:
                    self.run_afresh(group)
                    written_files = self.originals.unedited_files_by_notebook()
                ordering.refresh_records(self.settings, list(filter(self.is_selected, ordered_demos)), written_files, ())
                ordering.refresh_records(self.settings, [result for result, _ in group], {}, self.originals.restored_names)
            self.keep_current_despite_writes(demos)

    @contextlib.contextmanager
    def ignoring_writes_to_own_stores(self, demos: list[Result]) -> Iterator[None]:
        """Keep the demos current, although the chapters in this block open their stores. Each would rerun the other for ever.

        This holds only for a demo's `ordering.own_stores`. Any other reader runs again, to show what a chapter has stored.
        """
        folders_by_key = ordering.own_stores(self.settings, self.written_files_by_key)
        owners = [result for result in demos if folders_by_key.get(result.demo.key) and not reasons.why_due(self.settings, result)]
        yield
        written_files = set().union(*self.originals.unedited_files_by_notebook().values())
        for result in owners:
            store_files = {path for path in written_files if path.parent in folders_by_key[result.demo.key]}
            store_paths = store_files | {path.parent for path in store_files}  # the demo may have listed the folder
            ordering.refresh_records(self.settings, [result], {}, set(map(self.settings.name, store_paths)))

    def run_chapters(self, chapters: list[Result], demos: list[Result]) -> None:
        if not self.due_runs(chapters):
            return
        with self.ignoring_writes_to_own_stores(demos), self.originals:
            self.run_in_order(chapters)
            written_files = self.originals.unedited_files_by_notebook()
        current_chapters = [result for result in chapters if self.is_selected(result) or self.run_counts[result.demo.key]]
        # A chapter may have read such a file before the author's edit, so its record has to stay out of date.
        edited_files = self.originals.files_edited_before_a_change()
        written_files = {key: paths - edited_files for key, paths in written_files.items()}
        restored_names = set(self.originals.restored_names)
        ordering.refresh_records(
            self.settings, current_chapters, written_files, restored_names - set(map(self.settings.name, edited_files))
        )
        if self.selected_keys:
            ordering.outdate_readers(self.settings, chapters, current_chapters, restored_names)

    def run_in_order(self, chapters: list[Result]) -> None:
        earlier_chapters: list[Result] = []
        for batch in ordering.batches(self.settings, chapters):
            runs = self.due_runs(batch)
            self.run_afresh(runs)
            self.keep_current_despite_writes([result for result, _ in runs])
            for result in batch:
                for retry in self.runs_for_retry(result, earlier_chapters):
                    self.run_afresh([retry])
            earlier_chapters += batch

    def run_afresh(self, runs: list[Run]) -> None:
        """Run notebooks side by side, with the files that the earlier notebooks would have left in a fresh checkout."""
        if not runs:
            return
        results = [result for result, _ in runs]
        for result in results:
            self.set_aside_leftovers(result)
        while prerequisite := self.first_prerequisite(results):
            is_demo = not prerequisite.result.demo.is_chapter
            with inputs.ignoring_writes_to_neighbours(self.settings) if is_demo else contextlib.nullcontext():
                self.run_afresh([prerequisite])
            self.owe_followers(prerequisite.result, results[0])
        self.run_group(runs)
        for result in results:
            if self.clear_obstacles(result) and self.run_counts[result.demo.key] < RUNS_MAX:
                self.run_afresh([Run(result, "it has failed because of an earlier run's data")])

    def clear_obstacles(self, result: Result) -> bool:
        """Correct a wrong guess about a leftover. Returns whether the notebook, which has just run, has failed because of that."""
        cause = "" if result.path.exists() else self.failure_cause(result)
        if failures.LEFTOVER.search(cause):
            return self.leftovers.note_clash(result.demo.key)
        if cause and not failures.MISSING_DATA.search(cause):
            return False
        returned_files = self.leftovers.bring_back(result.demo, is_missed=bool(cause))
        self.originals.forget(returned_files)
        return bool(cause and returned_files)

    def set_aside_leftovers(self, result: Result) -> None:
        """Clear a notebook's way, and note who has to write that data again. A demo needs no earlier demo."""
        if result.why_cannot_run:
            return
        writer_keys, moved_files = self.leftovers.set_aside_for(result.demo)
        self.originals.forget(moved_files)
        first_position = 0 if result.demo.is_chapter else self.leftovers.position[result.demo.key]
        for writer in self.runnable_results[first_position:] if writer_keys else ():
            if writer.demo.key in writer_keys and writer is not result:
                self.reason_by_owed_key[writer.demo.key] = f"it shares data with {self.settings.name(result.demo.path)}"
                reasons.demand_run(self.settings, writer, self.reason_by_owed_key[writer.demo.key])
        if moved_files:
            reasons.demand_run(self.settings, result)
            self.is_input_unchanged.cache_clear()

    def owe_followers(self, prerequisite: Result, result: Result) -> None:
        """Note the chapters between these two that write or read what the first has just written. The pass has left them behind."""
        position = self.leftovers.position
        new_names = set(map(self.settings.name, self.written_files_by_key.get(prerequisite.demo.key, ())))
        for follower in self.runnable_results[position[prerequisite.demo.key] + 1 : position[result.demo.key]]:
            can_run = follower.demo.is_chapter and self.run_counts[follower.demo.key] < RUNS_MAX
            if can_run and ordering.is_affected(self.settings, follower, new_names):
                self.reason_by_owed_key[follower.demo.key] = f"it shares data with {self.settings.name(prerequisite.demo.path)}"

    def first_prerequisite(self, results: list[Result]) -> Run | None:
        """Return the first earlier notebook that has to run before these chapters, because they use what it writes."""
        chapters = [result for result in results if result.demo.is_chapter and not result.why_cannot_run]
        earlier_results = self.runnable_results[: self.leftovers.position[chapters[0].demo.key]] if chapters else []
        earlier_chapters = self.not_yet_run([result for result in earlier_results if result.demo.is_chapter])
        overwriters = ordering.overwriters(self.settings, chapters, earlier_chapters)
        reason_by_key = {result.demo.key: "it writes a file that a later chapter uses" for result in overwriters}
        reason_by_key |= self.reason_by_owed_key
        return next(
            (Run(result, reason_by_key[result.demo.key]) for result in earlier_results if result.demo.key in reason_by_key), None
        )

    def not_yet_run(self, chapters: list[Result]) -> list[Result]:
        """Return the chapters that could have run in this pass, and have not."""
        return [result for result in chapters if not self.run_counts[result.demo.key] and not result.why_cannot_run]

    def runs_for_retry(self, result: Result, earlier_chapters: list[Result]) -> list[Run]:
        """Return what has to run, in order, because a chapter did not find the files that earlier chapters write."""
        cause = self.failure_cause(result) if self.run_counts[result.demo.key] else ""
        writers = ordering.writers_of_missing_file(cause, self.not_yet_run(earlier_chapters))
        if self.run_counts[result.demo.key] == 1 and self.first_prerequisite([result]):  # its code computes that file's name
            return [Run(result, "it uses a file that an earlier chapter changes")]
        if not writers:
            return self.due_runs([result])
        writer_runs = [Run(writer, f"{result.demo.key} needs a file that it writes") for writer in writers]
        return [*writer_runs, Run(result, "a file was missing")]

    def run_one(self, result: Result, reason: str) -> None:
        demo_key = result.demo.key
        self.announce(result, reason)
        start_time = time.monotonic()
        with reasons.noting_run(self.settings, result):
            problems, written_files = run(self.settings, result, self.originals)
        self.seconds_by_key[demo_key] = time.monotonic() - start_time
        self.written_files_by_key[demo_key] = written_files
        with self.start_lock:
            self.on_end(result)
        self.run_counts[demo_key] += 1
        self.reason_by_owed_key.pop(demo_key, None)
        self.is_input_unchanged.cache_clear()
        # A notebook that had to run again may have changed its own inputs, unseen.
        if written_files or may_write(result.demo) or self.run_counts[demo_key] == RUNS_MAX:
            self.may_have_written_files = True
        self.problems_by_key.pop(demo_key, None)
        # A forbidden output has no cause, and always stops the build.
        if problems and not (self.settings.falls_back and self.failure_cause(result)):
            self.problems_by_key[demo_key] = problems

    def announce(self, result: Result, reason: str) -> None:
        """Print a notebook's line. The total grows when a run makes further notebooks stale."""
        if reason == reasons.NO_RESULT:
            reason = reasons.why_no_result(self.settings, result)
        with self.start_lock:
            if not self.start_count:
                notices.mention_missing_python(self.settings)
            self.start_count += 1
            self.waiting_keys.discard(result.demo.key)
            total = self.start_count + len(self.waiting_keys)
            say(f"[{self.start_count}/{total}] {self.settings.name(result.demo.path)}: {reason}")
            notices.mention_missing_kernel(self.settings, result)
            self.on_start(result)

    def run_group(self, runs: list[Run]) -> None:
        """Run these notebooks on threads, each waiting for a kernel."""
        self.waiting_keys.update(result.demo.key for result, _ in runs)
        pool = ThreadPoolExecutor(max_workers=self.settings.workers)
        try:
            for future in as_completed([pool.submit(self.run_one, result, reason) for result, reason in runs]):
                future.result()
        except BaseException:  # Ctrl-C or SIGTERM: the threads only return when their kernels are gone
            pool.shutdown(wait=False, cancel_futures=True)
            CANCELLED.set()
            kernel.kill_all_kernels()
            raise
        finally:
            pool.shutdown()
            CANCELLED.clear()


def runs_alone(demo: Notebook) -> bool:
    """Whether no other demo may run beside this one. A file that appears while an assignment runs may count as an answer."""
    return demo.alone or is_assignment(demo.content)
