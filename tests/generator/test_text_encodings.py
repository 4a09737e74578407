"""The author's files are UTF-8, with or without a byte order mark and CRLF. A file in another encoding is named, never guessed."""

import json

import pytest
from bookmaker import markdown, marker
from bookstitch.adoption.course import adopt
from coursemaker import Course
from sitefiles import files_with

TITLE = "Część pierwsza"
TEXT_NOTEBOOK = f"---\nkernelspec:\n  name: python3\n  display_name: Python\n---\n# {TITLE}\n\n```{{code-cell}}\n1\n```\n"
NOTEBOOK = json.dumps({"cells": [markdown(f"# {TITLE}")], "metadata": {}, "nbformat": 4, "nbformat_minor": 4}, ensure_ascii=False)
PAGES = {"page.md": f"# {TITLE}\n", "page.rst": f"{TITLE}\n{'=' * 20}\n", "page.ipynb": NOTEBOOK, "text.md": TEXT_NOTEBOOK}
TABLES = {
    "page.md": "# Waves\n\n\n```{csv-table}\n:file: table.csv\n```",
    "page.rst": "Waves\n=====\n\n.. csv-table::\n   :file: table.csv\n",
}
other_encodings = pytest.mark.parametrize("encoding", ["cp1250", "utf-16"])


@pytest.fixture
def course(tmp_path):
    new_course = Course(tmp_path / "course")
    new_course.page("README", "# Waves")
    new_course.chapter("lab", markdown("# Lab"))
    return new_course


def save(course, name, text, encoding):
    """Write a file as an editor on Windows does."""
    (course.root / name).parent.mkdir(exist_ok=True)
    (course.root / name).write_text(text, encoding, newline="\r\n")


def init(course):
    return "\n".join(adopt(course.root, run=False))


def page_with_exam(name):
    text = f"# {TITLE}\n\n{marker(2)}\n"
    notebook = {**json.loads(NOTEBOOK), "cells": [markdown(text)]}
    return json.dumps(notebook, ensure_ascii=False) if name.endswith(".ipynb") else text


def test_files_with_a_byte_order_mark_and_crlf_are_published_as_typed(course):
    for number, (name, text) in enumerate(PAGES.items()):
        save(course, f"{number}-{name}", text, "utf-8-sig")
    save(course, "code.txt", f"title = {TITLE!r}", "utf-8-sig")
    save(course, "loads.md", TEXT_NOTEBOOK.replace("\n1\n", "\n:load: code.txt\n"), "utf-8-sig")
    init(course)
    course.build("-W")
    for name in ("0-page", "1-page", "2-page", "3-text"):
        assert course.texts(name, "h1") == [TITLE]
    assert course.texts("loads", ".cell_input") == [f"title = {TITLE!r}"]


@other_encodings
@pytest.mark.parametrize("name", PAGES)
def test_init_leaves_out_a_page_in_another_encoding_and_names_it(course, name, encoding):
    save(course, name, PAGES[name], encoding)
    assert f"Left out {name}: it is not UTF-8" in init(course)


def test_a_page_that_was_left_out_is_published_once_it_is_saved_as_utf_8_and_listed(course):
    save(course, "page.md", PAGES["page.md"], "cp1250")
    init(course)
    save(course, "page.md", PAGES["page.md"], "utf8")
    course.write("_toc.yml", (course.root / "_toc.yml").read_text("utf8").replace("# - file: page.md", "- file: page.md"))
    course.build("-W")
    assert course.texts("page", "h1") == [TITLE]


@other_encodings
def test_a_bibliography_in_another_encoding_is_named(course, encoding):
    init(course)
    course.append("conf.py", "extensions += ['sphinxcontrib.bibtex']\nbibtex_bibfiles = ['references.bib']")
    save(course, "references.bib", f"@misc{{first, title = {{{TITLE}}}}}", encoding)
    assert "references.bib: is not UTF-8" in course.command("build").text


