"""Serves a built site on loopback, and opens it in Chromium: the fixtures `site` and `browser`, and their helpers."""

from __future__ import annotations

import functools
import http.server
import re
import shutil
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from bookmaker import REPOSITORY, code, copy_of_this_book, markdown

CHROMIUM = next(filter(None, map(shutil.which, ["chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"])), None)
ARGUMENTS = ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"]
ARGUMENTS += ["--disable-component-update", "--disable-sync"]
# Other hosts are refused here, and not by Playwright's routes, which would turn the cache off.
ARGUMENTS += ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
PHONE = {"width": 390, "height": 844}
DESK = {"width": 1400, "height": 900}

SVG = '<svg xmlns="http://www.w3.org/2000/svg" width="900" height="9"><path d="M0 0h9" stroke="currentColor"/></svg>'

UNFOLD = """async () => {
  for (const box of document.querySelectorAll('details.sd-dropdown')) box.open = true;
  await window.MathJax?.startup?.promise;
  await document.fonts.ready;
}"""

REAL = REPOSITORY / "_build" / "html"
FRONT_PAGE = "book/chapters/index.html"
START_MS = 90_000  # Python starts in 3 s on a machine of one's own
EXERCISE_PAGE = "book/chapters/01-introduction.html"
COUNTER = "book/chapters/demonstrations/04-durable-counter.html"
STAGE_PAGES = {int(name[:2]): f"book/chapters/build-your-own/{name}.html" for name in ("08-branches", "12-epochs", "13-failover")}
FULL_LINE = "full_line = None  # ".ljust(78, "x")  # the longest that a demo may have
TWO = ("one", "two")  # live figures on one page
SHOPS = "\n```{{live}} two_shops.TwoShops\n:name: {name}\n:title: T\n:run: Run\n:alt: A\n```\n\n"


def build_sample(target: Path) -> Path:
    """Build a few pages of this book and a notebook of our own, and return the folder of the site."""
    book = copy_of_this_book(target)
    table = "<table class='durable-journal'><tr><th>#</th></tr><tr><td>" + "wide " * 80 + "</td></tr></table>"
    book.notebook(
        "04-sample",
        markdown("# What does a demo look like?\n\nProse, `code`, and $e^{i\\pi}$:\n\n$$\\sum_{i=0}^{n} x_i$$\n\n## A part"),
        code("import ipywidgets as w\nfrom IPython.display import HTML, SVG\nprint('x' * 300)  # " + "long " * 40),
        code(f"HTML({table!r})", "hide-input"),
        code(f"SVG({SVG!r})"),
        code(FULL_LINE, "hide-input"),  # a folded cell is the narrowest
        code("import matplotlib.pyplot as plt\nplt.plot([1, 4, 9]);"),
        code("play, slider = w.Play(min=0, max=1000, interval=20), w.IntSlider(min=0, max=1000)"),
        code("w.jslink((play, 'value'), (slider, 'value'))\nw.HBox([play, slider, w.HTMLMath('$x^2$')])"),
    )
    first, *others = kept = [path.removesuffix(".html") for path in (FRONT_PAGE, EXERCISE_PAGE, COUNTER, *STAGE_PAGES.values())]
    for page in set((book.root / "book" / "chapters").rglob("*.md")) - {book.root / f"{name}.md" for name in kept}:
        page.unlink()
    chapters = "".join(f"  - file: {name}\n" for name in others)
    (book.root / "_toc.yml").write_text(f"format: jb-book\nroot: {first}\nchapters:\n{chapters}")
    book.page(first, re.sub("<!-- @demo.*", "", (book.root / f"{first}.md").read_text("utf8")))  # its cards need the real demos
    with (book.root / EXERCISE_PAGE).with_suffix(".md").open("a", encoding="utf8") as page:  # a figure beside an exercise
        page.write(SHOPS.format(name="two-shops"))
    book.page(
        COUNTER.removesuffix(".html"),
        "(demo-counter)=\n# A sample\n\n"
        + "".join(SHOPS.format(name=name) for name in TWO)
        + '<!-- @demo:num="4" -->\n\n:::{warning}\nCareful.\n:::\n\n| a | b |\n|---|---|\n| '
        + "`a_long_name` " * 30
        + "| x |\n",
    )
    built = book.build()  # with warnings: links to the other chapters lead nowhere
    assert built.status == 0, built.text
    return book.root / "_build" / "html"


