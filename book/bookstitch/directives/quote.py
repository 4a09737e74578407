"""The `demo` role: the value of a cell in a sentence, on any page.

    Newton needs {demo}`roots#steps` steps, and demo 3 finds a mean of {demo}`3#mean`.

Every notebook has run before a page is read, so a page may quote a later chapter too.
"""

from __future__ import annotations

from pathlib import Path

from docutils import nodes
from sphinx.util.docutils import SphinxRole

from bookstitch.assignments.public_version import WITHHELD
from bookstitch.privacy.leaks import notebook_leaks
from bookstitch.privacy.public import public_notebook
from bookstitch.rendering.mime_types import inline_node
from bookstitch.stitching import ansi
from bookstitch.stitching.build_state import build_of, page_of, source_location
from bookstitch.stitching.cell_selection import FOLLOWS_SOLUTION, BadRequest, could_not_run, find_cell, look_up_result
from bookstitch.stitching.outputs import TEXT, visible_outputs


class Quote(SphinxRole):
    """A value that cannot be quoted is a problem of the page, and stops the build."""

    def run(self) -> tuple[list[nodes.Node], list[nodes.system_message]]:
        source_file, line = self.get_source_info()
        try:
            return [self.value(Path(source_file).parent)], []
        except BadRequest as error:
            location = source_location(build_of(self.env).settings, source_file, line or 1)
            page_of(self.env).problems.append(f"{location}: {{demo}}`{self.text}`: {error}")
            return [nodes.literal("", self.text)], []

    def value(self, folder: Path) -> nodes.Node:
        build = build_of(self.env)
        settings = build.settings
        name, _, selector = self.text.rpartition("#")
        if not name or not selector:
            raise BadRequest("write a notebook's number or path, then # and a cell's label, as in {demo}`3#mean`")
        result = look_up_result(settings, build.results, name, {"cell": selector}, folder)
        page_of(self.env).stamps[result.demo.key] = result.stamp
        self.env.note_dependency(str(result.demo.path))  # the `gate` refuses a private one
        cell = find_cell(public_notebook(settings, result, dry=build.dry).cells, selector)
        if cell.metadata.get(WITHHELD):
            raise BadRequest(f"the value {FOLLOWS_SOLUTION}")
        cell.metadata.tags.append("remove-stderr")
        outputs = visible_outputs(cell) if cell.cell_type == "code" else []
        if not outputs and build.is_still_to_run(result):
            return nodes.literal("", selector)
        if result.fallback_cause and not build.is_still_to_run(result):  # an output that was saved may not fit the code
            raise BadRequest(f"cell {selector} {could_not_run(settings, result)}")
        if not outputs or outputs[-1].output_type == "error":
            raise BadRequest(f"cell {selector} shows no value; end it with an expression")
        output = outputs[-1]
        for _, leak in notebook_leaks({"cells": [{"cell_type": "code", "outputs": [output]}]}, settings.root, settings.leaks):
            raise BadRequest(f"cell {selector}: output shows {leak}")
        text = ansi.plain(output.get("text", "")).strip()
        node = inline_node(output.data if "data" in output else {TEXT: text if "\n" in text else repr(text)})
        if node is None:
            raise BadRequest(f"cell {selector} shows neither one line of text nor a formula; show it with the demo directive")
        return node
