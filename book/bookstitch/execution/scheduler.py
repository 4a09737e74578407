"""Runs the notebooks that are out of date with papermill, in parallel, and says why each one runs (`reasons`).

`locate_results` names the file that holds each demo's result (the key is in the name, see `cache_keys`); `execute` runs the demos
whose file is missing or whose `inputs` have changed. Only a good run leaves a result (`runner`), so an unchanged build
executes nothing.

Most demos run side by side, each in its own kernel; those that say `alone` run afterwards, one by one. Chapters follow, in the
book's order (`ordering`). All failures are collected before any is raised. With `Settings.falls_back`, none is raised, and
`with_fallback` supplies the saved outputs.

Only one process at a time executes notebooks and deletes results: a second build of the same book waits for the first, and
then finds its results. Limit: it waits only for that phase. If two builds have different sources, the later one may delete
a result that the other has yet to read.
"""

from __future__ import annotations

import contextlib
import logging
import shutil
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

from filelock import FileLock, Timeout

from bookstitch.assignments.public_version import is_assignment
from bookstitch.caching import store
from bookstitch.caching.fingerprints import digest
from bookstitch.config.settings import Settings
from bookstitch.execution import failures, inputs, notices, ordering, reasons
from bookstitch.execution.cache_keys import chapter_digest, common_digests, demo_digest
from bookstitch.execution.endless import endless_cell_problem
from bookstitch.execution.runner import CANCELLED, leak_problems, run, saved_output_problems, secrets_in_file
from bookstitch.kernels import environment, kernel
from bookstitch.notebooks.console import say
from bookstitch.notebooks.discovery import Key, Notebook, name_and_language, select, unknown_demo_message
from bookstitch.notebooks.results import Result, prepare_notebook
from bookstitch.problems import BookError
from bookstitch.writes import originals, restore
from bookstitch.writes.leftovers import Leftovers
from bookstitch.writes.writing_code import may_write

RUNS_MAX = 2  # of one notebook in one build: two that rewrite each other's data would never settle
LOST = "was changed in place while the notebooks ran, and was too large to copy; unless you changed it, restore it from your backup"


def locate_results(settings: Settings, demos: Mapping[Key, Notebook]) -> dict[Key, Result]:
    """Return the location of every result, and execute nothing. Raises `BookError` for notebooks that cannot have one."""
    logging.getLogger("papermill").setLevel(logging.CRITICAL)  # it reports every cell, and repeats our messages
    digests_for_demos = common_digests(settings)
    library_digest = digest(inputs.source_fingerprints(settings))
    results: dict[Key, Result] = {}
    problems: list[str] = []
    for key, demo in demos.items():
        try:
            file_problems = secrets_in_file(settings, demo)
            if demo.saved and not file_problems:
                file_problems = saved_output_problems(settings, demo)
            problems += [f"{settings.name(demo.path)}: {problem}" for problem in file_problems]
            if demo.saved:
                results[key] = Result(demo, demo.path)
                continue
            base_digests = [chapter_digest(settings, demo, library_digest)] if demo.is_chapter else digests_for_demos
            results[key] = result_of(settings, demo, base_digests)
        except Exception as error:
            problems.append(f"{settings.name(demo.path)}: {error}")
    if problems:
        raise BookError(problems)
    return results


def result_of(settings: Settings, demo: Notebook, base_digests: list[str]) -> Result:
    """Return the location of one result. Raises `LookupError` if the notebook's kernel is needed and not installed."""
    kernel_spec = None
    kernel_problem = ""
    try:
        kernel_spec = kernel.choose(demo)
    except LookupError as error:
        if not (settings.committed_folder or settings.falls_back):
            raise
        kernel_problem = str(error)
    if kernel_spec:
        prepare_notebook(settings, demo)  # papermill cannot write parameters in every language
    kernel_name, language = name_and_language(demo)
    is_ordinary = kernel_name in kernel.ORDINARY_NAMES and language.lower() in ("", "python")
    requested_kernel = None if is_ordinary else (kernel_name, language)
    # A spec has paths, which differ between machines.
    hashed_kernel = requested_kernel if settings.committed_folder else kernel_spec or environment.configured_python(settings)
    cache_keys = [
        demo_digest(demo, base_digest, hashed_kernel, counts_empty_cells=counts_empty_cells)
        for counts_empty_cells in (False, True)
        for base_digest in base_digests
    ]
    result_kind = "demo-chapter" if demo.is_chapter else f"demo-{demo.number}"
    candidate_paths = [store.locate(settings, result_kind, cache_key) for cache_key in cache_keys]
    path = next(filter(Path.exists, candidate_paths), candidate_paths[0])
    return Result(demo, path, kernel_spec, demo.read_error or kernel_problem or endless_cell_problem(demo))


def is_due(settings: Settings, result: Result) -> bool:
    """Whether `execute` would run a notebook, as the files are now. It takes no lock, and writes nothing."""
    return bool(reasons.why_due(settings, result))


