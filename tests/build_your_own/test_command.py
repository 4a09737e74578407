"""`python -m byo` as readers and teachers use it, with files as people save them."""

from __future__ import annotations

import csv
import json
import os
import re
import subprocess
import sys
import zipfile
from pathlib import Path

import byo
import pytest
from byo import workspace
from mistakes import solution

pytestmark = pytest.mark.slow

ENVIRONMENT = os.environ | {"PYTHONPATH": str(Path(byo.__file__).parents[1]), "PYTHONIOENCODING": "cp1252"}


def python(folder: Path, *arguments: str) -> tuple[int, str]:
    done = subprocess.run([sys.executable, "-m", *arguments], cwd=folder, env=ENVIRONMENT, capture_output=True, timeout=300)
    return done.returncode, (done.stdout + done.stderr).decode("cp1252", "replace").replace("\r\n", "\n")


def test_reader_can_start_check_and_fix_a_workspace_without_losing_files(tmp_path: Path) -> None:
    status, said = python(tmp_path, "byo", "check")
    assert status == 2
    assert "python -m byo start" in said
    assert python(tmp_path, "byo", "start", "my engine")[0] == 0
    folder = tmp_path / "my engine"
    status, said = python(folder, "byo", "check")
    assert status == 1
    assert said.startswith("Stage 1 (replay) goes wrong")

    (folder / "engine.py").write_text(solution(1), "utf8")
    assert "kept engine.py" in python(folder, "byo", "start")[1]
    assert python(folder, "byo", "check", "1")[0] == 0
    assert python(folder, "byo", "check", "9")[1].startswith("Stage 9 (the ring) goes wrong")
    status, said = python(tmp_path, "pytest", "-x", "my engine")
    assert status == 1
    assert "1 failed, 1 passed" in said
    assert byo.judge(2, {"engine.py": solution(1)}).text().splitlines()[-1] in said


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf8"])
@pytest.mark.parametrize("newline", ["\r\n", "\r"])
def test_a_file_is_read_however_it_was_saved(tmp_path: Path, encoding: str, newline: str) -> None:
    (tmp_path / "engine.py").write_text(f"# Zoë, 李\n{solution(1)}", encoding, newline=newline)
    byo.check(1, tmp_path)


@pytest.mark.parametrize("encoding", ["cp1252", "utf-16"])
def test_a_file_that_is_not_utf8_is_named(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "engine.py").write_text(f"{solution(1)}# Zoë\n", encoding)
    assert python(tmp_path, "byo", "check") == (2, "byo: engine.py is not UTF-8. Save it again with that encoding.\n")


@pytest.mark.parametrize(
    ("source", "status", "words"),
    [
        (solution(8), 0, "One payment, one parcel."),
        (Path(__file__).with_name("other_engine.py").read_text("utf8"), 0, "One payment, one parcel."),
        (solution(1), 1, "That should have been one payment"),
        (solution(4), 1, "the sleep began again"),
    ],
    ids=["book", "other", "no keys", "no timers"],
)
def test_real_command_kills_the_engines_process_twice_and_reports_the_outcome(
    tmp_path: Path, source: str, status: int, words: str
) -> None:
    (tmp_path / "engine.py").write_text(f"{source}\nprint('李', end='')\n", "utf-8-sig", newline="\r\n")
    ended, said = python(tmp_path, "byo", "real")
    assert ended == status, said
    assert said.count(" is killed\n") == 2, said
    assert words in said


def test_the_download_has_no_solution_and_works_without_anything_installed(tmp_path: Path) -> None:
    teaching = pytest.importorskip("press.teaching", reason="the extra `book` is not installed")
    teaching.write_handout(tmp_path / teaching.HANDOUT)
    with zipfile.ZipFile(tmp_path / teaching.HANDOUT) as archive:
        archive.extractall(tmp_path)
        everything = b"".join(map(archive.read, archive.namelist()))
    assert b"class Journal" not in everything
    assert b"self.promised" not in everything
    command = [sys.executable, "-S", "-E", "-m", "byo", "check"]
    done = subprocess.run(command, cwd=tmp_path / "build-your-own", capture_output=True, timeout=300)
    assert done.stdout.startswith(b"Stage 1 (replay) goes wrong"), done.stderr