@other_encodings
def test_a_listed_page_in_another_encoding_stops_the_build(course, encoding):
    init(course)
    save(course, "README.md", f"# {TITLE}", encoding)
    outcome = course.command("build")
    assert outcome.status == 1
    assert "README.md: is not UTF-8" in outcome.text


@other_encodings
def test_a_demo_in_another_encoding_stops_the_build(course, encoding):
    course.page("README", f"# Waves\n\n{marker(1)}")
    save(course, "demos/01-first.md", TEXT_NOTEBOOK, "utf8")
    init(course)
    save(course, "demos/01-first.md", TEXT_NOTEBOOK, encoding)
    [problem] = [line for line in course.command("build").text.splitlines() if "demos/01-first.md" in line]
    assert "is not UTF-8" in problem


def test_a_loaded_file_in_another_encoding_is_named_instead_of_its_notebook(course):
    save(course, "code.txt", f"# {TITLE}", "cp1250")
    save(course, "loads.md", TEXT_NOTEBOOK.replace("\n1\n", "\n:load: code.txt\n"), "utf8")
    assert "Left out loads.md: it cannot be read: code.txt is not UTF-8" in init(course)


@pytest.mark.parametrize("name", TABLES)
def test_a_table_in_another_encoding_is_named(course, name):
    save(course, "table.csv", f"1,{TITLE}", "cp1250")
    course.write(name, TABLES[name])
    init(course)
    outcome = course.command("build")
    assert outcome.status == 1
    assert f"{name}:4: table.csv is not UTF-8" in outcome.text


@pytest.mark.parametrize(
    ("name", "encoding"), [("requirements.txt", "utf-16"), ("requirements.txt", "cp1250"), (".gitignore", "cp1250")]
)
def test_a_list_in_another_encoding_is_named_and_left_as_it_is(course, name, encoding):
    save(course, name, f"numpy\n# {TITLE}\n", encoding)
    content = (course.root / name).read_bytes()
    assert f"{name}: is not UTF-8" in init(course)
    assert course.command("workflow").status == 1
    assert (course.root / name).read_bytes() == content
    assert not (course.root / "vendor").exists()


def test_students_work_that_cannot_be_ignored_is_named_and_ignored_later(course):
    course.write("submitted/ada/sheet.txt", "42")
    save(course, ".gitignore", "café\n", "cp1252")
    assert "so that git ignores submitted" in init(course)
    save(course, ".gitignore", "notes\n", "utf8")
    assert course.command("workflow").status == 0
    assert "/submitted" in (course.root / ".gitignore").read_text("utf8").splitlines()


def test_requirements_in_another_encoding_do_not_stop_a_build(course):
    init(course)
    save(course, "requirements.txt", "numpy\n", "utf-16")
    assert "requirements.txt: is not UTF-8" in course.build().text


def test_requirements_in_another_encoding_stop_a_zip_that_would_lack_the_files_they_name(course):
    init(course)
    course.append("conf.py", "bookstitch_launch = ['zip']")
    save(course, "requirements.txt", "-r base.txt\n", "utf-16")
    outcome = course.command("build")
    assert outcome.status == 1
    assert "requirements.txt: is not UTF-8" in outcome.text
    assert "Traceback" not in outcome.text


@other_encodings
@pytest.mark.parametrize("name", ["week2.md", "week2.ipynb"])
@pytest.mark.parametrize("has_other_demo", [False, True])
def test_init_publishes_no_demo_that_a_page_in_another_encoding_may_hold_back(course, name, encoding, has_other_demo):
    if has_other_demo:
        course.page("README", f"# Waves\n\n{marker(1)}")
        course.notebook("01-first", markdown("# First"))
    course.notebook("02-exam", markdown("# zebraexam"))
    save(course, name, page_with_exam(name), encoding)
    assert "Left out demos/02-exam.ipynb" in init(course)
    course.build("-W")
    assert not files_with(course.root, "zebraexam")


