"""Quarto's switches are other spellings of tags, and the code that they hide is nowhere in the site."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from bookmaker import code, markdown, marker
from bookstitch.config.settings import Settings
from bookstitch.mystmd import solutions
from bookstitch.notebooks.discovery import parse_notebook
from coursemaker import Course
from sitefiles import files_with, site_files
from test_privacy import SECRET

HIDDEN = f"#| echo: false\n{SECRET} = 6 * 7\nprint('result', {SECRET})"
THEME = """
html_theme = 'sphinx_book_theme'
html_theme_options = {'repository_url': 'https://github.com/a/b', 'launch_buttons': {'colab_url': 'https://colab.example'}}
"""
TEXT_NOTEBOOK = f"---\nkernelspec: {{name: python3, display_name: P}}\n---\n# Text\n\n```{{code-cell}}\n{HIDDEN}\n```\n"


def read_cells(*cells, **metadata):
    text = json.dumps({"cells": cells, "metadata": metadata, "nbformat": 4, "nbformat_minor": 4})
    return parse_notebook(text, Path("lab.ipynb"), upgrade=True)["cells"]


@pytest.mark.parametrize(
    ("line", "tags"),
    [
        ("#| echo: false", ["remove-input"]),
        ("#|include:FALSE\r", ["remove-cell"]),
        ("# |  output: false  # a long log", ["remove-output"]),
        ("#| warning: false\n#| eval: false", ["remove-stderr", "skip-execution"]),
        ("#| error: true\n#| tags: [plot]\n#| code-fold: true", ["plot", "raises-exception", "hide-input"]),
        ("#| echo: fenced\n#| output: asis\n#| code-fold: show\n#| error: false", None),
    ],
)
def test_a_switch_becomes_a_tag_and_leaves_the_code(line, tags):
    [cell] = read_cells(code(f"{line}\n%%time\nx = 1"))
    assert cell["metadata"].get("tags") == tags
    assert cell["source"] == "%%time\nx = 1"


@pytest.mark.parametrize("source", ["\n#| export\nx = 1", "x = 1\n#| echo: false", "#| echoes: false\nx = 1"])
def test_a_cell_without_switches_is_unchanged_and_so_keeps_its_result(source):
    assert read_cells(markdown("---\ntitle: Lab\noutput: html_document\n---"), code(source))[1] == code(source)


@pytest.mark.parametrize(
    ("fields", "metadata"),
    [
        ("title: Lab\nexecute:\n  echo: false", {}),
        ("echo: false", {}),
        ("execute: {echo: true}\nformat:\n  html: {echo: false}\n  pdf: {eval: false}", {}),
        ("title: Lab", {"execute": {"echo": False}}),
    ],
)
def test_a_pages_switch_holds_for_each_cell_that_does_not_override_it(fields, metadata):
    front_matter = {**markdown(f"---\n{fields}\n---"), "cell_type": "raw"}
    cells = read_cells(front_matter, code("x = 1"), code("#| echo: true\nx"), code(""), **metadata)
    assert [cell["metadata"].get("tags") for cell in cells] == [None, ["remove-input"], None, None]


@pytest.fixture
def course(tmp_path):
    new_course = Course(tmp_path)
    new_course.chapter("lab", markdown("# Lab"), code(HIDDEN))
    new_course.configure()
    new_course.toc("*")
    return new_course


@pytest.mark.slow
def test_hidden_code_is_in_the_site_only_while_its_notebook_is_listed_as_public(course):
    course.write("text.md", TEXT_NOTEBOOK)
    course.write("lab.py", f"# %%\n{HIDDEN}")
    course.notebook("01-demo", markdown("# Demo"), code(HIDDEN))
    course.chapter("open", markdown("# Open"), code("#| code-fold: true\nneeded = ['lab.ipynb', 'lab.py']"))
    course.toc("*", text=f"[a](lab.ipynb) [b](lab.py) [c](demos/01-demo.ipynb)\n\n{marker(1)}")
    options = {"launch": ["zip", "binder"], "repository": "https://github.com/a/b"}
    course.configure(THEME, public=["lab.ipynb"], **options)
    course.build()
    assert {"_sources/lab.ipynb", "notebooks.zip"} <= set(files_with(course.root, SECRET))

    course.configure(THEME, **options)
    said = course.build("-W").text
    assert files_with(course.root, SECRET) == []
    assert "demos/01-demo.ipynb, lab.ipynb, text.md: offered in no download" in said
    assert course.outputs("lab") == ["result 42"]
    for address in ("_sources/", "colab.example", "mybinder.org"):
        assert address in course.html("open")
        assert address not in course.html("lab") + course.html("text")
    assert "_sources/open.ipynb" in site_files(course.root)


@pytest.mark.slow
def test_a_download_leaves_the_site_when_its_notebook_begins_to_hide_code(course):
    course.configure(run=False)
    course.chapter("lab", markdown("# Lab"), code(HIDDEN.replace("false", "true")))
    course.build()
    course.chapter("lab", markdown("# Lab"), code(HIDDEN))
    course.build()
    assert files_with(course.root, SECRET) == []


@pytest.mark.slow
@pytest.mark.parametrize("route", ["download", "copy", "editable"])
def test_a_build_stops_if_the_author_asks_for_what_would_publish_hidden_code(course, route):
    course.configure("html_extra_path = ['lab.ipynb']" if route == "copy" else "", run=False)
    course.toc("*", text="{download}`lab.ipynb`" if route == "download" else "")
    course.chapter("lab", markdown("# Lab"), code(HIDDEN), code("1", "editable" if route == "editable" else "plain"))
    outcome = course.command("build")
    assert outcome.status == 1
    assert "its page hides a part of it" in outcome.text
    assert files_with(course.root, SECRET) == []


@pytest.mark.parametrize(("public", "problem_count"), [([], 1), (["lab.ipynb"], 0)])
def test_jupyter_book_2_stops_at_hidden_code_that_is_not_public(course, public, problem_count):
    settings = Settings.make(course.root, course.root / "_build", {"public": public}, "bookstitch.yml")
    assert len(solutions.problems_of(settings, course.root / "lab.ipynb", {"type": "root", "children": []})) == problem_count
