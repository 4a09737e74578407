"""A student's code stays in its cell while the lecturer edits the notebook. Each scenario is a page of one course."""

from __future__ import annotations

import jupytext
import nbformat
import pytest
from bookmaker import code, markdown
from coursemaker import Course
from stepping import chromium
from test_course import served

pytestmark = [pytest.mark.browser, pytest.mark.slow]

STUB = "# Your turn"


def task(prose, source=STUB, **fields):
    return [markdown(prose), code(source) | fields]


def graded(name):
    return {"nbgrader": {"grade_id": name}}


A = task("Area")
B = task("Breadth")
C = task("Circle")
PROMPT = task("Write your answer below.")
# The cells at first, the cells later, and the code that the student then finds. She has typed each cell's position into it.
SCENARIOS = {
    "added-prose": (A + B, [A[0], markdown("Due on Friday"), A[1], *B], ["0", "1"]),
    "added-task": (A + B, C + A + B, [STUB, "0", "1"]),
    "removed": (A + B, B, ["1"]),
    "moved": (A + B, B + A, ["1", "0"]),
    "removed-and-added": (A + B, B + C, ["1", STUB]),
    "renumbered": (
        task("1. Area") + task("2. Breadth"),
        task("1. Circle") + task("2. Area") + task("3. Breadth"),
        [STUB, "0", "1"],
    ),
    "other-numbers": (task("Halve 6") + task("Halve 8"), task("Halve 8") + task("Halve 6"), ["1", "0"]),
    "same-prompt": ([A[0], *PROMPT, B[0], *PROMPT], [B[0], *PROMPT, A[0], *PROMPT], ["1", "0"]),
    "gained-id-and-reworded": (A, task("The area", id="a"), ["0"]),
    "mended-code": (A + B, task("Area", "area = ...") + B, ["0", "1"]),
    "gained-ids": (A + B, task("Breadth", id="b") + task("Area", id="a"), ["1", "0"]),
    "rewritten-with-id": (task("Area", id="a"), C + task("Size", "size = ...", id="a"), [STUB, "0"]),
    "replaced-with-id": (task("Area", id="a"), task("Circle", id="c"), [STUB]),
    "pasted": (task("Area", id="a"), C + task("Area", id="new"), [STUB, "0"]),
    "nbstripout": (task("Area", id="2"), task("Circle", id="2") + task("Area", id="4"), [STUB, "0"]),
    "colab": (task("Area", metadata={"id": "a"}), task("Size", "size = ...", metadata={"id": "a"}), ["0"]),
    "nbgrader": (task("Area", id="a", metadata=graded("q")), task("Size", "size = ...", id="b", metadata=graded("q")), ["0"]),
    "copied-id": (task("Area", id="a"), task("Circle", id="a") + task("Area", id="a"), [STUB, "0"]),
    "jupytext": (A + B, task("The area") + B, ["0", "1"]),
}


def publish(course, edition):
    for name, (first_cells, later_cells, _) in SCENARIOS.items():
        course.chapter(name, markdown("# Sheet"), *(first_cells, later_cells, first_cells)[edition])
    course.chapter("upgraded", markdown("# Sheet"), *(A, C + A, A)[edition])
    course.chapter("added-later", markdown("# Sheet"), *(A + B, A, A + C)[edition])
    notebook_path = course.root / "jupytext.ipynb"
    jupytext.write(nbformat.read(notebook_path, 4), notebook_path.with_suffix(".md"), fmt="md:myst")
    notebook_path.unlink()
    course.build()


def editors(page, name):
    page.goto(f"{name}.html")
    return page.locator(".editable textarea").all()


def shown_code(page, name):
    return [editor.input_value() for editor in editors(page, name)]


@pytest.fixture(scope="module")
def visits(tmp_path_factory):
    """The code on each page after the edit, and after the lecturer has taken the edit back."""
    course = Course(tmp_path_factory.mktemp("sheets"))
    course.configure(editable=["*"], run=False)
    course.toc("*")
    publish(course, 0)
    with chromium() as browser, served(course.root / "_build/html") as home:
        page = browser.new_page(base_url=home)
        page.route("**/*.html", lambda route: route.continue_())  # this turns the browser's cache off
        for name in (*SCENARIOS, "added-later"):
            for position, editor in enumerate(editors(page, name)):
                editor.fill(str(position))
        page.evaluate("localStorage.setItem('/upgraded.html#chapter-4f336ce9-cell-3-edit', 'old work')")  # as 0.7.0 does
        page.goto("upgraded.html")
        publish(course, 1)
        after_edit = {name: shown_code(page, name) for name in (*SCENARIOS, "upgraded", "added-later")}
        editors(page, "replaced-with-id")[0].fill("in the place of a removed cell")
        publish(course, 2)
        return after_edit, {name: shown_code(page, name) for name in after_edit}


@pytest.mark.parametrize("name", SCENARIOS)
def test_code_stays_in_its_cell(visits, name):
    after_edit, _ = visits
    assert after_edit[name] == SCENARIOS[name][-1]


def test_code_that_release_0_7_0_has_stored_stays_in_its_cell(visits):
    after_edit, _ = visits
    assert after_edit["upgraded"] == [STUB, "old work"]


def test_removed_cell_comes_back_with_its_code(visits):
    _, after_undo = visits
    assert after_undo["removed"] == ["0", "1"]
    assert after_undo["replaced-with-id"] == ["0"]


def test_new_task_does_not_get_the_code_of_one_that_was_removed_earlier(visits):
    _, after_undo = visits
    assert after_undo["added-later"] == ["0", STUB]
