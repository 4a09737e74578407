"""The Python process behind `plugin.mjs`. Each question and each answer is one line of JSON.

A question with a `file` and its `tree` is answered with the changed tree. One without asks about the whole book. An answer with a
`report` stops a build, and is shown in a preview.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import sys
from pathlib import Path
from typing import Any

from bookstitch.config.config_files import MYST
from bookstitch.execution.scheduler import execute
from bookstitch.mystmd import REPORT, notebook, solutions
from bookstitch.mystmd.page import Stitcher
from bookstitch.mystmd.project import open_book
from bookstitch.mystmd.tree import Node
from bookstitch.notebooks.results import prepare_notebook, with_outputs
from bookstitch.problems import BookError
from bookstitch.stitching.build_state import Build, Page, book_problems


class Session:
    """One build, check or preview of a book."""

    def __init__(self, root: Path, report_file: str | None) -> None:
        self.root = root
        self.report_file = report_file  # the file for the problems, if this is a check
        self.pages: dict[Path, Page] = {}  # every file that MyST has read, including the notebooks
        self.build: Build | None = None  # None while `opening_problems` keep the book from being opened
        self.opening_problems: list[str] = []
        self.are_problems_reported = False  # whether the problems were reported since the last page was read
        self.refresh()

    def refresh(self) -> None:
        """Find the notebooks, and execute those that are out of date."""
        try:
            build = open_book(self.root, dry=bool(self.report_file))
            if not build.dry:
                executed_count = len(execute(build.settings, build.results.values(), forget_others=True))
                if executed_count or not self.pages:
                    sys.stderr.write(f"bookstitch: {executed_count} of {len(build.results)} notebooks executed\n")
            self.build = build
            self.opening_problems = []
        except BookError as error:
            self.build = None
            self.opening_problems = list(error.problems)

    def answer(self, question: dict[str, Any]) -> dict[str, Any]:
        if "file" in question:
            path = Path(question["file"]).absolute()
            if question["preview"] and path in self.pages:  # a file has changed
                self.refresh()
            self.pages[path] = Page()
            if self.build:
                solution_leaks = solutions.problems_of(self.build.settings, path, question["tree"])
                self.pages[path] = transform_tree(self.build, path, question["tree"])
                self.pages[path].problems += solution_leaks
            self.are_problems_reported = False
            return {"tree": question["tree"]}
        if self.are_problems_reported:  # MyST asks once for every page
            return {}
        self.are_problems_reported = True
        problems = self.problems()
        if self.report_file:
            Path(self.report_file).write_text(json.dumps(problems), "utf8")
            return {"finished": True}
        return {"report": BookError(problems).report if problems else None}

    def problems(self) -> list[str]:
        """Return every problem of the book."""
        if not self.build:
            return self.opening_problems
        name_of = self.build.settings.name
        results = self.build.results
        pages = {name_of(path): page for path, page in self.pages.items() if path.exists()}
        shown_keys = {key for page in pages.values() for key in page.stamps}
        shown_notebooks = [name_of(result.demo.path) for key, result in results.items() if key in shown_keys]
        remedy = f"add it to `toc` in {MYST}, with `hidden: true`"
        unread_problems = [
            f"{notebook_name}: is not a page of the book; {remedy}"
            for notebook_name in shown_notebooks
            if notebook_name not in pages
        ]
        return book_problems(pages, self.build) + unread_problems


def transform_tree(build: Build, path: Path, tree: Node) -> Page:
    """Change the tree of a notebook or of another page, and return the notes about it."""
    for result in build.results.values():
        if result.demo.path == path:
            content = prepare_notebook(build.settings, result.demo) if build.dry else with_outputs(build.settings, result)
            try:
                notebook.fill(build.settings, result.demo, content, tree)
            except BookError as error:
                return Page(problems=list(error.problems))
            return Page()
    stitcher = Stitcher(build, path)
    stitcher.visit(tree)
    return stitcher.page


def main() -> None:
    answer_stream = os.fdopen(os.dup(1), "w")
    os.dup2(2, 1)  # a library's output must not be mistaken for an answer
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # an exception, so that the kernels are ended
    session = Session(Path(sys.argv[1]), os.environ.get(REPORT))
    for line in sys.stdin.buffer:
        answer = session.answer(json.loads(line))
        answer_stream.write(json.dumps(answer) + "\n")
        answer_stream.flush()


if __name__ == "__main__":
    with contextlib.suppress(BrokenPipeError, KeyboardInterrupt):  # Jupyter Book was stopped
        main()
