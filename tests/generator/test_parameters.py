"""Every notebook gets `bookstitch_parameters`, and a page shows them only as it shows the cell that they override."""

from __future__ import annotations

from collections import namedtuple

import pytest
from bookmaker import code, markdown, marker
from bookstitch.caching.fingerprints import digest
from bookstitch.config.settings import Settings
from bookstitch.execution.cache_keys import demo_digest
from bookstitch.publishing.notebook_links import as_ipynb
from coursemaker import Course
from lessons import Lessons
from sitefiles import files_with
from sphinxbook import new_project

INJECTED = ".tag_injected-parameters"


def defaults(*tags, comment="", **metadata):
    cell = code(f"{comment}\naccount = ''", "parameters", *tags)
    cell["metadata"] |= metadata
    return cell


REMOVED = {
    "no-cell": [],
    "remove-cell": [defaults("remove-cell")],
    "remove_input": [defaults("remove_input")],
    "comment": [defaults(comment="#| tags: [remove-input]")],
    "mystnb": [defaults(mystnb={"remove_code_source": True})],
    "nbsphinx": [defaults(nbsphinx="hidden")],
    "nbgrader": [code("### BEGIN HIDDEN TESTS\naccount = ''\n### END HIDDEN TESTS", "parameters")],
    "earlier-run": [defaults(), code("account = 'old'", "injected-parameters", "remove-cell")],
    "second-cell": [code("year = 2024", "parameters"), defaults("remove-cell")],
}
FOLDED = {
    "hide-cell": [defaults("hide-cell")],
    "hide-input": [defaults("hide-input")],
    "jupyterlab": [defaults(jupyter={"source_hidden": True})],
    "colab": [defaults(comment='#@title Settings {display-mode: "form"}')],
}


@pytest.fixture
def course(tmp_path):
    new_course = Course(tmp_path)
    new_course.configure(parameters={"account": "zebra"})
    return new_course


def add_chapters(course, cells_by_name):
    for name, cells in cells_by_name.items():
        course.chapter(name, markdown("# Lesson"), *cells, code("print(len(account))"))
    course.toc(*cells_by_name)


@pytest.mark.slow
def test_a_removed_parameter_reaches_the_code_and_the_downloads_but_no_page_or_search(course):
    add_chapters(course, REMOVED)
    course.notebook("01-a", markdown("# A"), defaults("remove-cell"), code("print(len(account))"))
    course.append("index.md", marker(1))
    course.build("-W")
    for name in ("index", *REMOVED):
        assert course.outputs(name) == ["5"]
    assert {name.split("/")[0] for name in files_with(course.root, "zebra")} == {"_downloads", "_sources"}


@pytest.mark.slow
def test_a_folded_parameter_is_folded_and_a_visible_one_is_visible(course):
    add_chapters(course, FOLDED | {"visible": [defaults("remove-output")]})
    course.build("-W")
    assert [name for name in FOLDED if not course.texts(name, f"{INJECTED} details .cell_input")] == []
    assert course.texts("visible", f"{INJECTED} > .cell_input") == ['# Parameters\naccount = "zebra"']


@pytest.mark.slow
def test_a_parameter_that_the_slides_skip_is_on_no_slide(course):
    slide = markdown("Words.") | {"metadata": {"slideshow": {"slide_type": "slide"}}}
    add_chapters(course, {"talk": [slide, defaults(slideshow={"slide_type": "skip"}), slide]})
    course.build("-W")
    cell_start = course.body("talk").select_one(INJECTED).find_previous(class_="bookstitch-cell-start")
    assert "data-slide" not in cell_start.attrs


@pytest.mark.slow
def test_parameters_follow_each_tagged_cell_and_replace_only_the_values_that_they_name(tmp_path):
    course = Lessons(tmp_path, options={"parameters": {"size": 7}})
    earlier_run = code("year = 2024; size = 2", "injected-parameters") | {"id": "cell-parameters-1"}
    show = code("print(year, size)")
    course.chapter(
        "report", code("year = size = 1", "parameters"), earlier_run, show, code("size = 3", "parameters"), show, minor=5
    )
    course.execute()
    assert course.printed("report") == "2024 7\n2024 7"
    cells = as_ipynb(course.settings, course.result("report"))["cells"]
    assert len({cell["id"] for cell in cells}) == len(cells) == 7


@pytest.mark.slow
def test_the_cell_of_an_earlier_run_is_hidden_with_the_cell_that_it_overrides(course):
    add_chapters(course, {"report": [defaults("remove-cell"), code("account = 'okapi'", "injected-parameters")]})
    course.build("-W")
    assert "okapi" not in course.html("report")


@pytest.mark.parametrize(
    ("tags", "parameters", "is_kept"),
    [
        (["parameters"], {"size": 7}, True),
        (["parameters", "injected-parameters"], {}, True),
        (["parameters", "parameters"], {"size": 7}, False),
        (["injected-parameters"], {"size": 7}, False),
    ],
)
def test_a_committed_result_keeps_its_name_only_if_papermill_would_run_the_same_cells(tmp_path, tags, parameters, is_kept):
    course = Lessons(tmp_path, options={"parameters": parameters})
    course.chapter("report", *(code("size = 1", tag) for tag in tags))
    name_in_last_release = digest("", None, [("size = 1", [tag]) for tag in tags])
    assert (demo_digest(course.result("report").demo, "") == name_in_last_release) == is_kept


@pytest.mark.slow
def test_a_notebook_runs_again_when_a_tuple_becomes_a_list(tmp_path):
    book = new_project(tmp_path)
    book.notebook("01-a", code("print(repr(sizes))"))
    assert book.executed(results="_results", parameters={"sizes": (1, 2)}) == (1, "'(1, 2)'\n")
    assert book.executed(results="_results", parameters={"sizes": [1, 2]}) == (1, "[1, 2]\n")


def hash_of(folder, value):
    return digest(Settings.make(folder, folder, {"parameters": {"sizes": value}}).parameters)


@pytest.mark.parametrize(("old", "new"), [([(1,)], [[1]]), ({"a": (1,)}, {"a": [1]}), (namedtuple("Size", "x")(1), (1,))])
def test_values_that_arrive_differently_have_different_hashes(tmp_path, old, new):
    assert hash_of(tmp_path, old) != hash_of(tmp_path, new)


def test_a_value_without_a_tuple_keeps_the_hash_of_committed_results(tmp_path):
    value = [1, 1.0, True, None, "é", {10: [], 9: {}}, tmp_path]
    assert hash_of(tmp_path, value) == digest({"sizes": value})
