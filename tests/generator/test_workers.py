"""Sphinx's processes deliver their results in order, and a failure among them cannot hang the build."""

from __future__ import annotations

import multiprocessing
import os
import signal

import pytest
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
