"""Sphinx's `csv-table`, which names a file that it cannot decode. Sphinx's own ends the build with a traceback."""

from __future__ import annotations

from typing import Any

from docutils.parsers.rst import directives
from sphinx.application import Sphinx
from sphinx.directives import patches

from bookstitch.problems import NOT_UTF_8
from bookstitch.stitching.build_state import build_of, page_of, source_location


def setup(app: Sphinx) -> None:
    registered_class = directives._directives.get("csv-table")  # type: ignore[attr-defined]
    if registered_class is patches.CSVTable:  # another extension keeps its own
        app.add_directive("csv-table", CSVTable, override=True)


class CSVTable(patches.CSVTable):
    def run(self) -> list[Any]:
        file_name = self.options.get("file") or self.options.get("url")  # before Sphinx rewrites it
        try:
            return list(super().run())
        except UnicodeDecodeError:
            env = self.state.document.settings.env
            location = source_location(build_of(env).settings, self.state.document["source"], self.lineno)
            page_of(env).problems.append(f"{location}: {file_name} {NOT_UTF_8}")
            return []
