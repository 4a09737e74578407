"""The manual's textbook builds from its examples, and a rebuild of it equals a clean build."""

from __future__ import annotations

import shutil

import pytest

pytest.importorskip("myst_nb", reason="the extra `book` is not installed")

from bookmaker import code, example, markdown
from coursemaker import Course
from manual_course import ManualCourse
from sitefiles import site_files

pytestmark = pytest.mark.slow
UNSTABLE_FILES = {"searchindex.js": b"", ".buildinfo": b""}  # they depend on the order of earlier builds


def pasted(text):
    return example("textbook", text)


@pytest.fixture
def book(tmp_path):
    book = ManualCourse(tmp_path / "book")
    book.page("README", f"# Methods\n\n{pasted('{demo}')}\n{pasted('{numref}')}\nThe mean is {{demo}}`errors#mean`.")
    roots = [code(pasted("[parameters]")), code(pasted("while abs")), markdown(pasted("{eval}")), code(pasted("label: steps"))]
    prose = [markdown(pasted(text)) for text in ("prf:theorem", "{margin}", "{index}")]
    book.chapter("roots", markdown("# Roots"), *roots, *prose)
    errors = [code(pasted(text)) for text in ("tbl-cap", "label: eq-error", "fig-alt", "label: fig-scales")]
    book.chapter("errors", markdown("# Errors"), *errors, code("#| label: mean\nfloat(open('mean.txt').read())"))
    book.write("mean.txt", "1.5")
    book.page("glossary", pasted("{glossary}"))
    book.page("genindex", "# Index")
    assert book.command("init", "--run").status == 0
    book.write("_toc.yml", pasted("numbered: true"))
    book.build("-W")
    return book


def test_examples_show_what_the_manual_says(book: Course):
    assert "The first chapter needs only 4 steps." in book.texts("README", "p")
    assert "Table 2.1 agrees with equation (2.1)." in book.texts("README", "p")
    assert "Newton needs 4 steps, and finds 1.4142." in book.texts("roots", "p")
    assert "By Theorem 1.1, the loop ends." in book.texts("roots", "p")
    assert book.texts("roots", "summary .sd-summary-text") == ["Solution to Exercise 1.1"]
    assert book.texts("errors", "#fig-scales-2 p") == ["(b) Logarithmic"]
    assert book.texts("roots", "aside.margin") == ["Heron knew this method."]
    assert book.body("errors").select_one("figure img")["alt"] == "A curve that falls ever more steeply."
    assert {"iteration", "method", "root"} <= set(book.texts("genindex", ".genindextable a"))


def test_rebuild_equals_a_clean_build_after_a_parameter_a_data_file_and_the_order_change(book: Course):
    def site():
        return site_files(book.root / "_build/html") | UNSTABLE_FILES

    def check(sentence):
        book.build("-W")
        assert sentence in book.texts("README", "p")
        rebuilt = site()
        shutil.rmtree(book.root / "_build")
        book.build("-W")
        clean = site()
        assert {name for name in rebuilt | clean if rebuilt.get(name) != clean.get(name)} == set()

    book.append("conf.py", 'bookstitch_parameters = {"tolerance": 0.1}')
    check("The first chapter needs only 2 steps.")
    book.write("mean.txt", "2.5")
    check("Table 2.1 agrees with equation (2.1).")
    assert "The mean is 2.5." in book.body("README").get_text()
    book.write("_toc.yml", pasted("numbered: true").replace("roots", "first").replace("errors", "roots").replace("first", "errors"))
    check("Table 1.1 agrees with equation (1.1).")
