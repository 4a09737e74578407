"""`bookstitch_editable`, and the stand-in for ipywidgets. The trials run in this Python, since compiling Pyodide's takes long."""

from __future__ import annotations

import asyncio
import html
import re
import subprocess
import sys
import zipfile
from pathlib import Path
from typing import Any

import pytest
from bookmaker import code, markdown, marker, ran
from bookstitch.browser import bundle, cell_runner, editable, ipywidgets_stand_in, trial
from bookstitch.config.settings import Settings
from bookstitch.sphinx_engine import commands
from bookstitch.stitching.build_state import Program
from sphinxbook import new_project


@pytest.fixture
def tried_cells(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[list[int]]:
    """The numbers of the cells of each trial."""
    numbers = []

    def run_requests(_settings: Settings, _bundle_folder: Path, requests: list[Any]) -> list[Any]:
        numbers.extend([cell["number"] for cell in request["cells"]] for request in requests)
        return [asyncio.run(cell_runner.run(request["cells"], tmp_path))["failed"] for request in requests]

    (tmp_path / "static/live").mkdir(parents=True)
    monkeypatch.setattr(bundle, "prepare", lambda _settings: tmp_path / "static")
    monkeypatch.setattr(trial, "run_requests", run_requests)
    return numbers


def editable_names(page: str) -> list[str]:
    return re.findall(r'(?s)class="[^"]*bookstitch-editable.*?data-name="demo-([\w-]+)-edit', page)


def program_of(source: str) -> Program:
    return Program("a.ipynb: cell 1", [{"number": 1, "code": source, "may_raise": False}], [], "")


def test_the_option_takes_the_cells_that_a_reader_sees_and_can_run(tmp_path: Path, tried_cells: list[list[int]]) -> None:
    book = new_project(tmp_path)
    book.configure(editable=[1, "demos/*-other.ipynb"])
    plain_tags = ("remove-cell", "remove-input", "hide-cell", "hide-input", "skip-execution", "skip-in-browser")
    plain_cells = [ran("x += 1", tags=(tag,)) for tag in plain_tags]
    book.saved("01-a", markdown("Text."), ran("x = 0"), *plain_cells, ran("assert x == 4", tags=("hide-output",)))
    book.saved("02-unnamed", ran("1"))
    book.saved("03-other", ran("1"), kernelspec={"name": "ir", "display_name": "R", "language": "R"})
    book.saved("04-other", ran("1"), needs_processes=True)
    book.saved("05-other", ran("1"))
    book.page("index", f"# Page\n\n{marker(1, 2, 3, 4, 5)}")
    assert editable_names(book.built()) == ["1-cell-2", "1-cell-9", "5-cell-1"]
    assert tried_cells == [[2, 3, 4, 5, 6, 9], [1]]


@pytest.mark.slow
@pytest.mark.parametrize("tag", ["remove-cell", "remove-output"])
def test_editable_cells_get_the_parameters_whether_hidden_or_not(tmp_path: Path, tried_cells: list[list[int]], tag: str) -> None:
    book = new_project(tmp_path)
    book.configure(editable=[1], parameters={"size": 5})
    book.notebook("01-a", code("size = 1", "parameters", tag), code("assert size == 5"))
    assert editable_names(book.built())[-1] == "1-cell-2"
    assert tried_cells == [[1, 0, 2]]


def test_an_entry_that_names_no_notebook_is_refused(tmp_path: Path) -> None:
    book = new_project(tmp_path)
    book.configure(editable=[7])
    book.saved("01-a", ran("1"))
    assert book.faults() == ("bookstitch_editable: unknown demo number 7; available demos: 1",)


def test_one_trial_tells_from_which_cell_on_a_notebook_stays_plain(tmp_path: Path, tried_cells: list[list[int]]) -> None:
    book = new_project(tmp_path)
    book.configure(editable=["*"], on_error="saved")
    book.saved("01-a", ran("1"), ran("2"), ran("!ls"), ran("4"))
    assert commands.build(book.root, strict=False) == 0
    assert editable_names(book.html()) == ["1-cell-1", "1-cell-2"]
    assert tried_cells == [[1, 2, 3, 4]]


@pytest.mark.usefixtures("tried_cells")
def test_an_editable_assignment_keeps_its_solutions_to_itself(tmp_path: Path) -> None:
    book = new_project(tmp_path)
    book.configure(editable=[1], assignments="student")
    book.saved("01-a", ran("### BEGIN SOLUTION\nanswer = 'swordfish'\n### END SOLUTION"), ran("len(answer)"))
    page = book.built()
    assert editable_names(page) == ["1-cell-1", "1-cell-2"]
    assert "swordfish" not in html.unescape(page)


@pytest.mark.parametrize(
    "control",
    [
        *("3", "True", "'text'", "(1, 10)", "(0.0, 1.0)", "(0, 10, 3)", "(0, 1, 0.3)", "(5, 9)", "['a', 'b']", "[1, 2]"),
        *("[('one', 1), ('two', 2)]", "{'one': 1}", "w.fixed([4])", "w.IntSlider(min=3)", "w.FloatSlider(7, max=5)"),
        *("w.Dropdown(options=[1, 5], value=5)", "w.RadioButtons(options={'a': 4})", "w.Checkbox(layout=w.Layout(width='9em'))"),
    ],
)
@pytest.mark.parametrize("parameter", ["x", "x=2"])
def test_the_stand_in_s_interact_starts_where_the_real_one_does(control: str, parameter: str) -> None:
    ipywidgets = pytest.importorskip("ipywidgets", reason="the package ipywidgets is not installed")
    values: list[object] = []
    function = eval(f"lambda {parameter}: values.append(x)", {"values": values})
    real_control = ipywidgets.interactive(function, x=eval(control, {"w": ipywidgets})).kwargs_widgets[0]
    values.clear()
    assert ipywidgets_stand_in.interact(x=eval(control, {"w": ipywidgets_stand_in}))(function) is function
    assert repr(values) == repr([real_control.value])


def test_any_widget_can_be_imported_and_fails_only_when_it_is_made(tmp_path: Path) -> None:
    source = "from ipywidgets import interact, VBox, widgets\ninteract(lambda n: print(n), n=widgets.IntSlider(4))\nVBox([])"
    archive = editable.write_archive(Settings.make(tmp_path, tmp_path / "_build", {}), program_of(source))
    assert archive
    with zipfile.ZipFile(archive) as zip_file:
        zip_file.extractall(tmp_path)
    process = subprocess.run([sys.executable, "-c", source], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert process.stdout == "4\n"
    assert "ipywidgets: VBox does not work in an editable cell" in process.stderr


@pytest.mark.parametrize(
    ("source", "packages"), [("import ipywidgets", ["ipywidgets==8.1.9"]), ("try:\n    import ipywidgets\nexcept: pass", [])]
)
def test_code_that_works_without_the_stand_in_does_not_get_it(tmp_path: Path, source: str, packages: list[str]) -> None:
    settings = Settings.make(tmp_path, tmp_path / "_build", {"packages": packages})
    assert editable.stand_ins(settings, program_of(source)) == {}
