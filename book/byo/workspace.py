"""The reader's files: what `python -m byo start` writes, and how they are read again."""

from __future__ import annotations

import json
import os
from pathlib import Path

from byo.stages import CLUSTER, ENGINE, STAGES, judge

HERE = Path(__file__).parent
NOTEBOOKS = {"part-1-engine.ipynb": ENGINE, "part-2-cluster.ipynb": CLUSTER}
TESTS = '''\
"""One test for each stage. `python -m pytest -x` stops at the first failure, and `-k part1` or `-k 03` chooses some."""

from pathlib import Path

import pytest

import byo


@pytest.mark.parametrize("stage", byo.STAGES, ids=lambda stage: f"part{1 if stage <= 8 else 2}-{stage:02}")
def test_stage(stage):
    byo.check(stage, Path(__file__).parent)
'''


class Unreadable(Exception):
    """A file cannot be read. The text names it, and says what to do."""


def check(stage: int, folder: str | os.PathLike[str] = ".") -> None:
    """Check a stage on the files in a folder. Raises `AssertionError` with the story, if it goes wrong."""
    __tracebackhide__ = True  # pytest shows the story, and not this function
    files = STAGES[stage].files if stage in STAGES else ()
    verdict = judge(stage, {name: read(Path(folder, name)) for name in files})
    if not verdict.passed:
        raise AssertionError(verdict.text())


def read(path: Path) -> str:
    """Return a file's text. Raises `Unreadable`."""
    try:
        return path.read_text("utf-8-sig")
    except FileNotFoundError:
        raise Unreadable(f"there is no {path}. Go to your folder, or make one with `python -m byo start FOLDER`") from None
    except OSError as error:
        raise Unreadable(f"{path} cannot be read: {error.strerror}") from None
    except UnicodeDecodeError:
        raise Unreadable(f"{path} is not UTF-8. Save it again with that encoding") from None


def starter(name: str) -> str:
    return (HERE / "starter" / name).read_text("utf8")


def task(stage: int) -> str:
    """Return a stage's task as Markdown. Its page in the book includes the same file."""
    return (HERE / "tasks" / f"{stage:02}.md").read_text("utf8")


def starting_files() -> dict[str, str]:
    files = {ENGINE: starter(ENGINE), CLUSTER: starter(CLUSTER), "test_stages.py": TESTS}
    return files | {name: notebook(file) for name, file in NOTEBOOKS.items()}


def start(folder: Path) -> dict[str, bool]:
    """Write the starting files that a folder lacks, and return for each file whether it was written."""
    folder.mkdir(parents=True, exist_ok=True)
    written = {}
    for name, text in starting_files().items():
        written[name] = not (folder / name).exists()
        if written[name]:
            (folder / name).write_text(text, "utf8")
    return written


def notebook(file: str) -> str:
    """Return the notebook of the part that is about a file: its tasks, and one cell that is the file."""
    title = "Build your own engine" if file == ENGINE else "Build your own cluster"
    cells = [
        (
            "markdown",
            f"# {title}\n\nThe long cell below is your `{file}`. Run it, and the checker tries one stage after another, until "
            "one goes wrong. Read that stage's task further down, change the cell, and run it again. The book's part "
            '"Build your own" has the idea behind each stage, and hints.',
        ),
        ("code", "%load_ext byo"),
        ("code", f"%%check {file}\n{starter(file)}"),
    ]
    for number, stage in STAGES.items():
        if stage.files[-1] == file:
            cells.append(("markdown", f"## Stage {number}: {stage.title}\n\n{task(number)}"))
    if file == CLUSTER:
        cells += [("code", f"%%check {ENGINE}\n# Paste your engine from part I here."), ("code", "%finale")]
    as_json: list[dict[str, object]] = [
        {"cell_type": kind, "id": f"cell-{at}", "metadata": {}, "source": text.rstrip().splitlines(keepends=True)}
        | ({"execution_count": None, "outputs": []} if kind == "code" else {})
        for at, (kind, text) in enumerate(cells)
    ]
    metadata = {"kernelspec": {"name": "python3", "display_name": "Python 3", "language": "python"}}
    metadata["language_info"] = {"name": "python"}
    return json.dumps({"cells": as_json, "metadata": metadata, "nbformat": 4, "nbformat_minor": 5}, indent=1) + "\n"
