"""When one of Sphinx's processes fails, the others end, so that the build cannot hang."""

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


def test_a_failed_merge_is_reported_and_ends_the_other_processes(tasks):
    all_added = multiprocessing.get_context("fork").Event()
    tasks.add_task(all_added.wait, result_func=lambda *_: 1 / 0)
    tasks.add_task(signal.pause)
    other_process = tasks._procs[1]
    all_added.set()
    with pytest.raises(ZeroDivisionError):
        tasks.join()
    other_process.join()
    assert other_process.exitcode == -signal.SIGTERM


def test_the_death_of_a_process_that_had_to_wait_for_a_core_is_noticed(tasks):
    all_added = multiprocessing.get_context("fork").Event()
    tasks.add_task(all_added.wait)
    tasks.add_task(all_added.wait)
    tasks.add_task(lambda: os.kill(os.getpid(), signal.SIGKILL))
    tasks.add_task(signal.pause)  # of the waiting tasks, Sphinx starts the last first
    all_added.set()
    with pytest.raises(SphinxParallelError, match="its process died"):
        tasks.join()
