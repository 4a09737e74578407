"""After any edit, an incremental build gives the same site as a clean one.

A book with demos and an adopted course have one of each thing that an author can add. Each thing has a name, which its files are
called by, and a word, which the site shows. The test changes, renames, removes and restores every thing, in a seeded order.
In between, it switches options, withdraws a page, and draws strict and interrupted builds. No file of any finished site has
the text of a private file. BOOKSTITCH_SEED draws another order.
"""

import filecmp
import json
import os
import random
import shutil
import sys
from contextlib import suppress
from typing import NamedTuple

import pytest

pytest.importorskip("myst_nb", reason="the extra `book` is not installed")

from bookmaker import Book, code, markdown, marker, printed, ran
from bookstitch.adoption.course import adopt
from bookstitch.rendering import links
from bookstitch.sphinx_engine import commands, extension
from coursemaker import Course, configure_as_init
from sitefiles import site_files
from sphinxbook import new_project

pytestmark = pytest.mark.slow

EDITS_BETWEEN_CLEAN_BUILDS = 12
SOLUTION = "topsecret"
UNSTABLE_FILES = {"searchindex.js": b"", ".buildinfo": b""}  # they depend on the order of earlier builds, and on the folder
INTERRUPTIONS = [(extension, "on_updated"), (extension, "copy_assets"), (links, "on_resolved"), (extension, "on_finished")]
SHOW_FOLDER = "from pathlib import Path\ntexts = [(path.name, path.read_text()) for path in sorted({}.rglob('*.txt'))]\n"
LIBRARY = """
import importlib, pkgutil
WORDS = [(module.name, importlib.import_module(f"library.{module.name}").WORD) for module in pkgutil.iter_modules(__path__)]
"""
FIGURE = """
import library
class Figure:
    def _repr_html_(self):
        return f"<p>{texts} {library.WORDS}</p>"
def figure():
    return Figure()
"""


def notebook(*cells, **options):
    kernel = {"name": "python3", "display_name": "Python 3", "language": "python"}
    cells = [cell | {"id": f"cell-{number}"} for number, cell in enumerate(cells)]
    return json.dumps(
        {"cells": cells, "metadata": {"kernelspec": kernel, "bookstitch": options}, "nbformat": 4, "nbformat_minor": 5}
    )


def directive(heading, body=""):
    return f"````{heading}\n{body}\n````\n"


def svg(word):
    return f"<svg xmlns='http://www.w3.org/2000/svg'><title>{word}</title></svg>"


def printing(word):
    """Return code that prints a word without containing it, so that only a run can put the word into the site."""
    return f"print({word[::-1]!r}[::-1])"


def quiz(word):
    return directive("{quiz}", f":predict:\nWhich?\n\n```python\n{printing(word)}\n```\n\n- [x] `{word}`\n- [ ] `0`\n\n  No.")


BOOK_FILES = {
    "index.md": "# Shop\n\n" + directive("{toctree}", ":glob:\npages/*"),
    "library/__init__.py": LIBRARY,
    "shop/look.py": SHOW_FOLDER.format("Path()") + "import library\nprint(texts, library.WORDS)",
    "pages/session.md": "# Session\n\n" + directive("{terminal}", ":folder: ../shop\npython look.py"),
    "figures/draw.py": SHOW_FOLDER.format("Path(__file__).parent.with_name('for-figures')") + FIGURE,
    "pages/drawing.md": "# Drawing\n\n" + directive("{drawn} draw.figure", ":folder: ../figures"),
    "demos/01-reader.ipynb": notebook(
        markdown("# Reader"),
        code(SHOW_FOLDER.format("Path.cwd().with_name('for-notebooks')") + "print(texts)"),
        code("import os, subprocess\nprint(subprocess.getoutput('cat *.csv' if os.name == 'posix' else 'type *.csv'))"),
    ),
    "pages/reader.md": f"# Reader\n\n{marker(1)}",
    "for-figures/fixed.txt": "tea",
    "for-notebooks/fixed.txt": "tea",
}
"""The programs that read the data below, and their pages."""

