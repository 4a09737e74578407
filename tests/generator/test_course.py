"""The course that `new --course` writes: it is built, played, printed, and built again in a second checkout.

Its readers have Chromium on a phone, and its server is nginx.
"""

from __future__ import annotations

import functools
import http.server
import json
import re
import shutil
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
from bookmaker import Book, Built, code, markdown, marker
from bookstitch.adoption.templates import create
from bookstitch.browser import runtime
from bookstitch.config.settings import Settings
from bookstitch.files import make_zip
from bookstitch.publishing import jupyterlite
from nginx import nginx
from stepping import chromium, step_through, violations

pytestmark = [pytest.mark.browser, pytest.mark.slow]
expect = pytest.importorskip("playwright.sync_api", reason="the package playwright is not installed").expect

PATIENCE_MS = 120_000
PHONE = {"width": 390, "height": 844}
DATA_CELL = """```{code-cell}
:tags: [remove-input]
from pathlib import Path
motto = (Path.cwd().parent / "data" / "motto.txt").read_text()
```

"""
SECTIONS = f"""
## Further reading

Call `{"a_long_name_" * 9}`, or see {"a/long/address/" * 9}.

## Last words
"""
MARKUP = "</script></span><img src=x onerror=alert(1)>&amp;"


class Course(Book):
    def bookstitch(self, *arguments: str) -> Built:
        return self.run("bookstitch.__main__", *arguments)

    def built(self) -> Built:
        built = self.bookstitch("build", "-W")
        assert built.status == 0, built.text
        return built

    def append(self, name: str, text: str) -> None:
        self.write(name, (self.root / name).read_text("utf8") + text)

    def checkout(self, target: Path) -> Course:
        """Copy what git would, with the PDF and JupyterLite switched off. The browser's Python comes along, to save time."""
        shutil.copytree(self.root, target, ignore=shutil.ignore_patterns("_build", "__pycache__"))
        cache = target / "_build/.bookstitch"
        shutil.copytree(self.root / "_build/.bookstitch/live", cache / "live")
        shutil.copy(next(self.root.glob("_build/.bookstitch/bytecode-*")), cache)
        (copy := Course(target)).append("conf.py", "bookstitch_launch, bookstitch_pdf = [], ''\n")
        return copy


class Quiet(http.server.SimpleHTTPRequestHandler):
    def end_headers(self) -> None:
        self.send_header("Access-Control-Allow-Origin", "*")  # as a content delivery network does
        super().end_headers()

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def served(folder: Path) -> Iterator[str]:
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Quiet, directory=str(folder))) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


@contextmanager
def reading(browser: Any, book: Book, path: str) -> Iterator[Any]:
    """Yield a page of the site, which is served below a sub-path. It must raise no error, and ask no other host for anything."""
    faults: list[object] = []
    with nginx(book.root / "_build/html") as home, browser.new_context(viewport=PHONE, has_touch=True) as context:
        context.set_default_timeout(PATIENCE_MS)
        context.route(re.compile(r"^https?://(?!127\.0\.0\.1:)"), lambda route: (faults.append(route.request.url), route.abort()))
        page = context.new_page()
        page.on("pageerror", lambda error: faults.append(error))
        page.goto(f"{home}{path}")
        yield page
    assert faults == []


def run(cell: Any, source: str | None = None) -> str:
    """Run an editable cell, with other code if some is given, and return its output."""
    if source is not None:
        cell.locator("textarea").fill(source)
    cell.get_by_role("button", name="Run", exact=True).click()
    cell.get_by_role("button", name="Stop").wait_for(state="hidden")
    return cell.locator(".editable-output").inner_text().strip()


@pytest.fixture(scope="module")
def browser() -> Iterator[Any]:
    with chromium() as it:
        yield it


