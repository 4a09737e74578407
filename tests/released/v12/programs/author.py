"""What the course's author does and sees. Each notebook prints the variable WHEN, which was "then" for the committed results."""

import io
import os
import subprocess
import sys
import tarfile
import threading
import zipfile
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from bs4 import BeautifulSoup

COURSE = Path("course")
SITE = COURSE / "_build/html"
HER_FILE = COURSE / "data/rain.csv"
SOLUTIONS_WORD = b"MODEL ANSWER"
"""Only the files that the solution writes have this word. Its code has it in lower case."""

EDITS = {
    "2-more-books.ipynb": ("Ulysses", "Beloved"),
    "1-books.ipynb": ("Emma", "Persuasion"),
    "3-log.ipynb": ("gauge read", "gauge emptied"),
    "demos/01-orders.ipynb": ("tea", "coffee"),
    "4-ask.ipynb": ("'snow'", "'snow', 'hail'"),
    "5-clean.ipynb": ("* 10", "* 100"),
    "6-sheet.ipynb": ("year = 2024", "year = 2025"),
}
"""The old and the new text of each lesson. Chapter 2 comes first, because 0.13 has not kept the database as chapter 1 left it."""

paid_questions = []


class PaidService(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        question = self.path.removeprefix("/")
        paid_questions.append(question)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"{question} is wet".encode())

    def log_message(self, *_: object) -> None:
        pass


def unpack() -> None:
    with tarfile.open("course.tar.xz") as archive:
        archive.extractall(**({"filter": "data"} if hasattr(tarfile, "data_filter") else {}))
        for member in archive:
            # The records of 0.13 hold nanoseconds, which `tarfile` rounds to a float.
            modified_ns = int(Decimal(member.pax_headers["mtime"]) * 10**9)
            os.utime(member.name, ns=(modified_ns, modified_ns))


def edit(lesson: str, old_text: str, new_text: str) -> None:
    text = (COURSE / lesson).read_text("utf8")
    assert old_text in text
    (COURSE / lesson).write_text(text.replace(old_text, new_text), "utf8")


def build(when: str = "now") -> subprocess.CompletedProcess:
    """Build with -W and without input, so that a question fails the build."""
    with HTTPServer(("127.0.0.1", 0), PaidService) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        service = f"http://127.0.0.1:{server.server_port}/"
        environment = os.environ | {"WHEN": when, "SERVICE": service, "no_proxy": "127.0.0.1", "PYTHONUTF8": "1"}
        command = [sys.executable, "-m", "bookstitch", "build", "-W", COURSE]
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        done = subprocess.run(command, env=environment, encoding="utf8", **streams)
        server.shutdown()
    return done


def outputs_by_page() -> dict[str, list[str]]:
    """Return the lines that the notebooks have printed on each page. The first line has the variable WHEN."""
    lines_by_page = {}
    for path in sorted([*SITE.glob("[0-9]*.html"), SITE / "index.html"]):
        page = BeautifulSoup(path.read_text("utf8"), "html.parser")
        lines_by_page[path.stem] = [line for output in page.select(".cell_output pre") for line in output.text.splitlines()]
    return lines_by_page


def published_files() -> dict[str, bytes]:
    """Return the files of the site, and those inside its zip."""
    content_by_name = {path.relative_to(SITE).as_posix(): path.read_bytes() for path in SITE.rglob("*") if path.is_file()}
    with zipfile.ZipFile(io.BytesIO(content_by_name["notebooks.zip"])) as archive:
        return content_by_name | {f"notebooks.zip/{name}": archive.read(name) for name in archive.namelist()}


def build_and_report(occasion: str) -> None:
    """Build, and print what has changed on the pages, what was paid for, and any harm."""
    old_outputs = outputs_by_page() if SITE.exists() else {}
    her_data = HER_FILE.read_bytes()
    paid_questions.clear()
    done = build()
    print(f"{occasion}, the build exits with {done.returncode}")
    if done.returncode:
        print(done.stdout)
        sys.exit(1)
    for page, lines in outputs_by_page().items():
        if lines[1:] != old_outputs.get(page, [])[1:]:
            print(f"  {page} shows", lines[1:])
    if paid_questions:
        print("  it pays for", paid_questions)
    if HER_FILE.read_bytes() != her_data:
        print("  her data has changed")
    for name, content in sorted(published_files().items()):
        if SOLUTIONS_WORD in content:
            print("  it publishes the solution's file as", name)
