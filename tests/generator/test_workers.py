"""Sphinx's processes deliver their results in order, and a failure among them cannot hang the build."""

from __future__ import annotations

import multiprocessing
import os
import signal

import pytest
from bookstitch.sphinx_engine.report import Report
from bookstitch.sphinx_engine.speedups import CheckedTasks
from sphinx.errors import SphinxParallelError

pytestmark = [
    pytest.mark.skipif(not hasattr(os, "fork"), reason="Sphinx works in one process here"),
    pytest.mark.filterwarnings("ignore:.*is multi-threaded:DeprecationWarning"),
    pytest.mark.timeout(60),
]


@pytest.fixture
def tasks():
    checked_tasks = CheckedTasks(2)
    yield checked_tasks
    for process in checked_tasks._procs.values():
        if process.is_alive():
            process.kill()


def test_results_are_merged_in_the_order_of_their_tasks(tasks):
    last_has_run = multiprocessing.get_context("fork").Event()
    merged_pages = []
    for page, read in [("a", lambda _: last_has_run.wait()), ("b", len), ("c", lambda _: last_has_run.set())]:
        tasks.add_task(read, page, lambda page, _: merged_pages.append(page))
    tasks.join()
    assert merged_pages == ["a", "b", "c"]


def test_a_failed_merge_is_reported_and_leaves_no_process(tasks):
    all_added = multiprocessing.get_context("fork").Event()
    for _ in range(2):  # a process with a result that is larger than its pipe lives until that result is read
        tasks.add_task(lambda: all_added.wait() and bytes(2_000_000), result_func=lambda *_: 1 / 0)
    processes = list(tasks._procs.values())
    all_added.set()
    with pytest.raises(ZeroDivisionError):
        tasks.join()
    assert not any(process.is_alive() for process in processes)


def test_the_death_of_a_process_that_had_to_wait_for_a_core_is_noticed(tasks):
    all_added = multiprocessing.get_context("fork").Event()
    tasks.add_task(all_added.wait)
    tasks.add_task(all_added.wait)
    tasks.add_task(lambda: os.kill(os.getpid(), signal.SIGKILL))
    tasks.add_task(signal.pause)  # of the waiting tasks, Sphinx starts the last first
    all_added.set()
    with pytest.raises(SphinxParallelError, match="its process died"):
        tasks.join()


def test_the_progress_counts_pages_that_are_read_at_the_same_moment(tasks, capfd):
    report = Report(is_quiet=False, is_parallel=True)
    report.begin_reading(100_000)
    both_have_started = multiprocessing.get_context("fork").Barrier(2)

    def read_half_of_the_pages():
        both_have_started.wait()
        for _ in range(50_000):
            report.note_page_read("page")

    tasks.add_task(read_half_of_the_pages)
    tasks.add_task(read_half_of_the_pages)
    tasks.join()
    assert capfd.readouterr().out.count("read 100000 of 100000") == 1
