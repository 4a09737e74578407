"""A Quarto project gives its cells defaults, and the build names the options that it does not support."""

from __future__ import annotations

import pytest
from bookmaker import code, markdown, printed, ran
from bookstitch.notebooks.discovery import load
from bookstitch.problems import BookError
from coursemaker import Course
from sitefiles import files_with
from test_privacy import SECRET


@pytest.fixture
def course(tmp_path):
    new_course = Course(tmp_path / "book")
    new_course.configure(run=False)
    new_course.toc("**")
    return new_course


def tags_in(course, name):
    return [cell["metadata"].get("tags") for cell in load(course.root / f"{name}.ipynb")["cells"] if cell["cell_type"] == "code"]


def test_a_cell_outranks_its_page_which_outranks_its_folder_and_then_its_project(course):
    course.write("_quarto.yml", "execute: {echo: false, eval: false, warning: false}\nformat: {html: {code-fold: true}}")
    course.write("part/_metadata.yml", "execute: {eval: true}")
    course.chapter("part/lab", markdown("---\ntitle: Lab\ncode-fold: show\n---"), code("x"), code("#| echo: fenced\nx"))
    assert tags_in(course, "part/lab") == [["remove-input", "remove-stderr"], ["remove-stderr"]]


def test_a_project_above_the_book_gives_no_defaults(course):
    course.write("../_quarto.yml", "execute: {echo: false}")
    course.chapter("lab", code("x"))
    assert tags_in(course, "lab") == [None]


def test_a_project_that_cannot_be_read_is_refused_since_it_may_hide_code(course):
    course.write("_quarto.yml", "execute: {echo: false")
    course.chapter("lab", code("x"))
    with pytest.raises(BookError, match=r"_quarto\.yml: cannot be read"):
        tags_in(course, "lab")


def test_further_options_stay_in_the_source_that_names_a_stored_result(course):
    source = "#| fig-width: 4\n#| layout-ncol: 2\nx"
    course.write("_quarto.yml", "")
    course.chapter("lab", code(source))
    assert load(course.root / "lab.ipynb")["cells"][0]["source"] == source


@pytest.mark.slow
def test_an_edit_of_the_project_takes_hidden_code_out_of_the_site(course):
    course.write("_quarto.yml", "execute: {echo: true}")
    course.chapter("lab", markdown("# Lab"), code(f"{SECRET} = 1"))
    course.build()
    assert files_with(course.root, SECRET)
    course.write("_quarto.yml", "execute: {echo: false}")
    course.build()
    assert files_with(course.root, SECRET) == []


@pytest.mark.slow
@pytest.mark.parametrize(("file_name", "comments"), [("_quarto.yml", "#| export"), ("other.yml", "#| fig-width: 4\n#| export")])
def test_an_unsupported_option_is_named_once_in_a_quarto_book_and_is_a_comment_elsewhere(course, file_name, comments):
    course.write(file_name, "")
    course.chapter("lab", markdown("# Lab"), *[code("#| fig-width: 4\n#| export\nx")] * 2, code("#| echo: [1, 2]\ny"))
    said = course.build("-W").text
    assert course.texts("lab", ".cell_input") == [f"{comments}\nx", f"{comments}\nx", "y"]
    assert said.count("`fig-width` is not supported") == (file_name == "_quarto.yml")
    assert "cell 4" in next(line for line in said.splitlines() if "`echo: " in line)


@pytest.mark.slow
def test_a_cell_magic_may_follow_the_options(course):
    course.configure()
    course.write("_quarto.yml", "")
    course.chapter("lab", markdown("# Lab"), code("#| cache: true\n%%capture\nx = 42"), code("x"))
    course.build("-W")
    assert course.outputs("lab") == ["42"]


@pytest.mark.slow
def test_printed_markdown_a_summary_and_a_dotted_caption_are_shown(course):
    folded = ran("#| code-fold: true\n#| code-summary: How\n#| fig.cap: Dotted.\nx", printed("1"))
    course.chapter("lab", markdown("# Lab"), ran("#| output: asis\nx", printed("A **bold** claim")), folded)
    course.build("-W")
    assert course.texts("lab", ".cell_output strong") == ["bold"]
    assert course.texts("lab", "summary .collapsed") == ["How"]
    assert course.texts("lab", ".caption-text") == ["Dotted."]
