"""A page has every line that its cells printed, or the build says which cell's lines it lacks."""

from __future__ import annotations

import time
from pathlib import Path
from queue import Empty

import pytest
from bookmaker import code
from bookstitch.kernels.output_limit import LimitedClient
from bookstitch.notebooks.results import with_outputs
from bookstitch.problems import BookError
from bookstitch.stitching.outputs import visible_outputs
from jupyter_client.channels import AsyncZMQSocketChannel
from lessons import Lessons
from sphinxbook import new_project

pytestmark = pytest.mark.slow

ANIMATION = """import os
view = display("", display_id=True)
for step in range(4000):
    view.update("x" * 10_000)
    if step % 100 == 0:
        print(step, flush=True)
        os.utime(os.pardir)
"""
WORKER = """import asyncio
jobs = asyncio.Queue()
async def work():
    while job := await jobs.get():
        print("served", job)
        jobs.task_done()
worker = asyncio.create_task(work())
"""
FLOOD = """import os, threading
view = display("", display_id=True)
def flood():
    while True:
        view.update("x" * 50_000)
        os.utime(os.pardir)
threading.Thread(target=flood, daemon=True).start()
os.utime(os.pardir)
print("started")
"""
FLUSH_BEFORE_LAST_REPLY = """import sys  # as ipykernel 6 does
handlers = get_ipython().kernel.shell_handlers
reply = handlers["kernel_info_request"]
handlers["kernel_info_request"] = lambda *arguments: sys.stdout.flush() or reply(*arguments)
"""
JOB = "jobs.put_nowait(6 * 7)\nawait jobs.join()"
RESUME = "go.set()\nawait task"
FINALIZER_THAT_LOGS = """import logging
logging.basicConfig(format="%(message)s")
with logging.root.handlers[0].lock:  # as within any call of the log
    get_ipython().kernel.iopub_thread.schedule(lambda: logging.warning("a session was never closed"))
    logging.warning("row 1")
"""
# The thread for output stands still, as it does while the build is paused. It continues once the cell's end has been queued.
STALL = """import sys, threading
type(sys.stdout).flush_timeout = 0.01
resume = threading.Event()
get_ipython().kernel.iopub_thread.schedule(resume.wait)
publish_status = get_ipython().kernel._publish_status
get_ipython().kernel._publish_status = lambda *arguments: (publish_status(*arguments), resume.set())
"""
UNKNOWN_STREAMS = """import io, sys, unittest.mock
from bookstitch.kernels import kernel_launcher
with unittest.mock.patch.multiple(sys, stdout=io.StringIO(), stderr=io.StringIO()):
    kernel_launcher.keep_text_of_slow_flushes()
print(sys.stdout.flush_timeout)
"""
FLUSH_TIMEOUT_S = 10  # after which ipykernel would complain into the cell's output


@pytest.fixture
def course(tmp_path: Path) -> Lessons:
    return Lessons(tmp_path / "course", options={"timeout": 300})


def wait_until_kernel_rests(course: Lessons, seconds: float) -> None:
    """The cells touch the folder above the course as they advance."""
    while time.time() - course.root.parent.stat().st_mtime < seconds:
        time.sleep(0.1)


def test_kernel_waits_for_a_build_that_has_fallen_behind(course: Lessons, monkeypatch: pytest.MonkeyPatch) -> None:
    add_output = LimitedClient.output

    def add_output_once_the_kernel_rests(client, outputs, *arguments):
        if len(outputs) == 1:
            wait_until_kernel_rests(course, FLUSH_TIMEOUT_S + 1)
        return add_output(client, outputs, *arguments)

    monkeypatch.setattr(LimitedClient, "output", add_output_once_the_kernel_rests)
    course.chapter("walk", code(ANIMATION))
    course.execute()
    assert course.printed("walk").split() == [str(step) for step in range(0, 4000, 100)]


def test_log_call_ends_although_the_thread_for_output_waits_for_its_lock(course: Lessons) -> None:
    """The garbage collector may run a finalizer on that thread."""
    course.options = {"timeout": 120}
    course.chapter("rows", code(FINALIZER_THAT_LOGS))
    course.execute()
    assert sorted(course.printed("rows").splitlines()) == ["a session was never closed", "row 1"]


def test_flush_that_gives_up_keeps_every_line_in_its_place(course: Lessons) -> None:
    """This fails if ipykernel drops the private names that `keep_text_of_slow_flushes` uses."""
    course.chapter("rows", code(STALL + "print(1)\ndisplay(2)\nprint(3, file=sys.stderr)\ndisplay(4)\nprint(5)"))
    course.execute()
    assert [output.get("text") or output.data["text/plain"] for output in course.shown("rows")] == ["1\n", "2", "3\n", "4", "5\n"]


def test_kernel_without_those_private_names_never_gives_a_flush_up(course: Lessons) -> None:
    course.chapter("rows", code(UNKNOWN_STREAMS))
    course.execute()
    assert course.printed("rows") == "None"


def test_run_ends_although_a_thread_floods_the_build_after_the_last_cell(course: Lessons, monkeypatch: pytest.MonkeyPatch) -> None:
    execute_cells = LimitedClient.execute_cells

    def execute_cells_and_fall_behind(client):
        execute_cells(client)
        wait_until_kernel_rests(course, 2)

    monkeypatch.setattr(LimitedClient, "execute_cells", execute_cells_and_fall_behind)
    course.chapter("walk", code(FLUSH_BEFORE_LAST_REPLY), code(FLOOD))
    course.execute()
    assert course.printed("walk") == "started"