BOOK_DATA = {
    "a session's data": lambda name, word: {f"shop/.hidden/{name}.txt": word},
    "a drawing's data": lambda name, word: {f"for-figures/inner/{name}.txt": word},
    "a notebook's data": lambda name, word: {f"for-notebooks/{name}.txt": word},
    "data that only another program reads": lambda name, word: {f"demos/{name}.csv": word},
    "a module": lambda name, word: {f"library/{name}.py": f"WORD = {word!r}"},
}
"""The files of each thing. A change keeps their size and time, because results and pages must depend on their content alone."""

BOOK_THINGS = BOOK_DATA | {
    "a page's title": lambda name, word: {
        f"pages/{name}.md": f"# {word}\n",
        "pages/link.md": f"# Link\n\n[]({name}.md)\n",
    },
    "a picture": lambda name, word: {
        f"{name}.svg": svg(word),
        "pages/picture.md": f"# Picture\n\n![](../{name}.svg)\n",
    },
    "a download": lambda name, word: {
        f"{name}.csv": word,
        "pages/download.md": f"# Download\n\n[The table](../{name}.csv)\n",
    },
    "a quiz": lambda name, word: {f"pages/{name}.md": f"# Quiz\n\n{quiz(word)}"},
    "a text notebook's code": lambda name, word: {
        f"demos/02-{name}.py": f"# %% [markdown]\n# # Code\n\n# %%\n{printing(word)}\n",
        "pages/code.md": f"# Code\n\n{marker(2)}",
    },
    "a notebook's prose": lambda name, word: {
        f"demos/03-{name}.ipynb": notebook(markdown(f"# Prose\n\n{word}"), ran("1"), saved=True),
        "pages/prose.md": f"# Prose\n\n{marker(3)}",
    },
    "an excerpt": lambda name, word: {
        f"demos/04-{name}.ipynb": notebook(markdown("# Excerpt"), ran("1", printed(word), tags=("quoted",)), saved=True),
        "pages/excerpt.md": "# Excerpt\n\n" + directive("{demo} 4", ":cell: quoted"),
    },
    "a picture in a notebook's HTML": lambda name, word: {
        f"{name}.svg": svg(word),
        "demos/05-html.ipynb": notebook(markdown(f"# HTML\n\n<div><img src='../{name}.svg'></div>"), ran("1"), saved=True),
        "pages/html.md": f"# HTML\n\n{marker(5)}",
    },
    "a notebook's attachment": lambda name, word: {
        "demos/06-pasted.ipynb": notebook(
            markdown(f"# Pasted\n\n![](attachment:{name})") | {"attachments": {name: {"image/svg+xml": svg(word)}}},
            ran("1"),
            saved=True,
        ),
        "pages/pasted.md": f"# Pasted\n\n{marker(6)}",
    },
}

COURSE_FILES = {
    "README.md": "# Course\n",
    "_toc.yml": "format: jb-book\nroot: README.md\nchapters:\n  - glob: week/*\n",
    "week/reader.ipynb": notebook(
        markdown("# Reader"), code(SHOW_FOLDER.format("Path('../tables')") + "import library\nprint(texts, library.WORDS)")
    ),
    "week/library/__init__.py": LIBRARY,
    "tables/fixed.txt": "tea",
}

COURSE_DATA = {
    "a chapter's data": lambda name, word: {f"tables/{name}.txt": word},
    "a chapter's module": lambda name, word: {f"week/library/{name}.py": f"WORD = {word!r}"},
}

