"""The PDF says everything that the page says, in readable type. On the page, a table's numbers stand apart."""

from __future__ import annotations

import re
import unicodedata
from collections import Counter

import pytest

pytest.importorskip("pypdf", reason="the extra `publish` is not installed")

from bookmaker import displayed, markdown, ran
from bookstitch.adoption.course import adopt
from bookstitch.publishing import pdf
from coursemaker import Course
from pypdf import PdfReader
from stepping import chromium, page_without_errors
from test_course import expect, served

from durable import notebook

pytestmark = [pytest.mark.browser, pytest.mark.slow]

LESSONS = ("week1/frames", "week1/formulas", "week2/tabs", "week2/sizes")
TEXT_POINTS = 12.5 * 0.75
GREEN = [0, 1, 0]
RED = [1, 0, 0]
ADDRESS = "https://example.org/data?query=" + "station%3DA1%26" * 12
SUM = " + ".join(f"a_{{{power}}} x^{{{power}}}" for power in range(19))
TWO_NUMBERS = "<tr><td>0.357380</td><td>-1.208319</td></tr>"


def columns(word, count):
    return [f"{word}_number_{number}_" for number in range(count)]


def html_table(cells, attributes=""):
    return f"<table {attributes}><tr>{''.join(f'<td>{cell}</td>' for cell in cells)}</tr></table>"


def markdown_table(word, indent=""):
    return "\n".join(f"{indent}|{'|'.join(row)}|" for row in (columns(word, 9), "-" * 9, "1" * 9))


def output(html):
    return ran("show()", displayed({"text/html": html}))


def shaded(colour):
    """Authors give such tables one id, with `set_uuid`, to keep their diffs small."""
    table = '<table id="T_scores"><tr><td id="T_scores_row0_col0">7</td></tr></table>'
    return output(f'<style type="text/css">#T_scores_row0_col0 {{ background-color: {colour}; }}</style>{table}')


def scrolling(word):
    rows = "".join(f"<tr><td>{cell}</td></tr>" for cell in columns(word, 60))
    return output(
        f'<style>#T_{word} {{ display: block; max-height: 99px; overflow: auto; }}</style><table id="T_{word}">{rows}</table>'
    )


def tabs(text_by_label):
    items = "".join(f":::{{tab-item}} {label}\n{text}\n:::\n" for label, text in text_by_label.items())
    return markdown(f"::::{{tab-set}}\n{items}::::")


def write_lessons(course):
    course.chapter(
        "week1/frames",
        markdown("# Frames"),
        output(html_table(columns("frame", 10), 'class="dataframe"')),
        output(html_table(columns("vast", 40), 'border="1"')),
        markdown(f":::{{note}}\n{markdown_table('noted')}\n:::\n\n- One\n  - Two\n\n{markdown_table('listed', '    ')}"),
        markdown(html_table(columns("raw", 12), 'id="wide"')),
        markdown(f"::::{{grid}} 1 1 2 2\n:::{{grid-item-card}}\n{markdown_table('carded')}\n:::\n::::"),
        shaded("#00ff00"),
        scrolling("row"),
        output('<style>#more { display: none; }</style><div id="more">revealed</div>'),
        output('<iframe src="map.html?zoom=2" width="1200" height="300"></iframe>'),
        markdown('<object data="legend.html" height="60"></object> <iframe src=""></iframe> <iframe src="./"></iframe>'),
        tabs({"Linux": "almond", "Windows": "birch"}),
    )
    course.write("week1/map.html", '<p style="margin: 250px 0 0 1050px">eastcoast')
    course.write("week1/legend.html", "contours")
    course.chapter(
        "week1/formulas",
        markdown(f"# Formulas\n\n$${SUM} + 1001$$\n\n$${SUM} + 1002 \\tag{{1003}}$$\n\n$$\n{SUM} + 1004\n$$ (numbered)"),
        ran("expand()", displayed({"text/latex": f"$\\displaystyle {SUM} + 1005$"})),
        markdown(f"Inline, $\\left({SUM} + 1006\\right)$ cannot wrap."),
        markdown(f"But ${SUM} + 1007$ can, and $f$, $V$ and $\\sqrt{{x}}$ are short."),
    )
    course.chapter(
        "week2/tabs",
        markdown("# Tabs"),
        tabs({"Exercise": "cedar", "Table": markdown_table("tabbed"), "Solution": "damson", "Show answer 2": "elder"}),
        tabs({"Hint": ":class-content: only-on-screen\nunprinted", "Solution 3": "juniper"}),
        tabs({"Reveal": ":class-label: solution\nkauri", "Exact solution": ":selected:\nfir", "Resolution": "ginkgo"}),
        output(notebook.tabs({"Ada <1>": notebook.table([{"tree": "hazel"}]), "Answer": notebook.table([{"tree": "ivy"}])}).html),
        shaded("#ff0000"),
    )
    course.chapter(
        "week2/sizes",
        markdown("# Sizes\n\nordinary"),
        markdown(html_table(["stretched", "1"], 'style="width: 100%"')),
        markdown(html_table(["measured", "end"], 'style="width: 1200px"')),
        markdown(f"| Data | Source |\n|---|---|\n| linked | <{ADDRESS}> |"),
        markdown(f'<div style="width: 99px">{html_table(["boxed", *columns("box", 3)])}</div>'),
        output(html_table(["percentage"], 'style="min-width: 110%"')),
        markdown(html_table(["crowded", *range(100, 118)])),
        output('<table id="board"><tr><td style="width: 8px; height: 8px"></td></tr></table>'),
        output(f'<table id="output">{TWO_NUMBERS}</table>'),
        markdown(f'<table id="prose">{TWO_NUMBERS}</table>\n\n<table id="classed" class="results">{TWO_NUMBERS}</table>'),
        markdown(f'<table id="attribute" cellpadding="2">{TWO_NUMBERS}</table>'),
        markdown(f'<style>.tight td {{ padding: 2px; }}</style><table id="styled" class="tight">{TWO_NUMBERS}</table>'),
    )


