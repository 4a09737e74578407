"""A notebook loses nothing that Jupyter shows, whether it is a chapter or a demo."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest
from bookmaker import code, displayed, markdown, marker, printed, ran
from coursemaker import Course, configure_as_init

pytestmark = pytest.mark.slow


def with_metadata(cell: dict[str, Any], **metadata: Any) -> dict[str, Any]:
    return {**cell, "metadata": metadata}


EXAMPLES = {  # the cells, a selector, and the texts that it finds
    "equals": (["So\n$$a\n=\n- b$$\nholds."], "div.math, li, h2", [r"\[a = - b\]"]),
    "divided": (["*So*\n$$a$$\n*holds*"], "p + div.math + p", ["holds"]),
    "tail": (["\\begin{align*}a\\end{align*} *and*\n\n\\begin{align*}b\\end{align*}"], "em", ["and"]),
    "environment": ([r"So \begin{cases}a_1*b_1*\end{cases}"], "div.math", [r"\[\begin{cases}a_1*b_1*\end{cases}\]"]),
    "wrapped": ([r"So $$\begin{align}x\\y\end{align}$$"], "div.math", [r"\begin{align}x\\y\end{align}"]),
    "numbers": (
        ["$$\na\n=\n$$ (a)\n\nSo\n$$c$$ (a remark)\n\n$$b$$ (b)\nby {eq}`b`."],
        ".eqno, p > a.internal:not(.download)",
        ["(1)", "(2)", "(2)"],
    ),
    "tagged": ([r"$$a\\b \tag{3}$$"], "div.math", [r"\begin{align*}a\\b \tag{3}\end{align*}"]),
    "commented": ([r"$$a\\b % note$$"], "div.math", [r"\[\begin{split}a\\b % note \end{split}\]"]),
    "norm": (["Name | Sign\n-|-\nnorm | $\\|v\\|$"], "td", ["norm", r"\(\|v\|\)"]),
    "backslash": (["$$a\\\n$$"], "div.math", [r"\[a\ \]"]),
    "table": (["Event | Odds\n-|-\n$P(A|B)$ | half\n$5 | $6"], "td", [r"\(P(A|B)\)", "half", "$5", "$6"]),
    "price": ([r"*\\$40 or \\$50*"], "em", ["$40 or $50"]),
    "alert": (["</div></div>\n\n<div class='alert'>Mind $a<b$", "Outside."], ".alert .math:first-child, .alert p", [r"\(a<b\)"]),
    "unclosed": (
        ["## A <div>b", "- <div>b\n- c", "> <div>a\n\n</div>", "<div>a | b\n-|-\nc | <div>d", "*Still in the page.*"],
        "section em",
        ["Still in the page."],
    ),
    "spoiler": (["<details>", ran("42"), "</details>", "Outside."], "details", ["42"]),
    "written": ([ran("m", displayed({"text/markdown": "So\n$$a\n=\nb$$"}))], "div.math", [r"\[a = b\]"]),
    "knitted": (["```{r}\nmean(x)\n```\n```{r a, echo=F}\nsd(x)\n```\n```{.r}\nx\n```"], ".highlight-r", ["mean(x)", "sd(x)", "x"]),
    "callout": (['::: {.callout-tip title="A *b*"}\nSo $x$.\n:::'], ".tip p", ["A b", r"So \(x\)."]),
    "headed": (
        ["::: callout-warning\n## Acid\nPour.\n:::\n::: {.callout-warning}\nStir.\n:::"],
        ".warning p",
        ["Acid", "Pour.", "Warning", "Stir."],
    ),
    "nested": (["::: {.callout-note collapse=true}\n::: {.x}\nIn.\n:::\nTail.\n:::\nOut."], "details", ["Note In. Tail."]),
    "hidden": (["::: {.content-hidden}\n*no*\n:::\n::: {.content-hidden when-format=pdf}\n*yes*\n:::"], "em", ["yes"]),
    "spanning": (["::: {.content-hidden}", ran("1"), "*no*\n:::\n*yes*", ran("2")], "em, pre", ["yes", "2"]),
    "solution": (["::: {.callout-tip collapse=true}", ran("1"), ":::", ran("2")], "details pre", ["1"]),
    "hidden blocks": (["::: {.content-hidden}\n::: a\n:::{note}\n:::{tip}\n:::\n:::\n:::\n*no*\n:::\n*yes*"], "em", ["yes"]),
    "removed opening": (
        [with_metadata(markdown("*no*\n::: {.hidden}"), tags=["remove-cell"]), "*no*\n:::\n*yes*"],
        "em",
        ["yes"],
    ),
    "labelled": (["::: {#exr-a}\n*a*\n:::\n::: {.panel-tabset}\n*b*\n:::\n::: {#exr-a}\n*c*\n:::"], "em", ["a", "b", "c"]),
    "macros": (["::: {.hidden}\n$$\\def\\R{R}$$\n:::"], "div.math", [r"\[\def\R{R}\]"]),
    "titled": ([":::tip *Rest*\n*now*\n:::"], "em", ["Rest", "now"]),
    "mistyped": (["$$\na\n$$\n\n:::{nite} *Title*\n*Body*\n:::\n```{grph}\na --> b\n```"], "em, pre", ["Title", "Body", "a --> b"]),
    "spaces": (['##\xa0Heat\n\n<img src="\nhttps://example.org/a.png">\n\n#tag'], "h2", ["Heat"]),
    "pasted": (["![a](data:image/svg+xml;base64,PHN2Zy8+)"], "img", [""]),
    "role": (["*{kdb}`Tab`*"], "em", ["{kdb}Tab"]),
    "empty": ([ran(" ", printed("86400")), code("")], ".cell", ["86400"]),
    "form": (
        [with_metadata(ran('#@title ## A <b> {run: "auto"}\n#@markdown Try *first*\n1'), cellView="form")],
        "details:not([open]) .collapsed, details + div em",
        ["A <b>", "first"],
    ),
    "collapsed": ([with_metadata(ran("1"), jupyter={"source_hidden": True}), ran("#@title Open\n2")], "details pre", ["1"]),
    "removed": ([with_metadata(ran("1"), jupyter={"source_hidden": True}, tags=["remove-cell"]), ran("2")], "pre", ["2"]),
    "lexer": ([ran("import os")], ".kn", ["import"]),
    "raw": ([markdown("a <b>") | {"cell_type": "raw"}], "pre", ["a <b>"]),
    "frame": (
        [ran("m", displayed({"text/html": '<iframe srcdoc="&lt;a href=&quot;x&quot;&gt;">map</iframe>'}))],
        "iframe",
        ["map"],
    ),
    "cells": (
        [
            "*[a](#scrollTo=Qx_-1&line=1) <a href='#scrollTo=Qx_-1'>b</a> [c](#cell-id=own) [Last](#scrollTo=stale)*",
            with_metadata(markdown("First"), id="Qx_-1"),
            ran("second") | {"id": "own"},
            "## Last",
        ],
        "em a",
        ["a", "b", "c", "Last"],
    ),
    "style": (
        [ran("s", displayed({"text/html": "<style>h1 {}</style>"}))],
        "style",
        ["@scope (.cell_output, .bookstitch) {h1 {}}"],
    ),
}


@pytest.fixture(scope="module", params=["chapter", "demo", "init"])
def built(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> tuple[Course, str]:
    """A book with a page for each example, and what its build printed."""
    course = Course(tmp_path_factory.mktemp("prose"))
    is_demo = request.param == "demo"
    course.configure("myst_enable_extensions = ['colon_fence']", chapters=not is_demo, raw_cells=True)
    metadata = {"bookstitch": {"saved": True}, "language_info": {"name": "python", "pygments_lexer": "ipython2"}}
    examples = {name: (cells, metadata) for name, (cells, _, _) in EXAMPLES.items()}
    examples["run"] = ([ran("", printed("expected")), ran("print('new')", printed("old"))], {})
    for number, (name, (sources, own_metadata)) in enumerate(examples.items()):
        cells = [markdown(source) if isinstance(source, str) else source for source in ["# Lesson", *sources]]
        course.chapter(f"demos/{number}-{name}" if is_demo else name, *cells, **own_metadata)
        if is_demo:
            course.page(name, f"# Page\n\n{marker(number)}")
    if request.param == "init":
        course.page("index", "# Course")
        configure_as_init(course, *examples)
    else:
        course.toc(*examples)
    return course, course.build().text


@pytest.mark.parametrize("name", EXAMPLES)
def test_page_shows_what_jupyter_shows(built: tuple[Course, str], name: str) -> None:
    course, _ = built
    _, selector, texts = EXAMPLES[name]
    assert [" ".join(text.split()) for text in course.texts(name, selector)] == texts


def test_links_lead_to_their_cells(built: tuple[Course, str]) -> None:
    course, _ = built
    body = course.body("cells")
    targets = [body.find(id=link["href"].removeprefix("#")) for link in body.select("em a")]
    assert [target.find_next(string=re.compile(r"\w")) for target in targets] == ["First", "First", "second", "Last"]


def test_run_keeps_the_output_of_an_empty_cell(built: tuple[Course, str]) -> None:
    course, _ = built
    assert course.outputs("run") == ["expected", "new"]


def test_only_mistyped_names_warn_and_at_their_own_lines(built: tuple[Course, str]) -> None:
    _, report = built
    places = re.findall(r"(\w+)\.ipynb(?:: cell 2, line |:2000)(\d): WARNING", report)
    assert sorted(places) == [("mistyped", "5"), ("mistyped", "8"), ("role", "1")]
    assert report.count("WARNING") == len(places)


def test_build_names_the_block_that_it_leaves_out(built: tuple[Course, str]) -> None:
    _, report = built
    assert re.search(r"hidden.ipynb: cell 2.*left out the block \{.content-hidden\}", report)


@pytest.mark.parametrize("built", ["chapter", "demo"], indirect=True)
def test_mathjax_is_not_kept_from_the_page_in_a_book_without_dollarmath(built: tuple[Course, str]) -> None:
    course, _ = built
    assert course.body("equals").select(".mathjax_ignore .math") == []


EQUATION = "\\begin{equation}a\\end{equation}"
NUMBERED = [  # each has one equation inside a paragraph, a table or a heading
    f"So\n{EQUATION}\nholds.",
    f"<b>So</b>\n{EQUATION}",
    f"*So\n{EQUATION}*",
    f"- So\n  {EQUATION}",
    f"a | b\n-|-\n{EQUATION} | c",
    f"## {EQUATION}",
]


@pytest.mark.parametrize("is_demo", [False, True])
def test_numfig_numbers_an_equation_inside_other_text(tmp_path: Path, is_demo: bool) -> None:
    course = Course(tmp_path)
    course.configure("numfig = True\nmyst_enable_extensions = ['amsmath', 'dollarmath']", chapters=not is_demo)
    cells = map(markdown, ["# Lesson", *NUMBERED])
    course.chapter("demos/1-lesson" if is_demo else "lesson", *cells, bookstitch={"saved": True})
    if is_demo:
        course.page("lesson", f"# Page\n\n{marker(1)}")
    course.toc("lesson")
    course.build("-W")
    assert course.texts("lesson", ".eqno") == ["(1)", "(2)", "(3)", "(4)", "(5)", "(6)"]
