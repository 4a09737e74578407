"""A build stops before it publishes a private file or a solution, and an ordinary book passes the gate."""

from __future__ import annotations

import random
import re
import sqlite3
import textwrap
import zipfile
from contextlib import closing

import pytest
from bookmaker import code, markdown, marker
from bookstitch.adoption.course import adopt
from bookstitch.assignments.public_version import is_assignment, public_version
from bookstitch.assignments.regions import passages_of
from bookstitch.browser import bundle
from bookstitch.config.settings import Settings
from bookstitch.mystmd import solutions
from bookstitch.problems import BookError
from bookstitch.publishing.github_pages import WORKFLOW
from bookstitch.sphinx_engine import preview
from coursemaker import PICTURE, Course
from sitefiles import files_with, site_files
from test_preview import serving
from test_privacy import SECRET, append, unlist

pytestmark = pytest.mark.slow

SOLVED = f"def given():\n    return 'giventext'\n\n\ndef task():\n    # BEGIN SOLUTION\n    return '{SECRET}'\n    # END SOLUTION\n"
NOTEBOOK_HEADER = "---\nkernelspec: {name: python3, display_name: P}\n---\n"


@pytest.fixture
def course(tmp_path):
    new_course = Course(tmp_path / "course")
    new_course.page("README", "# Rivers\n")
    new_course.chapter("lesson", markdown("# Lesson"))
    return new_course


def directive(name, argument, *options):
    return "\n".join([f"```{{{name}}} {argument}", *options, "```\n"])


def refusal(course):
    """Return the files that a build refuses, and the line that would allow them."""
    outcome = course.command("build")
    assert outcome.status == 1, outcome.text
    assert "Traceback" not in outcome.text
    return set(re.findall(r"(\S+): is .* in \S+, but", outcome.text)), re.search("bookstitch_public = .*", outcome.text)[0]


def test_every_route_of_a_private_file_is_refused_at_once_and_one_line_allows_them(course):
    text_by_file = {
        "exams/a.md": directive("include", "exams/a.md"),
        "exams/b.py": directive("literalinclude", "exams/b.py"),
        "exams/c.html": directive("raw", "html", ":file: exams/c.html"),
        "exams/d.csv": directive("csv-table", "", ":file: exams/d.csv"),
        "exams/e.txt": directive("eval-rst", "", ".. include:: exams/e.txt"),
        "exams/f.py": directive("literalinclude", "open.py", ":diff: exams/f.py"),
        "submitted/g.py": "{download}`submitted/g.py`\n",
        "ignored.py": directive("literalinclude", "ignored.py"),
        ".env": directive("literalinclude", ".env"),
        "final.md": directive("include", "final.md"),
        "final.pdf": "{download}`final.pdf`\n",
    }
    other_names = ["exams/logo.svg", "exams/h.py", "_static/a-key.txt", "_static/ignored.csv", "extra/.env", "kit/ignored.py"]
    for name in [*text_by_file, *other_names, "open.py"]:
        course.write(name, f"{name!r}\n")
    course.page("loads", f"{NOTEBOOK_HEADER}# Loads\n" + directive("code-cell", "", ":load: exams/h.py"))
    course.write(".gitignore", "ignored.*\n.env\n")
    adopt(course.root, run=False)
    course.saved("01-exam", markdown("# Exam"))
    course.chapter("lesson", markdown("# Lesson"), *map(markdown, text_by_file.values()), markdown(marker(1)))
    for name in ("final", "exams/a"):
        unlist(course, name)
    append(course, "conf.py", "bookstitch_private = ['**/exams/**/*.*', '*-key.txt', 'demos/01-exam.ipynb']")
    append(course, "conf.py", "html_logo = 'exams/logo.svg'\nhtml_static_path = ['_static']\nhtml_extra_path = ['extra']")
    append(course, "conf.py", "bookstitch_sources = ['kit']\nbookstitch_launch = ['zip']\nexclude_patterns = []")
    names, line = refusal(course)
    assert names == {*text_by_file, *other_names, "demos/01-exam.ipynb"}
    assert site_files(course.root) == {}
    assert course.command("check").status == 1
    append(course, "conf.py", f"\n{line}")
    course.build()


