"""An author's text stays text: it becomes no formula, no HTML and no faulty Python."""

from __future__ import annotations

from importlib.util import find_spec
from pathlib import Path

import pytest
from bookmaker import markdown, marker
from bookstitch.adoption import templates
from bookstitch.adoption.course import adopt
from bs4 import BeautifulSoup
from coursemaker import Course

pytestmark = pytest.mark.slow

SENTENCE = "A clerk costs $15, and a lost customer $40. Run setup.py with --user."
DRAWING = "```\n┌──────┐   ┌──────┐\n│ page │──▶│ rows │\n└──────┘   └──────┘\n```"


@pytest.mark.parametrize("command", ["init", "new", "new --course"])
def test_every_new_book_reads_markdown_as_github_does(tmp_path: Path, command: str) -> None:
    course = Course(tmp_path / "course")
    course.chapter("lesson", markdown("# Lesson"))
    course.page("index", f"# Costs\n\n{SENTENCE}\n\n- [x] ~~Never~~ see https://example.org\n")
    if command == "init":
        adopt(course.root, run=False)
    else:
        course.append("index.md", "```{toctree}\n:hidden:\nlesson\n```")
        templates.create(tmp_path / "template", course=command.endswith("--course"))
        course.write("conf.py", (tmp_path / "template/conf.py").read_text("utf8") + "bookstitch_live = ''\n")
    course.build("-W")
    assert course.texts("index", "section > p") == [SENTENCE]
    assert course.texts("index", "a.external") == ["https://example.org"]
    assert course.texts("index", "s") == ["Never"]
    assert course.body("index").select("input[checked]")


@pytest.mark.parametrize("theme", ["sphinx_book_theme", "pydata_sphinx_theme", "alabaster", "furo"])
def test_tag_in_a_title_is_text_in_every_page(tmp_path: Path, theme: str) -> None:
    if not find_spec(theme):
        pytest.skip(f"the package {theme} is not installed")
    course = Course(tmp_path)
    course.configure(f"html_theme = {theme!r}", run=False)
    course.toc("tags", "tags/*", "In the menu: a <blink> <last>", *(f"more/{number}" for number in range(5)))
    for number in range(5):  # PyData's theme puts these into a drop-down list
        course.page(f"more/{number}", f"# Another `<blink>` {number}")
    course.page("tags", "# A `<blink>` & more\n\n## An inner `<blink>`")
    course.chapter("tags/notebook", markdown("# A `<blink>` in a notebook"))
    course.page("last", "# Last")
    course.build("-W")
    for page in ("index", "tags", "tags/notebook", "last", "search"):
        assert not BeautifulSoup(course.html(page), "html.parser").blink, page
    assert set(course.texts("tags", "h1")) == {"A <blink> & more"}
    assert "&amp;lt;" not in course.html("tags")


def test_authors_template_that_escapes_the_title_shows_it_once_escaped(tmp_path: Path) -> None:
    course = Course(tmp_path)
    course.configure("html_theme = 'sphinx_book_theme'\ntemplates_path = ['_templates']", run=False)
    course.write("_templates/page.html", "{{ pagetitle|e }}, {{ pagetitle }}")
    course.page("index", "# Q&A on `<b>`")
    course.build("-W")
    assert course.html("index") == "Q&amp;A on &lt;b&gt;, Q&amp;A on &lt;b&gt;"


def test_fence_without_a_language_has_no_error_colours_and_python_keeps_its_own(tmp_path: Path) -> None:
    course = Course(tmp_path)
    course.configure(run=False)
    fences = f"{DRAWING}\n\n```\nimport math\n```"
    course.toc("lesson", text=f"\n{fences}\n\n{marker(1)}")
    course.chapter("lesson", markdown("# Lesson"), markdown(fences))
    course.saved("01-rows", markdown("# Rows"), markdown(DRAWING))
    course.build("-W")
    for page in ("index", "lesson"):
        assert course.texts(page, ".err") == []
    assert course.texts("index", ".kn") == ["import"]