COURSE_THINGS = COURSE_DATA | {
    "a chapter's code, and an excerpt of it": lambda name, word: {
        f"week/{name}.ipynb": notebook(markdown("# Code"), code(printing(word), "quoted")),
        "week/excerpt.md": "# Excerpt\n\n" + directive(f"{{demo}} {name}.ipynb", ":cell: quoted"),
    },
    "a chapter's title, and a link to it": lambda name, word: {
        f"week/{name}.ipynb": notebook(markdown(f"# {word}\n\n## About {word}")),
        "week/link.ipynb": notebook(markdown(f"# Link\n\n[]({name}.ipynb) [there]({name}.ipynb#About-{word})")),
    },
    "a chapter's pictures and download": lambda name, word: {
        f"week/{name}.svg": svg(word),
        f"week/{name}.csv": word,
        "week/files.ipynb": notebook(markdown(f"# Files\n\n![]({name}.svg) <img src='{name}.svg'> [The table]({name}.csv)")),
    },
    "a quiz in a text notebook": lambda name, word: {
        f"week/{name}.md": f"---\njupytext:\n  text_representation: {{format_name: myst}}\n---\n# Quiz\n\n{quiz(word)}",
    },
    "the saved output of a chapter that cannot run": lambda name, word: {
        f"week/{name}.ipynb": notebook(markdown("# Old"), ran("import no_such_package", printed(word))),
    },
    "a file that one chapter writes and a later one reads": lambda name, word: {
        f"week/a-{name}.ipynb": notebook(markdown("# Writes"), code(f"with open('out.dat', 'w') as f: f.write({word[::-1]!r})")),
        "week/z.ipynb": notebook(markdown("# Reads"), code("print(open('out.dat').read()[::-1])")),
    },
    "an assignment": lambda name, word: {
        f"week/{name}.ipynb": notebook(
            markdown(f"# Sheet\n\n{word}"), code(f"### BEGIN SOLUTION\nprint({SOLUTION!r})\n### END SOLUTION")
        ),
        "week/sheets.md": f"# Sheets\n\n{{download}}`{name}.ipynb`",
    },
}


PRIVATE_FILES = {
    ".gitignore": "staff*\n",
    ".env": SOLUTION,
    "staff/grades.csv": SOLUTION,
    "staff/scan.svg": svg(SOLUTION),
    "submitted/essay.txt": SOLUTION,
    "{pages}/staff-notes.md": f"# Notes\n\n{SOLUTION}",
    "{pages}/timetable.md": (
        "# Timetable\n\n[a](../.env) [b](../staff/grades.csv) ![c](../staff/scan.svg) [d](../submitted/essay.txt) "
        "[e](staff-notes.md) [f](exam.md) [g](../key.txt)"
    ),
    "{pages}/exam.md": "# Exam\n\nexamtext ![](../exam.svg)",
    "exam.svg": svg("examscan"),
    "key.txt": "keytext",
    "extra/notice.txt": "extratext",
}
"""Files that are never published, and those that the `SWITCHES` publish or withdraw."""


class Switch(NamedTuple):
    file_name: str
    line: str  # is added to that file, and taken out again
    words_with: tuple[str, ...] = ()  # in the site only with the line
    words_without: tuple[str, ...] = ()


SWITCHES = {
    "a withdrawn page": Switch(".gitignore", "exam.md", words_without=("examtext", "examscan")),
    "a withdrawn download": Switch(".gitignore", "key.txt", words_without=("keytext",)),
    "extra files": Switch("conf.py", "html_extra_path = ['extra']", words_with=("extratext",)),
    "the copies of sources": Switch("conf.py", "html_copy_source = False"),
}


class Version(NamedTuple):
    name: str
    word: str


class Author:
    """Edits the book's files, and knows which words its site must show."""

    def __init__(self, book: Book, fixed_files, things, pages_folder):
        self.book = book
        self.things = things
        self.versions: dict[str, Version] = {}
        self.words_ever_used: list[str] = []
        self.switched_on: set[str] = set()
        for path, text in (fixed_files | PRIVATE_FILES).items():
            self.book.write(path.format(pages=pages_folder), text)
        for thing in things:
            self.add(thing)

    def new_version(self):
        number = len(self.words_ever_used)
        self.words_ever_used.append(f"word{number:03}")
        return Version(f"name{number:03}", self.words_ever_used[-1])

    def files_of(self, thing):
        return self.things[thing](*self.versions[thing])

    def add(self, thing):
        self.versions[thing] = self.new_version()
        for path, text in self.files_of(thing).items():
            self.book.write(path, text)

    def remove(self, thing):
        for path in self.files_of(thing):
            (self.book.root / path).unlink()
        del self.versions[thing]

    def flip(self, switch_name):
        file_name, line, *_ = SWITCHES[switch_name]
        text = (self.book.root / file_name).read_text("utf8")
        self.switched_on ^= {switch_name}
        self.book.write(file_name, f"{text}{line}\n" if switch_name in self.switched_on else text.replace(f"{line}\n", ""))

    def change(self, thing):
        self.replace(thing, word=self.new_version().word)

    def rename(self, thing):
        self.replace(thing, name=self.new_version().name)

    def replace(self, thing, **fields):
        """Touch only the files that differ."""
        old_paths = list(self.files_of(thing))
        self.versions[thing] = self.versions[thing]._replace(**fields)
        for old_path, (new_path, text) in zip(old_paths, self.files_of(thing).items(), strict=True):
            file = (self.book.root / old_path).rename(self.book.root / new_path)
            status = file.stat()
            if file.read_text("utf8") != text:
                file.write_text(text, "utf8")
            os.utime(file, ns=(status.st_atime_ns, status.st_mtime_ns))