def test_generated_shared_and_hidden_files_of_an_ordinary_book_pass(course):
    included_names = ["../README.md", "snippet.md", "_left_out.md", "made/api.md", ".github/ci.yml"]
    static_names = ["_static/made.css", "_static/made.png", "extra/.nojekyll", "extra/.well-known/a.txt", "extra/notes.md"]
    static_names += ["../shared/a.csv", "doxygen/a.json", ".htpasswd"]
    course.write("_left_out.md", "words")
    adopt(course.root, run=False)
    for name in [*included_names, *static_names, "made/table.csv"]:
        course.write(name, f"text of {name}")
    course.write("made/plot.svg", PICTURE)
    course.write("made/module.py", f'"""text of the module"""\n{SOLVED}')
    append(course, ".gitignore", "made*\ndoxygen/")
    append(course, "conf.py", "html_static_path = ['_static', '../shared']\nhtml_extra_path = ['extra', 'doxygen', '.htpasswd']")
    append(course, "conf.py", "import sys\nsys.path.insert(0, 'made')\nextensions += ['sphinx.ext.autodoc']")
    append(course, "conf.py", "exclude_patterns = ['.github']")
    texts = [directive("include", name) for name in included_names] + [directive("raw", "html", ":file: made/plot.svg")]
    texts += [directive("eval-rst", "", ".. automodule:: module"), "{download}`made/table.csv`"]
    course.page("README", "\n".join(["# Rivers", *texts]))
    course.build("-W")
    for name in [*included_names, *static_names, "made/table.csv", "the module"]:
        assert files_with(course.root, f"text of {name}"), name
    append(course, "conf.py", "extensions += ['sphinx.ext.viewcode']")
    assert refusal(course)[0] == {"made/module.py"}


def test_a_refused_build_takes_the_secret_out_of_the_earlier_site(course):
    course.write("key.txt", SECRET)
    course.page("README", "# Rivers\n" + directive("literalinclude", "key.txt"))
    adopt(course.root, run=False)
    course.build()
    course.write("_build/html/CNAME", "")
    append(course, ".gitignore", "key.txt")
    for _ in range(2):  # neither build reads a page
        assert refusal(course)[0] == {"key.txt"}
        assert [name for name in site_files(course.root) if not name.startswith(".")] == ["CNAME"]
    course.page("README", "# Rivers\n")
    course.build()
    assert "lesson.html" in site_files(course.root)


def test_the_preview_stops_serving_a_file_that_becomes_private(course):
    course.write("key.txt", SECRET)
    course.configure()
    course.toc("*", text=directive("literalinclude", "key.txt"))
    with serving(course) as wait_for:
        wait_for(preview.STATUS, '"activity": ""')
        course.write(".gitignore", "key.txt")
        wait_for(preview.STATUS, "key.txt: is included in index.md")
    assert files_with(course.root, SECRET) == []


def test_an_include_may_show_only_the_given_lines_of_a_solved_file(course):
    text_by_file = {
        "a.py": directive("literalinclude", "a.py", ":pyobject: task") + "[Also linked](a.py)\n",
        "b.py": directive("literalinclude", "given.py", ":diff: b.py"),
        "c.py": directive("include", "c.py"),
        "d.py": directive("include", "d.py", ":literal:"),
        "e.md": directive("include", "e.md"),
        "f.sql": directive("literalinclude", "f.sql"),
    }
    for name in text_by_file:
        course.write(name, SOLVED)
    course.write("given.py", "")
    course.write("quoted.py", SOLVED)
    course.configure("exclude_patterns = ['e.md']", chapters=False, public=["*.py"])
    course.toc("*", text="\n".join([*text_by_file.values(), directive("literalinclude", "quoted.py", ":pyobject: given")]))
    names, line = refusal(course)
    assert names == set(text_by_file)
    append(course, "conf.py", f"\n{line}")
    course.build()


def test_scripts_and_texts_lose_their_solutions_in_a_book_without_options(course):
    course.configure("html_static_path = ['_static']", chapters=False)
    for name in ("linked.py", "_static/copied.js", "kit/module.py"):
        course.write(name, SOLVED)
    course.page("sheet", f"# Sheet\n\ngiventext\n\n### BEGIN SOLUTION\n{SECRET}\n### END SOLUTION\n")
    course.toc("*", text="[a](linked.py)")
    course.build("-W")
    assert files_with(course.root, SECRET) == []
    assert len(files_with(course.root, "giventext")) == 5
    settings = Settings.make(course.root, course.root / "_build", {"sources": ["kit"]})
    assert SECRET.encode() not in bundle.own_code(settings)["module.py"]


