"""`bookstitch add` lists the pages that the author names, and no others."""

from __future__ import annotations

import re
import sys

import pytest
import yaml
from bookmaker import code
from bookstitch.__main__ import main
from bookstitch.adoption.toc_file import read_contents
from coursemaker import Course as NotebookWriter
from test_adoption import Course

FIRST_PAGES = ["README.md", "w1/a.ipynb", "w1/c.ipynb", "w3/a.ipynb", "w3/b.ipynb"]


@pytest.fixture
def course(tmp_path, monkeypatch, capsys):
    adopted_course = Course(tmp_path / "course")
    adopted_course.add(*FIRST_PAGES)
    monkeypatch.chdir(adopted_course.root)
    main(["init"])
    capsys.readouterr()
    return adopted_course


def edit_toc(course, old_text, new_text):
    assert old_text in course.read("_toc.yml")
    course.write("_toc.yml", course.read("_toc.yml").replace(old_text, new_text))


def test_only_the_named_pages_are_listed_each_in_its_place(course, capsys):
    course.add("w1/b.ipynb", "w1/exam.ipynb", "w2/a.ipynb", "w2/b.md", "w20/a.ipynb")
    assert main(["add", "w2/", "w1/b.ipynb"]) == 0
    assert course.pages()[1:] == ["w1/a.ipynb", "w1/b.ipynb", "w1/c.ipynb", "w2/a.ipynb", "w2/b.md", "w3/a.ipynb", "w3/b.ipynb"]
    assert "delete its line in _toc.yml:\n  w1/: b.ipynb\n  w2/: a.ipynb, b.md\n" in capsys.readouterr().out


def test_second_init_adds_the_rest_with_the_first_runs_warning(course, capsys):
    course.add("w1/b.ipynb", "w1/exam.ipynb")
    main(["add", "w1/b.ipynb"])
    main(["init"])
    assert "If one is secret, delete its line in _toc.yml:\n  w1/: exam.ipynb\n" in capsys.readouterr().out
    assert "w1/exam.ipynb" in course.pages()


@pytest.mark.parametrize(
    ("folder", "arguments"),
    [("w1", ["."]), ("w3", ["../w1/b.ipynb"]), ("..", ["course/w1"]), ("..", ["--root", "course", "w1"]), (".", ["w1", "conf.py"])],
)
def test_paths_count_from_the_current_folder_or_from_root(course, monkeypatch, folder, arguments):
    course.add("w1/b.ipynb", "exam.ipynb")
    monkeypatch.chdir(folder)
    assert main(["add", *arguments]) == 0
    assert course.pages() == sorted([*FIRST_PAGES, "w1/b.ipynb"])


@pytest.mark.skipif(sys.platform == "win32", reason="symbolic links need a privilege")
@pytest.mark.parametrize(("target", "page"), [("w4", "w4/a.ipynb"), ("../shared", "today/a.ipynb")])
def test_link_to_a_folder_can_be_added(course, target, page):
    course.add(f"{target}/a.ipynb")
    (course.root / "today").symlink_to(target)
    course.append("conf.py", "bookstitch_public = ['today/']")
    main(["add", "today"])
    assert page in course.pages()


def test_page_joins_neighbours_whose_lines_have_no_suffix(course):
    edit_toc(course, ".ipynb", "")
    course.add("w1/b.ipynb")
    main(["add", "w1"])
    assert course.pages()[1:4] == ["w1/a", "w1/b.ipynb", "w1/c"]


@pytest.mark.parametrize(("name", "status"), [("w1", 0), ("w1/c.ipynb", 1)])
def test_line_that_is_commented_out_stays_out(course, capsys, name, status):
    edit_toc(course, "- file: w1/c", "# - file: w1/c")
    assert main(["add", name]) == status
    assert "w1/c.ipynb" not in course.pages()
    assert "to publish it, remove the #" in "".join(capsys.readouterr())


def parts_once_uncommented(course, mark):
    _, _, body = course.read("_toc.yml").partition("parts:")
    parts = yaml.safe_load(body.replace(mark, ""))
    return [" ".join(page["file"].removesuffix(".ipynb") for page in part["chapters"]) for part in parts]


@pytest.mark.parametrize("mark", ["# ", "#"])
@pytest.mark.parametrize("place", [r"(?=- file: w3/b)", r"(?=- file: w3)", r"^(?=.*file: w3)"])
def test_pages_find_their_places_among_lines_that_are_commented_out(course, place, mark):
    course.write("_toc.yml", re.sub(place, mark, course.read("_toc.yml"), flags=re.MULTILINE))
    course.add("w2/a.ipynb", "w2/b.ipynb", "w3/c.ipynb", "w4/a.ipynb", "w4/b.ipynb")
    for folder in ("w4", "w2", "w3"):
        main(["add", folder])
    assert parts_once_uncommented(course, mark) == ["w1/a w1/c", "w2/a w2/b", "w3/a w3/b w3/c", "w4/a w4/b"]


def test_part_that_is_commented_out_keeps_its_place_and_gets_no_page(course):
    lines = course.read("_toc.yml").splitlines(keepends=True)
    course.write("_toc.yml", "".join([*lines[:-4], *(f"# {line}" for line in lines[-4:])]))
    course.add("w3/c.ipynb", "w4/a.ipynb", "w4/b.ipynb")
    main(["add", "w3", "w4"])
    assert parts_once_uncommented(course, "# ") == ["w1/a w1/c", "w3/a w3/b", "w3/c", "w4/a w4/b"]


