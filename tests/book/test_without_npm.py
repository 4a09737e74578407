"""This book's build goes on when npm's registry fails, unless the book may be published. A real npm asks a registry on loopback."""

import base64
import hashlib
import http.server
import json
import shutil
import threading
from pathlib import Path

import pytest
import yaml
from bookmaker import REPOSITORY, Book, code, markdown, marker
from bookstitch.browser import downloads
from press import offline

pytestmark = pytest.mark.slow

CONFIGURATION = """\
extensions = ["bookstitch", "press"]
html_theme = "sphinx_book_theme"
bookstitch_web = "web"
bookstitch_live = "live"
"""
LAMP = """\
from bookstitch.stage import Figure

class Lamp(Figure):
    def picture(self): return "<b>shining</b>"
"""
FIGURE = "```{live} lamp.Lamp\n:name: lamp\n:title: A lamp\n:run: Switch it\n:alt: A lamp.\n```\n\n"
LINK = "{play}`Later <lamp?at=100>`\n\n"
BANNER = "built without npm"


def checksum(archive):
    return f"sha512-{base64.b64encode(hashlib.sha512(archive).digest()).decode()}"


class Registry(http.server.BaseHTTPRequestHandler):
    """Offers the package `font`, with the server's `fault`."""

    def do_GET(self):
        fault = self.server.fault
        if fault == "hangs":
            self.rfile.read()  # until npm gives up
        elif fault == "forbids" or "font" not in self.path:
            self.send_error(403)
        elif self.path.endswith(".tgz"):
            self.send(self.server.archive, is_cut=fault == "breaks off")
        else:
            integrity = checksum(b"other" if fault == "tampers" else self.server.archive)
            download = {"tarball": f"http://{self.headers['Host']}/font.tgz", "integrity": integrity}
            versions = {"1.0.0": {"name": "font", "version": "1.0.0", "dist": download}}
            self.send(json.dumps({"name": "font", "versions": versions}).encode())

    def send(self, body, is_cut=False):
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body[:20] if is_cut else body)


@pytest.fixture(scope="module")
def pyodide():
    """The real download, from before any test names another registry."""
    return downloads.fetch(REPOSITORY / "book/live")


@pytest.fixture
def registry(tmp_path, monkeypatch):
    Book(tmp_path).write("package/package.json", '{"name": "font", "version": "1.0.0"}')
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Registry) as server:
        server.archive = Path(shutil.make_archive(tmp_path / "font", "gztar", tmp_path, "package")).read_bytes()
        server.fault = None
        monkeypatch.delenv("NPM_CONFIG_REGISTRY", raising=False)
        monkeypatch.setenv("npm_config_registry", f"http://127.0.0.1:{server.server_port}")
        monkeypatch.setenv("npm_config_cache", str(tmp_path / "npm"))
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def book(tmp_path, registry, monkeypatch):
    for name in offline.SIGNS_OF_PUBLISHING:
        monkeypatch.delenv(name, raising=False)
    book = Book(tmp_path / "book")
    book.write("conf.py", CONFIGURATION)
    book.write("web/package.json", '{"bookstitch": {"font": ["package.json"]}}')
    lock_font(book, registry.archive)
    book.write("live/lamp.py", LAMP)
    for name in ("package.json", "package-lock.json", "requirements.txt"):
        shutil.copy(REPOSITORY / "book/live" / name, book.root / "live")
    book.notebook("01-sum", markdown("# Sum"), code("print(1234 * 5678)", "editable"))
    book.page("index", f"# Front\n\n{FIGURE}{LINK}{marker(1)}")
    return book


def lock_font(book, archive):
    entry = {"version": "1.0.0", "integrity": checksum(archive)}
    book.write("web/package-lock.json", json.dumps({"packages": {"node_modules/font": entry}}))


def build(book):
    return book.run("sphinx.cmd.build", "-M", "html", ".", "_build", "-W")


@pytest.mark.parametrize(("fault", "manifest"), [("forbids", "web"), ("hangs", "web"), ("breaks off", "web"), (None, "live")])
def test_the_book_keeps_its_demos_and_pictures_and_says_what_is_missing(book, registry, fault, manifest):
    registry.fault = fault
    built = build(book)
    assert built.status == 0, built.text
    assert f"{manifest}/package.json: npm could not fetch" in built.text
    assert BANNER in built.text
    assert built.text.count("npm_config_registry") == 1
    assert BANNER in book.html()
    assert "7006652" in book.html()
    assert "<b>shining</b>" in book.html()
    assert "live.js" not in book.html()
    assert "<p>Later</p>" in book.html()


def test_the_book_asks_for_none_of_its_missing_fonts(book, registry):
    style_sheets = yaml.safe_load((REPOSITORY / "_config.yml").read_text("utf8"))["sphinx"]["config"]["html_css_files"]
    book.append("conf.py", f"html_static_path = [{str(REPOSITORY / 'book/_static')!r}]\nhtml_css_files = {style_sheets}")
    registry.fault = "forbids"
    build(book)
    linked_names = [name for name in style_sheets if f"_static/{name}" in book.html()]
    assert "book.css" in linked_names
    assert [name for name in linked_names if "vendor/" in (book.root / "_build/html/_static" / name).read_text("utf8")] == []


def test_the_next_build_with_npm_restores_the_book_and_runs_no_demo_again(book, registry, pyodide):
    shutil.copytree(pyodide, book.root / "live/.cache" / pyodide.name)
    registry.fault = "forbids"
    build(book)
    assert BANNER in book.html()
    registry.fault = None
    assert build(book).executed == 0
    assert BANNER not in book.html()
    assert 'data-size=""' not in book.html()
    assert "data-play" in book.html()
    assert "live/editable.js" in book.html()
    assert (book.root / "_build/html/_static/vendor/font/package.json").exists()


@pytest.mark.parametrize(("name", "value"), [("CI", "true"), ("BOOK_EXTRAS", "lite"), ("BOOK_URL", "https://example.org")])
def test_a_build_that_may_be_published_stops(book, registry, monkeypatch, name, value):
    monkeypatch.setenv(name, value)
    registry.fault = "forbids"
    built = build(book)
    assert built.status != 0
    assert f"stops because {name} is set" in built.text


@pytest.mark.parametrize("line", ["extensions.remove('press')", "html_baseurl = 'https://example.org'"])
def test_another_book_stops_and_so_does_one_with_an_address(book, registry, line):
    book.append("conf.py", line)
    registry.fault = "forbids"
    built = build(book)
    assert built.status != 0
    assert "npm could not fetch" in built.text


def test_an_archive_that_differs_from_the_lock_stops_the_build(book):
    lock_font(book, b"other")
    built = build(book)
    assert built.status != 0
    assert "does not match package-lock.json" in built.text


def test_an_archive_that_differs_from_the_registrys_checksum_stops_the_build(book, registry):
    registry.fault = "tampers"
    built = build(book)
    assert built.status != 0
    assert "integrity checksum failed" in built.text
    assert "firewall" in built.text