def execute(
    settings: Settings,
    all_results: Iterable[Result],
    *,
    forget_others: bool = False,
    force: bool = False,
    only: Collection[Key] = (),
    on_start: Callable[[Result], None] = lambda _result: None,
    on_end: Callable[[Result], None] = lambda _result: None,
) -> dict[Key, float]:
    """Execute the notebooks that are out of date, and return the seconds of each by its key. Raises `BookError`.

    With ``only``, the other notebooks run only if those need the files that they write. ``on_start`` and ``on_end`` are called
    around each run, on that notebook's thread, and never for two at once.
    """
    all_results = list(all_results)
    results = [result for result in all_results if not result.demo.saved]
    with lock(settings), interrupted_by_sigterm():
        shutil.rmtree(settings.cache / "running", ignore_errors=True)  # left by a killed build; no other build is running
        restore.recover(settings)
        execution = Execution(settings, results, force=force, only=only, on_start=on_start, on_end=on_end)
        execution.waiting_keys.update(result.demo.key for result in results if execution.why_due(result))
        demos = [result for result in results if not result.demo.is_chapter]
        execution.run_demos(demos)
        execution.run_chapters([result for result in results if result.demo.is_chapter], demos)
        execution.keep_current_despite_writes(results)
        if not only:
            execution.leftovers.note_notebooks()
        if problems := execution.problems():
            raise BookError(problems)
        if forget_others:
            store.prune(settings, {result.path.name for result in results}, of_notebooks=True)
        notices.mention_oversights(settings, filter(execution.is_selected, all_results))
    return execution.seconds_by_key


def execute_some(settings: Settings, results: Mapping[Key, Result], selectors: Sequence[Key], *, force: bool) -> tuple[int, int]:
    """Execute the notebooks with these numbers or paths, or all. Returns how many ran, and how many were asked for.

    It tries failed notebooks again, and raises `BookError` if they fail. With ``force`` and no selectors, it also deletes the
    results of directives, so that the next build computes them again.
    """
    demos = [result.demo for result in results.values()]
    selected_keys: set[Key] = set()
    problems = []
    for selector in map(str, selectors):
        selection = select(settings, demos, int(selector) if selector.isdecimal() else selector)
        selected_keys.update(demo.key for demo in selection)
        if not selection and selector.isdecimal():
            problems.append(f"there is no demo {selector} in {settings.name(settings.notebooks)}")
        elif not selection:
            problems.append(unknown_demo_message(settings, selector, results))
    if problems:
        raise BookError(problems)
    if force and not selectors:
        store.prune(settings, (), of_notebooks=False)
    seconds_by_key = execute(
        replace(settings, falls_back=False), results.values(), forget_others=not selectors, force=force, only=selected_keys
    )
    requested_count = len(selected_keys.union(seconds_by_key)) if selected_keys else len(results)
    return len(seconds_by_key), requested_count


def with_fallback(settings: Settings, result: Result) -> Result:
    """Return a result after `execute`. Raises `BookError`.

    A notebook that could not run gets its saved outputs. If it has none, it gets those of the cells that ran.
    """
    if result.demo.saved or not settings.falls_back:
        return result
    has_result = store.read_if_current(settings, result.path) if result.why_cannot_run else result.path.exists()
    if has_result:
        return result
    demo = replace(result.demo, saved=True)
    problems = leak_problems(settings, prepare_notebook(settings, demo))
    if problems:
        raise BookError(f"{settings.name(demo.path)}: {problem}" for problem in problems)
    if result.why_cannot_run:
        return Result(demo, demo.path, fallback_cause=failures.report(result.why_cannot_run.partition("; ")[0]))
    failure_path = failures.record_path(settings, demo, result.path)
    failure = store.read(failure_path)
    if "cause" not in failure:  # it has yet to run
        return Result(demo, demo.path)
    remedy = failures.specific_remedy(settings, demo, result.kernel_spec, failure["cause"])
    report = failures.report(failure["cause"], failure["line"], remedy)
    if failure["value"] and not any(cell.get("outputs") for cell in demo.code_cells):
        return Result(result.demo, failure_path, fallback_cause=report)
    return Result(demo, demo.path, fallback_cause=report, failure_path=failure_path)


@contextlib.contextmanager
def lock(settings: Settings) -> Iterator[None]:
    """Lock the results for this process, waiting if another process has them."""
    settings.cache.mkdir(parents=True, exist_ok=True)
    (settings.cache / ".gitignore").write_text("*\n")
    with hold_lock(settings.cache / "lock"):
        yield


@contextlib.contextmanager
def hold_lock(path: Path) -> Iterator[None]:
    """Hold a file's lock, and tell the author if that means waiting."""
    file_lock = FileLock(path)
    try:
        held_lock = file_lock.acquire(blocking=False)
    except Timeout:
        say("bookstitch: waiting for another build of this book")
        held_lock = file_lock.acquire()
    with held_lock:
        yield


@contextlib.contextmanager
def interrupted_by_sigterm() -> Iterator[None]:
    """Treat SIGTERM as Ctrl-C, so that the kernels end and the author's files come back."""
    takes_over = threading.current_thread() is threading.main_thread() and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
    with contextlib.ExitStack() as stack:
        if takes_over:
            stack.callback(signal.signal, signal.SIGTERM, signal.signal(signal.SIGTERM, signal.default_int_handler))
        yield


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
        owners = [result for result in demos if folders_by_key.get(result.demo.key) and not is_due(self.settings, result)]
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
