"""Which of the author's files a browser gets, in an editable cell and in JupyterLite. `test_course` runs code that reads them."""

from __future__ import annotations

import json
import shutil
import zipfile
from dataclasses import replace
from pathlib import Path
from typing import Any

import nbformat
import pytest
from bookmaker import Book, code, markdown
from bookstitch import privacy
from bookstitch.browser import bundle, editable
from bookstitch.config.settings import Settings
from bookstitch.notebooks.discovery import read_notebook
from bookstitch.notebooks.results import Result
from bookstitch.publishing import jupyterlite
from bookstitch.publishing.jupyterlite_files import lay_out
from support.git_command import git
from support.symlinks import symlink


@pytest.fixture
def settings(tmp_path: Path) -> Settings:
    book = Book(tmp_path / "book")
    for name in ("data/rain.csv", "data/wind.csv", "data/grades.csv", "demos/sub/local.txt", "demos/.env", "../outside.csv"):
        book.write(name, name)
    book.write("demos/roster.csv", "")
    book.write(".gitignore", "grades.csv\nroster.csv\n")
    git(book.root, "init")
    return Settings.make(book.root, book.root / "_build", {})


def result_of(settings: Settings, *cells: dict[str, Any], read: tuple[str, ...] = ()) -> Result:
    """Return the result of a demo whose run has read these files."""
    path = Book(settings.root).notebook("01-a", *cells)
    record = settings.root.parent / "result.json"
    record.write_text(json.dumps({"inputs": dict.fromkeys(read, "fingerprint")}), "utf8")
    return Result(read_notebook(settings, path, 1), record)


def cell_program(settings: Settings, result: Result) -> Any:
    cells = nbformat.from_dict(result.demo.content).cells
    for cell in cells:
        cell.metadata.setdefault("tags", [])
    return editable.program_for(settings, result, "cell", cells)


def names(paths: Any) -> set[str]:
    return {Path(path).as_posix() for path in paths}


def test_self_contained_demo_folder_becomes_the_root_of_jupyterlite(settings: Settings) -> None:
    layout = lay_out(settings, [result_of(settings, code("open('sub/local.txt')"))])
    assert names(layout.source_by_lite_path) == {"sub/local.txt"}
    assert layout.moved_notebooks == {}
    assert layout.warnings == []


@pytest.mark.parametrize("source", ["open('../data/rain.csv')", "open(Path.cwd().parent / 'data' / name)"])
def test_data_beside_the_folder_of_demos_keeps_its_place(settings: Settings, source: str) -> None:
    result = result_of(settings, code(source), read=("data/rain.csv",))
    layout = lay_out(settings, [result])
    assert names(layout.source_by_lite_path) == {"data/rain.csv", "demos/sub/local.txt"}
    assert layout.moved_notebooks == {"01-a.ipynb": "demos/01-a.ipynb"}
    program = cell_program(settings, result)
    assert program.cells[-1]["folder"] == "demos"
    with zipfile.ZipFile(editable.write_archive(settings, program)) as archive:
        assert archive.namelist() == ["data/rain.csv"]


def test_joined_path_brings_no_file_and_no_warning_to_a_book_without_the_zip(settings: Settings) -> None:
    result = result_of(settings, code("join('..', 'data', 'rain.csv'), join('..', '..', 'outside.csv')"))
    layout = lay_out(settings, [result])
    assert names(layout.source_by_lite_path) == {"sub/local.txt"}
    assert layout.warnings == []
    assert cell_program(settings, result).files == []


def test_an_editable_cell_does_not_get_what_only_other_cells_have_read(settings: Settings) -> None:
    result = result_of(settings, code("open('../data/rain.csv')"), read=("data/rain.csv", "data/wind.csv"))
    assert cell_program(settings, result).files == [settings.root / "data/rain.csv"]


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("data/grades.csv", "git ignores it"),
        ("demos/roster.csv", "git ignores it"),
        ("../outside.csv", "it lies outside the book"),
        ("demos/to-outside.csv", "it lies outside the book"),
        ("demos/to-grades.csv", "git ignores it"),
    ],
)
def test_a_private_file_is_withheld_with_a_warning(settings: Settings, name: str, reason: str) -> None:
    if "to-" in name:
        target = "../../outside.csv" if "outside" in name else "../data/grades.csv"
        symlink(settings.root / name, target)
    written_name = name.removeprefix("demos/") if name.startswith("demos/") else f"../{name}"
    result = result_of(settings, code(f"open({written_name!r}), open('.env')"), read=(name, "demos/.env"))
    sentence = f"{name} is not published, because {reason}"
    layout = lay_out(settings, [result])
    assert names(layout.source_by_lite_path) == {"sub/local.txt"}
    assert layout.warnings == [f"demos/01-a.ipynb: cannot run in JupyterLite: {sentence}"]
    program = cell_program(settings, result)
    assert program.files == []
    assert program.withheld == (sentence,)


def test_files_that_a_library_reads_or_the_code_writes_raise_no_warning(settings: Settings) -> None:
    result = result_of(settings, code("open('roster.csv', 'w')"), read=("../outside.csv",))
    assert lay_out(settings, [result]).warnings == []