def author_of_a_book(folder):
    book = new_project(folder)
    book.configure(sources=["library"])
    return Author(book, BOOK_FILES, BOOK_THINGS, "pages")


def author_of_a_course(folder):
    author = Author(Book(folder / "course"), COURSE_FILES, COURSE_THINGS, "week")
    adopt(author.book.root)
    return author


def draw_edits(things, seed):
    """Return every edit of every thing, interleaved at random."""
    turns = [*things] * 4 + [*SWITCHES] * 2
    random.Random(seed).shuffle(turns)
    remaining_edits = {thing: iter([Author.change, Author.rename, Author.remove, Author.add]) for thing in things}
    remaining_edits |= {name: iter([Author.flip, Author.flip]) for name in SWITCHES}
    return [(next(remaining_edits[thing]), thing) for thing in turns]


def build_site(root, *, strict=False):
    """Build, and return the site's files. A strict build of the course finishes, but fails for the chapter that cannot run."""
    filecmp.clear_cache()  # as in a new process: it trusts a file's size and time
    assert commands.build(root, strict=strict) == 0 or strict
    return site_files(root)


def interrupt_a_build(root, module, function_name):
    """Press Ctrl-C when a build reaches a function."""

    def press_ctrl_c(*_):
        extension.UNDO.close()
        raise KeyboardInterrupt

    with pytest.MonkeyPatch.context() as patch, suppress(KeyboardInterrupt):
        patch.setattr(module, function_name, press_ctrl_c)
        commands.build(root, strict=False)


def result_names(root):
    return sorted(path.name for path in (root / "_build/.bookstitch/results").rglob("*-*.json"))


