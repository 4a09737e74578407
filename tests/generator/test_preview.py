"""The preview shows prose while notebooks run, and no race between the two reaches the site."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from contextlib import contextmanager, suppress
from types import SimpleNamespace

import psutil
import pytest
from bookmaker import code, markdown, marker, printed, ran
from bookstitch.sphinx_engine import preview
from coursemaker import Course
from sitefiles import files_with
from support.ports import free_port

WAIT_FOR_GO = "import os, time\nwhile not os.path.exists(os.environ['GO']): time.sleep(0.05)\n"
PATIENCE_S = 180


@pytest.fixture
def course(tmp_path, monkeypatch):
    monkeypatch.setenv("GO", str(tmp_path / "go"))
    new_course = Course(tmp_path / "course")
    new_course.configure(timeout=PATIENCE_S)
    new_course.toc("*", text="Monday")
    return new_course


def wait_until(condition):
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.1)


@contextmanager
def serving(course):
    """Yield a function that waits until an address of the preview has a text."""
    command = [sys.executable, "-m", "bookstitch", "serve", "--port", "0"]
    with subprocess.Popen(command, cwd=course.root, stdout=subprocess.PIPE, text=True) as process:
        address = process.stdout.readline().split()[0]

        def served(name):
            try:
                with urllib.request.urlopen(address + name.lstrip("/")) as answer:
                    return answer.read().decode()
            except OSError:
                return ""

        try:
            yield lambda name, text: wait_until(lambda: text in served(name))
        finally:
            process.terminate()
            process.communicate()


@pytest.mark.slow
def test_prose_is_shown_while_a_demo_runs_and_new_code_ends_the_run(course):
    course.notebook("01-fit", ran(WAIT_FOR_GO, printed("savedtext")))
    course.page("fit", f"# Fit\n\n{marker(1)}")
    with serving(course) as wait_for:
        wait_for(preview.STATUS, "Running demos/01-fit.ipynb")
        wait_for("fit.html", "savedtext")
        course.toc("*", text="Friday")
        wait_for("index.html", "Friday")
        course.notebook("01-fit", code("1 / 0"))
        wait_for(preview.STATUS, "ZeroDivisionError")
        course.notebook("01-fit", code("6 * 7007"))
        wait_for("fit.html", "42042")
        wait_for(preview.STATUS, json.dumps({"problems": "", "activity": ""})[1:])


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has warm parents")
def test_runs_share_a_parent_which_ends_with_the_preview(course):
    parent_ids = []
    with serving(course) as wait_for:
        for number in (1, 2):
            course.chapter("fit", markdown("# Fit"), code(f"import os\nprint('run', {number}, os.getppid(), sep='-')"))
            wait_for("fit.html", f"run-{number}-")
            wait_for(preview.STATUS, '"activity": ""')
            parent_ids.append(int(course.outputs("fit")[0].rpartition("-")[2]))
        parent = psutil.Process(parent_ids[0])
    assert parent_ids[1] == parent.pid
    wait_until(lambda: not is_running(parent))


def is_running(process):
    """An orphan may stay as a zombie, if nobody reaps it."""
    with suppress(psutil.NoSuchProcess):
        return process.status() != psutil.STATUS_ZOMBIE
    return False


@pytest.mark.slow
def test_a_file_that_a_chapter_overwrites_for_a_while_does_not_stay_in_a_page(course, tmp_path):
    course.write("notes.txt", "originaltext")
    rewriting = "old_text = open('notes.txt').read()\nwith open('notes.txt', 'w') as f: f.write('over' + 'written')"
    course.chapter("fit", code(rewriting), code(WAIT_FOR_GO + "6 * 7007"))
    with serving(course) as wait_for:
        wait_until(lambda: (course.root / "notes.txt").read_text() == "overwritten")
        course.toc("*", text="Friday [notes](notes.txt)\n```{literalinclude} notes.txt\n```")
        wait_for("index.html", "Friday")
        (tmp_path / "go").touch()
        wait_for("fit.html", "42042")
        wait_for(preview.STATUS, '"activity": ""')
    assert "originaltext" in course.html()
    assert files_with(course.root, "overwritten") == []


@pytest.mark.slow
def test_a_preview_that_is_stopped_early_leaves_the_site_and_the_authors_files_as_they_were(course):
    course.write("notes.txt", "original")
    course.chapter("fit", code("6 * 7"))
    course.build()
    course.chapter("fit", ran("open('notes.txt', 'w').close()\n" + WAIT_FOR_GO, printed("savedtext")))
    with serving(course) as wait_for:
        wait_for("fit.html", "savedtext")
        wait_until(lambda: not (course.root / "notes.txt").read_text())
    assert course.outputs("fit") == ["42"]
    assert (course.root / "notes.txt").read_text() == "original"


@pytest.mark.slow
def test_the_preview_keeps_the_zip_until_a_page_changes(course):
    course.configure(launch=["zip"])
    course.chapter("lesson", markdown("# Lesson"))
    course.build()
    archive = course.root / "_build/html/notebooks.zip"
    with serving(course) as wait_for:
        wait_for(preview.STATUS, '"activity": ""')
        assert archive.exists()
        course.toc("*", text="Friday")
        wait_for("index.html", "Friday")
        assert not archive.exists()


@pytest.mark.slow
def test_a_build_waits_while_the_preview_writes_the_site(course, tmp_path):
    stalling = f"import os; open(os.environ['GO'] + '-awaited', 'w').close()\n{WAIT_FOR_GO}"
    course.configure(f"def setup(app): app.connect('html-page-context', lambda *_: exec({stalling!r}))")
    log = tmp_path / "log"
    with serving(course), log.open("w") as stream:
        wait_until((tmp_path / "go-awaited").exists)
        with subprocess.Popen([sys.executable, "-m", "bookstitch", "build"], cwd=course.root, stderr=stream) as build:
            try:
                wait_until(lambda: "waiting for another build" in log.read_text())
            finally:
                (tmp_path / "go").touch()
    assert build.returncode == 0


@pytest.mark.slow
def test_a_draft_survives_a_run_that_deletes_its_result(course):
    deleting = "lambda *_: [path.unlink() for path in Path(app.srcdir).glob('_build/.bookstitch/results/*/demo*.json')]"
    course.configure(f"from pathlib import Path\ndef setup(app): app.connect('env-before-read-docs', {deleting})")
    course.chapter("done", markdown("# Done"), code("6 * 7007"))
    assert course.command("execute").status == 0
    course.chapter("fit", code(WAIT_FOR_GO))
    with serving(course) as wait_for:
        wait_for("done.html", "42042")


@pytest.mark.slow
def test_the_preview_takes_the_first_free_one_of_its_usual_ports(course, monkeypatch):
    book_preview = preview.Preview(course.root, verbose=False)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        usual_ports = [taken.getsockname()[1], free_port()]
        monkeypatch.setattr(preview, "USUAL_PORTS", usual_ports)
        with preview.listen(book_preview, None) as server:
            assert server.server_port == usual_ports[1]


@pytest.mark.parametrize(
    ("host", "is_told"),
    [("127.0.0.1:8765", True), ("localhost", True), ("[::1]:80", True), ("elsewhere.test:8765", False), ("localhost.test", False)],
)
def test_the_preview_tells_its_faults_only_to_the_loopback_names(course, host, is_told):
    book_preview = preview.Preview(course.root, verbose=False)
    book_preview.status["problems"] = "the line is `answer = 42`"
    with preview.listen(book_preview, 0) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        request = urllib.request.Request(f"http://127.0.0.1:{server.server_port}{preview.STATUS}", headers={"Host": host})
        with urllib.request.urlopen(request) as answer:
            problems = json.load(answer)["problems"]
    assert problems
    assert ("42" in problems) == is_told


def test_the_preview_does_not_wait_for_the_name_of_the_machine(course, monkeypatch):
    monkeypatch.setattr(socket, "getfqdn", pytest.fail)
    with preview.listen(preview.Preview(course.root, verbose=False), 0) as server:
        assert server.server_port == server.socket.getsockname()[1]


@pytest.mark.parametrize(("look_s", "rest_s"), [(0.001, 0.2), (0.125, 1.875), (3.0, 4.0)])
def test_preview_rests_longer_after_a_costly_look_but_at_most_four_seconds(course, monkeypatch, look_s, rest_s):
    book_preview = preview.Preview(course.root, verbose=False)
    rests = []

    def stop_at_first_rest(seconds):
        rests.append(seconds)
        raise KeyboardInterrupt

    book_preview.mtimes = preview.modification_times([course.root])
    monkeypatch.setattr(book_preview, "update", lambda: None)
    monkeypatch.setattr(preview, "time", SimpleNamespace(thread_time=iter([0, look_s]).__next__, sleep=stop_at_first_rest))
    with pytest.raises(KeyboardInterrupt):
        book_preview.keep_building()
    assert rests == [rest_s]