UNCLEAR_SOLUTIONS = {
    "no end": SOLVED.replace("END", "EMD").encode(),
    "after code, without its end": f"x = 1  # BEGIN SOLUTION\nx = '{SECRET}'\n".encode(),
    "utf-16": SOLVED.encode("utf-16"),
    "lower case, with one end missing": (SOLVED + SOLVED.replace("END", "EMD")).lower().encode(),
    "own delimiter without its end": SOLVED.replace("BEGIN SOLUTION", "ANSWER FROM").replace("END SOLUTION", "").encode(),
}
OWN_DELIMITERS = (
    "c.ClearSolutions.begin_solution_delimeter = 'ANSWER FROM'\nc.ClearSolutions.end_solution_delimeter = 'ANSWER TO'\n"
)


@pytest.mark.parametrize("content", UNCLEAR_SOLUTIONS.values(), ids=UNCLEAR_SOLUTIONS)
def test_a_linked_solution_that_cannot_be_taken_out_stops_the_build(course, content):
    course.write("nbgrader_config.py", OWN_DELIMITERS)
    course.configure(chapters=False)
    course.toc("*", text="[a](solved.py)")
    (course.root / "solved.py").write_bytes(content)
    outcome = course.command("build")
    assert outcome.status == 1
    assert "solved.py: " in outcome.text


def test_a_value_that_was_saved_in_a_solution_goes_with_it():
    cell = markdown("Of {eval}`total`:\n### BEGIN SOLUTION\n{eval}`answer`\n### END SOLUTION")
    cell["metadata"] = {"user_expressions": [{"expression": name, "result": {}} for name in ("total", "answer")]}
    assert public_version({"cells": [cell]})["cells"][0]["metadata"]["user_expressions"] == [{"expression": "total", "result": {}}]


@pytest.mark.parametrize("folder", [".", "data"])
def test_a_gitignore_in_utf_16_stops_the_build(course, folder):
    course.write("data/grades.csv", SECRET)
    course.configure()
    course.toc("*", text="[a](data/grades.csv)")
    (course.root / folder / ".gitignore").write_bytes(b"*.tmp\n" + "grades.csv\r\n".encode("utf-16-le"))
    outcome = course.command("build")
    assert re.search(r"(?m)\.gitignore: .* save it as UTF-8$", outcome.text)
    assert site_files(course.root) == {}


def test_init_lists_no_page_while_a_gitignore_is_in_utf_16(course):
    (course.root / ".gitignore").write_bytes("lesson.ipynb".encode("utf-16"))
    with pytest.raises(BookError, match="save it as UTF-8"):
        adopt(course.root, run=False)
    assert not (course.root / "_toc.yml").exists()


@pytest.mark.parametrize("node", [{"type": "link", "url": "solved.py"}, {"type": "include", "file": "solved.py"}])
def test_jupyter_book_2_refuses_a_solution_without_any_option(course, node):
    course.write("solved.py", SOLVED)
    settings = Settings.make(course.root, course.root / "_build", {})
    [problem] = solutions.problems_of(settings, course.root / "README.md", {"type": "root", "children": [node]})
    assert problem.startswith("solved.py: Jupyter Book 2 would publish")


@pytest.mark.parametrize("fault", ["notebook", "include", "literalinclude", "raw"])
def test_the_workflow_of_init_does_not_deploy_a_page_that_lacks_an_unreadable_file(course, fault):
    adopt(course.root, run=False)
    (course.root / "old.txt").write_bytes("café".encode("cp1252"))
    if fault == "notebook":
        course.write("lesson.ipynb", "{")
    else:
        text = directive("raw", "html", ":file: old.txt") if fault == "raw" else directive(fault, "old.txt")
        course.page("README", f"# Rivers\n{text}")
    command = re.search("python -m bookstitch (build.*)", (course.root / WORKFLOW).read_text("utf8"))[1]
    assert course.command(*command.split()).status == 1


@pytest.mark.parametrize("ignored_names", ["", "*.log\n*-wal"])
def test_the_zip_has_a_store_whole_or_not_at_all(course, ignored_names):
    store_names = {f"store/{name}" for name in ("CURRENT", "LOCK", "MANIFEST-1", "000004.log")}
    for name in [*store_names, "store/HOST", "store/LOG", "store/LOG.old.1"]:
        course.write(name, "x")
    course.write(".gitignore", ignored_names)
    course.configure("nb_execution_mode = 'off'", launch=["zip"])
    course.chapter("lesson", markdown("# Lesson"), code("open('store/CURRENT'), open('rain.db')"))
    course.toc("*")
    with closing(sqlite3.connect(course.root / "rain.db")) as database:
        database.executescript("pragma journal_mode = wal; create table rain (mm)")
        said = course.build().text
    with zipfile.ZipFile(course.root / "_build/html/notebooks.zip") as archive:
        names = set(archive.namelist()) - {"lesson.ipynb"}
    assert names == (set() if ignored_names else {*store_names, "rain.db", "rain.db-wal"})
    assert ("store/000004.log is not published" in said) == bool(ignored_names)


