"""A cell's outputs become subfigures, and a captioned cell has its numbers whether or not it has outputs."""

from __future__ import annotations

import pytest
from bookmaker import code, displayed, markdown, printed, ran
from coursemaker import PICTURE, Course

pytestmark = pytest.mark.slow

PLOT = displayed({"image/svg+xml": PICTURE})
TABLE = displayed({"text/html": "<table><tr><td>4</td></tr></table>"})
FORMULA = displayed({"text/latex": "$e - 1$"})
GAP = ran("### BEGIN SOLUTION\nx = 3\n### END SOLUTION")
PAIR = "#| label: fig-pair\n#| fig-cap: Secret pair.\n#| fig-subcap:\n#| - Secret *left*\n#| - Right\n#| layout-ncol: 2\nplot()"
CELLS = {
    PAIR: [printed("log"), PLOT, PLOT],
    "#| label: fig-each\n#| fig-cap: [Secret one, Two]\nplot()": [PLOT, PLOT],
    "#| label: tbl-both\n#| tbl-cap: Secret tables.\n#| tbl-subcap: true\nshow()": [TABLE, TABLE],
    "#| label: eq-e\nformula": [FORMULA],
    "#| fig-cap: Removed.\n#| output: false\nplot()": [PLOT],
    "#| label: fig-last\n#| caption: Secret end.\n#| lst-label: lst-end\n#| lst-cap: The code.\nplot()": [PLOT],
}
LABELS = ("fig-pair", "fig-pair-2", "fig-each-2", "tbl-both-2", "fig-last", "lst-end")
REFERENCES = ", ".join(f"{{numref}}`{label}`" for label in LABELS) + ", {eq}`eq-e`, {numref}`Plot %s <fig-pair-1>`"
NUMBERS = ["Fig. 1, Fig. 1 (b), Fig. 3, Table 1 (b), Fig. 4, Listing 1, (1), Plot 1 (a)"]


def built(tmp_path, *cells, references=""):
    course = Course(tmp_path)
    course.configure("numfig = True", run=False)
    course.toc("lab", text=references)
    course.chapter("lab", markdown("# Lab"), *cells)
    course.build("-W")
    return course


def cells_with_outputs():
    return [ran(source, *outputs) for source, outputs in CELLS.items()]


@pytest.fixture(scope="module")
def course(tmp_path_factory):
    return built(tmp_path_factory.mktemp("figures"), *cells_with_outputs(), references=REFERENCES)


def test_references_from_another_page_show_numbers_and_letters(course):
    assert course.texts("index", "p") == NUMBERS
    assert course.body("index").find("a", string="Fig. 1 (b)")["href"] == "lab.html#fig-pair-2"


def test_plots_are_panels_and_printed_text_stays_outside_their_figure(course):
    assert course.texts("lab", "#fig-pair .bookstitch-panel-row > div") == ["(a) Secret left", "(b) Right"]
    assert "log" not in course.texts("lab", "#fig-pair")[0]


def test_a_subcaption_describes_its_plot(course):
    assert course.body("lab").select_one("#fig-pair-2 img")["alt"] == "Secret pair. (b) Right"


def test_options_are_not_in_the_shown_code(course):
    assert "#|" not in course.body("lab").get_text()


def test_cells_that_have_not_run_keep_their_numbers_and_captions(tmp_path):
    course = built(tmp_path, *map(code, CELLS), references=REFERENCES)
    assert course.texts("index", "p") == NUMBERS
    assert course.texts("lab", "#fig-last p") == ["This cell has no output yet.", "Fig. 4 Secret end."]


def test_held_back_cells_keep_their_numbers_and_hide_their_captions(tmp_path):
    course = built(tmp_path, GAP, *cells_with_outputs(), references=REFERENCES)
    assert course.texts("index", "p") == NUMBERS
    assert "Secret" not in course.html("lab")
    assert "Secret" not in (course.root / "_build/html/searchindex.js").read_text("utf8").title()


def test_a_reference_to_a_panel_follows_the_number_of_its_figure(tmp_path):
    course = built(tmp_path, ran(PAIR, PLOT, PLOT), references="{numref}`fig-pair-2`")
    course.chapter("lab", markdown("# Lab"), ran("#| caption: New.\nplot()", PLOT), ran(PAIR, PLOT, PLOT))
    course.build("-W")
    assert course.texts("index", "p") == ["Fig. 2 (b)"]


def test_a_layout_arranges_plots_without_numbering_them(tmp_path):
    layouts = ("layout-ncol: 2", "layout-nrow: 1", 'layout: "[[40, -20, 40], [100]]"')
    page = built(tmp_path, *(ran(f"#| {layout}\nplot()", PLOT, PLOT, PLOT) for layout in layouts)).body("lab")
    assert [len(row.select("img")) for row in page.select(".bookstitch-panel-row")] == [2, 1, 3, 2, 1]
    assert page.figure is None


@pytest.mark.parametrize(("file_name", "captions"), [("_quarto.yml", ["Fig. 1"]), ("other.yml", [])])
def test_a_label_alone_numbers_a_figure_only_in_a_quarto_book(tmp_path, file_name, captions):
    (tmp_path / file_name).touch()
    course = built(tmp_path, ran("#| label: fig-a\nplot()", PLOT))
    assert course.texts("lab", ".caption-number") == captions
