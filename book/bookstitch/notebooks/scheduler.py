"""Runs the notebooks that are out of date with papermill, in parallel, and shows a progress bar.

`results` names the file that holds each demo's result (the key is in the name, see `cache_keys`); `execute` runs the demos
whose file is missing or whose `inputs` have changed. Only a good run leaves a result (`runner`), so an unchanged build
executes nothing.

Most notebooks run side by side, each in its own kernel; those that say `alone` run afterwards, one by one. All failures are
collected before any is raised.

Only one process at a time executes notebooks and deletes results: a second build of the same book waits for the first, and
then finds its results. Limit: it waits only for that phase. If two builds have different sources, the later one may delete
a result that the other has yet to read.
"""

from __future__ import annotations

import contextlib
import logging
import shutil
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any

from filelock import FileLock, Timeout

from bookstitch.caching import store
from bookstitch.config.settings import Settings
from bookstitch.notebooks import inputs, kernel
from bookstitch.notebooks.cache_keys import common_digest, demo_digest
from bookstitch.notebooks.discovery import Demo
from bookstitch.notebooks.runner import CANCELLED, Result, prepared, problems_of_saved, run, secrets_in_file
from bookstitch.problems import BookError


def results(settings: Settings, demos: Mapping[int, Demo]) -> dict[int, Result]:
    """Return the location of every result, and execute nothing. Raises `BookError` for notebooks that cannot have one."""
    logging.getLogger("papermill").setLevel(logging.CRITICAL)  # it reports every cell, and repeats our messages
    common = common_digest(settings)
    found: dict[int, Result] = {}
    problems: list[str] = []
    for number, demo in demos.items():
        try:
            wrong = secrets_in_file(settings, demo) or (problems_of_saved(settings, demo) if demo.saved else [])
            problems += [f"{settings.name(demo.path)}: {problem}" for problem in wrong]
            if demo.saved:
                found[number] = Result(demo, demo.path)
                continue
            found[number] = result_of(settings, demo, common)
        except Exception as error:
            problems.append(f"{settings.name(demo.path)}: {error}")
    if problems:
        raise BookError(problems)
    return found


def result_of(settings: Settings, demo: Demo, common: str) -> Result:
    """Return the location of one result. Raises `LookupError` if the notebook's kernel is needed and not installed."""
    try:
        chosen, lacks = kernel.choose(demo), ""
    except LookupError as error:
        if not settings.committed:
            raise
        chosen, lacks = None, str(error)
    if chosen:
        prepared(settings, demo)  # papermill cannot write parameters in every language
    name, language = kernel.asked_for(demo)
    named = None if name in kernel.ORDINARY and language.lower() in ("", "python") else (name, language)
    key = demo_digest(demo, common, named if settings.committed else chosen)  # a kernel's paths differ between machines
    return Result(demo, store.locate(settings, f"demo-{demo.number}", key), chosen, lacks)


def execute(settings: Settings, wanted: Iterable[Result], *, forget_others: bool = False, force: bool = False) -> dict[int, float]:
    """Execute the notebooks that are out of date, and return the seconds of each by its number. Raises `BookError`."""
    results = [result for result in wanted if not result.demo.saved]
    seconds: dict[int, float] = {}
    with lock(settings):
        shutil.rmtree(settings.cache / "running", ignore_errors=True)  # left by a killed build; no other build is running
        stale = [each for each in results if force or not store.current(settings, each.path)]
        runs: Counter[Path] = Counter()
        while stale:
            with inputs.discounting_writes(settings):
                seconds |= run_all(settings, stale)
            runs.update(each.path for each in stale)
            # One notebook may have rewritten what another reads. Two that rewrite each other's data would never settle.
            stale = [
                each for each in results if runs[each.path] < 2 and each.path.exists() and not store.current(settings, each.path)
            ]
        if forget_others:
            store.prune(settings, {result.path.name for result in results}, of_notebooks=True)
    return seconds


def execute_some(settings: Settings, found: Mapping[int, Result], numbers: list[int], *, force: bool) -> tuple[int, int]:
    """Execute the demos with these numbers, or all. Returns how many ran, and how many were asked for.

    With ``force`` and no numbers, it also deletes the results of directives, so that the next build computes them again.
    """
    if unknown := [number for number in numbers if number not in found]:
        raise BookError(f"there is no demo {number} in {settings.name(settings.notebooks)}" for number in unknown)
    wanted = [result for number, result in found.items() if number in numbers or not numbers]
    if force and not numbers:
        store.prune(settings, (), of_notebooks=False)
    return len(execute(settings, wanted, forget_others=not numbers, force=force)), len(wanted)


@contextlib.contextmanager
def lock(settings: Settings) -> Iterator[None]:
    """Lock the results for this process, waiting if another process has them."""
    settings.cache.mkdir(parents=True, exist_ok=True)
    (settings.cache / ".gitignore").write_text("*\n")
    file = FileLock(settings.cache / "lock")
    try:
        held = file.acquire(blocking=False)
    except Timeout:
        sys.stderr.write("bookstitch: waiting for another build of this book\n")
        sys.stderr.flush()
        held = file.acquire()
    with held:
        yield


def run_all(settings: Settings, stale: list[Result]) -> dict[int, float]:
    """Run these, most of them side by side, and return the seconds of each. Raises BookError with every failure."""
    for result in stale:
        if not (result.kernel or result.lacks) and (name := kernel.asked_for(result.demo)[0]) not in kernel.ORDINARY:
            where = settings.name(result.demo.path)
            sys.stderr.write(f"{where}: the kernel {name!r} is not installed, so it runs on the Python that builds the book\n")
    problems: list[str] = []
    seconds: dict[int, float] = {}

    def timed(result: Result) -> list[str]:
        began = time.monotonic()
        found = run(settings, result)
        seconds[result.demo.number] = time.monotonic() - began
        return found

    with progress(len(stale)) as done:
        beside = [result for result in stale if not result.demo.alone]
        alone = [result for result in stale if result.demo.alone]
        for group, workers in ((beside, settings.workers), (alone, 1)):
            problems += run_group(timed, group, workers, done)
    if problems:
        raise BookError(sorted(problems))
    return seconds


@contextlib.contextmanager
def progress(total: int) -> Any:
    """Show a progress bar on stderr, and yield the function that advances it."""
    from tqdm import tqdm

    with tqdm(total=total, desc="executing demos", unit="notebook", dynamic_ncols=True) as bar:

        def done(name: str) -> None:
            bar.set_postfix_str(name, refresh=False)
            bar.update()

        yield done


def run_group(run_one: Callable[[Result], list[str]], group: list[Result], workers: int, done: Callable[[str], None]) -> list[str]:
    """Run these notebooks on the given number of threads, each waiting for a kernel. Returns all of their problems."""
    problems: list[str] = []
    pool = ThreadPoolExecutor(max_workers=workers)
    try:
        waiting: dict[Future[list[str]], Result] = {pool.submit(run_one, result): result for result in group}
        while waiting:
            finished, _ = wait(waiting, return_when=FIRST_COMPLETED)
            for future in finished:
                result = waiting.pop(future)
                problems += future.result()
                done(result.demo.path.name)
    except BaseException:  # Ctrl-C: the threads only return when their kernels are gone
        pool.shutdown(wait=False, cancel_futures=True)
        CANCELLED.set()
        kernel.end_all()
        raise
    finally:
        pool.shutdown()
        CANCELLED.clear()
    return problems
