"""Books for tests: each test writes one into its own folder and builds it with Jupyter Book, as a reader would."""

from __future__ import annotations

import json
import re
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import forking

REPOSITORY = Path(__file__).resolve().parents[2]
MANUAL_PAGES = [REPOSITORY / "book/chapters/your-own-book.md", *sorted(REPOSITORY.glob("book/chapters/bookstitch/*.md"))]
MANUAL = "\n".join(page.read_text("utf8") for page in MANUAL_PAGES)  # the generator's, beginning with its tutorial
COLOUR = re.compile(r"\x1b\[[0-9;]*m")

CONFIG = """\
title: Somebody else's book
only_build_toc_files: true
execute: {execute_notebooks: "off"}
sphinx:
  extra_extensions: [bookstitch]
  config:
    myst_heading_anchors: 3
"""


def markdown(source: str) -> dict[str, Any]:
    return {"cell_type": "markdown", "metadata": {}, "source": source}


def code(source: str, *tags: str) -> dict[str, Any]:
    metadata = {"tags": list(tags)} if tags else {}
    return {"cell_type": "code", "metadata": metadata, "source": source, "outputs": [], "execution_count": None}


def marker(*numbers: object) -> str:
    return "".join(f'<!-- @demo:num="{number}" -->\n\n' for number in numbers)


def ran(source: str, *outputs: dict[str, Any], tags: tuple[str, ...] = ()) -> dict[str, Any]:
    return {**code(source, *tags), "outputs": list(outputs), "execution_count": 1}


def printed(text: str) -> dict[str, Any]:
    return {"output_type": "stream", "name": "stdout", "text": text.splitlines(keepends=True)}


def displayed(data: dict[str, Any], kind: str = "display_data") -> dict[str, Any]:
    return {"output_type": kind, "data": data, "metadata": {}}


@dataclass
class Built:
    """How a build ended."""

    status: int
    text: str  # everything that it said, without colours

    @property
    def executed(self) -> int:
        found = re.search(r"bookstitch: (\d+) of \d+ notebooks executed", self.text)
        assert found, self.text
        return int(found[1])


@dataclass
class Book:
    """A Jupyter Book in a folder of its own."""

    root: Path

    def page(self, name: str, text: str) -> Path:
        path = self.root / f"{name}.md"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, "utf8", newline="")
        return path

    def notebook(self, name: str, *cells: dict[str, Any], **metadata: Any) -> Path:
        path = self.root / "demos" / f"{name}.ipynb"
        path.parent.mkdir(parents=True, exist_ok=True)
        for index, cell in enumerate(cells):
            cell["id"] = f"cell-{index + 1}"
        kernel = {"kernelspec": {"name": "python3", "display_name": "Python 3", "language": "python"}}
        content = {"cells": list(cells), "metadata": {**kernel, **metadata}, "nbformat": 4, "nbformat_minor": 5}
        path.write_text(json.dumps(content, indent=1), "utf8", newline="")
        return path

    def saved(self, name: str, *cells: dict[str, Any], **metadata: Any) -> Path:
        """A notebook that needs no kernel."""
        return self.notebook(name, *cells, bookstitch={"saved": True}, **metadata)

    def write(self, name: str, text: str) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text, "utf8", newline="")

    def append(self, name: str, line: str) -> None:
        self.write(name, (self.root / name).read_text("utf8") + f"{line}\n")

    def toc(self, *pages: str) -> None:
        chapters = "".join(f"  - file: {page}\n" for page in pages)
        text = "format: jb-book\nroot: index\n" + ("chapters:\n" + chapters if pages else "")
        (self.root / "_toc.yml").write_text(text, "utf8", newline="")

    def configure(self, **options: Any) -> None:
        """Set options of the generator, by their names without the prefix."""
        lines = "".join(f"    bookstitch_{name}: {json.dumps(value)}\n" for name, value in options.items())
        (self.root / "_config.yml").write_text(CONFIG + lines, "utf8", newline="")

    def build(self, *arguments: str) -> Built:
        return self.run("jupyter_book.cli.main", "build", ".", *arguments)

    def run(self, module: str, *arguments: str) -> Built:
        """Call a module's `main` in a process of its own, in the book's folder."""
        status, text = forking.run(module, arguments, self.root)
        return Built(status, COLOUR.sub("", text))

    def html(self, name: str = "index") -> str:
        return (self.root / "_build" / "html" / f"{name}.html").read_text("utf8")


def write_thirteen_demos(book: Book) -> None:
    """Write the pages and notebooks of the book that every engine must build."""
    for n in range(1, 14):
        cells = [markdown(f"# Question {n}\n\nA story.\n\n## A part"), code(f"print('answer', {n} * 1000)")]
        book.notebook(f"{n:02}-question", *cells)
    sections = "".join(f"## Section {n}\n\n{marker(n)}" for n in range(1, 14))
    book.page("index", f"# All demos\n\nFirst [the third](#demo-3), then [a section](#section-5).\n\n{sections}")
    book.write("conf.py", "extensions = ['bookstitch']\nmyst_heading_anchors = 3\n")


def contents() -> dict[str, list[str]]:
    """Return the pages of this project's book in reading order, by the caption of their part. The first page's caption is empty."""
    front, *parts = (REPOSITORY / "_toc.yml").read_text("utf8").split("- caption: ")
    return {part.partition("\n")[0]: re.findall(r"(?:root|file): (\S+)", part) for part in (f"\n{front}", *parts)}


def example(page: str, text: str) -> str:
    """Return the first block of code that has this text, on a page of the generator's manual."""
    [path] = [path for path in MANUAL_PAGES if path.stem == page]
    blocks = re.findall(r"(?ms)^(`{3,})[^`\n]*\n(.*?)^\1$", path.read_text("utf8"))
    return next(source for _, source in blocks if text in source)


def copy_of_this_book(target: Path) -> Book:
    """This project's own book (style, configuration, chapters), without its notebooks and results."""
    target.mkdir(parents=True)
    for name in ("_config.yml", "_toc.yml"):
        shutil.copy(REPOSITORY / name, target)
    shutil.copytree(REPOSITORY / "book", target / "book", ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copytree(REPOSITORY / "durable", target / "durable", ignore=shutil.ignore_patterns("__pycache__"))
    return Book(target)