@pytest.fixture(scope="module")
def course(tmp_path_factory: pytest.TempPathFactory, browser: Any) -> Course:
    pytest.importorskip("jupyterlite_pyodide_kernel", reason="the extra `publish` is not installed")
    made = Course(tmp_path_factory.mktemp("course") / "somebody's course é")
    create(made.root, course=True)
    made.write("conf.py", (made.root / "conf.py").read_text("utf8").replace("# bookstitch_", "bookstitch_"))
    made.write("data/motto.txt", "Divide and conquer")
    demo = (made.root / "demos/01-counting.md").read_text("utf8")
    made.write("demos/01-counting.md", demo.replace("```{code-cell}", DATA_CELL + "```{code-cell}", 1))
    made.append("sieve.md", SECTIONS)
    check = (made.root / "live/factors/check.py").read_text("utf8")
    made.write("live/factors/check.py", check.replace("    return", "    assert code.factors(49) == [7, 7], 'Try 49.'\n    return"))
    made.write("live/gap/start.py", "raise NotImplementedError")  # the build imports it in the browser's Python
    made.built()
    return made


def test_a_reader_finds_a_page_by_the_menu_and_by_search(browser: Any, course: Course) -> None:
    with reading(browser, course, "index.html") as page:
        page.locator(".primary-toggle:visible").tap()
        page.locator("dialog[open]").get_by_role("link", name="The sieve of Eratosthenes").tap()
        page.wait_for_url("**/sieve.html")
        assert page.evaluate("document.documentElement.scrollWidth") == PHONE["width"]

        page.locator(".secondary-toggle:visible").tap()
        page.locator("dialog[open]").get_by_role("link", name="Last words").tap()
        expect(page.locator("dialog[open]")).to_have_count(0)
        expect(page.get_by_role("heading", name="Last words")).to_be_in_viewport()

        page.locator(".search-button:visible").tap()
        page.locator("dialog[open] input[type=search]").fill("tiles")
        page.keyboard.press("Enter")
        page.wait_for_url("**/search.html?q=tiles")
        assert page.locator("ul.search p.context").first.inner_text().startswith("Twelve tiles")
        page.locator("ul.search").get_by_role("link", name="Factors").tap()
        page.wait_for_url("**/factors.html*")


def test_the_site_has_no_suffix_that_servers_treat_differently(course: Course) -> None:
    assert [path for path in (course.root / "_build/html").rglob("*") if path.suffix in (".mjs", ".gz")] == []


def test_a_reader_edits_runs_stops_and_resets_a_cell(browser: Any, course: Course) -> None:
    with reading(browser, course, "index.html") as page:
        cell = page.locator(".bookstitch-editable")
        built = cell.locator(".cell_output").first
        given = cell.locator("textarea").input_value()
        assert "0: 25 primes" in built.inner_text()
        assert not page.workers
        assert violations(page, ".bookstitch-editable") == []
        assert run(cell) == built.text_content().strip()
        assert "0: 168 primes" in run(cell, given.replace("100", "1000"))
        assert not built.is_visible()

        assert run(cell, f"print({MARKUP!r})\n{MARKUP!r}").split("\n")[0] == MARKUP
        assert MARKUP in run(cell, f"raise ValueError({MARKUP!r})")
        assert not cell.locator("img").count()
        assert run(cell, "motto") == "'Divide and conquer'"
        assert run(cell, "width").endswith("NameError: name 'width' is not defined"), "no variable outlives its run"

        cell.locator("textarea").fill("while True: pass")
        cell.locator("textarea").press("Control+Enter")
        cell.get_by_role("button", name="Stop").click()
        expect(cell.get_by_role("status")).to_have_text("Stopped.")
        assert run(cell, "is_prime(97)") == "True"

        page.reload()
        assert cell.locator("textarea").input_value() == "is_prime(97)"
        page.once("dialog", lambda dialog: dialog.accept())
        cell.get_by_role("button", name="Reset").click()
        assert cell.locator("textarea").input_value() == given
        assert built.is_visible()
        page.keyboard.press("Control+z")
        assert cell.locator("textarea").input_value() == "is_prime(97)"


