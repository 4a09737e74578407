"""Editable cells, without a browser: how a cell runs, which files it gets, and what is refused. `test_course` plays them."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from bookmaker import markdown, marker, ran
from bookstitch.browser import cell_runner, distribution
from bookstitch.problems import BookError
from bookstitch.sphinx_engine import commands
from sphinxbook import new_project

PLOT = '<img src="data:image/png'


def answer(folder: Path, *sources: str, may_raise: bool = False) -> dict[str, Any]:
    cells = [{"number": number, "code": source, "may_raise": may_raise} for number, source in enumerate(sources, 1)]
    return asyncio.run(cell_runner.run(cells, folder))


@pytest.mark.parametrize(
    ("source", "shown"),
    [
        ("print(1)\nprint(2)\n'<b>'", [("stdout", "1\n2\n"), ("value", "'<b>'")]),
        ("1 + 1;  # quiet", []),
        ("%matplotlib inline\n2", [("value", "2")]),
        ("import asyncio\nawait asyncio.sleep(0, 3)", [("value", "3")]),
        ("import sys\nprint('\\x1b[31mred', file=sys.stderr)", [("stderr", "red\n")]),
        ("from bookstitch.markup import tag\ndisplay(tag('b', '<'), [1])", [("html", "<b>&lt;</b>"), ("value", "[1]")]),
        ("import pickle\nclass A: pass\ntype(pickle.loads(pickle.dumps(A()))) is A", [("value", "True")]),
    ],
)
def test_a_cell_shows_what_a_notebook_would(tmp_path: Path, source: str, shown: list[tuple[str, str]]) -> None:
    assert [(each["kind"], each["text"]) for each in answer(tmp_path, "print('earlier')", source)["outputs"]] == shown


@pytest.fixture
def browsers_backend() -> Iterator[None]:
    pyplot = pytest.importorskip("matplotlib.pyplot", reason="the package matplotlib is not installed")
    pyplot.switch_backend(distribution.PLOT_BACKEND)
    yield
    pyplot.switch_backend("agg")


@pytest.mark.slow
@pytest.mark.usefixtures("browsers_backend")
@pytest.mark.parametrize(
    ("source", "beginnings"),
    [
        ("plt.plot([1, 2])", [PLOT]),
        ("plt.plot([1, 2]); plt.show()", [PLOT]),
        ("plt.subplots()[0].show()", [PLOT]),
        ("plt.plot([1]); plt.show(); print('next'); plt.plot([2]); plt.show()", [PLOT, "next", PLOT]),
        ("frame.plot()", [PLOT]),
        ("frame", ["<div>\n<style scoped>"]),
        ("frame.rain", ["0    4"]),
    ],
)
def test_plots_and_tables_show_as_in_a_notebook(tmp_path: Path, source: str, beginnings: list[str]) -> None:
    first_cell = "import matplotlib.pyplot as plt, pandas\nframe = pandas.DataFrame({'rain': [4, 5]})\nplt.plot([3])"
    outputs = answer(tmp_path, first_cell, source)["outputs"]
    assert [each["text"][: len(beginning)] for each, beginning in zip(outputs, beginnings, strict=True)] == beginnings


def test_a_failure_names_its_cell_and_shows_only_the_reader_s_frames(tmp_path: Path) -> None:
    got = answer(tmp_path, "import json\njson.loads('')", "1")
    assert got["failed"]["number"] == 1
    assert got["failed"]["error"].startswith("JSONDecodeError")
    assert 'File "<cell 1>", line 2' in got["outputs"][0]["text"]
    assert ".py" not in got["outputs"][0]["text"]
    assert answer(tmp_path, "raise SystemExit", "1", may_raise=True) == {
        "outputs": [{"kind": "value", "text": "1"}],
        "failed": None,
    }


@pytest.mark.parametrize("source", ["print('x' * 10**6)", "for n in range(1000): display(n)"])
def test_a_flood_of_output_is_cut_short(tmp_path: Path, source: str) -> None:
    *kept, last = (each["text"] for each in answer(tmp_path, source)["outputs"])
    assert last == cell_runner.TRUNCATION_NOTE
    assert len(kept) <= cell_runner.OUTPUTS_MAX
    assert len("".join(kept)) <= cell_runner.TEXT_CHARS_MAX


def test_a_cell_that_cannot_be_edited_is_refused(tmp_path: Path) -> None:
    book = new_project(tmp_path)
    prose = {**markdown("Text."), "metadata": {"tags": ["editable"]}}
    book.saved("01-a", prose, ran("1", tags=("editable", "remove-input")))
    book.page("index", f"# Page\n\n{marker(1)}```{{demo}} 1\n:cell: 2\n:show: output\n:editable:\n```\n")
    with pytest.raises(BookError) as refused:
        commands.check(book.root)
    assert sorted(refused.value.problems) == [
        "demos/01-a.ipynb: cell 1: only a cell of Python code can be editable",
        "demos/01-a.ipynb: cell 2: is editable, but its code is removed from the page",
        "index.md:5: :editable: needs the code; leave out `:show: output`",
    ]
