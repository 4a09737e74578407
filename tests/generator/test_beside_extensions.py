"""A book with an author's own extensions and theme builds as it does in plain Sphinx."""

from __future__ import annotations

import pickle

import pytest
from bookmaker import markdown, marker, printed, ran
from coursemaker import Course, configure_as_init

pytestmark = pytest.mark.slow

PAGES = ("page", "chapter", "demo", "wrapped", "references")  # Sphinx 7 reads fewer than six pages in one process
OPTIONS = """
html_theme = "furo"
bookstitch_workers = 2
bookstitch_saved = ["*.ipynb"]
"""
GATHERING_EXTENSION = """
def setup(app):
    names = []
    app.connect("html-page-context", lambda app, name, *_: names.append(name))
    app.connect("build-finished", lambda *_: print("gathered", sum(name.startswith("page-") for name in names)))
"""
REWRITING_EXTENSION = """
def rewrite(app, name, source):
    source[0] = {expression}

def setup(app):
    app.connect("source-read", rewrite)
"""


def lesson(name, claim="It holds."):
    return [
        markdown(f"# The {name}\n\nSee [the task](#A-task).\n\n```{{prf:theorem}}\n:label: theorem-{name}\n{claim}\n```"),
        markdown(f"## A task\n\n```{{exercise-start}}\n:label: task-{name}\n```\n\nCount them.\n\n```{{exercise-end}}\n```"),
        markdown(f"```{{solution-start}} task-{name}\n```"),
        ran("print(42)", printed("42")),
        markdown("```{solution-end}\n```"),
    ]


@pytest.fixture(scope="module")
def course(tmp_path_factory):
    pytest.importorskip("furo", reason="the package furo is not installed")
    course = Course(tmp_path_factory.mktemp("extensions"))
    configure_as_init(course, *PAGES)
    course.append("conf.py", OPTIONS)
    course.page("index", "# Course")
    course.page("page", "\n\n".join(cell["source"] for cell in lesson("page")))
    course.chapter("chapter", *lesson("chapter"))
    course.saved("01-a", *lesson("demo"))
    course.page("demo", f"# A demo\n\n{marker(1)}")
    course.saved("02-b", markdown("# B\n\n## A part"))
    course.page("wrapped", f"# Wrapped\n\n```{{exercise}}\n{marker(2)}```")
    course.page("references", "# References\n\n{prf:ref}`theorem-demo` {ref}`task-demo`")
    course.build("-W")
    return course


@pytest.mark.parametrize("name", ["page", "chapter", "demo"])
def test_a_pair_of_directives_encloses_the_cells_between_them(course, name):
    assert course.texts(name, ".exercise section") == ["Count them."]
    assert "print(42)" in course.texts(name, ".solution section")[0]


@pytest.mark.parametrize("name", ["page", "chapter", "demo"])
def test_a_heading_keeps_its_section_and_its_anchor(course, name):
    address = course.body(name).find("a", string="the task")["href"]
    assert course.texts(name, f"section{address} > h2") == ["A task"]


def test_an_extensions_box_does_not_push_a_demos_headings_down(course):
    assert course.texts("wrapped", ".exercise h2") == ["A part"]


def test_another_page_can_refer_to_the_labels_in_a_demo(course):
    addresses = [link["href"] for link in course.body("references").select("p a")]
    assert addresses == ["demo.html#theorem-demo", "demo.html#task-demo"]


def test_an_edit_reaches_the_page(course):
    course.saved("01-a", *lesson("demo", "It still holds."))
    assert "WARNING" not in course.build().text
    assert course.texts("demo", ".theorem section") == ["It still holds."]


def test_translating_a_page_leaves_the_links_of_its_demo_whole(tmp_path):
    book = Course(tmp_path)
    book.configure("language = 'de'")
    book.page("index", f"# Page\n\nHello.\n\n{marker(1)}")
    book.write("demos/rain.csv", "4")
    book.saved("01-a", markdown("# A\n\n[Rain](rain.csv)"))
    catalog = 'msgid "Hello."\nmsgstr "Hallo."\n\nmsgid "[Rain](rain.csv)"\nmsgstr "[Regen](rain.csv)"\n'
    book.write("locales/de/LC_MESSAGES/index.po", catalog)
    book.build("-W")
    assert "Hallo." in book.texts("index", "p")
    assert book.texts("index", "a[href^=_downloads][href$='rain.csv']") == ["Rain"]
    assert book.texts("index", ".bookstitch-title") == ["A"]


def test_an_extension_that_gathers_data_while_pages_are_written_gets_every_page(tmp_path):
    book = Course(tmp_path)
    book.configure(GATHERING_EXTENSION)
    for number in range(8):
        book.page(f"page-{number}", "# Page")
    book.toc("page-*")
    assert "gathered 8" in book.build().text


@pytest.mark.parametrize(
    ("expression", "prose"),
    [("source[0].replace('TERM', 'spring')", "In spring."), ("source[0] + '\\n\\nA footer for Markdown.'", "In TERM.")],
)
def test_an_extension_may_rewrite_a_chapters_prose_but_not_its_code(tmp_path, expression, prose):
    book = Course(tmp_path)
    book.configure(REWRITING_EXTENSION.format(expression=expression), run=False)
    book.chapter("lesson", markdown("# Lesson\n\nIn TERM."), ran("TERM"))
    book.toc("lesson")
    book.build("-W")
    assert prose in book.texts("lesson", "p")
    assert book.texts("lesson", ".cell_input") == ["TERM"]


def test_an_extension_cannot_erase_the_marks_of_a_solution(tmp_path):
    book = Course(tmp_path)
    book.configure(REWRITING_EXTENSION.format(expression="source[0].replace('SOLUTION', 'ANSWER')"), run=False)
    book.chapter("lesson", markdown("# Lesson"), markdown("### BEGIN SOLUTION\nzebra\n### END SOLUTION"))
    book.toc("lesson")
    book.build()
    assert "zebra" not in book.html("lesson")


def test_a_demos_directives_keep_their_place_and_find_pages_from_its_folder(tmp_path):
    book = Course(tmp_path)
    book.configure()
    book.saved("01-a", markdown("# A\n\n```{only} html\n## Online\n\nFirst.\n```"), markdown("{any}`Second. <../index>`"))
    book.page("term/week/page", f"# Page\n\n{marker(1)}")
    book.toc("term/week/page")
    book.build("-W")
    assert book.texts("term/week/page", ".bookstitch p")[-2:] == ["First.", "Second."]


def test_extensions_are_told_that_a_page_depends_on_its_demo(course):
    environment = pickle.loads((course.root / "_build/.doctrees/environment.pickle").read_bytes())
    assert course.root / "demos/01-a.ipynb" in {course.root / name for name in environment.dependencies["demo"]}
