"""No solution or hidden test reaches the site, and a reader solves an assignment in the page."""

from __future__ import annotations

import shutil
import zipfile
from pathlib import Path
from typing import Any

import pytest
from bookmaker import code, displayed, markdown, marker, printed, ran
from coursemaker import PICTURE, Course
from stepping import chromium
from test_course import reading, run

pytestmark = pytest.mark.slow

SOLUTION = "zebrasolut"  # words that the search index keeps whole
HIDDEN = "zebrahid"


def task(name: str, answer: str, check: str) -> list[dict[str, Any]]:
    source = f"def {name}(n):\n    ### BEGIN SOLUTION\n    return {answer}  # {SOLUTION}\n    ### END SOLUTION"
    gap = ran(source, printed(SOLUTION))
    gap["metadata"] = {"nbgrader": {"solution": True}}
    test = ran(f"assert {check}\n### BEGIN HIDDEN TESTS\nprint(open('key.txt').read())  # {HIDDEN}\n### END HIDDEN TESTS")
    test["metadata"] = {"nbgrader": {"grade": True}}
    return [gap, test]


def files_with(course: Course, word: str) -> list[str]:
    def content(path: Path) -> bytes:
        if path.suffix != ".zip":
            return path.read_bytes()
        with zipfile.ZipFile(path) as archive:
            return b"".join(map(archive.read, archive.namelist()))

    return [path.name for path in (course.root / "_build/html").rglob("*") if path.is_file() and word.encode() in content(path)]


def test_solutions_are_in_the_site_only_while_the_teacher_asks(tmp_path: Path) -> None:
    course = Course(tmp_path)
    conf = "nb_execution_mode = 'off'\nexclude_patterns = ['exam.ipynb']\nhtml_theme = 'sphinx_book_theme'"
    options = {"on_error": "saved", "unlisted": "download", "launch": ["colab"], "repository": "https://github.com/owner/name"}
    conf += "\nhtml_static_path = ['_static']\nhtml_extra_path = ['extra']"
    cells = task("double", "2 * n", "double(1) == 2")
    cells.append(ran("plot()", displayed({"image/svg+xml": PICTURE.replace("<circle", f"<title>{SOLUTION}</title><circle")})))
    course.chapter("_static/copy", *cells)
    course.chapter("extra/more/copy", *cells)
    course.chapter("sheet", *cells)
    course.chapter("exam", *cells)
    course.chapter("unclosed", code(f"### BEGIN HIDDEN TESTS\n{HIDDEN}"))
    course.saved("01-sheet", *cells)
    course.page("text", f"---\nkernelspec: {{name: python3, display_name: P}}\n---\n```{{code-cell}}\n{cells[0]['source']}\n```")
    links = "[a](exam.ipynb) <a href='exam.ipynb'>b</a> {download}`sheet.ipynb`"
    course.toc("*", text=f"{links}\n\n{marker(1)}```{{demo}} sheet\n:cell: 1\n:show: both\n```")
    course.configure(conf, assignments="solutions", **options)
    course.build()
    assert {"sheet.html", "sheet.ipynb", "exam.ipynb", "text.md", "searchindex.js"} <= set(files_with(course, SOLUTION))
    assert files_with(course, HIDDEN) == []
    course.configure(conf, **options)
    course.build()
    assert files_with(course, SOLUTION) == []
    assert "Open in Colab" not in course.html("sheet")
    course.configure(conf, assignments="solutions", **options)
    course.build()
    course.configure(conf, **options)
    course.command("build", "-W")  # it begins with a fresh environment
    assert files_with(course, SOLUTION) == []


def test_book_without_the_assignments_option_hides_solutions_and_prints_a_notice(tmp_path: Path) -> None:
    course = Course(tmp_path)
    course.configure("html_theme = 'sphinx_book_theme'", chapters=False)
    cells = [markdown("# Sheet"), code("print(6 * 7)"), *task("double", "2 * n", "double(1) == 2")]
    course.write("key.txt", "")
    course.chapter("page", *cells)
    header = "---\njupytext: {text_representation: {format_name: myst}}\nkernelspec: {name: python3, display_name: P}\n---"
    course.page("text", f"{header}\n# Text\n```{{code-cell}}\n{cells[2]['source']}\ndouble(1)\n```")
    course.saved("01-sheet", *cells[2:])
    course.toc("page", "text", text=f"{marker(1)}```{{demo}} 1\n:cell: 1\n```")
    for arguments in (["-W"], []):  # the second build reads no page
        lines = [line for line in course.build(*arguments).text.splitlines() if "bookstitch_assignments" in line]
        assert len(lines) == 1
        assert "demos/01-sheet.ipynb, page.ipynb, text.md: solutions" in lines[0]
    assert files_with(course, SOLUTION) == []
    assert files_with(course, HIDDEN) == []
    assert course.outputs("page") == ["42"]
    assert "This output is left out" in course.outputs("index")[-1]
    course.saved("02-lecture", ran("# BEGIN SOLUTION\nshown = 1"))
    assert "02-lecture.ipynb: cell 1: BEGIN SOLUTION has no END" in course.command("check").text


def test_cache_inside_the_site_is_refused(tmp_path: Path) -> None:
    course = Course(tmp_path)
    course.configure("nb_execution_mode = 'off'")
    course.chapter("index", *task("double", "2 * n", "double(1) == 2"))
    assert "_build/.bookstitch: would have your solutions" in course.run("sphinx.cmd.build", ".", "_build").text
    assert not (course.root / "_build/index.html").exists()
    assert course.run("sphinx.cmd.build", ".", "_build/html").status == 0


