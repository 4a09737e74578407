"""Work is done once, and a kept result is never stale."""

from __future__ import annotations

import gc
import json
import os
import re
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from bookstitch.caching.traces import read_log
from support.git_command import git

pytest.importorskip("myst_nb", reason="the extra `book` is not installed")

import sphinx.builders
from bookmaker import code, markdown, marker, printed
from bookstitch.problems import BookError
from bookstitch.sphinx_engine import commands, sidebar
from coursemaker import Course
from sphinx.builders.html import StandaloneHTMLBuilder
from sphinxbook import Project, new_project

pytestmark = pytest.mark.slow

# Each program notes its runs outside the book, and shows all that it can see.
COUNTED = "import os\nwith open(os.environ['RUNS'], 'a') as runs: runs.write({!r} + ' ')\n"
SESSION = """
from pathlib import Path
import library
print(sorted((str(each), each.is_file() and each.read_text()) for each in Path("data").rglob("*")), library.everything())
"""
DRAWING = """
from pathlib import Path
import library

class Text(str):
    def _repr_html_(self):
        return f"<p>{self}</p>"

def figure():
    here = Path(__file__).parent
    found = [*sorted(here.glob("*.txt")), *sorted((here.parent / "elsewhere").glob("*"))]
    library.SEEN.append("drawn")
    return Text(([each.read_text() for each in found], library.everything(), library.SEEN))
"""
LIBRARY = """
import importlib, pkgutil
SEEN = []
def everything():
    return [importlib.import_module(f"library.{each.name}").WORD for each in pkgutil.iter_modules(__path__)]
"""
TERMINAL = "```{terminal}\n:folder: shop\npython look.py\n```\n\n"
DRAWN = "```{drawn} draw.figure\n:folder: figures\n```\n\n"
INDEX = "# Shop\n\n```{toctree}\n:glob:\npage-*\n```\n\n"


class Shop(Project):
    def runs(self, *, strict: bool = False) -> list[str]:
        """Build, and return the programs that ran."""
        log = Path(os.environ["RUNS"])
        log.write_text("")
        commands.build(self.root, strict=strict, verbose=True)
        return sorted(log.read_text().split())

    def results(self, folder: str = "_build/.bookstitch/results") -> list[str]:
        return sorted(path.name for path in (self.root / folder).rglob("*-*.json"))

    def site(self) -> dict[str, bytes]:
        html = self.root / "_build" / "html"
        found = {path.relative_to(html).as_posix(): path for path in html.rglob("*") if path.is_file()}
        return {name: path.read_bytes() for name, path in found.items() if not name.startswith(("_static", ".", "searchindex"))}

    def copy(self, target: Path) -> Shop:
        return Shop(shutil.copytree(self.root, target, ignore=shutil.ignore_patterns("_build", "__pycache__")))


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Shop:
    monkeypatch.setenv("RUNS", str(tmp_path / "runs"))
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")  # Python itself misses an edit within the second of the one before
    monkeypatch.setattr("sys.path", list(os.sys.path))
    made = Shop(new_project(tmp_path / "first").root)
    made.configure(sources=["library"])
    made.write("library/__init__.py", LIBRARY)
    made.write("shop/look.py", COUNTED.format("session") + SESSION)
    made.write("figures/draw.py", COUNTED.format("drawing") + DRAWING)
    made.page("index", INDEX)
    made.page("page-1", f"# One\n\nTeh shop.\n\n{TERMINAL}{DRAWN}")
    return made


