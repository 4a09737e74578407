"""A build does each thing once, and a page loads only the scripts that it needs."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest
import sphinx
from bookstitch.sphinx_engine import commands
from sphinx.builders.html import StandaloneHTMLBuilder
from sphinx.environment import BuildEnvironment
from sphinx.highlighting import PygmentsBridge
from sphinxbook import Project, new_project, words

BOOK_THEME = "html_theme = 'sphinx_book_theme'"
TABLE = "```{{table}} Flows\n:name: table-{}\n|a|\n|-|\n|1|\n```\n\n"
ICON_SCRIPT = "scripts/fontawesome.js"
MATHJAX = 'data-mathjax="loader"'


def book_of(folder: Path, option_lines: str, *pages: str) -> Project:
    """Return a book with a first page, and these texts as `page-0`, `page-1` and so on."""
    book = new_project(folder)
    book.append("conf.py", f"bookstitch_workers = 1\n{option_lines}")
    book.page("index", "# Course\n\n```{toctree}\n:glob:\n:hidden:\npage-*\n```\n")
    for number, text in enumerate(pages):
        book.page(f"page-{number}", text)
    return book


def rebuilt(book: Project, page: str) -> str:
    """Return a page after a build that reads only what has changed, which a strict build does not."""
    assert commands.build(book.root, strict=False) == 0
    return book.html(page)


def note_calls(monkeypatch: pytest.MonkeyPatch, owner: type, name: str) -> list[tuple[Any, ...]]:
    """Return a list that gets the positional arguments of each call of a method."""
    calls = []
    method = getattr(owner, name)

    def noting_method(self: Any, *arguments: Any, **options: Any) -> Any:
        calls.append(arguments)
        return method(self, *arguments, **options)

    monkeypatch.setattr(owner, name, noting_method)
    return calls


def test_numrefs_to_one_page_do_not_each_load_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    references = " ".join(f"{{numref}}`table-{number}`" for number in range(20))
    lesson = "# Lesson\n\n" + "".join(map(TABLE.format, range(20)))
    book = book_of(tmp_path, "", lesson, f"# Summary\n\n{references} {{numref}}`No. %s <table-2>`")
    loads = note_calls(monkeypatch, BuildEnvironment, "get_doctree")
    assert "Table 19 Table 20 No. 3" in words(book.built("page-1"))
    assert loads.count(("page-0",)) < 5


@pytest.mark.skipif(not hasattr(os, "fork"), reason="Sphinx writes in one process here")
def test_many_pages_are_written_in_forks_and_one_edited_page_is_not(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    book = book_of(tmp_path, "bookstitch_workers = 2", *["# Lesson"] * 8)
    forked_writings = note_calls(monkeypatch, StandaloneHTMLBuilder, "_write_parallel")
    book.built()
    assert forked_writings
    forked_writings.clear()
    book.append("page-3.md", "\n\nAn edit.")
    assert "An edit." in rebuilt(book, "page-3")
    assert not forked_writings


def test_theme_does_not_draw_the_menu_again_for_the_search(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    book = book_of(tmp_path, BOOK_THEME, "# Lesson")
    drawings = note_calls(monkeypatch, StandaloneHTMLBuilder, "_get_local_toctree")
    assert '<a class="reference internal" href="page-0.html">' in book.built("search")
    assert {docname for docname, *_ in drawings}.isdisjoint(["search", "genindex"])


def test_code_blocks_with_the_same_options_share_a_formatter(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    plain_block = "```python\nx = 1\n```\n\n"
    marked_block = "```{code-block} python\n:emphasize-lines: 1\nx = 1\n```\n\n"
    book = book_of(tmp_path, "", "# Lesson\n\n" + (plain_block + marked_block) * 10)
    formatters = note_calls(monkeypatch, PygmentsBridge, "get_formatter")
    assert book.built("page-0").count('class="hll"') == 10
    assert len(formatters) < 5


def test_icon_script_is_loaded_only_while_one_of_the_authors_scripts_uses_it(tmp_path: Path) -> None:
    book = book_of(tmp_path, f"{BOOK_THEME}\nhtml_static_path = ['static']\nhtml_js_files = ['my-fontawesome.js']", "# Lesson")
    book.write("static/my-fontawesome.js", "")
    assert ICON_SCRIPT not in book.built()
    assert "my-fontawesome.js" in book.html()
    book.write("static/my-fontawesome.js", "FontAwesome.library.add(logo);")
    assert ICON_SCRIPT in rebuilt(book, "page-0")


def test_another_theme_keeps_its_icon_script(tmp_path: Path) -> None:
    assert ICON_SCRIPT in book_of(tmp_path, "html_theme = 'pydata_sphinx_theme'", "# Lesson").built()


def test_first_page_loads_no_mathjax_for_the_formulas_of_other_pages(tmp_path: Path) -> None:
    book = book_of(tmp_path, BOOK_THEME, "# Lesson\n\n{math}`x^2`")
    assert MATHJAX not in book.built()
    assert MATHJAX in book.html("page-0")


@pytest.mark.skipif(sphinx.version_info >= (8,), reason="a later Sphinx leaves MathJax out by itself, whatever the menu has")
def test_first_page_loads_mathjax_for_a_formula_in_its_menu(tmp_path: Path) -> None:
    book = book_of(tmp_path, BOOK_THEME, "# Lesson", "# Squares\n\n{math}`x^2`")
    book.built()
    book.page("page-1", "# On {math}`x^2`")
    assert MATHJAX in rebuilt(book, "index")