@pytest.mark.parametrize("mark", ["# {} solution", "### {}_SOLUTION", "// {} Solutions", ".. SOLUTION\u00a0{}"])
def test_loosely_spelled_marks_hide_a_solution(mark):
    cell = code("\n".join(["given = 1", mark.format("Begin"), SECRET, mark.format("End")]))
    assert SECRET not in public_version({"cells": [cell]})["cells"][0]["source"]


SOLVED_LISTINGS = {
    "python": f"```python\n{SOLVED}```",
    "no language": f"~~~\n{SOLVED}~~~",
    "code-block in a note": f"````{{note}}\n```{{code-block}} python\n{SOLVED}```\n````",
    "lower case": f"```python\n{SOLVED.lower()}```",
    "own delimiters": f"```python\n{SOLVED.replace('BEGIN SOLUTION', 'ANSWER FROM').replace('END SOLUTION', 'ANSWER TO')}```",
    "after a lone mark": f"Type `# BEGIN SOLUTION`:\n```\n# BEGIN SOLUTION\n```\n```python\n{SOLVED}```",
    "text beside a solution": f"```text\n{SOLVED}```\n```python\n{SOLVED}```",
    "block quote": textwrap.indent(f"```python\n{SOLVED}```", "> ", lambda _: True),
    "around a fence in a block quote": f"> giventext\n> ### BEGIN SOLUTION\n> ```\n> {SECRET}\n> ```\n> ### END SOLUTION",
    "after an unclosed quotation": f"> ```text\n> giventext\n\n# BEGIN SOLUTION\n{SECRET}\n# END SOLUTION\n```\nx\n```",
    "marks after code": f"```python\nx = 'giventext'\nif x:  # BEGIN SOLUTION\n    x = '{SECRET}'  # END SOLUTION\n```",
    "marks after quoted code": f"> ```c\n> giventext;\n> {{ // begin solution\n> {SECRET}; }} // end solution\n> ```",
    "hidden tests after code": f"```\ngiventext\nx = 1 ### BEGIN HIDDEN TESTS\n'{SECRET}' ### END HIDDEN TESTS\n```",
    "otter's mark after code": f"```python\ngiventext = '{SECRET}' # SOLUTION\n```",
    "windows lines": f"```python\n{SOLVED}```\n".replace("\n", "\r\n"),
}


def test_solutions_in_listings_are_taken_out_and_the_teacher_is_told(course):
    course.write("nbgrader_config.py", OWN_DELIMITERS)
    for number, listing in enumerate(SOLVED_LISTINGS.values()):
        course.page(f"page{number}", f"# Sheet\n\n{listing}\n")
        course.chapter(f"sheet{number}", markdown(f"# Sheet\n\n{listing}"))
    course.configure(assignments="student", launch=["zip"])
    course.toc("*")
    said = course.build("-W").text
    assert files_with(course.root, SECRET) == []
    assert re.search(r"page0\.md, .*sheet0\.ipynb, .*: the marked lines of a listing are left out", said)
    for number in range(len(SOLVED_LISTINGS)):
        for name in (f"page{number}.html", f"sheet{number}.html"):
            assert "giventext" in (course.root / "_build/html" / name).read_text("utf8")


@pytest.mark.parametrize(
    ("text", "public_text"),
    [
        (
            "```python\n  # BEGIN SOLUTION\n  1\n  # END SOLUTION\n```",
            "```python\n  # YOUR CODE HERE\n  raise NotImplementedError()\n```",
        ),
        ("> Why?\n> # BEGIN SOLUTION\n> So.\n> # END SOLUTION", "> Why?\n> YOUR ANSWER HERE"),
    ],
    ids=["listing", "block quote"],
)
def test_a_stub_fits_its_place_in_markdown(text, public_text):
    assert public_version({"cells": [markdown(text)]})["cells"][0]["source"] == public_text


def test_a_released_solution_keeps_the_code_before_its_marks():
    cell = code("if x:  # BEGIN SOLUTION\n    y = '#'  ### END SOLUTION")
    assert public_version({"cells": [cell]}, solutions=True)["cells"][0]["source"] == "if x:\n    y = '#'"