def test_editing_prose_reruns_nothing_and_the_report_says_so(shop: Shop, capsys: pytest.CaptureFixture[str]) -> None:
    assert shop.runs() == ["drawing", "session"]
    said = capsys.readouterr().out
    assert re.findall(r"phase (\d) of 3", said) == ["1", "2", "3"]
    assert "ran:  1 drawing, 1 terminal session\n  kept: nothing\n  slowest:" in said
    assert re.search(r"\d s  page-1.md:5 \(terminal session\)", said)
    shop.page("page-1", f"# One\n\nThe shop.\n\n{TERMINAL}{DRAWN}")
    assert shop.runs() == shop.runs(strict=True) == []
    assert "ran:  nothing\n  kept: 1 drawing, 1 terminal session\n" in capsys.readouterr().out
    commands.execute_only(shop.root, [], force=True)
    assert shop.runs() == ["drawing", "session"]
    next((shop.root / "_build").rglob("drawing-*.json")).write_text("<<<<<<< HEAD")
    assert shop.runs() == ["drawing"]


def test_a_session_notices_a_module_outside_its_folder_and_the_sources(
    shop: Shop, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "path").mkdir()
    (tmp_path / "path" / "sitecustomize.py").write_text("print('the system has its own')")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "path"))
    shop.page("page-1", '# One\n\n```{terminal}\npython -c "import installed"\n```\n')
    for word in ("before", "after"):
        (tmp_path / "path" / "installed.py").write_text(f"print({word!r})")
        shop.runs()
        assert "the system has its own" in shop.html("page-1")
        assert word in shop.html("page-1")


def test_a_session_notices_a_module_that_it_once_failed_to_import(
    shop: Shop, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "path").mkdir()
    (tmp_path / "path" / "installed.py").write_text("try:\n    import extra\nexcept ImportError:\n    pass\n")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "path"))
    shop.page("page-1", '# One\n\n```{terminal}\npython -c "import installed"\n```\n')
    shop.runs()
    (tmp_path / "path" / "extra.py").write_text("print('newcomer')")
    shop.runs()
    assert "newcomer" in shop.html("page-1")


@pytest.mark.parametrize(("new_text", "kept_results"), [("same", 1), ("edit", 0)])
def test_a_drawing_is_not_kept_if_the_library_changes_during_its_run(shop: Shop, new_text: str, kept_results: int) -> None:
    shop.write("library/word.txt", "same")
    shop.append("figures/draw.py", f"Path(library.__file__).with_name('word.txt').write_text({new_text!r})")
    shop.page("page-1", f"# One\n\n{DRAWN}")
    assert shop.runs() == ["drawing"]
    assert len(shop.results()) == kept_results


def test_results_from_below_the_build_folder_can_be_committed_as_they_are(shop: Shop) -> None:
    shop.write("shop/data/inner/a.txt", "tea")
    shop.runs()
    [kept] = (shop.root / "_build/.bookstitch/results").iterdir()
    shutil.copytree(kept, shop.root / "_results")
    shop.configure(sources=["library"], results="_results")
    assert shop.runs() == []


def test_a_failed_build_leaves_nothing_behind_in_a_page(shop: Shop) -> None:
    shop.runs()
    good = shop.site()
    shop.write("library/broken.py", "1 / 0")
    with pytest.raises(BookError, match="ZeroDivisionError"):
        shop.runs()
    (shop.root / "library/broken.py").unlink()
    shutil.rmtree(shop.root / "_build" / "html")
    assert shop.runs() == []
    assert shop.site() == good


def test_a_drawing_that_kills_its_process_is_a_fault_of_its_page(shop: Shop) -> None:
    shop.write("figures/draw.py", "import os\nprint('last words', flush=True)\nos._exit(7)")
    with pytest.raises(BookError, match=r"page-1.md:10: draw.figure: its process ended with status 7\nlast words"):
        shop.runs()