@pytest.fixture(scope="module")
def course(tmp_path_factory: pytest.TempPathFactory) -> Course:
    pytest.importorskip("jupyterlite_pyodide_kernel", reason="the extra `publish` is not installed")
    course = Course(tmp_path_factory.mktemp("assignment"))
    course.configure("html_theme = 'sphinx_book_theme'", assignments="exercises", launch=["jupyterlite"], pdf="course.pdf")
    course.toc("week 1/sheet", "otter", "released", "files")
    marks = ["BEGIN QUESTION\nname: q1", "BEGIN SOLUTION", "END SOLUTION", "BEGIN TESTS", "END TESTS", "END QUESTION"]
    raw_cells = [{"cell_type": "raw", "metadata": {}, "source": f"# {mark}"} for mark in marks]
    course.chapter("otter", *raw_cells[:2], code("n = 6  # SOLUTION"), *raw_cells[2:4], code("n * 7"), *raw_cells[4:])
    unsolved_gap = code("# YOUR CODE HERE\nraise NotImplementedError()") | {"metadata": {"nbgrader": {"solution": True}}}
    course.chapter("released", unsolved_gap, code("assert answer"))
    module = code(f"%%writefile answer.py\n# {SOLUTION}", "skip-in-browser")
    module["metadata"]["nbgrader"] = {"solution": True}
    tasks = task("sales", "open('sales.txt').read()", "sales(0) == '7'")
    course.write("sales.txt", "7")
    course.write("key.txt", HIDDEN)
    course.chapter("files", markdown("Read `sales.txt`, and write `answer.py`."), *tasks, module, code("'answer.py'", "editable"))
    course.write("data/size.txt", "3")
    course.write("week 1/kit.py", "size = int(open('../data/size.txt').read())")
    course.write("week 1/key.txt", HIDDEN)
    tasks = [*task("double", "2 * n", "double(size) == 6"), *task("square", "n * n", "square(size) == 9")]
    course.chapter("week 1/sheet", markdown("# Sheet"), code("from kit import size"), *tasks)
    course.build("-W")
    return course


@pytest.mark.browser
def test_visible_tests_judge_the_readers_answers_in_any_order(course: Course) -> None:
    with chromium() as browser, reading(browser, course, "week%201/sheet.html") as page:
        gap = page.locator(".bookstitch-editable").nth(2).locator("textarea")
        test = page.locator(".bookstitch-editable").nth(3)
        verdict = test.get_by_role("status")
        assert "NotImplementedError" in run(test)
        gap.fill("def square(n): return n ** 2")
        run(test)
        assert verdict.inner_text() == "✓ The tests pass."
        gap.fill("def square(n): return n + n")
        assert verdict.inner_text().startswith("The code has changed")
        assert "AssertionError" in run(test)
        assert verdict.inner_text() == "✗ A test fails."
        page.goto(page.url.replace("week%201/sheet", "otter"))
        test = page.locator(".bookstitch-editable").last
        for answer, sign in (("n = 5", "✗"), ("n = 6", "✓")):
            page.locator(".bookstitch-editable textarea").first.fill(answer)
            run(test)
            assert test.get_by_role("status").inner_text().startswith(sign)
        page.goto(page.url.replace("otter", "files"))
        assert run(page.locator(".bookstitch-editable").first, "open('sales.txt').read()") == "'7'"


@pytest.mark.browser
def test_jupyterlite_and_the_pdf_have_the_students_version(course: Course) -> None:
    from pypdf import PdfReader

    lite = course.root / "_build/html/lite/files"
    assert {path.relative_to(lite).as_posix() for path in lite.glob("*/*")} == {
        "data/size.txt",
        "week 1/kit.py",
        "week 1/sheet.ipynb",
    }
    assert (lite / "sales.txt").exists()
    assert "../lite/lab/index.html?path=week%201/sheet.ipynb" in course.html("week 1/sheet")
    pdf_text = "".join(sheet.extract_text() for sheet in PdfReader(course.root / "_build/html/course.pdf").pages)
    assert "YOUR CODE HERE" in pdf_text
    for secret in (SOLUTION, HIDDEN):
        assert secret not in pdf_text
        assert files_with(course, secret) == []


@pytest.mark.browser
def test_exercise_that_fails_in_a_browser_is_listed_and_stays_plain(course: Course, tmp_path: Path) -> None:
    adopted = Course(tmp_path / "copy")
    shutil.copytree(course.root, adopted.root)  # it has the compiled Python, and JupyterLite and a PDF of other assignments
    adopted.configure(assignments="exercises", on_error="saved")
    tasks = task("double", "2 * n", "double(1) == 2")
    adopted.chapter("crash", code("import os, sys\nif sys.platform == 'emscripten': os._exit(1)"), *tasks)
    adopted.chapter("package", *tasks, code("import sphinx"), *tasks)
    adopted.toc("*", "week 1/*")
    for _ in range(2):  # the second build finds the verdicts in the cache
        table = adopted.build().text.partition("2 notebook(s) have cells that cannot run in a browser")[2]
        assert "crash.ipynb: cell 2, 3" in table
        assert "package.ipynb: cell 4, 5" in table
        assert "cell 3 raises ModuleNotFoundError" in table
    assert len(adopted.texts("package", ".bookstitch-editable")) == 2
    assert len(adopted.texts("package", ".bookstitch-not-run")) == 1
    assert not (adopted.root / "_build/html/lite").exists()
    assert not (adopted.root / "_build/html/course.pdf").exists()
    adopted.configure(assignments="exercises")
    assert "package.ipynb: cell 4: is editable, but cannot run" in adopted.command("build").text