def test_files_of_solutions_stay_out_of_jupyterlite(settings: Settings) -> None:
    test = code("assert f()\n### BEGIN HIDDEN TESTS\nopen('../data/wind.csv')\n### END HIDDEN TESTS")
    result = result_of(settings, code("open('../data/rain.csv')"), test, read=("data/rain.csv", "data/wind.csv"))
    layout = lay_out(replace(settings, withheld={settings.notebooks / "sub/local.txt": privacy.ANSWER}), [result])
    assert names(layout.source_by_lite_path) == {"data/rain.csv"}


def test_a_checkout_that_ignores_the_whole_book_withholds_nothing(tmp_path: Path) -> None:
    Book(tmp_path).write(".gitignore", "*")
    Book(tmp_path).write("book/demos/a.csv", "")
    git(tmp_path, "init")
    settings = Settings.make(tmp_path / "book", tmp_path / "_build", {})
    assert names(lay_out(settings, []).source_by_lite_path) == {"a.csv"}


@pytest.mark.parametrize("has_repository", [True, False])
@pytest.mark.parametrize("is_in_ignored_folder", [True, False])
def test_the_book_s_gitignore_holds_wherever_the_book_lies(
    settings: Settings, has_repository: bool, is_in_ignored_folder: bool
) -> None:
    if not has_repository:
        shutil.rmtree(settings.root / ".git")
    if is_in_ignored_folder:  # as in a home folder whose settings are kept in git
        Book(settings.root.parent).write(".gitignore", "*")
        git(settings.root.parent, "init")
    assert names(lay_out(settings, []).source_by_lite_path) == {"sub/local.txt"}


def test_a_library_is_published_with_its_code_and_without_its_private_data(settings: Settings) -> None:
    book = Book(settings.root)
    public_names = {"lib/__init__.py", "lib/_version.py", "lib/words.txt", "lib.egg-info/PKG-INFO"}
    for name in (*public_names, "lib/.env", "lib/grades.csv"):
        book.write(f"src/{name}", "")
    book.write("src/.gitignore", "_version.py\n*.egg-info/\n")
    library = bundle.library_code(Settings.make(book.root, book.root / "_build", {"sources": ["src"]}))
    assert {name for name in library if not name.startswith("bookstitch/")} == public_names


@pytest.mark.parametrize(
    ("cell", "folded"),
    [
        (code("1", "remove-input"), {"source_hidden": True}),
        (code("1", "hide_input"), {"source_hidden": True}),
        (code("1", "hide-output"), {"outputs_hidden": True}),
        (code("1", "remove-cell"), {"source_hidden": True, "outputs_hidden": True}),
        (markdown("A") | {"metadata": {"tags": ["hide-cell"]}}, {"source_hidden": True}),
        (code("1") | {"metadata": {"jupyter": {"source_hidden": True}}}, {"source_hidden": True}),
        (code("1"), None),
    ],
)
def test_jupyterlite_folds_what_the_page_hides(cell: dict[str, Any], folded: dict[str, bool] | None) -> None:
    node = nbformat.from_dict(cell)
    jupyterlite.collapse_hidden_parts(node)
    assert node.metadata.get("jupyter") == folded


@pytest.mark.parametrize("has_widget", [True, False])
def test_jupyterlite_says_where_the_widgets_of_a_recorded_notebook_are(
    settings: Settings, has_widget: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    result = result_of(settings, code("1"))
    result.demo.content["metadata"].update(needs_processes=True, language_info={"name": "python"})
    executed = nbformat.from_dict(result.demo.content)
    data = {jupyterlite.WIDGET_VIEW: {"model_id": "a"}} if has_widget else {"text/plain": "1"}
    executed.cells[0].outputs = [nbformat.v4.new_output("display_data", data)]
    monkeypatch.setattr(jupyterlite, "public_notebook", lambda *_: executed)
    banner = jupyterlite.for_the_browser(settings, result).cells[0].source
    assert ("only on the book's page" in banner) is has_widget


def test_only_the_files_that_code_mentions_are_published(settings: Settings) -> None:
    used = {"kit/__init__.py": "from . import inner", "kit/inner.py": "open('./a.csv')", "a.csv": "", "tables/b.csv": ""}
    for name, text in (used | {"kit/unused.py": "", "key.txt": "", "exam/paper.tex": "", "exam/key.py": "open('key.txt')"}).items():
        Book(settings.notebooks).write(name, text)
    sources = ["import kit  # key.txt", "Path('tables') / name, '', '.', '.env'", "weights = {'exam': 0.6}", "not python"]
    program = cell_program(settings, result_of(settings, *map(code, sources)))
    assert names(path.relative_to(settings.notebooks) for path in program.files) == set(used)


def test_guesses_in_an_older_result_publish_nothing(settings: Settings) -> None:
    Book(settings.root).write("demos/exam/paper.tex", "")
    result = result_of(settings, code("weights = {'exam': 0.6}"), read=("demos/exam/paper.tex",))
    assert cell_program(settings, result).files == []
