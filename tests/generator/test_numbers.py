"""Computed tables and equations are numbered like written ones, a chapter has one number, and a plot has alt text."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest
from bookmaker import displayed, markdown, marker, ran
from bs4 import BeautifulSoup
from coursemaker import PICTURE, Course, conf_of_init
from sphinxbook import new_project, words

TABLE = displayed({"text/html": "<table><tr><td>4</td></tr></table>"})
PLOT = displayed({"image/svg+xml": PICTURE})
FORMULA = displayed({"text/latex": r"$\displaystyle e - 1$", "text/plain": "E - 1"})  # as SymPy writes it
WRITTEN = "```{table} Written.\n:name: written\n|a|\n|-|\n|1|\n```\n\n```{math}\n:label: first\na = b\n```\n\n"
TOC = """\
format: jb-book
root: index
defaults: {numbered: true}
parts:
  - chapters: [file: 00-setup, file: 01-roots]
  - chapters: [file: 02-more, file: genindex]
"""
REFERENCES = "{numref}`tbl-errors`, {numref}`tbl-again`, {numref}`fig-plot`, {eq}`eq-exact`, {eq}`eq-again`"


def demo(cell, *lines):
    return "\n".join(["```{demo} 1", f":cell: {cell}", *lines, "```\n\n"])


def built(tmp_path, text, *cells):
    """Return a page with this text, in a book whose only demo has these cells."""
    project = new_project(tmp_path)
    project.saved("01-a", markdown("# A"), *cells)
    project.page("index", f"# Page\n\n{text}")
    return BeautifulSoup(project.built(), "html.parser").select_one("div.body")


def last_paragraph(page):
    return words(str(page.select("p")[-1]))


@pytest.mark.parametrize("options", ["label: tbl-a\n#| caption: Errors.", "label: tbl-a\n#| tbl-cap: Errors.", "tbl-cap: Errors."])
def test_table_of_a_demo_counts_among_the_written_tables(tmp_path, options):
    page = built(tmp_path, WRITTEN + marker(1), ran(f"#| {options}\nframe", TABLE))
    assert words(str(page.figcaption)).startswith("Table 2 Errors.")


def test_formula_of_a_demo_counts_among_the_written_equations(tmp_path):
    page = built(tmp_path, WRITTEN + marker(1) + "See {eq}`eq-a`.", ran("#| label: eq-a\nx", FORMULA))
    assert last_paragraph(page) == "See (2)."
    assert page.select_one("#equation-eq-a .eqno").text.startswith("(2)")


def test_numbered_environment_becomes_one_that_mathjax_allows_inside_another(tmp_path):
    lines = displayed({"text/latex": r"\begin{align*}a &= b\\c &= d\end{align*}"})
    formula = built(tmp_path, marker(1), ran("#| label: eq-a\nx", lines)).select_one("#equation-eq-a")
    assert formula.select(".eqno")
    assert r"\begin{aligned}a &= b\\c &= d\end{aligned}" in formula.text


@pytest.mark.parametrize("outputs", [[FORMULA, FORMULA], [displayed(FORMULA["data"] | TABLE["data"])]], ids=["two", "none shown"])
def test_author_is_told_why_a_label_numbers_no_formula(tmp_path, outputs, capsys):
    assert not built(tmp_path, marker(1), ran("#| label: eq-a\nx", *outputs)).select(".eqno")
    assert "eq-a gets no number" in capsys.readouterr().out


def test_formula_keeps_a_tag_or_a_label_of_its_own(tmp_path):
    tagged = ran("#| label: eq-a\nx", displayed({"text/latex": r"\begin{equation}a=b\tag{7}\end{equation}"}))
    labelled = ran("#| label: eq-b\nx", displayed({"text/markdown": "$$c=d$$ (own)"}))
    page = built(tmp_path, marker(1) + "See {eq}`own`.", tagged, labelled)
    assert r"\begin{equation}a=b\tag{7}" in page.text
    assert last_paragraph(page) == "See (1)."


@pytest.mark.parametrize(("label", "caption"), [("fig-a", "Fig. 1 Plot."), ("tbl-a", "Table 1 Data.")])
def test_label_chooses_between_two_captions(tmp_path, label, caption):
    page = built(tmp_path, marker(1), ran(f"#| label: {label}\n#| fig-cap: Plot.\n#| tbl-cap: Data.\nboth()", PLOT, TABLE))
    assert words(str(page.figcaption)).startswith(caption)


def test_fig_alt_may_be_a_list(tmp_path):
    page = built(tmp_path, marker(1), ran("#| fig-alt:\n#|   - A dot.\n#|   - A disc.\nplot()", PLOT))
    assert page.img["alt"] == "A dot. A disc."


@pytest.mark.slow
def test_latex_counts_a_computed_table_among_the_tables(tmp_path):
    project = new_project(tmp_path)
    project.saved("01-a", markdown("# A"), ran("#| tbl-cap: Errors.\nframe", displayed({"text/plain": "4"})))
    project.page("index", f"# Page\n\n{marker(1)}")
    subprocess.run([sys.executable, "-m", "sphinx", "-b", "latex", ".", "_build/latex"], cwd=project.root, check=True)
    [tex] = (project.root / "_build/latex").glob("*.tex")
    assert re.findall(r"\\(?:begin|end)\{(figure|table)\}", tex.read_text("utf8")) == ["table", "table"]


def test_fig_alt_describes_a_plot_wherever_it_is_shown_unless_the_page_does(tmp_path):
    text = marker(1) + demo("a", "Again.") + demo("a", ":alt: A disc.", "Once more.")
    page = built(tmp_path, text, ran("#| label: a\n#| caption: Size.\n#| fig-alt: A dot.\nplot()", PLOT))
    assert [image["alt"] for image in page.select("figure img")] == ["A dot.", "A dot.", "A disc."]


def test_fig_alt_describes_a_chart_that_is_html(tmp_path):
    page = built(tmp_path, marker(1), ran('#| fig-alt: Two "bars".\nchart', displayed({"text/html": '<div id="chart"></div>'})))
    assert page.select_one("[role=figure]:has(> #chart)")["aria-label"] == 'Two "bars".'


def test_caption_that_serves_as_alt_text_has_no_markup(tmp_path):
    cell = ran("#| caption: The *error* $\\sqrt{x}$ of `f`, from {numref}`written`.\nplot()", PLOT)
    assert built(tmp_path, WRITTEN + marker(1), cell).figure.img["alt"] == "The error sqrt x of f, from Table 1."


@pytest.fixture(params=["sphinx", "jupyter-book"])
def textbook(request, book):
    """A course with numbered chapters and an index, and the function that builds it."""
    course = Course(book.root)
    course.page("index", f"# Course\n\n{REFERENCES}")
    course.page("00-setup", "# Setting up")
    table = ran("#| label: tbl-errors\n#| tbl-cap: Errors.\nframe", TABLE)
    plot = ran("#| label: fig-plot\n#| caption: A plot.\nplot()", PLOT)
    course.chapter("01-roots", markdown("# Roots\n\n{index}`bisection`"), table, plot, ran("#| label: eq-exact\nx", FORMULA))
    excerpts = demo("tbl-errors", ":name: tbl-again", "Again.") + demo("eq-exact", ":name: eq-again")
    course.page("02-more", "# More\n\n" + excerpts.replace("} 1", "} 01-roots.ipynb"))
    course.page("genindex", "# Index")
    course.write("_toc.yml", TOC)
    if request.param == "sphinx":
        (course.root / "_config.yml").unlink()
        course.write("conf.py", conf_of_init() + "bookstitch_run = False\n")
    else:
        book.configure(chapters=True, run=False)

    def build():
        outcome = (course if request.param == "sphinx" else book).build("-W")
        assert outcome.status == 0, outcome.text

    return course, build


@pytest.mark.slow
def test_outputs_are_numbered_by_chapter_and_references_follow_an_edit(textbook):
    course, build = textbook
    build()
    assert last_paragraph(course.body("index")) == "Table 2.1, Table 3.1, Fig. 2.1, (2.1), (3.1)"
    course.page("02-more", (course.root / "02-more.md").read_text("utf8").replace("# More\n\n", f"# More\n\n{WRITTEN}"))
    build()
    assert last_paragraph(course.body("index")) == "Table 2.1, Table 3.2, Fig. 2.1, (2.1), (3.2)"


@pytest.mark.slow
def test_menu_has_one_number_for_a_chapter_and_leads_to_the_index(textbook):
    course, build = textbook
    build()
    page = BeautifulSoup(course.html("02-more"), "html.parser")
    links = page.select(".bd-sidenav a")[-4:]
    assert [words(link.text) for link in links] == ["1. Setting up", "2. Roots", "3. More", "Index"]
    assert words(page.select_one(".right-next .prev-next-title").text) == "Index"
    assert "bisection" in course.body(links[-1]["href"].removesuffix(".html")).text
