"""A Sphinx project for tests, whose notebooks are pages."""

from __future__ import annotations

import json
import tempfile
from functools import cache
from pathlib import Path
from typing import Any

from bookmaker import Book, Built, markdown
from bookstitch.adoption.course import adopt
from bs4 import BeautifulSoup

PYTHON = {"name": "python3", "display_name": "Python 3", "language": "python"}
PICTURE = '<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9"><circle r="4"/></svg>'


class Course(Book):
    def configure(self, conf: str = "", **options: Any) -> None:
        lines = [f"bookstitch_{name} = {value!r}" for name, value in {"chapters": True, "workers": 2, **options}.items()]
        self.write("conf.py", "\n".join(["extensions = ['bookstitch']", conf, *lines]))

    def chapter(self, name: str, *cells: dict[str, Any], minor: int = 4, **metadata: Any) -> None:
        content = {"cells": cells, "metadata": {"kernelspec": PYTHON, **metadata}, "nbformat": 4, "nbformat_minor": minor}
        self.write(f"{name}.ipynb", json.dumps(content))

    def toc(self, *pages: str, text: str = "") -> None:
        self.page("index", "\n".join(["# Course", "```{toctree}", ":glob:", ":hidden:", *pages, "```", text]))

    def command(self, *arguments: str) -> Built:
        return self.run("bookstitch.__main__", *arguments)

    def build(self, *arguments: str) -> Built:
        outcome = self.command("build", *arguments)
        assert outcome.status == 0, outcome.text
        return outcome

    def body(self, name: str) -> Any:
        return BeautifulSoup(self.html(name), "html.parser").select_one("article, div.body")

    def texts(self, name: str, selector: str) -> list[str]:
        return [element.get_text().strip("¶\n ").removesuffix("#") for element in self.body(name).select(selector)]

    def outputs(self, name: str) -> list[str]:
        return self.texts(name, ".cell_output")


@cache
def conf_of_init() -> str:
    """Return the `conf.py` that `bookstitch init --run` writes."""
    with tempfile.TemporaryDirectory() as folder:
        course = Course(Path(folder))
        course.chapter("lesson", markdown("# Lesson"))
        adopt(course.root)
        return (course.root / "conf.py").read_text("utf8")


def configure_as_init(book: Book, *pages: str) -> None:
    """Give a book the configuration that a lecturer gets, and a `_toc.yml` with `index` and these pages."""
    book.write("conf.py", conf_of_init())
    Book.toc(book, *pages)


def error(kind: str) -> dict[str, Any]:
    return {"output_type": "error", "ename": kind, "evalue": "", "traceback": [f"saved {kind}"]}