def outputs_by_cell(course: Lessons, name: str) -> list[list[str]]:
    cells = with_outputs(course.settings, course.result(name)).cells
    return [[(output.get("text") or output.data["text/plain"]).strip() for output in visible_outputs(cell)] for cell in cells]


def test_late_output_joins_its_cell_until_a_hidden_cell_begins(course: Lessons, capsys: pytest.CaptureFixture[str]) -> None:
    secret_job = code(JOB.replace("6 * 7", "'secret'"), "remove-output")
    course.chapter("queue", code("1", "remove-cell"), code(WORKER), code(JOB + "\nprint('done')"), code(JOB), secret_job, code(JOB))
    course.execute()
    assert outputs_by_cell(course, "queue") == [["1"], ["served 42\nserved 42"], ["done"], [], [], []]
    [note] = capsys.readouterr().err.splitlines()[1:]
    assert note.startswith("queue.ipynb: cell 2: the page lacks")


@pytest.mark.parametrize(
    "job",
    [
        code(f"### BEGIN SOLUTION\n{JOB}\n### END SOLUTION"),
        code(JOB, "remove_stdout"),
        code(JOB) | {"metadata": {"mystnb": {"remove_code_outputs": True}}},
        code(JOB) | {"metadata": {"nbsphinx": "hidden"}},
    ],
    ids=["solution", "stream", "mystnb", "nbsphinx"],
)
def test_late_answer_to_an_unpublished_cell_is_named_and_not_shown(
    course: Lessons, capsys: pytest.CaptureFixture[str], job: dict
) -> None:
    course.chapter("queue", code(WORKER), job)
    course.execute()
    assert course.printed("queue") == ""
    assert "queue.ipynb: cell 1: the page lacks" in capsys.readouterr().err


def later(*lines: str) -> dict:
    """Return a cell whose task runs these lines during the cell that has `RESUME`."""
    body = "".join(f"    {line}\n" for line in ["await go.wait()", *lines])
    return code(f"import asyncio\ngo = asyncio.Event()\nasync def work():\n{body}task = asyncio.create_task(work())")


def test_task_clears_and_updates_only_its_own_outputs(course: Lessons) -> None:
    task = later("print('old')", "clear_output(wait=True)", "display(1, display_id=True).update(2)", "clear_output(wait=True)")
    course.chapter("frames", code("from IPython.display import clear_output"), task, code(f"display(3)\n{RESUME}\ndisplay(4)"))
    course.execute()
    assert outputs_by_cell(course, "frames") == [[], ["2"], ["3", "4"]]


def test_late_traceback_is_shown_and_fails_no_cell(course: Lessons) -> None:
    course.chapter("fault", later("try: 1 / 0", "except Exception: get_ipython().showtraceback()"), code(RESUME))
    course.execute()
    assert "ZeroDivisionError" in outputs_by_cell(course, "fault")[0][0]


def test_tasks_print_into_their_output_widgets(course: Lessons) -> None:
    task = later("with first: print(6 * 7)", "first.__enter__(), second.__enter__(), first.__exit__(None, None, None)")
    course.chapter("areas", code("from ipywidgets import Output\nfirst, second = Output(), Output()"), task, code(RESUME))
    course.execute()
    assert course.printed("areas") == ""
    assert '"text": "42\\n"' in course.result("areas").path.read_text("utf8")


def test_late_output_is_checked_for_leaks(course: Lessons) -> None:
    course.options = {"leaks": ["/served 42/"]}
    course.chapter("queue", code(WORKER), code(JOB))
    with pytest.raises(BookError, match="cell 1: output shows text that matches"):
        course.execute()


def test_late_output_ends_at_the_limit_of_its_own_cell(course: Lessons, capsys: pytest.CaptureFixture[str]) -> None:
    task = later("for step in range(100): display(step)")
    course.chapter("flood", task, code(f"display(-1)\n{RESUME}\ndisplay(-2)"), bookstitch={"output_limit": 0.02})
    course.execute()
    assert outputs_by_cell(course, "flood") == [["0", "1", "2", "3", "4"], ["-1", "-2"]]
    assert "flood.ipynb: cell 1: the page lacks" in capsys.readouterr().err


@pytest.mark.parametrize(
    "cells", [[code(WORKER + JOB), code("1")], [code(WORKER, "remove-output"), code(JOB)]], ids=["waits", "hidden"]
)
def test_cell_that_loses_nothing_gets_no_note(course: Lessons, capsys: pytest.CaptureFixture[str], cells: list) -> None:
    course.chapter("queue", *cells)
    course.execute()
    assert capsys.readouterr().err.splitlines()[1:] == []


def test_first_cell_waits_for_no_silence_and_later_messages_are_awaited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    timeouts_in_vain = []
    get_message = AsyncZMQSocketChannel.get_msg

    async def noting_get_message(channel, timeout=None):
        try:
            return await get_message(channel, timeout)
        except Empty:
            if getattr(channel, "is_connected", False):
                timeouts_in_vain.append(timeout)
            raise

    monkeypatch.setattr(AsyncZMQSocketChannel, "get_msg", noting_get_message)
    project = new_project(tmp_path)
    project.notebook("01-a", code("import time; time.sleep(0.1); print('late')"))
    assert project.executed() == (1, "late\n")
    assert timeouts_in_vain.count(0) == 1
    assert 0.2 not in timeouts_in_vain
