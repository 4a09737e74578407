"""A plain Sphinx project for tests, which is built in the test's own process."""

from __future__ import annotations

import html
import re
from pathlib import Path
from typing import Any

import pytest
from bookmaker import Book, marker
from bookstitch.config.settings import Settings
from bookstitch.execution.scheduler import execute, locate_results
from bookstitch.notebooks.discovery import discover
from bookstitch.notebooks.results import with_outputs
from bookstitch.problems import BookError
from bookstitch.sphinx_engine import commands


class Project(Book):
    """A plain Sphinx project."""

    def configure(self, **options: Any) -> None:
        lines = "".join(f"bookstitch_{name} = {value!r}\n" for name, value in options.items())
        self.write("conf.py", f"extensions = ['bookstitch']\nnumfig = True\nnb_execution_mode = 'off'\n{lines}")

    def built(self, page: str = "index") -> str:
        """Build without a warning, and return a page."""
        assert commands.build(self.root, strict=True) == 0
        return self.html(page)

    def faults(self) -> tuple[str, ...]:
        """The faults of the book, on which `check` and `build` must agree."""
        with pytest.raises(BookError) as checked:
            commands.check(self.root)
        with pytest.raises(BookError) as built:
            commands.build(self.root, strict=False)
        assert checked.value.problems == built.value.problems
        return built.value.problems

    def executed(self, **options: Any) -> tuple[int, str]:
        """Execute without Sphinx. Returns how many notebooks ran, and all that the book would show as printed."""
        chosen = Settings.make(self.root, self.root / "_build", options)
        found = locate_results(chosen, discover(chosen)).values()
        count = len(execute(chosen, found, forget_others=True))
        cells = [cell for result in found for cell in with_outputs(chosen, result).cells]
        return count, "".join(output.get("text", "") for cell in cells for output in cell.get("outputs", []))


def new_project(folder: Path) -> Project:
    made = Project(folder / "an {odd} [book] $HOME é")
    made.configure()
    made.page("index", f"# Page\n\n{marker(1)}")
    return made


def words(page: str) -> str:
    return " ".join(html.unescape(re.sub(r"<[^>]*>", "", page)).split())