def test_comment_with_a_remark_and_another_indentation_holds_a_page_back(course):
    course.add("w3/exam.ipynb", "w3/z.ipynb")
    course.append("_toc.yml", "# - file: ./w3/exam.ipynb (after Friday)\n  # - file: w3/b.ipynb")
    main(["add", "w3"])
    assert course.pages() == [*FIRST_PAGES, "w3/z.ipynb"]


@pytest.mark.parametrize(
    ("old_text", "new_text"),
    [
        ("caption: w3\n", "caption: w3\n  # - caption: Old name\n"),
        ("  - caption: w3\n    chapters:", "  # - caption: w3\n  #   chapters:"),
        ("w3/b.ipynb\n", "w3/b.ipynb\n  - chapters:\n      # - file: w3/a.ipynb\n"),
        ("- file: w3/b.ipynb", "# - file: w3/b.ipynb\n        sections:\n          - file: notes.md"),
    ],
)
def test_leftover_comments_change_nothing_else_in_the_menu(course, old_text, new_text):
    edit_toc(course, old_text, new_text)
    contents = read_contents(course.read("_toc.yml"))
    course.add("w3/a2.ipynb")
    main(["add", "w3"])
    chapters = contents["parts"][-1]["chapters"]
    position = [chapter["file"] for chapter in chapters].index("w3/a.ipynb")
    chapters.insert(position + 1, {"file": "w3/a2.ipynb"})
    assert read_contents(course.read("_toc.yml")) == contents


def test_new_week_joins_a_table_of_contents_without_parts(course):
    course.write("_toc.yml", "format: jb-book\nroot: README.md\nchapters:\n- file: w1/a\n- file: w3/a\n")
    course.add("w2/a.ipynb", "w2/b.ipynb")
    main(["add", "w2"])
    assert course.pages()[1:] == ["w1/a", "w2/a.ipynb", "w2/b.ipynb", "w3/a"]


@pytest.mark.parametrize("command", [["add", "w1"], ["init"]])
def test_new_pair_of_a_known_page_is_not_a_new_page(course, command):
    course.add("w1/b.md", "w1/exam.md")
    main(command)
    edit_toc(course, "      - file: w1/exam.md\n", "")
    course.add("w1/b.ipynb", "w1/exam.ipynb")
    main(command)
    assert course.pages() == sorted([*FIRST_PAGES, "w1/b.md"])


def test_new_pair_of_a_page_that_is_commented_out_stays_out(course):
    course.add("w1/exam.md", "w1/exam.ipynb")
    course.append("_toc.yml", "# - file: w1/exam.md")
    main(["add", "w1"])
    assert course.pages() == FIRST_PAGES


def test_deleted_line_comes_back_only_by_the_files_name(course):
    course.add("w1/b.ipynb")
    main(["add", "w1"])
    edit_toc(course, "      - file: w1/b.ipynb\n", "")
    main(["add", "w1"])
    main(["add", "w1/a.ipynb", "w1/b.ipynb"])  # as the shell expands w1/*
    assert course.pages() == FIRST_PAGES
    main(["add", "w1/b.ipynb"])
    assert "w1/b.ipynb" in course.pages()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["w2", "w22"], "w22: there is no such file or folder"),
        (["w2", ".."], "is not in the book's folder"),
        (["data"], "data: has no notebook or text"),
        (["exam.ipynb"], "Left out exam.ipynb: bookstitch_private names it"),
    ],
)
def test_wrong_path_changes_nothing(course, capsys, arguments, message):
    course.add("w2/a.ipynb", "data/rain.csv", "exam.ipynb")
    course.append("conf.py", "bookstitch_private = ['exam*']")
    before = course.snapshot()
    assert main(["add", *arguments]) == 1
    assert message in capsys.readouterr().err
    assert course.snapshot() == before


@pytest.mark.parametrize(("configuration", "message"), [("", "is not in a book"), ("extensions = ['bookstitch']", "by hand")])
def test_folder_that_init_has_not_adopted_is_refused(course, capsys, configuration, message):
    course.write("conf.py", configuration)
    assert main(["add", "w1"]) == 1
    assert message in capsys.readouterr().err


def test_first_sheet_of_the_term_gets_the_warnings_of_init(course, capsys):
    NotebookWriter(course.root).chapter("source/ps1/a", code("x = 1") | {"metadata": {"nbgrader": {"solution": True}}})
    (course.root / "w1/a.ipynb").unlink()
    main(["add", "source"])
    output = capsys.readouterr().out
    assert "the repository must be private" in output
    assert "starter code" in output
    assert "w1/a.ipynb, which is gone" in output
    assert "/submitted" in course.read(".gitignore")
    course.add("w1/b.ipynb")
    main(["add", "w1"])
    assert "must be private" not in capsys.readouterr().out


@pytest.mark.skipif(sys.platform == "win32", reason="a name cannot have a control character")
def test_name_of_a_refused_file_cannot_steer_the_terminal(course, capsys):
    course.add("w2/\x1b[2J.ipynb", text="")
    assert main(["add", "w2"]) == 1
    assert r"w2/\x1b[2J.ipynb: it is empty" in capsys.readouterr().err


def test_new_page_does_not_join_the_files_that_init_left_out(course):
    course.add("w1/b.ipynb", "w1/b2.ipynb")
    course.append("_toc.yml", "\n# Left out:\n      # - file: w1/b.ipynb  # it is empty")
    main(["add", "w1"])
    assert course.pages() == sorted([*FIRST_PAGES, "w1/b2.ipynb"])