def test_the_notebooks_run_alone_and_draw_their_verdicts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    nbclient = pytest.importorskip("nbclient", reason="the extra `book` is not installed")
    nbformat = pytest.importorskip("nbformat")
    monkeypatch.setenv("PYTHONPATH", ENVIRONMENT["PYTHONPATH"])

    def shown(notebook: object) -> str:
        nbformat.validate(notebook)
        cells = nbclient.execute(notebook, cwd=tmp_path, timeout=300).cells
        return "".join(output.data["text/html"] for cell in cells for output in cell.get("outputs", ()))

    engine, cluster = (nbformat.reads(workspace.notebook(name), as_version=4) for name in ("engine.py", "cluster.py"))
    assert "Stage 1 (replay) goes wrong" in shown(engine)
    cluster.cells[2].source = f"%%check cluster.py\n{solution(12)}"
    cluster.cells[-2].source += f"\n{solution(7)}"
    html = shown(cluster)
    assert all(words in html for words in ("(epochs) holds", "(branches) goes wrong", "(failover) holds", "<svg"))


def hand_in(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, "utf-8-sig", newline="\r\n")


def test_a_folder_of_submissions_becomes_a_table(tmp_path: Path) -> None:
    notebook = json.loads(workspace.notebook("engine.py"))
    notebook["cells"][2]["source"] = f"%%check engine.py\n{solution(2)}"
    workspace.start(tmp_path / "in" / "notebook")
    workspace.start(tmp_path / "in" / "untouched")
    files = {
        "all/nested/Engine.PY": solution(8),
        "all/nested/cluster.py": solution(12),
        "all/engine copy.py": solution(1),
        "=1+1, 李 (2).py": solution(1) + "print('noise')\n",
        "notebook/part-1-engine.ipynb": json.dumps(notebook),
        "broken.ipynb": "{",
        "syntax/engine.py": "def run(:",
        "loop/engine.py": "while True: pass",
        "two/a.py": solution(1),
        "two/b.py": solution(2),
        "moved/engine.py": solution(1),
        "moved/a copy.py": solution(1),
        "moved/engine (1).py": solution(2),
        "cells.ipynb": json.dumps(
            {"cells": [{"cell_type": "code", "source": f"%%check engine.py\n{solution(n)}"} for n in (3, 2)]}
        ),
        "environment/pyvenv.cfg": "",
        "environment/lib/mine.py": solution(2),
        "environment/lib/site-packages/engine.py": "def run(): pass",
        "late.zip": "",
        "__MACOSX/._engine.py": "",
    }
    hand_in(tmp_path / "in", files)
    status, said = python(tmp_path, "byo", "grade", "in", "--csv", "grades.csv", "--limit", "250")
    assert status == 0
    assert "no sandbox" in said
    assert "late.zip" in said
    assert "noise" not in said
    with (tmp_path / "grades.csv").open(encoding="utf-8-sig", newline="") as file:
        rows = {row["submission"]: row for row in csv.DictReader(file)}
    expected = {
        "'=1+1, 李 (2).py": ("1", "paid twice"),
        "all": ("13", "passed over: all/engine copy.py"),
        "cells.ipynb": ("2", "An earlier version of engine.py in cells.ipynb was passed over"),
        "environment": ("2", "Stage 3"),
        "moved": ("1", "passed over: moved/engine (1).py."),
        "broken.ipynb": ("0", "broken.ipynb is not a notebook"),
        "loop": ("0", "never leaves the loop"),
        "notebook": ("2", "Stage 3"),
        "syntax": ("0", "syntax error at line 1"),
        "two": ("0", "2 versions of engine.py"),
        "untouched": ("0", "No engine or cluster"),
    }
    assert {name: row["total"] for name, row in rows.items()} == {name: total for name, (total, _) in expected.items()}
    assert [name for name, (_, words) in expected.items() if words not in rows[name]["notes"]] == []


def test_a_verdict_that_depends_on_the_order_of_a_set_is_the_same_at_every_grading(tmp_path: Path) -> None:
    hand_in(tmp_path, {f"{name}/engine.py": "raise ValueError(''.join(set('abcdefghijklmnop')))" for name in "ab"})
    said = python(tmp_path, "byo", "grade", ".")[1]
    first, second = re.findall(r"ValueError: (\w{16})", said)
    assert first == second


def test_submission_that_hangs_is_stopped_by_the_time_limit(tmp_path: Path) -> None:
    hand_in(tmp_path, {"a/engine.py": "all(iter(lambda: 1, 0))", "b/engine.py": "def run(:"})
    status, said = python(tmp_path, "byo", "grade", ".", "--limit", "2")
    assert status == 0
    assert "The engine was stopped after 2 s." in said
    assert "\nb  " in said