@pytest.fixture(scope="module")
def course(tmp_path_factory):
    new_course = Course(tmp_path_factory.mktemp("tides"))
    new_course.page("README", "# Tides")
    write_lessons(new_course)
    new_course.page("narrow", f"# Narrow\n\n<style>@page {{ margin: 50mm; }}</style>\n\n{markdown_table('narrow')}")
    new_course.page("broad", f"# Broad\n\n<style>@page {{ size: A3 landscape; }}</style>\n\nordinary\n\n{markdown_table('broad')}")
    adopt(new_course.root, run=False)
    handouts = {"sheet.pdf": list(LESSONS), "narrow.pdf": ["narrow"], "broad.pdf": ["broad"]}
    new_course.append("conf.py", f"extensions += ['sphinx_design']\nbookstitch_handouts = {handouts}")
    new_course.build("-W")
    # The styles of those two pages would reach every sheet of the whole book.
    pages = [pdf.Page(name, name, "", 1) for name in LESSONS]
    site = new_course.root / "_build/html"
    (site / "book.pdf").write_bytes(pdf.print_pages(site, pdf.Cover("Tides", "", ""), pages))
    return new_course


def sheets_of(course, file_name, page_name):
    """Return the sheets on which a page is printed."""
    reader = PdfReader(course.root / "_build/html" / file_name)
    number_by_anchor = pdf.page_numbers((course.root / "_build/html" / file_name).read_bytes())
    first_number = number_by_anchor[pdf.anchor(page_name)]
    later_numbers = [number for anchor, number in number_by_anchor.items() if anchor.endswith("--") and number > first_number]
    return reader.pages[first_number - 1 : min(later_numbers, default=len(reader.pages) + 1) - 1]


def printed_text(course, file_name, page_name):
    """Return the text without its spaces, since a word may wrap."""
    text = "".join(sheet.extract_text() for sheet in sheets_of(course, file_name, page_name))
    return "".join(unicodedata.normalize("NFKC", text).split())  # "fi" is printed as one glyph


def missing_words(course, file_name, page_name):
    article = course.body(page_name)
    for element in article.select(f"{pdf.SCREEN_ONLY}, style, .math"):
        element.extract()
    word_counts = Counter(re.findall(r"\w+", article.get_text(" ")))
    assert word_counts
    text = printed_text(course, file_name, page_name)
    return {word for word, count in word_counts.items() if text.count(word) < count}


@pytest.mark.parametrize("lesson", LESSONS)
def test_pdf_has_every_word_of_each_page(course, lesson):
    assert missing_words(course, "book.pdf", lesson) == set()