def test_parallel_and_serial_builds_give_the_same_pages(
    shop: Shop, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    shop.configure(sources=["library"], workers=2)
    with (shop.root / "conf.py").open("a") as file:
        file.write("html_theme = 'sphinx_book_theme'\n")
    for n in range(2, 9):
        inner = f"```{{toctree}}\npart/{n}-a\npart/{n}-b\n```\n" if n % 3 == 0 else ""
        shop.page(f"page-{n}", f"# <Page> & {n}\n\n{DRAWN}{inner}")
        for name in "ab" if inner else "":
            shop.page(f"part/{n}-{name}", f"# Part {name}\n")
    serial = shop.copy(tmp_path / "serial")
    mark_current_page = sidebar.mark_current_page
    marks = tmp_path / "marks"
    monkeypatch.setattr(sidebar, "mark_current_page", lambda *given: marks.open("a").write("x") and mark_current_page(*given))
    shop.runs(strict=True)
    progress = re.findall(r"read \d+ of 13", capfd.readouterr().out)
    assert progress == (["read 13 of 13"] if hasattr(os, "fork") else [])
    assert len(marks.read_text()) >= 12, "the theme has drawn the sidebars itself"
    monkeypatch.setattr(sphinx.builders, "parallel_available", False)
    monkeypatch.setattr(sidebar, "on_page", lambda *_: None)
    monkeypatch.setattr(sidebar, "before_theme", lambda *_: None)
    serial.runs(strict=True)
    assert "read 13 of 13" not in capfd.readouterr().out
    assert shop.site() == serial.site()


MENU_CONF = """
html_theme = "sphinx_book_theme"
templates_path = ["templates"]
"""
MENU = '{{ generate_toctree_html("sidebar", startdepth=0, show_nav_level=1, collapse=False, maxdepth=3, titles_only=%s) }}'


@pytest.mark.parametrize(
    ("title", "has_sections", "is_drawn_once"),
    [("Plain", False, True), ('With <img src="logo.png">', False, False), ("Plain", True, True)],
    ids=["plain", "picture in a title", "with sections"],
)
def test_menu_is_the_themes_own_in_every_folder(
    shop: Shop, monkeypatch: pytest.MonkeyPatch, title: str, has_sections: bool, is_drawn_once: bool
) -> None:
    pages = ["01 intro/lesson", "02-é&ß/lesson", "02-é&ß/deep/er/lesson", "02-é&ß/more", "03/03", "03", "lesson"]
    shop.configure(sources=["library"], workers=1)
    with (shop.root / "conf.py").open("a") as file:
        file.write(MENU_CONF)
    shop.write("templates/sbt-sidebar-nav.html", MENU % (not has_sections))
    for page in pages:
        shop.page(page, f"# {title}\n\n## A section\n")
    entries = "\n".join([*pages, "page-1", "Elsewhere <https://example.org/a/b>"])
    shop.page("index", f"# Shop\n\n```{{toctree}}\n{entries}\n```\n")
    drawn_pages = []
    draw_menu = StandaloneHTMLBuilder._get_local_toctree

    def noting_draw_menu(builder, page, *arguments, **options):
        drawn_pages.append(page)
        return draw_menu(builder, page, *arguments, **options)

    monkeypatch.setattr(StandaloneHTMLBuilder, "_get_local_toctree", noting_draw_menu)
    shop.runs(strict=True)
    our_site = shop.site()
    assert (len(set(drawn_pages) & set(pages)) == 1) == is_drawn_once
    monkeypatch.setattr(sidebar, "on_page", lambda *_: None)
    monkeypatch.setattr(sidebar, "before_theme", lambda *_: None)
    shop.runs(strict=True)
    assert our_site == shop.site()


COUNTING_CONF = """
import jinja2, pathlib
html_theme = "sphinx_book_theme"
templates_path = ["templates"]

def setup(app):
    app.connect("builder-inited", add_filter)

def add_filter(app):
    jinja = app.builder.templates.environment
    jinja.filters["read"] = lambda name: pathlib.Path(app.srcdir, name).read_text()
    jinja.bytecode_cache = None  # the tests share another cache
    compile_template = jinja.compile
    jinja.compile = lambda source, name, *more: print("compiled", name) or compile_template(source, name, *more)
"""


def test_second_build_compiles_only_the_authors_own_templates(tmp_path: Path) -> None:
    course = Course(tmp_path)
    course.configure(COUNTING_CONF)
    course.write("templates/layout.html", '{% extends "!layout.html" %}{% block footer %}{{ "term" | read }}{% endblock %}')
    course.write("term", "Spring term")
    course.page("index", "# A tpyo")
    course.toc()
    assert len(re.findall("compiled (.*html)", course.build().text)) > 10
    course.write("term", "Autumn term")
    course.page("index", "# No typo")
    assert re.findall("compiled (.*html)", course.build().text) == ["layout.html"]
    assert "Autumn term" in course.html("index")
    for compiled_template in tmp_path.glob("_build/.doctrees/.templates/*"):
        os.truncate(compiled_template, 40)
    course.page("index", "# After a power cut")
    assert len(re.findall("compiled (.*html)", course.build().text)) > 10


LOGBOOK = """
import gc
logbook = open("logbook", "w")

def setup(app):
    app.connect("build-finished", lambda *_: logbook.write(f"{gc.isenabled()} {gc.get_freeze_count() > 0}"))
"""


def test_command_freezes_its_imports_and_still_closes_the_authors_open_file(tmp_path: Path) -> None:
    course = Course(tmp_path)
    course.configure('extensions.append("logging_extension")')
    course.write("logging_extension.py", LOGBOOK)
    course.page("index", "# A course")
    course.toc()
    subprocess.run([sys.executable, "-m", "bookstitch", "build"], cwd=tmp_path, check=True)
    assert (tmp_path / "logbook").read_text() == "True True"


SEARCH_COUNTING_CONF = """
import multiprocessing, sys

def note_search(event, arguments):
    if event == "open" and str(arguments[0]).endswith("entry_points.txt") and multiprocessing.parent_process():
        print("a fork has searched", flush=True)

def setup(app):
    sys.addaudithook(note_search)
    app.connect("source-read", lambda *_: print("in a fork:", bool(multiprocessing.parent_process()), flush=True))
"""


@pytest.mark.skipif(not hasattr(os, "fork"), reason="Sphinx reads in one process here")
def test_forks_do_not_search_for_plugins_again(tmp_path: Path) -> None:
    course = Course(tmp_path)
    course.configure(SEARCH_COUNTING_CONF, workers=2, saved=["*.ipynb"])
    python = {"language_info": {"name": "python", "pygments_lexer": "ipython3"}}
    cell = {**code("print(42)"), "outputs": [printed("42")]}
    for number in range(1, 9):
        course.chapter(f"lesson-{number}", markdown("# Lesson"), cell, **python)
    course.toc("lesson-*")
    output = course.build().text
    assert "in a fork: True" in output
    assert "a fork has searched" not in output


FAULTY_EXTENSION = """
import multiprocessing, os

def fail(app, page_name, *_):
    if page_name == "page-2":
        {failure}

def wait_for_workers(*_):  # so that the failure comes while pages are still being handed out
    for worker in multiprocessing.active_children():
        worker.join()

def setup(app):
    app.connect("html-page-context", fail)
    app.connect("doctree-resolved", wait_for_workers)
"""


@pytest.mark.skipif(not hasattr(os, "fork"), reason="Sphinx writes in one process here")
@pytest.mark.parametrize(("failure", "cause"), [("1 / 0", "division by zero"), ("os._exit(1)", "its process died")])
def test_a_failure_in_one_of_sphinxs_processes_fails_the_build(tmp_path: Path, failure: str, cause: str) -> None:
    course = Course(tmp_path)
    course.configure(FAULTY_EXTENSION.format(failure=failure))
    for number in range(1, 9):
        course.page(f"page-{number}", "# Page")
    course.toc("page-*")
    outcome = course.command("build")
    assert outcome.status == 1
    assert cause in outcome.text
    assert "build with -v and bookstitch_workers = 1" in outcome.text

    course.configure(FAULTY_EXTENSION.format(failure=failure), workers=1)
    assert re.findall(r"writing output.*(page-\d)", course.command("build", "-v").text)[-1] == "page-2"


def test_committed_results_serve_another_checkout_until_the_code_changes(
    shop: Shop, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop.configure(sources=["library"], results="_results")
    shop.write(".gitignore", "_build/\n__pycache__/\n*.big\nplot.txt\n")
    for name in ("demos/private.big", "shop/notes.big", "library/notes.big", "data/rows.txt", "elsewhere/a.txt"):
        shop.write(name, "one\ntwo\n")
    source = (
        COUNTED.format("notebook")
        + "open('plot.txt', 'w').write('x')\nprint(open('private.big').read() + open('../data/rows.txt').read())"
    )
    shop.notebook("01-rows", code(source))
    shop.page("index", INDEX + marker(1))
    git(shop.root, "init", "-q")
    assert shop.runs() == ["drawing", "notebook", "session"]
    git(shop.root, "add", "-A")
    git(shop.root, "commit", "-qm", "All")
    assert not [path for path in (shop.root / "_results").iterdir() if tmp_path.name in path.read_text("utf8")]

    other = Shop(tmp_path / "another" / "path")
    git(tmp_path, "clone", "-q", "--config", "core.autocrlf=true", str(shop.root), str(other.root))
    assert b"\r\n" in (other.root / "shop/look.py").read_bytes()
    monkeypatch.setattr("bookstitch.caching.store.environment", lambda _root: "another Python, with other packages")
    assert other.runs(strict=True) == []
    assert other.html("page-1") == shop.html("page-1")
    assert "one\ntwo\none\ntwo" in other.html()
    assert git(other.root, "status", "--porcelain") == ""

    other.write("demos/private.big", "one\ntwo\n")
    assert other.runs() == []
    for name, ran in {"demos/private.big": "notebook", "data/rows.txt": "notebook", "elsewhere/a.txt": "drawing"}.items():
        other.write(name, "three")
        assert other.runs() == [ran]
    other.notebook("01-rows", code(source + "  # edited"))
    other.write("shop/look.py", COUNTED.format("session"))
    assert other.runs() == ["notebook", "session"]
    assert len(other.results("_results")) == 3


def test_a_committed_result_needs_no_kernel(shop: Shop, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    spec = {"argv": [os.sys.executable, "-m", "ipykernel", "-f", "{connection_file}"], "display_name": "Odd", "language": "odd"}
    (tmp_path / "kernels" / "odd").mkdir(parents=True)
    (tmp_path / "kernels" / "odd" / "kernel.json").write_text(json.dumps(spec))
    monkeypatch.setenv("JUPYTER_PATH", str(tmp_path))
    kernel = {"name": "odd", "language": "odd", "display_name": "Odd"}
    shop.notebook("01-odd", code("print(42)"), kernelspec=kernel)
    assert shop.executed(results="_results") == (1, "42\n")
    shutil.rmtree(tmp_path / "kernels")
    assert shop.executed(results="_results") == (0, "42\n")
    shop.notebook("01-odd", code("print(43)"), kernelspec=kernel)
    with pytest.raises(BookError, match="no kernel for odd is installed"):
        shop.executed(results="_results")


@pytest.mark.parametrize("folder", [".", "shop", "index.md"])
def test_results_folder_is_refused_if_it_holds_other_files(shop: Shop, folder: str) -> None:
    with pytest.raises(BookError, match="holds other files; name a new folder"):
        shop.executed(results=folder)


def test_parallel_runs_read_their_logs_while_the_collector_switches_threads(tmp_path):
    entries = [("read", number, [[]] * 100) for number in range(30)]  # long enough for a collection inside each parse
    log = tmp_path / "log"
    log.write_text("".join(f"{entry}\n" for entry in entries), "ascii")

    def read_at_depth(depth):
        return read_at_depth(depth - 1) if depth else read_log(log)[0]

    def switch_threads(_phase, _info):
        time.sleep(0.001)

    thresholds = gc.get_threshold()
    gc.set_threshold(100, 1000, 1000)
    gc.callbacks.append(switch_threads)
    try:
        with ThreadPoolExecutor(2) as pool:
            assert list(pool.map(read_at_depth, [0, 5])) == [entries, entries]
    finally:
        gc.callbacks.remove(switch_threads)
        gc.set_threshold(*thresholds)