def test_a_reader_moves_the_slider(browser: Any, course: Course) -> None:
    with reading(browser, course, "index.html") as page:
        page.get_by_role("slider", name="start").press("ArrowRight")
        expect(page.locator(".bookstitch-widget pre")).to_contain_text("100 · ● · ●")
        assert violations(page, ".bookstitch-widget") == []


def test_a_reader_steps_through_the_sieve_and_answers_the_quiz(browser: Any, course: Course) -> None:
    with reading(browser, course, "sieve.html") as page:
        (captions,) = step_through(page, axe=False)
        assert captions[-1] == "Cross out the multiples of 5: 12 numbers are left."
        page.locator(".quiz").get_by_role("button").first.click()
        page.get_by_text("It starts at the square").first.wait_for()
        assert "47 53 59" in page.inner_text("article")
        assert "Fig. 1 shows" in page.inner_text("article")
        assert not page.locator("textarea").count(), "an excerpt without its code is not editable"


STANDARD = """
import graphlib, json.tool, xml.dom.minidom, tomllib, unittest.mock, email.message, statistics
assert "é".encode("cp1252") == b"\\xe9"
"""


def test_a_reader_plays_the_figure_and_solves_the_exercise_with_any_standard_module(browser: Any, course: Course) -> None:
    with reading(browser, course, "factors.html") as page:
        fetched: list[str] = []
        page.context.on("request", lambda request: fetched.append(request.url))
        page.get_by_role("button", name="Lay them yourself").click()
        page.get_by_role("button", name="Narrower").click()
        page.locator(".live-goals .reached").wait_for()
        assert page.inner_text(".live-said") == "Rows of 4 leave 0 over."

        given = page.input_value(".exercise textarea")
        for source, verdict, fetches in [
            (given, "Not yet. factors(12) gives [2, 3]", False),
            ("factors = {7: [7], 12: [2, 2, 3], 90: [2, 3, 3, 5]}.get", "Not yet. Try 49.", False),
            (STANDARD + given.replace("if n", "while n"), "Right.", True),
            ("import nowhere", "No module named 'nowhere'", True),
            ("t = chr(96)\nraise ValueError(f'{t}{t} {t}a {t}{t}, b{t}c')", "ValueError: `a, b`c", True),
        ]:
            page.fill(".exercise textarea", source)
            page.get_by_role("button", name="Check").click()
            page.locator(".exercise-said:is(.right, .wrong, .raised)").wait_for()
            assert verdict in page.inner_text(".exercise-said")
            assert sum("/on-demand/" in url for url in fetched) == fetches


def test_the_demo_runs_in_jupyterlite(browser: Any, course: Course) -> None:
    with reading(browser, course, "index.html") as page:
        page.get_by_role("link", name="Run it in your browser").click()
        page.get_by_text("Python (Pyodide) | Idle").wait_for()
        page.wait_for_function("document.querySelector('.jp-Notebook').clientWidth > 280")  # the list of files has made room
        assert page.locator(".jp-InputPlaceholder").count() == 1, "the cell that the page hides"
        assert "pathlib" not in page.inner_text(".jp-InputPlaceholder"), "its first line may be an answer"
        page.locator(".jp-CodeCell .cm-content").last.click()
        page.keyboard.press("Control+End")
        page.keyboard.insert_text(
            "\nprint(motto)\nfrom bookstitch.quiz import quiz\nquiz('Is it **so**?\\n- [x] a\\n- [ ] b\\n\\n  No.')"
        )
        page.get_by_role("menuitem", name="Run", exact=True).click()
        page.get_by_role("menuitem", name="Run All Cells", exact=True).click()
        page.locator(".jp-OutputArea .quiz").or_(page.get_by_text("Traceback")).first.wait_for()
        assert "0: 25 primes" in page.locator(".jp-OutputArea", has_text="primes").inner_text()
        assert "Divide and conquer" in page.locator(".jp-OutputArea:has(.quiz)").inner_text()
        page.locator(".jp-OutputArea .widget-slider").wait_for()
        assert page.inner_text(".quiz strong") == "so"