def test_handout_has_every_word_and_only_the_solutions_at_its_back(course):
    moved_words = {word for lesson in LESSONS for word in missing_words(course, "sheet.pdf", lesson)}
    solutions = {"damson", "elder", "ivy", "juniper", "kauri"}
    assert moved_words - {"Answer", "Reveal", "Show", "answer", "tree", "2", "3"} == solutions
    back_matter = printed_text(course, "sheet.pdf", pdf.SOLUTIONS)
    assert {word for word in solutions if word in back_matter} == solutions
    assert "Showanswer2" in back_matter


def test_table_fits_between_the_books_own_margins(course):
    assert missing_words(course, "narrow.pdf", "narrow") == set()


def test_pdf_has_the_end_of_each_long_formula(course):
    assert set(re.findall(r"100\d", printed_text(course, "book.pdf", "week1/formulas"))) == set(map(str, range(1001, 1008)))


def test_pdf_has_a_lessons_frames_and_lists_no_folder(course):
    text = printed_text(course, "book.pdf", "week1/frames")
    assert "eastcoast" in text
    assert "contours" in text
    assert "Indexof" not in text


@pytest.mark.parametrize(("lesson", "colour"), [("week1/frames", GREEN), ("week2/tabs", RED)])
def test_styled_table_has_its_own_lessons_colour(course, lesson, colour):
    operations = [operation for sheet in sheets_of(course, "book.pdf", lesson) for operation in sheet.get_contents().operations]
    fills = [list(map(float, numbers)) for numbers, operator in operations if operator == b"rg"]
    assert [candidate for candidate in (GREEN, RED) if candidate in fills] == [colour]


def type_sizes(course, file_name, page_name):
    points_by_word = {}

    def note_size(text, matrix, text_matrix, _font, size):
        points_by_word.update(dict.fromkeys(text.split(), abs(size * matrix[0] * text_matrix[0])))

    for sheet in sheets_of(course, file_name, page_name):
        sheet.extract_text(visitor_text=note_size)
    return points_by_word


@pytest.mark.parametrize("word", ["ordinary", "stretched", "measured", "linked", "boxed", "percentage", "crowded"])
def test_table_that_can_fit_keeps_the_size_of_its_type(course, word):
    assert type_sizes(course, "book.pdf", "week2/sizes")[word] == pytest.approx(TEXT_POINTS, abs=0.1)


def test_table_that_fits_the_books_own_paper_keeps_its_size(course):
    assert type_sizes(course, "broad.pdf", "broad")["broad_number_8_"] == pytest.approx(TEXT_POINTS, abs=0.1)


@pytest.fixture(scope="module")
def page(course):
    with chromium() as browser, served(course.root / "_build/html") as home, page_without_errors(browser, base_url=home) as tab:
        yield tab


@pytest.mark.parametrize(
    ("table_id", "padding"),
    [("output", "9.6px"), ("prose", "9.6px"), ("classed", "9.6px"), ("attribute", "2px"), ("styled", "2px"), ("board", "1px")],
)
def test_numbers_stand_apart_unless_the_author_says_otherwise(page, table_id, padding):
    page.goto("week2/sizes.html")
    expect(page.locator(f"#{table_id} td").first).to_have_css("padding-right", padding)


def test_table_in_prose_scrolls_once_the_column_is_too_narrow(page):
    page.set_viewport_size({"width": 1280, "height": 800})
    page.goto("week1/frames.html")
    expect(page.locator("#wide")).to_have_css("overflow-x", "auto")
    page.goto("week2/sizes.html")
    expect(page.locator("#prose")).to_have_css("display", "table")
    page.set_viewport_size({"width": 200, "height": 800})
    expect(page.locator("#prose")).to_have_css("overflow-x", "auto")
    expect(page.locator("#prose")).to_have_attribute("tabindex", "0")
    page.set_viewport_size({"width": 1280, "height": 800})
    expect(page.locator("#prose")).to_have_css("display", "table")


def test_inline_formula_wraps_on_a_phone_and_scrolls_only_if_it_cannot(page):
    page.set_viewport_size({"width": 390, "height": 800})
    page.goto("week1/formulas.html")
    formulas = page.locator("article p > span.math")
    expect(formulas.locator("mjx-math")).to_have_count(5)
    assert formulas.evaluate_all("spans => spans.map(span => span.scrollWidth > span.clientWidth)") == [True, *[False] * 4]
    expect(formulas.first).to_have_css("overflow-x", "auto")