@other_encodings
@pytest.mark.parametrize("name", ["week2.md", "week2.ipynb"])
def test_an_unlisted_page_in_another_encoding_holds_back_its_demo(course, name, encoding):
    course.page("README", f"# Waves\n\n{marker(1)}")
    course.notebook("01-first", markdown("# zebrafirst"))
    init(course)
    course.notebook("02-exam", markdown("# zebraexam"))
    save(course, name, page_with_exam(name), encoding)
    course.build("-W")
    assert files_with(course.root, "zebrafirst")
    assert not files_with(course.root, "zebraexam")


@other_encodings
@pytest.mark.parametrize("has_other_demo", [False, True])
def test_a_demo_is_published_once_its_page_is_saved_as_utf_8_and_listed(course, encoding, has_other_demo):
    if has_other_demo:
        course.page("README", f"# Waves\n\n{marker(1)}")
        course.notebook("01-first", markdown("# First"))
    course.notebook("02-exam", markdown("# zebraexam"))
    save(course, "week2.md", page_with_exam("week2.md"), encoding)
    init(course)
    save(course, "week2.md", page_with_exam("week2.md"), "utf8")
    course.write("_toc.yml", (course.root / "_toc.yml").read_text("utf8").replace("# - file: week2.md", "- file: week2.md"))
    course.build("-W")
    assert "week2.html" in files_with(course.root, "zebraexam")


def test_the_build_names_the_page_in_another_encoding_for_which_it_holds_back_a_demo(course):
    course.page("README", f"# Waves\n\n{marker(1)}")
    course.notebook("01-first", markdown("# First"))
    init(course)
    course.notebook("02-exam", markdown("# Exam"))
    save(course, "notes.md", TITLE, "utf-16")
    assert "demos/02-exam.ipynb is held back: notes.md may show it as a demo, and is not UTF-8" in course.build().text


@other_encodings
@pytest.mark.parametrize("is_there_at_init", [False, True])
def test_a_file_in_another_encoding_that_a_draft_includes_holds_back_its_demo(course, encoding, is_there_at_init):
    course.page("README", f"# Waves\n\n{marker(1)}")
    course.notebook("01-first", markdown("# zebrafirst"))
    if not is_there_at_init:
        init(course)
    course.notebook("02-exam", markdown("# zebraexam"))
    course.write("week2.md", "---\ndraft: true\n---\n# Week 2\n\n```{include} exam.txt\n```\n")
    save(course, "exam.txt", page_with_exam("exam.txt"), encoding)
    if is_there_at_init:
        init(course)
    course.build("-W")
    assert files_with(course.root, "zebrafirst")
    assert not files_with(course.root, "zebraexam")


@other_encodings
@pytest.mark.parametrize("request_text", ["```{demo} demos/02-część.ipynb\n```", "```{include} część.txt\n```"])
@pytest.mark.parametrize("is_there_at_init", [False, True])
def test_a_path_with_letters_in_another_encoding_holds_back_its_demo(course, encoding, request_text, is_there_at_init):
    course.page("README", f"# Waves\n\n{marker(1)}")
    course.notebook("01-first", markdown("# First"))
    if not is_there_at_init:
        init(course)
    course.notebook("02-część", markdown("# zebraexam"))
    course.write("część.txt", marker(2))
    save(course, "week2.md", f"# Week 2\n\n{request_text}\n", encoding)
    if is_there_at_init:
        init(course)
    course.build("-W")
    assert not files_with(course.root, "zebraexam")


def test_a_licence_in_an_8_bit_encoding_holds_back_no_lesson(course):
    save(course, "LICENSE.md", "Copyright © 2020", "cp1252")
    course.notebook("01-first", markdown("# zebrafirst"))
    init(course)
    course.build("-W")
    assert files_with(course.root, "zebrafirst")