QUOTATIONS = {
    "text": f"```text\n{SOLVED}```",
    "text with a title": f'```text title="a.py"\n{SOLVED}```',
    "markdown around python": f"````{{code-block}} markdown\n```python\n{SOLVED}```\n````",
    "lone marks": "```\n# BEGIN SOLUTION\n```\nThen your code, and:\n```python\n# END SOLUTION\n```",
    "marks in strings and comments": "```python\nprint('a ### BEGIN SOLUTION')\n# Write below ### BEGIN SOLUTION\n```",
    "marks in a sentence": "Write between ### BEGIN SOLUTION and ### END SOLUTION",
    "words in a block quote": "> BEGIN SOLUTION is where the answer starts.",
}


@pytest.mark.parametrize("text", QUOTATIONS.values(), ids=QUOTATIONS)
def test_quoted_marks_make_no_assignment(text):
    assert not is_assignment({"cells": [markdown(text)]})


def test_passages_give_their_text_again():
    generator = random.Random(7)
    lines = ["```", "````", "```text", "```{note}", "~~~", "> ```", "", "a", "# BEGIN SOLUTION"]
    for _ in range(2000):
        text = "\n".join(generator.choices(lines, k=generator.randrange(9)))
        assert "\n".join(passage.text for passage in passages_of(text)) == text


def test_marks_count_in_a_directive_but_not_in_its_listing():
    listing = markdown(f"````{{tip}}\n```text\n{SOLVED}```\n````\nIt ends at `# END SOLUTION`.")
    note = markdown(f"```{{note}}\n### BEGIN SOLUTION\n{SECRET}\n### END SOLUTION\n```")
    unclosed = markdown(f"```python\nx = 1```\n### BEGIN SOLUTION\n{SECRET}\n### END SOLUTION")
    assert [SECRET in cell["source"] for cell in public_version({"cells": [listing, note, unclosed]})["cells"]] == [
        True,
        False,
        False,
    ]


@pytest.mark.parametrize("conflict", ["comment", "private"])
def test_page_that_is_both_listed_and_held_back_stops_the_build_and_leaves_the_site(course, conflict):
    course.page("exam", f"# Exam\n\n{SECRET}\n")
    adopt(course.root, run=False)
    course.build()
    if conflict == "comment":
        course.write("_toc.yml", "root: README\nentries:\n- file: lesson\n- glob: e*\n# - file: exam.md\n")
    else:
        append(course, "conf.py", "bookstitch_private = ['exam.md']")
    outcome = course.command("build")
    assert outcome.status == 1
    assert "exam.md: " in outcome.text
    assert files_with(course.root, SECRET) == []


def test_copies_exports_and_unrun_outputs_of_an_exam_are_withheld(course):
    names = ["exam.md~", "Pru\u0308fung/a.csv", "keys/b.csv", "weights.npy"]
    for name in names:
        course.write(name, SECRET)
    course.write("sheet.html", f"<pre>{SOLVED}</pre>")
    course.chapter("lesson", markdown("# Lesson"), code("# BEGIN SOLUTION\nnp.save('weights', x)\n# END SOLUTION"))
    course.configure("html_extra_path = ['sheet.html']", run=False, private=["Pr\u00fcfung/", str(course.root / "keys")])
    course.toc("*", text=" ".join(f"[a]({name})" for name in names))
    course.build()
    assert files_with(course.root, SECRET) == []


@pytest.mark.parametrize("options", [{"private": ["sheet.ipynb"]}, {"on_error": "saved"}], ids=["held back", "falls back"])
def test_an_assignment_with_an_unpaired_mark_holds_back_what_its_solution_writes(course, options):
    course.write("given.csv", "giventext")
    course.write("answer.csv", SECRET)
    course.chapter("sheet", code("given.to_csv('given.csv')"), code("# BEGIN SOLUTION\nx = 1"), code("x.to_csv('answer.csv')"))
    course.configure(run=False, **options)
    course.toc("*", text="[a](given.csv) [b](answer.csv)")
    course.build()
    assert files_with(course.root, SECRET) == []
    assert files_with(course.root, "giventext")


def test_init_warns_of_a_solution_with_an_unpaired_mark(course):
    course.chapter("sheet", markdown("# Sheet"), code("# BEGIN SOLUTION\nx = 1"))
    assert "sheet.ipynb has the marks of solutions" in course.command("init").text


def test_solution_does_not_update_a_display_above_it(course):
    update = f"# BEGIN SOLUTION\nhandle.update('{SECRET}')\n# END SOLUTION"
    course.chapter("lesson", markdown("# Lesson"), code("handle = display('waiting', display_id=True)"), code(update))
    course.configure()
    course.toc("*")
    course.build()
    assert course.outputs("lesson") == ["'waiting'"]