def test_a_notebook_that_needs_the_distribution_in_jupyterlite_is_named(course: Course) -> None:
    settings = Settings.make(course.root, course.root / "_build", {"live": "live"})
    source = "import json\nimport IPython\nimport pandas as pd\nfrom matplotlib import pyplot\nif False:\n    import scipy"
    notebooks = {"a.ipynb": {"cells": [code(source), markdown("import numpy")]}}
    (sentence,) = jupyterlite.missing_packages(settings, notebooks, course.root / "_build/html")
    assert sentence == "a.ipynb: cannot import matplotlib, pandas in JupyterLite: set bookstitch_distribution = True"


def test_every_import_that_jupyterlite_cannot_supply_is_named(course: Course) -> None:
    settings = Settings.make(course.root, course.root / "_build", {"live": "live"})
    source = "import os, plotly.express as px\nimport ipywidgets, piplite, mine, turtle\nfrom bookstitch.quiz import quiz"
    notebooks = {"a.ipynb": {"cells": [code("%%writefile mine.py\nx = 1"), code(source)]}}
    assert jupyterlite.missing_packages(settings, notebooks, course.root / "_build/html") == [
        "a.ipynb: cannot import turtle in JupyterLite: a browser has no desktop or terminal",
        "a.ipynb: cannot import plotly in JupyterLite: if PyPI has it for Pyodide, add it to bookstitch_packages",
    ]


def test_the_pdf_has_every_frame_and_the_answers(course: Course) -> None:
    from pypdf import PdfReader

    sheets = [" ".join(sheet.extract_text().split()) for sheet in PdfReader(course.root / "_build/html/primes.pdf").pages]
    number = int(re.search(r"Factors ?(\d+)", sheets[1])[1])
    assert "Twelve tiles" in sheets[number - 1]
    for words in ("25 primes", "multiples of 2", "multiples of 5", "The answer is B", "while n"):
        assert words in " ".join(sheets)
    assert 'href="primes.pdf"' in course.html()
    assert (course.root / "_build/html/.nojekyll").exists()


def test_a_second_checkout_executes_nothing(course: Course, tmp_path: Path) -> None:
    copy = course.checkout(tmp_path / "elsewhere")
    assert re.search(r"^  ran: +(.*)", copy.built().text, re.MULTILINE)[1] == "nothing"
    assert "bookstitch-editable" in copy.html()
    assert "25 primes" in copy.html()


def test_cells_that_cannot_run_in_a_browser_stop_the_build(course: Course, tmp_path: Path) -> None:
    copy = course.checkout(tmp_path / "elsewhere")
    thread = "import threading\nthreading.Thread(target=int).start()"
    cells = code("import yaml", "editable", "skip-in-browser"), code(thread), code("1", "editable")
    copy.notebook("02-native", *cells)
    copy.append("factors.md", "\n" + marker(2))
    built = copy.bookstitch("build")
    assert built.status == 1
    assert re.search(r"native.ipynb: cell 1: .* cannot run in a browser: .*'yaml'.*bookstitch_distribution = True", built.text)
    assert re.search(r"native.ipynb: cell 3: .* cell 2 raises RuntimeError.*skip-in-browser", built.text)


TABLES = """
try:
    import optional
except ImportError:
    pass

def plot():
    try:
        import plots
    except ImportError:
        raise RuntimeError("plots is required for plotting") from None
    return plots.PICTURE
"""
DISTRIBUTED = {
    "yaml": "__version__ = 'distributed'",  # it stands in for the `yaml` of the build
    "tables": TABLES,  # it imports as pandas does
    "plots": "PICTURE = 'a picture'",
    "optional": "pass",
    "primes": "def factors(n): return [n]",
    "tqdm": "",  # the host lacks this one
}