@pytest.mark.parametrize("new_author", [author_of_a_book, author_of_a_course], ids=["book", "course"])
def test_an_incremental_build_equals_a_clean_one_after_any_edits(new_author, tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")  # Python itself misses an edit that keeps a file's size and time
    monkeypatch.setattr("sys.path", list(sys.path))
    author = new_author(tmp_path)
    root = author.book.root
    build_site(root)
    author.book.write("_build/html/CNAME", "the author's own")
    seed = int(os.environ.get("BOOKSTITCH_SEED", 1))
    dice = random.Random(seed)
    edits = draw_edits(author.things, seed)
    for count, (edit, thing) in enumerate(edits, 1):
        last_edit = f"edit {count}: {edit.__name__} {thing}"
        edit(author, thing)
        if dice.random() < 0.15:
            interrupt_a_build(root, *dice.choice(INTERRUPTIONS))
        site = build_site(root, strict=dice.random() < 0.15)

        assert site.pop("CNAME") == b"the author's own", last_edit
        everything = b"".join(site.values())
        words_shown = {word for word in author.words_ever_used if word.encode() in everything}
        assert words_shown == {version.word for version in author.versions.values()}, last_edit
        assert SOLUTION.encode() not in everything, last_edit
        for name, switch in SWITCHES.items():
            switched_words = tuple(word for word in switch.words_with + switch.words_without if word.encode() in everything)
            assert switched_words == (switch.words_with if name in author.switched_on else switch.words_without), last_edit

        if count % EDITS_BETWEEN_CLEAN_BUILDS == 0 or count == len(edits):
            clean_root = shutil.copytree(root, tmp_path / f"clean-{count}", ignore=shutil.ignore_patterns("_build"))
            assert site | UNSTABLE_FILES == build_site(clean_root) | UNSTABLE_FILES, last_edit
            assert result_names(root) == result_names(clean_root), last_edit


def listing(label):
    return f"({label})=\n" + directive("{code-block} text", ":caption: Code\n\nx")


TEXTBOOK_CONF = """
extensions += ["sphinx_proof", "sphinx_exercise", "sphinxcontrib.bibtex"]
bibtex_bibfiles = ["books.bib"]
myst_enable_extensions = ["amsmath", "dollarmath"]
numfig = True
numfig_secnum_depth = 0
html_theme = "sphinx_book_theme"
"""
QUOTED_PAGE = [
    "# One",
    "(intro)=\n## Intro",
    "(proofs)=\n## Proofs",
    "$$ a = 1 $$ (eq-a)",
    r"\begin{equation} b = 2 \end{equation}",  # MyST draws its label at random
    directive("{table} Costs", ":name: costs\n| x |\n|---|\n| 1 |"),
    directive("{figure} dot.svg", ":name: dot\nA dot"),
    listing("first"),
    listing("second"),
    directive("{prf:theorem}", ":label: big\nTrue."),
    directive("{prf:theorem}", ":label: small\nTrue."),
    directive("{exercise} Count", ":label: task\nCount."),
    "Prose {cite}`knuth`.",
    directive("{bibliography}", ":style: plain"),
]
QUOTES = {
    "section": "{numref}`proofs`",
    "equation": "{eq}`eq-a`",
    "table": "{numref}`{name}, {number} <costs>`",
    "figure": "{numref}`dot`",
    "listing": "{numref}`second`",
    "theorem": "{prf:ref}`small`",
    "solution": directive("{solution} task", "Three."),
    "citation": "{cite}`knuth`",
    "value": "{glue:text}`values.ipynb::steps:d`",
}
"""Each has a page of its own, so that no edit has it written for the sake of another."""

GLUE = "from myst_nb import glue\nglue('steps', int(open('steps.txt').read()), display=False)"
EDITS_OF_QUOTED_THINGS = [
    ("section", "one.md", "(intro)=\n## Intro\n\n(proofs)=\n## Proofs", "(proofs)=\n## Proofs\n\n(intro)=\n## Intro"),
    ("equation", "one.md", "$$ a", "$$ z = 0 $$ (eq-z)\n\n$$ a"),
    ("table", "one.md", "Costs", "Prices"),
    ("figure", "index.md", "# Course", "# Course\n\n" + directive("{figure} dot.svg", "Another")),
    ("listing", "one.md", f"{listing('first')}\n\n{listing('second')}", f"{listing('second')}\n\n{listing('first')}"),
    ("theorem", "one.md", "theorem}\n:label: big", "lemma}\n:label: big"),
    ("solution", "one.md", "{exercise} Count", "{exercise} Add"),
    ("citation", "one.md", ":style: plain", ":style: alpha"),
    ("value", "steps.txt", "41", "42"),
    ("value", "values.ipynb", "glue('steps',", "dict(steps="),
    ("section", "index.md", ":numbered:\n", ""),
]
"""The page that must change, the edited file, and its old and new text."""


@pytest.fixture
def textbook(tmp_path):
    for package in ("sphinx_proof", "sphinx_exercise"):
        pytest.importorskip(package)
    course = Course(tmp_path / "course")
    course.configure(TEXTBOOK_CONF)
    course.write("books.bib", "@misc{knuth, author={Don Knuth}, title={Art}, year={1968}}")
    course.write("dot.svg", svg("dot"))
    course.write("steps.txt", "41")
    course.page("one", "\n\n".join(QUOTED_PAGE))
    course.chapter("values", markdown("# Values"), code(GLUE))
    for name, quote in QUOTES.items():
        course.page(name, f"# Quote\n\n{quote}")
    course.toc(":numbered:", "one", "values", *QUOTES)
    course.build("-W")
    return course


def replace_text(book, file_name, old_text, new_text):
    book.write(file_name, (book.root / file_name).read_text("utf8").replace(old_text, new_text))


def test_numbers_and_values_from_other_pages_follow_an_edit(textbook, tmp_path):
    for name, *edit in EDITS_OF_QUOTED_THINGS:
        old_text = textbook.body(name).get_text()
        replace_text(textbook, *edit)
        textbook.build()
        assert textbook.body(name).get_text() != old_text, edit
    clean_book = Course(shutil.copytree(textbook.root, tmp_path / "clean", ignore=shutil.ignore_patterns("_build")))
    clean_book.build()
    for name in QUOTES:  # the links to the extensions' style sheets, in the head, have no checksum in a first build
        assert textbook.html(name).partition("<body")[2] == clean_book.html(name).partition("<body")[2]


def test_a_prose_edit_writes_no_page_that_quotes_its_numbers(textbook):
    pages = [textbook.root / f"_build/html/{name}.html" for name in QUOTES]
    old_times = [page.stat().st_mtime_ns for page in pages]
    replace_text(textbook, "one.md", "# One\n", "# One\n\nMore prose.\n")
    replace_text(textbook, "values.ipynb", "# Values", r"# Values\n\nMore prose.")
    textbook.build()
    assert "More prose." in textbook.html("one")
    assert [page.stat().st_mtime_ns for page in pages] == old_times


LINKS_TO_NEXT_WEEK = {
    "notebook": "[x](week/1-new.ipynb)",
    "text": "[x](week/2-new.md)",
    "no-suffix": "[x](week/1-new)",
    "old-site": "[x](week/1-new.html)",
    "role": "{doc}`week/1-new`",
    "label": "[x](new-label)",
    "folder": "[x](week)",
    "html": "<a href='week/1-new.ipynb'>x</a>",
    "html-folder": "<a href='week'>x</a>",
}


def files_unlike_a_clean_build(course, clean_root):
    clean_course = Course(shutil.copytree(course.root, clean_root, ignore=shutil.ignore_patterns("_build")))
    clean_course.build()
    differences = site_files(course.root).items() ^ site_files(clean_root).items()
    return sorted({name for name, _ in differences} - UNSTABLE_FILES.keys())


def test_a_new_week_reads_only_the_pages_that_may_link_to_it(tmp_path):
    course = Course(tmp_path / "course")
    course.page("index", "# Course")
    course.chapter("plain", markdown("# Plain"))
    course.chapter("week/3-old", markdown("# Old"))
    old_pages = ["plain"]
    for name, link in LINKS_TO_NEXT_WEEK.items():
        course.chapter(f"cell-{name}", markdown(f"# Link\n\n{link}"))
        course.page(f"text-{name}", f"# Link\n\n{link}")
        old_pages += [f"cell-{name}", f"text-{name}"]
    configure_as_init(course, *old_pages, "week/3-old")
    course.build()
    plain_tree = course.root / "_build/.doctrees/plain.doctree"
    first_read_ns = plain_tree.stat().st_mtime_ns

    course.chapter("week/1-new", markdown("# New"))
    course.page("week/2-new", "(new-label)=\n# Also new")
    configure_as_init(course, *old_pages, "week/1-new", "week/2-new", "week/3-old")
    course.build()
    assert plain_tree.stat().st_mtime_ns == first_read_ns
    assert files_unlike_a_clean_build(course, tmp_path / "clean") == []


def test_a_page_keeps_its_labels_when_its_copy_is_withdrawn(tmp_path):
    course = Course(tmp_path / "course")
    course.page("index", "# Course")
    for name in ("lesson", "lesson-copy"):
        course.chapter(
            name, markdown("# Lesson\n\n(forces)=\n## Forces\n\n$$F=ma$$ (newton)\n\nSee {eq}`newton` and {ref}`forces`.")
        )
    configure_as_init(course, "lesson", "lesson-copy")
    course.build()
    configure_as_init(course, "lesson")
    course.build()
    assert files_unlike_a_clean_build(course, tmp_path / "clean") == []
    course.build("-W")
