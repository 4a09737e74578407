"""Notebooks and Markdown files that are pages look as they do in Jupyter and on GitHub. No kernel runs here."""

from __future__ import annotations

import json
import random
from pathlib import Path
from urllib.parse import unquote

import pytest
from bookmaker import displayed, markdown, marker, printed, ran
from bookstitch.mystmd.project import open_book
from bookstitch.names import readable_name
from bookstitch.problems import BookError
from bookstitch.prose import jupyter_markdown, outline
from coursemaker import PICTURE, Course
from markdown_it import MarkdownIt

pytestmark = pytest.mark.slow

OUTLINES = {  # the cells of prose, and the headings of the page's sections
    "licence": (["###### Free to copy\n# Waves", "### Speed"], ["h1 Waves", "h2 Speed"]),
    "many": (["# One", "## Two", "# Three", "#### Four"], ["h1 One", "h2 Two", "h2 Three", "h3 Four"]),
    "problem_set": (["Read this first.", "## Part A", "## Part B"], ["h1 Problem set", "h2 Part A", "h2 Part B"]),
    "opening": (["## Lists", "### Slices"], ["h1 Lists", "h2 Slices"]),
    "html": (["<center><h1>A &lt;b&gt; tag</h1></center>", "## Use"], ["h1 A <b> tag", "h2 Use"]),
    "centred": (["<div align=center>\n\n# Heat\n\n## Aside\n\n</div>", "## Flow"], ["h1 Heat", "h2 Flow"]),
    "tight": (["#Strings\n```\n#comment\n```", "##Methods"], ["h1 Strings", "h2 Methods"]),
    "rules": (["---\nSets\n====", "---", "---\nkey: value\n\n---"], ["h1 Sets"]),
    "tables": (["# 2.1 Rows", "# 2.2 Columns"], ["h1 Tables", "h2 2.1 Rows", "h2 2.2 Columns"]),
    "04": (["By the teacher.", "## Text", "## Sets"], ["h1 Text", "h2 Sets"]),
    "logo": (['<img src="a dot.svg">\n# Optics'], ["h1 Optics"]),
    "footnotes": (["# Bayes\nSo.[^1]\n\n[^1]: Or not.", "## Notes"], ["h1 Bayes", "h2 Notes"]),
    "lecture2": (["## Recap", "## Questions"], ["h1 Lecture 2", "h2 Recap", "h2 Questions"]),
    "lec08": (["## Lecture 8", "## Bars"], ["h1 Lecture 8", "h2 Bars"]),
    "sheet1": (["## Task 1", "## Task 2"], ["h1 Sheet 1", "h2 Task 1", "h2 Task 2"]),
    "trees": (["**Chapter 5**", "# Setup", "# Pruning"], ["h1 Trees", "h2 Setup", "h2 Pruning"]),
    "sheet": (["Free to copy.", "# On loops", "# Ranges"], ["h1 On loops", "h2 Ranges"]),
    "options": (["---\ntoc: false\n---", "# Week 2<br>**Lakes**"], ["h1 Week 2 Lakes"]),
    "front": (["---\ntitle: 'Rivers: all'\n---", "# Source", "# Mouth"], ["h1 Rivers: all", "h2 Source", "h2 Mouth"]),
    "twice": (["---\ntitle: Rivers\nauthor: Us\n---\n# Rivers", "# Mouth"], ["h1 Rivers", "h2 Mouth"]),
    "blank": ([], ["h1 Blank"]),
}
DEMO_OUTLINES = {name: example for name, example in OUTLINES.items() if name != "blank"}
LINKS = {  # as written in week1, and where each leads in the site
    "[it](../week2/q%20%26%20a.ipynb#Nested-Loops)": "../week2/q & a.html#nested-loops",
    "[it](<../week2/q & a.ipynb#mark>)": "../week2/q & a.html#mark",
    '<a href="../week2/q%20&amp;%20a.ipynb#Nested-Loops">it</a>': "../week2/q & a.html#nested-loops",
    "[it](../week2/)": "../week2/q & a.html",
    "[it](#Caf%C3%A9-Rules)": "#cafe-rules",
    '<a href="#Café-Rules">it</a>': "#cafe-rules",
    "[it](../many.html#Two)": "../many.html#two",
    "[it](#)": "#links",
    "[it](files/tool.py)": "/tool.py",
    "[it](../draft.ipynb)": "/draft.ipynb",
}
PICTURES = '![](../a%20dot.svg?raw=true) <img src="../a dot.svg"> ![](/files/../a%20dot.svg)'