def write_distribution(folder: Path, info: dict[str, Any]) -> None:
    """Write a Pyodide distribution with the packages in `DISTRIBUTED`."""
    folder.mkdir()
    packages = {}
    for name, source in DISTRIBUTED.items():
        metadata = f"Metadata-Version: 2.1\nName: {name}\nVersion: 1\n"
        wheel = make_zip({f"{name}.py": source.encode(), f"{name}-1.dist-info/METADATA": metadata.encode()})
        entry = {"name": name, "version": "1", "file_name": f"{name}-1-py3-none-any.whl", "sha256": sha256(wheel).hexdigest()}
        packages[name] = entry | {"imports": [name], "install_dir": "site", "package_type": "package", "depends": []}
        if source:
            (folder / entry["file_name"]).write_bytes(wheel)
    (folder / runtime.LOCK).write_text(json.dumps({"info": info, "packages": packages}), "utf8")


def test_a_cell_has_its_earlier_cells_its_files_and_its_packages(browser: Any, course: Course, tmp_path: Path) -> None:
    copy = course.checkout(tmp_path / "elsewhere")
    write_distribution(tmp_path / "pyodide", runtime.pyodide_info(next(course.root.glob("live/.cache/*"))))
    copy.write("demos/data/é 1.txt", "20")
    copy.write("demos/private.txt", "not for readers")
    copy.write("demos/helper.py", "from pathlib import Path\nN = int(Path('data/é 1.txt').read_text())")
    copy.notebook(
        "02-more",
        markdown("# More"),
        code("import helper\nprint('silent')", "remove-cell"),
        code(f"n = 1  # {MARKUP}", "editable"),
        code("import zmq", "skip-in-browser"),
        code("from IPython.display import HTML\nHTML(f'<b>{helper.N + n}</b>')", "editable"),
        code("import mdurl, yaml\nprint(mdurl.encode('a b'), yaml.__version__)"),
    )
    copy.write("../private.csv", "")
    copy.notebook("03-absent", code("import tqdm", "editable", "skip-in-browser"), code("open('../../private.csv');", "editable"))
    copy.append("factors.md", "\n" + marker(3))
    copy.append("sieve.md", f"\n{marker(2)}```{{demo}} 2\n:cell: 6\n:editable:\n```\n")
    copy.append("conf.py", "html_theme_options = {'navbar_end': ['theme-switcher']}\n")
    with served(tmp_path / "pyodide") as distribution:
        copy.append("conf.py", f"bookstitch_packages = ['mdurl==0.1.2']\nbookstitch_distribution = {distribution!r}\n")
        built = copy.bookstitch("build")
        assert built.status == 0, built.text
        assert re.search("bookstitch_distribution: cannot be reached.*tqdm", built.text)
        assert re.search(r"03-absent.ipynb: cell 2\n.*FileNotFoundError.*\n.*../private.csv is not published", built.text)
        with reading(browser, copy, "sieve.html") as page:
            fetched: list[str] = []
            page.context.on("request", lambda request: fetched.append(request.url))
            first, second, excerpt = page.locator(".bookstitch-editable").all()
            assert first.locator("textarea").input_value().endswith(MARKUP)
            assert run(second) == "21"
            assert second.locator(".editable-output b").count() == 1
            first.locator("textarea").fill("n = 2")
            assert run(second) == "22"
            assert run(second, "import os\nos.path.exists('private.txt')") == "False"
            assert not [url for url in fetched if ".whl" in url]
            assert run(excerpt) == "a%20b distributed"
            assert run(excerpt, "import tables\nprint('once')\ntables.plot()").split() == ["once", "'a", "picture'"]
            assert not [url for url in fetched if "optional" in url]
            run(excerpt, "import tqdm")
            assert excerpt.get_by_role("status").inner_text().startswith("tqdm could not be loaded.")

            page.goto(page.url.replace("sieve", "factors"))
            page.fill(".exercise textarea", "from primes import factors")
            page.get_by_role("button", name="Check").click()
            assert "gives [12]" in page.inner_text(".exercise-said:is(.right, .wrong, .raised)")

            page.locator(".primary-toggle:visible").tap()
            assert page.locator("dialog[open]").count() == 1, "the menu opens in a book with a navigation bar too"
