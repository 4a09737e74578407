"""Dropdowns, theorems and numbered exercises work after `init` and `new`, and change nothing for a page without them."""

from __future__ import annotations

import pytest
from bookmaker import markdown
from coursemaker import Course, configure_as_init

pytestmark = pytest.mark.slow

BLOCKS = """
:::{prf:theorem} Triangles
:label: triangles
The sum is half of a square.
:::

:::{exercise} A sum
:label: sum
:::

:::{exercise}
:name: product
Multiply.
:::

:::{dropdown} Solution
It is 5050.
:::
"""
IN_BROWSER = "```{exercise} double\n:name: double\n:title: Twice as much\nMend it.\n```"
PLAIN = '(start)=\n# Plain\n\n<div class="example">Mine</div>\n\n[Back](#start) to [the sums](sums).'
SAYS_PROCESSES = """
def setup(app):
    app.connect("env-updated", lambda app, env: print("processes:", app.parallel))
"""


@pytest.fixture(scope="module")
def course(tmp_path_factory):
    course = Course(tmp_path_factory.mktemp("blocks"))
    configure_as_init(course, "sums", "plain", "browser", "fifth", "sixth")  # Sphinx 7 reads fewer than six pages in one process
    course.append("conf.py", f"bookstitch_workers = 2\n{SAYS_PROCESSES}")
    course.page("index", "# Course\n\n{prf:ref}`triangles`, {numref}`sum`, {ref}`product`")
    course.chapter("sums", markdown(f"# Sums\n{BLOCKS}"))
    course.page("plain", PLAIN)
    for name in ("browser", "fifth", "sixth"):
        course.page(name, "# Page")
    course.said = course.build("-W").text
    return course


def test_theorems_and_exercises_are_numbered(course):
    assert course.texts("index", "p") == ["Theorem 1, Exercise 1, Exercise 2"]


def test_a_dropdown_is_folded(course):
    assert course.texts("sums", "details:not([open]) p") == ["It is 5050."]


def test_pages_are_read_side_by_side(course):
    assert "processes: 3" in course.said


@pytest.mark.parametrize("style_sheet", ["proof.css", "exercise.css"])
def test_only_a_page_with_such_a_block_gets_its_style_sheet(course, style_sheet):
    assert style_sheet in course.html("sums")
    assert style_sheet not in course.html("plain")


def test_an_exercise_with_a_title_is_the_one_for_the_browser(course):
    course.page("browser", f"# Page\n\n{IN_BROWSER}")
    assert "browser.md:3: double: ValueError: set bookstitch_live" in course.command("build").text