@pytest.fixture(scope="module")
def course(tmp_path_factory: pytest.TempPathFactory) -> Course:
    course = Course(tmp_path_factory.mktemp("pages") / "a [course]")
    conf = "nb_execution_mode = 'off'\nexclude_patterns = ['draft.ipynb']\nsource_suffix = {'.Rmd': 'myst-nb'}"
    course.configure(conf, unlisted="download")
    for name, (sources, _) in OUTLINES.items():
        course.chapter(name, *map(markdown, sources), minor=0)
    for number, (name, (sources, _)) in enumerate(DEMO_OUTLINES.items(), 101):
        course.chapter(f"demos/{number}-{name}", *map(markdown, sources), minor=0, bookstitch={"saved": True})
        course.page(f"demo-{name}", f"# Page\n\n{marker(number)}")
    prose = "\n\n".join(["# Links", *LINKS, PICTURES, "## Café Rules", "> [!TIP]\n> Rest.", "```nonesuch\nx\n```"])
    course.chapter("week1/notebook", markdown(prose))
    course.page("week1/page", prose)
    course.saved("1-links", markdown(prose))
    course.page("week1/demo", f"# Page\n\n{marker(1)}")
    course.write("demos/tool.py", "")
    course.write("demos/a dot.svg", PICTURE)
    course.write("week1/tool.py", "")
    course.write("a dot.svg", PICTURE)
    course.write("week1/dot.svg", PICTURE)
    course.chapter("draft")
    glue = displayed({"application/papermill.record/text/plain": "1729"})
    glue["metadata"] = {"scrapbook": {"name": "taxi", "mime_prefix": "application/papermill.record/"}}
    cells = [
        markdown("# Q\n## Nested Loops <a name='mark'></a>"),
        ran("6 * 7", printed("42")),
        ran("g", glue, tags=("remove-cell",)),
    ]
    course.chapter("week2/q & a", *cells, markdown("It is {glue:text}`taxi`."))
    course.chapter("habits", markdown("```{quiz}\nIs it so?\n- [x] Yes\n- [ ] No\n\n  It is.\n```\n\n![](week1\\\\dot.svg)"))
    course.chapter("late", ran("import math"), markdown("By the teacher.\n\n(late-label)="), markdown("# Late\n{ref}`late-label`"))
    old_cells = [{"cell_type": "heading", "level": 1, "source": ["Ancient"], "metadata": {}}]
    course.write(
        "old.ipynb", json.dumps({"nbformat": 3, "nbformat_minor": 0, "metadata": {}, "worksheets": [{"cells": old_cells}]})
    )
    course.write("knitted.Rmd", "# Knitted\n\n```{python}\n1 + 1\n```\n")
    course.toc("**", text="```{demo} week2/q & a.ipynb\n:cell: 2\n```\n\nSee {glue:text}`week2/q & a.ipynb::taxi:`.")
    course.build("-W")
    return course


@pytest.mark.parametrize("name", OUTLINES)
def test_page_has_one_title_and_no_gap_in_its_headings(course: Course, name: str) -> None:
    headings = course.body(name).select("section > :is(h1, h2, h3, h4):not(.rubric)")
    assert [f"{heading.name} {heading.get_text().rstrip('¶')}" for heading in headings] == OUTLINES[name][1]


@pytest.mark.parametrize("name", DEMO_OUTLINES)
def test_demo_has_the_same_title_unless_that_is_its_files_name(course: Course, name: str) -> None:
    [title] = course.texts(f"demo-{name}", ".bookstitch-title")
    assert f"h1 {title or readable_name(name)}" == OUTLINES[name][1][0]