@pytest.fixture(scope="module", params=["sample"])
def site(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, list[str]]]:
    """Address of a served site and the paths of its pages; of the sample, only the page that the real book lacks."""
    pytest.importorskip("playwright", reason="the package playwright is not installed")
    pytest.importorskip("jupyter_book", reason="the extra `book` is not installed")
    if CHROMIUM is None:
        pytest.skip("there is no Chromium on this machine (Debian: apt-get install chromium)")
    top = tmp_path_factory.mktemp("served")
    if request.param == "real" and not (REAL / "search.html").exists():
        pytest.skip("the real book is not built (_build/html); nox -s book builds it")
    html = REAL if request.param == "real" else build_sample(top / "source")
    (top / "web").mkdir()
    (top / "web" / "some-project").symlink_to(html)
    handler = functools.partial(Quiet, directory=str(top / "web"))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        pages = sorted(p.relative_to(html).as_posix() for p in html.rglob("*.html") if "_static" not in p.parts)
        pages = [path for path in pages if not path.startswith("lite/")]
        pages.remove("index.html")  # it only leads on to the first page
        yield f"http://127.0.0.1:{server.server_port}/some-project/", pages if html == REAL else [COUNTER]
        server.shutdown()


REAL_SITE = pytest.param("real", marks=pytest.mark.built_book)
only_real = pytest.mark.parametrize("site", [REAL_SITE], indirect=True)
"""For tests of the chapters themselves, which the sample only copies."""
both_sites = pytest.mark.parametrize("site", [REAL_SITE, "sample"], indirect=True)
"""For tests that see something else in each. Figures and exercises behave alike in both, so their tests use only the sample."""


def in_batches(count: int) -> pytest.MarkDecorator:
    """Split a test of many pages into several, since a busy machine cannot visit the whole book in the time that one test has."""
    return pytest.mark.parametrize("batch", [slice(first, None, count) for first in range(count)])


class Quiet(http.server.SimpleHTTPRequestHandler):
    def end_headers(self) -> None:
        self.send_header("Cache-Control", "max-age=600")  # as GitHub Pages does
        super().end_headers()

    def log_message(self, format: str, *args: Any) -> None:
        pass


@pytest.fixture(scope="module")
def browser() -> Iterator[Any]:
    if CHROMIUM is None:
        pytest.skip("there is no Chromium on this machine (Debian: apt-get install chromium)")
    sync_api = pytest.importorskip("playwright.sync_api", reason="the package playwright is not installed")
    sync_api.expect.set_options(timeout=30_000)  # as patient as Playwright's other waits
    with sync_api.sync_playwright() as playwright:
        chromium = playwright.chromium.launch(executable_path=CHROMIUM, args=ARGUMENTS)
        yield chromium
        chromium.close()


class Watched:
    """A page whose every request, failure and complaint is written down."""

    def __init__(self, browser: Any, home: str, **options: Any) -> None:
        self.home = home
        self.faults: list[str] = []
        # no transitions: what is measured is where they end
        self.context = browser.new_context(reduced_motion="reduce", **options)
        self.context.on("request", self.note_stranger)
        self.page = self.context.new_page()
        self.page.on("console", lambda m: m.type == "error" and self.faults.append(f"console: {m.text}"))
        self.page.on("pageerror", lambda e: self.faults.append(f"exception: {e}"))
        self.page.on("response", lambda r: r.status >= 400 and self.faults.append(f"{r.status}: {r.url}"))

    def note_stranger(self, request: Any) -> None:
        is_answered_inside = request.url.endswith("/api/service-worker-heartbeat")  # by JupyterLite's service worker
        if not request.url.startswith((self.home, "data:", "blob:")) and not is_answered_inside:
            self.faults.append(f"asked of others: {request.url}")

    def open(self, path: str, until: str = "networkidle") -> Any:
        self.page.goto(self.home + path, wait_until=until)
        if until == "networkidle":  # on a busy machine, that can come before the page is parsed
            self.page.wait_for_load_state("load")
        return self.page


def wait_for_python(page: Any) -> None:
    """Return once the page has shown the answers to all that it has asked so far."""
    page.evaluate("livePython.ask({op: 'judge', judge: 'builtins.max', exercise: [], files: []})")


def live_figures() -> dict[str, list[dict[str, str]]]:
    """The options of every `live` directive, by the path of its page."""
    found: dict[str, list[dict[str, str]]] = {}
    for chapter in sorted((REPOSITORY / "book" / "chapters").glob("*.md")):
        for options in re.findall(r"^```\{live\} .*\n((?::.*\n)+)", chapter.read_text("utf8"), re.MULTILINE):
            given = dict(re.findall(r"^:([\w-]+):[ \t]*(.*)$", options, re.MULTILINE))
            found.setdefault(f"book/chapters/{chapter.stem}.html", []).append(given)
    return found
