"""A PDF is fit to print, with whichever browser the machine has. The job for laptops runs a test of this file."""

from __future__ import annotations

import re
import sys

import pytest

pytest.importorskip("pypdf", reason="the extra `publish` is not installed")

from bookmaker import code, markdown
from bookstitch.problems import BookError
from bookstitch.publishing import pdf
from bookstitch.publishing.contents import Page
from coursemaker import Course, configure_as_init
from PIL import Image
from pypdf import PdfReader

# Only on Linux is the browser on the PATH. Elsewhere, a missing browser must fail the test.
needs_chromium = pytest.mark.skipif(pdf.chromium() is None and sys.platform == "linux", reason="there is no Chromium")
pytestmark = [pytest.mark.browser, pytest.mark.slow, needs_chromium]

PLOT = "import matplotlib.pyplot as plt\nplt.figure(figsize=(4, 2))\nplt.plot([1, 3, 2]);"
SLIDER = """
from ipywidgets import interact

@interact(top=(1, 3))
def draw(top=2):
    plt.figure(figsize=(4, 2))
    plt.plot([0, top])
    plt.ylim(0, 3)
    plt.show()
"""
BLOCKS = """
:::{dropdown} Hint
Folded words.
:::

:::{prf:theorem}
:class: dropdown
Proven words.
:::

:::{exercise}
:label: task
Asking words.
:::

:::{solution} task
:class: dropdown
Answering words.
:::
"""


def sheets_of(course):
    return PdfReader(course.root / "_build/html/book.pdf").pages


def text_of(sheet):
    return " ".join(sheet.extract_text().split())


@pytest.fixture(scope="module")
def textbook(tmp_path_factory):
    course = Course(tmp_path_factory.mktemp("textbook"))
    configure_as_init(course, "means", "blocks")
    course.page("index", "# Book")
    course.page("means", "# Means\n\n## Sums\n\n### Detail\n\n$$ \\frac{1}{n} = 789 $$ (mean)\n\n## Roots of $x^2$")
    course.page("blocks", f"# Blocks\n\n## Folds\n{BLOCKS}")
    course.write("_static/paper.css", "@page { size: letter; }")
    course.append("conf.py", "extensions += ['sphinx_design', 'sphinx_proof', 'sphinx_exercise']")
    course.append("conf.py", "html_static_path = ['_static']\nhtml_css_files = ['paper.css']")
    course.append("conf.py", "html_title = 'A title that is so long that it takes four lines of the cover of the printed book'")
    course.append("conf.py", "bookstitch_pdf = 'book.pdf'")
    course.build()
    return course


def test_contents_follow_the_cover_and_list_the_sections(textbook):
    assert "Contents Means 4 Sums 4 Roots of 4 Blocks 5 Folds 5" in text_of(sheets_of(textbook)[1])  # a formula's text comes last


def test_style_sheet_chooses_the_paper(textbook):
    assert {(sheet.mediabox.width, sheet.mediabox.height) for sheet in sheets_of(textbook)} == {(612, 792)}


@pytest.mark.parametrize("words", ["Folded words", "Proven words", "Asking words", "Answering words"])
def test_folded_blocks_are_printed(textbook, words):
    assert words in text_of(sheets_of(textbook)[-1])


def test_number_of_an_equation_is_on_its_line(textbook):
    site = textbook.root / "_build/html"
    page = Page("means", "Means", "", 1)
    soup = pdf.read_page(site, page)
    with pdf.open_tab(site, pdf.html_head({page: soup}), str(pdf.article_of(soup)), "print") as tab:
        number = tab.locator(".eqno").bounding_box()
        formula = tab.locator("div.math mjx-math").bounding_box()
    assert number["y"] + number["height"] / 2 == pytest.approx(formula["y"] + formula["height"] / 2, abs=4)


def test_browser_reads_only_files_in_the_site(textbook):
    site = textbook.root / "_build/html"
    files_before = set(site.iterdir())
    addresses = []
    pdf.print_pages(site, pdf.Cover("Book", "", ""), [Page("blocks", "Blocks", "", 1)], on_load=addresses.append)
    assert [address for address in addresses if not address.startswith((site.as_uri(), "data:"))] == []
    assert set(site.iterdir()) == files_before


def test_pdf_is_printed_with_the_browser_of_this_machine(tmp_path):
    course = Course(tmp_path)
    course.configure(pdf="book.pdf")
    course.page("index", "# Book\n\nPrinted words.")
    course.build("-W")
    assert "Printed words" in text_of(sheets_of(course)[-1])


def test_next_browser_is_tried_if_one_does_not_start(monkeypatch):
    from playwright.sync_api import Error

    class OnlyEdge:
        def launch(self, channel=None, executable_path=None):
            if channel != "msedge":
                raise Error("Executable doesn't exist")
            return "Edge"

    monkeypatch.setattr(pdf, "chromium", lambda: "broken")
    assert pdf.launch(OnlyEdge()) == "Edge"


def test_without_a_browser_the_error_says_how_to_get_one():
    from playwright.sync_api import Error

    class NoBrowser:
        def launch(self, **_options):
            raise Error("Executable doesn't exist")

    with pytest.raises(BookError, match="-m playwright install chromium"):
        pdf.launch(NoBrowser())


def plot_widths(course):
    """Return the width of each plot in the page, and that of its file."""
    widths = []
    for address, style in re.findall(r'<img [^>]*src="(_images/[^"]*)"([^>]*)>', course.html("plots")):
        with Image.open(course.root / "_build/html" / address) as picture:
            shown_width = re.search(r"\d+", style)
            widths.append((int(shown_width[0]) if shown_width else picture.width, picture.width))
    return widths


def test_with_a_pdf_the_printed_plots_have_twice_the_pixels_and_the_same_size(tmp_path):
    course = Course(tmp_path)
    course.toc("plots", "sums")
    course.chapter("plots", markdown("# Plots"), code(PLOT), code(SLIDER))
    course.chapter("sums", markdown("# Sums"), code("1 + 1"))
    course.configure(run=True, widget_states=5)
    course.build()
    plain_widths = plot_widths(course)
    course.configure(run=True, widget_states=5, pdf="book.pdf")
    assert "1 of 2 notebooks executed" in course.build().text
    sharp_widths = plot_widths(course)

    assert [shown for shown, _ in sharp_widths] == pytest.approx([shown for shown, _ in plain_widths], abs=3)
    assert sorted(pixels // shown for shown, pixels in sharp_widths) == [1, 1, 2, 2, 2]  # the page has the first state twice
    assert [picture.image.width > 650 for sheet in sheets_of(course) for picture in sheet.images] == [True, True]
    assert "0 of 2 notebooks executed" in course.build().text


@pytest.mark.parametrize("asker", ["cell", "book"])
def test_sharp_plot_keeps_the_width_that_its_author_asks_for(tmp_path, asker):
    course = Course(tmp_path)
    cell = code(PLOT)
    cell["metadata"]["mystnb"] = {"image": {"width": "50%"}} if asker == "cell" else {}
    course.chapter("index", markdown("# Plots"), cell)
    course.configure("nb_render_image_options = {'width': '50%'}" if asker == "book" else "", run=True, pdf="book.pdf")
    course.build()
    assert course.body("index").select_one(".cell_output img")["style"] == "width: 50%;"