def test_page_begins_with_its_title_which_keeps_its_label(course: Course) -> None:
    assert course.body("late").get_text().split()[0] == "Late¶"
    assert course.texts("late", ".std-ref") == ["Late"]


@pytest.mark.parametrize("name", ["week1/notebook", "week1/page", "week1/demo"])
def test_links_and_pictures_lead_where_they_do_in_jupyter(course: Course, name: str) -> None:
    body = course.body(name)
    addresses = [unquote(link["href"]) for link in body.select("a") if link.get_text() == "it"]
    for address, ending in zip(addresses, LINKS.values(), strict=True):
        assert address.replace("#demo-1", "#links").endswith(ending)
    pictures = [course.root / "_build/html/week1" / unquote(image["src"]) for image in body.select("img")]
    assert [path.read_text() for path in pictures] == [PICTURE] * 3
    assert course.texts(name, ".tip p") == ["Tip", "Rest."]


def test_chapter_has_quizzes_glue_and_a_download(course: Course) -> None:
    assert course.body("habits").select(".quiz")
    assert "It is 1729." in course.texts("week2/q & a", "p")
    assert "See 1729." in course.texts("index", "p")
    assert course.texts("week2/q & a", ".bookstitch-links") == ["q & a.ipynb saved output"]


def test_old_formats_and_text_formats_are_chapters(course: Course) -> None:
    assert course.texts("old", "h1") == ["Ancient"]
    assert course.texts("knitted", ".cell_input") == ["1 + 1"]


def test_demo_directive_quotes_a_cell_by_path(course: Course) -> None:
    assert course.outputs("index") == ["42"]


def test_warning_names_the_cell_and_an_output_for_jupyter_alone_stops_nothing(tmp_path: Path) -> None:
    course = Course(tmp_path)
    course.configure(saved=["a.ipynb"], on_error="saved")
    course.chapter("a", ran("map", displayed({"application/geo+json": {}})), markdown("# A\n\n![it](gone.png)"))
    course.toc("a")
    assert "a.ipynb: cell 2, line 3: WARNING" in course.build().text
    assert course.outputs("a") == ["This output can be shown only in Jupyter."]


def test_check_names_a_wrong_path_and_runs_nothing(tmp_path: Path) -> None:
    course = Course(tmp_path)
    course.configure()
    course.chapter("a", ran("open('ran', 'w')"))
    course.toc("a", text="```{demo} b.ipynb\n:cell: 1\n```\n```{demo} a\n```")
    report = course.command("check").text
    assert "the book has no notebook 'b.ipynb'" in report
    assert "a.ipynb is a page of its own" in report
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize("option", ["chapters: true", "on_error: saved", "assignments: exercises"])
def test_jupyter_book_2_says_what_it_cannot_do(tmp_path: Path, option: str) -> None:
    course = Course(tmp_path)
    course.write("myst.yml", "")
    course.write("bookstitch.yml", f"bookstitch_{option}")
    with pytest.raises(BookError, match=f"{option.partition(':')[0]}.* works only in Sphinx"):
        open_book(tmp_path, dry=True)


def test_any_markdown_gets_exactly_one_title() -> None:
    pieces = ["# a", "### b", "#", "<div>", "</div>", "<h1>c</h1>", "<h2>", "<!--", '<a href="', "> # d", "- <div>", "e", "===", ""]
    generator = random.Random(0)
    parser = MarkdownIt()
    for _ in range(1000):
        text = "\n".join(generator.choices([*pieces, "", ""], k=9))
        tokens = jupyter_markdown.contain_html(parser.parse(text))
        outline.arrange(tokens, "title", "Title")
        headings = [token for token in tokens if token.type == "heading_open" and not token.level]
        levels = [token.tag for token in headings if outline.IS_ASIDE not in token.meta]
        assert levels[0] == "h1", text
        assert "h1" not in levels[1:], text
