"""A PDF has the book's charts and its index, and gives a chapter no number of its own."""

from __future__ import annotations

import re

import pytest

pytest.importorskip("pypdf", reason="the extra `publish` is not installed")
pytest.importorskip("plotly", reason="the package plotly is not installed")

from bookmaker import displayed, markdown, marker, ran
from bookstitch.publishing import pdf
from bookstitch.sphinx_engine import commands
from bookstitch.stitching.outputs import PLOTLY
from pypdf import PdfReader
from sphinxbook import new_project

needs_chromium = pytest.mark.skipif(not pdf.chromium(), reason="there is no Chromium (Debian: apt-get install chromium)")
pytestmark = [pytest.mark.browser, pytest.mark.slow, needs_chromium]

PINK = (200, 20, 140)
BARS = displayed({PLOTLY: {"data": [{"type": "bar", "y": [1, 2], "marker": {"color": f"rgb{PINK}"}}]}})
DRAW = f"""chart.innerHTML = '<svg class="marks" width="300" height="500" style="background: rgb{PINK}"></svg>'"""


def altair(script):
    """Return an output with Altair's markup. Altair's own script comes from another host."""
    html = (
        f'<div id="altair-viz-1"></div><script>{{ const chart = document.currentScript.previousElementSibling; {script} }}</script>'
    )
    return displayed({"text/html": html})


def sheets_of(project, file_name):
    return PdfReader(project.root / "_build/html" / file_name).pages


def text_of(sheet):
    return " ".join(sheet.extract_text().split())


@pytest.fixture(scope="module")
def textbook(tmp_path_factory):
    project = new_project(tmp_path_factory.mktemp("textbook"))
    project.page("index", "# Book\n\n```{toctree}\nroots\ncharts\ngenindex\nnotes\n```\n")
    entries = "```{index} bisection\n```\n\n```{index} pair: Newton; method\n```\n\n```{index} see: zero; root\n```\n\n"
    project.page("roots", f"# Roots\n\n{entries}A {{index}}`root`, and another {{index}}`root`.")
    project.page("charts", f"# Charts\n\n```{{glossary}}\nroot\n  A zero.\n```\n\n{marker(1)}")
    project.page("notes", "# Notes\n\nThe last {index}`root`.")
    cells = [
        ran("#| caption: Shown.\nchart", BARS),
        ran("#| caption: Folded.\nchart", BARS, tags=("hide-output",)),
        ran("#| caption: Late.\nchart", altair(f"setTimeout(() => {{ {DRAW} }}, 1500)")),
    ]
    project.saved("01-a", markdown("# A"), *cells)
    project.configure(pdf="book.pdf", handouts={"notes.pdf": ["genindex", "notes"]})
    project.append("conf.py", "html_theme = 'sphinx_book_theme'")
    project.built()
    return project


@pytest.mark.parametrize("caption", ["Shown.", "Folded.", "Late."])
def test_chart_is_on_the_sheet_of_its_caption(textbook, caption):
    [sheet] = [sheet for sheet in sheets_of(textbook, "book.pdf") if caption in text_of(sheet)]
    pictures = [picture.image.convert("RGB") for picture in sheet.images]
    assert len(pictures) == text_of(sheet).count("Fig. ")
    assert all(PINK in {colour for _, colour in picture.getcolors(1 << 24)} for picture in pictures)


@pytest.mark.parametrize(
    ("script", "warning"),
    [
        ("chart.textContent = 'Error loading script'", "the PDF lacks a chart: Error loading script"),
        (f"fetch('lost.csv').catch(() => {{ {DRAW} }})", r"a chart in the PDF may lack \S*/lost\.csv"),
    ],
    ids=["script", "data"],
)
def test_every_build_warns_of_a_chart_that_has_failed(tmp_path, capsys, script, warning):
    project = new_project(tmp_path)
    project.saved("01-a", markdown("# A"), ran("chart", altair(script)))
    project.configure(pdf="book.pdf")
    for _ in range(2):
        assert commands.build(project.root, strict=True) != 0
        assert re.search(warning, capsys.readouterr().err)


def test_index_has_each_page_number_once_and_in_order(textbook):
    *_, index, notes = sheets = sheets_of(textbook, "book.pdf")
    assert "The last root" in text_of(notes)
    entries = f"bisection, 4 method Newton, 4 Newton method, 4 root, 4, 5, {len(sheets)} zero see root"
    assert entries in text_of(index).replace(" ,", ",")


def test_split_index_is_printed_whole(tmp_path):
    project = new_project(tmp_path)
    project.page("index", "# Book\n\nA {index}`root`.\n\n```{toctree}\ngenindex\n```\n")
    project.configure(pdf="book.pdf")
    project.append("conf.py", "html_split_index = True")
    project.built()
    assert "root, 3" in text_of(sheets_of(project, "book.pdf")[-1]).replace(" ,", ",")


def test_index_of_a_handout_has_only_the_terms_of_its_pages(textbook):
    index = text_of(sheets_of(textbook, "notes.pdf")[2])
    assert "Index R Z root, 4 zero" in index.replace(" ,", ",")


def test_handout_of_an_unnumbered_book_has_no_chapter_numbers(textbook):
    assert not re.search(r"\d\. Notes", " ".join(map(text_of, sheets_of(textbook, "notes.pdf"))))
