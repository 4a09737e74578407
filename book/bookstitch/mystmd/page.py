"""Finds the markers and `demo` directives of a page, and replaces them with what they ask for.

MyST has parsed the page by then: a marker in a code fence is only text, while one in an admonition or an included file counts.
"""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Any
from urllib.parse import quote

from bookstitch.messages import translate
from bookstitch.mystmd import cells, notebook
from bookstitch.mystmd.tree import Node, embed, make_node, raw_html, text, walk
from bookstitch.mystmd.unsupported import NOT_EDITABLE, why_unsupported
from bookstitch.notebooks.cell_options import NUMBER
from bookstitch.notebooks.discovery import Notebook
from bookstitch.notebooks.results import Result, prepare_notebook, with_outputs
from bookstitch.problems import BookError
from bookstitch.publishing import notebook_links
from bookstitch.stitching import outputs
from bookstitch.stitching.build_state import Build, Page
from bookstitch.stitching.cell_selection import (
    BAD_CAPTION,
    BadRequest,
    check_options,
    find_cell,
    keep_one_cell,
    look_up_result,
    misplaced_marker_error,
)
from bookstitch.stitching.markers import MARKER, MalformedMarker, check_text, numbers_in, parse_comment

TEXT_CONTAINERS = {"paragraph": "paragraph", "heading": "heading", "tableCell": "table"}
"""The types of the nodes that hold running text, each with the word that messages use for it."""
STRAIGHT_QUOTES = str.maketrans("\u201c\u201d\u2018\u2019", "\"\"''")  # MyST has curled the quotes
BOX_STYLE = {"margin": "1.5rem 0", "padding": "0 1rem", "border": "1px solid rgb(128 128 128 / 35%)", "borderRadius": "0.5rem"}


class Stitcher:
    """Changes one page, and records its demos and its problems in `page`."""

    def __init__(self, build: Build, path: Path) -> None:
        self.build = build
        self.settings = build.settings
        self.page = Page()
        self.folder = path.parent
        self.current_file = path  # the page, or the file that it includes at this point
        self.earliest_line = 1  # no later node of that file is above this line

    def visit(self, parent: Node, text_container: str = "") -> None:
        """Replace the requests below a node. ``text_container`` names the enclosing paragraph, heading or table, if any."""
        children = []
        for child in parent.get("children", []):
            # MyST wraps a marker in a list item in a paragraph.
            is_wrapper = child["type"] == "paragraph" and len(child["children"]) == 1 and raw_html(child["children"][0])
            node = child["children"][0] if is_wrapper else child
            location = self.locate(node)
            try:
                children += self.replacement(node, location, text_container) or [child]
            except BookError as error:
                self.page.problems += error.problems
            except (MalformedMarker, BadRequest) as error:
                self.page.problems.append(f"{location}: {error}")
                # Note the demos that the faulty marker names, so that they are not also reported as unused.
                self.page.meant |= numbers_in(f"demo {node['request']['number']}" if "request" in node else source_text(node))
        if children or "children" in parent:
            parent["children"] = children

    def replacement(self, node: Node, location: str, text_container: str) -> list[Node] | None:
        """Return the nodes that take a node's place, or None if it stays."""
        lookalike_rules = self.settings.lookalikes
        if message := why_unsupported(node):
            raise BookError([f"{location}: {message}"])
        if "request" in node:
            return self.directive_nodes(node, location)
        demo_number = parse_comment(raw_html(node), lookalike_rules)
        if demo_number is not None:
            if text_container:
                raise misplaced_marker_error(text_container)
            return [self.whole_notebook(self.look_up(str(demo_number), {}).demo, location)]
        if not text_container and (node["type"] in TEXT_CONTAINERS or node["type"] == "comment"):
            check_text(prose(node), lookalike_rules)
        is_link_without_text = node["type"] == "link" and not node.get("children")
        demo_link = re.fullmatch(r"#demo-(\d+)", node["url"]) if is_link_without_text else None
        if demo_link:
            if result := self.build.results.get(int(demo_link[1])):
                node["children"] = [text(self.heading(result.demo))]
        elif node["type"] == "include":
            outer_position = (self.current_file, self.earliest_line)
            included_name = node["file"]
            if included_name.startswith("/"):
                self.current_file = self.settings.root / included_name[1:]
            else:
                self.current_file = self.current_file.parent / included_name
            self.earliest_line = 1
            self.visit(node, text_container)
            self.current_file, self.earliest_line = outer_position
        else:
            self.visit(node, text_container or TEXT_CONTAINERS.get(node["type"], ""))
        return None

    def locate(self, node: Node) -> str:
        """Return `file:line` of a node. MyST drops the position of raw HTML, so that is looked up in the file."""
        positioned_node = node
        if node["type"] == "exercise":
            positioned_node = next((descendant for descendant in walk(node) if "position" in descendant), node)
        line_number = positioned_node.get("position", {}).get("start", {}).get("line", self.earliest_line)
        self.earliest_line = line_number
        if self.current_file.suffix == ".ipynb":  # its lines count from the start of each cell
            return self.settings.name(self.current_file)
        first_html_line, _, _ = raw_html(node).strip().partition("\n")
        if first_html_line:
            lines = self.current_file.read_text("utf8", "replace").split("\n") if self.current_file.is_file() else []
            later_lines = enumerate(lines[line_number - 1 :], line_number)
            line_number = next((number for number, line_text in later_lines if first_html_line in line_text), line_number)
            self.earliest_line = line_number + 1
        elif node["type"] == "code":  # a marker in it is only text, and must not be taken for the next one
            self.earliest_line = node.get("position", {}).get("end", {}).get("line", line_number - 1) + 1
        return f"{self.settings.name(self.current_file)}:{line_number}"

    def look_up(self, number: str, options: dict[str, Any]) -> Result:
        result = look_up_result(self.settings, self.build.results, number, options, self.folder)
        self.page.stamps[result.demo.number] = result.stamp
        return result

    def directive_nodes(self, node: Node, location: str) -> list[Node]:
        """Return the nodes for a `demo` directive."""
        options = node["request"]["options"]
        caption_type = node["request"].get("caption")
        check_options(options)
        if "editable" in options:
            raise BadRequest(NOT_EDITABLE)
        if "cell" in options and caption_type not in (None, "paragraph"):
            raise BadRequest(BAD_CAPTION)
        caption_option = {"caption": True} if caption_type else {}
        result = self.look_up(node["request"]["number"], options | caption_option)
        return self.excerpt_nodes(result, options, node["children"][0]) if options else [self.whole_notebook(result.demo, location)]

    def excerpt_nodes(self, result: Result, options: dict[str, Any], block: Node) -> list[Node]:
        """Return the nodes for an excerpt. ``block`` is an empty code cell."""
        demo = result.demo
        is_dry_run = self.build.dry
        content = prepare_notebook(self.settings, demo) if is_dry_run else with_outputs(self.settings, result)
        cell = find_cell(content.cells, options["cell"])
        if cell.cell_type != "code" and outputs.has_tag(cell, "remove-cell"):
            raise BadRequest(f"cell {options['cell']} is prose with the tag remove-cell; take the tag away to show it")
        keep_one_cell(self.settings, content, options, is_executed=demo.saved or not is_dry_run)
        if cell.cell_type != "code":
            return [embed(notebook.label(demo, f"cell-{cell.metadata[NUMBER]}"))]
        outputs.prepare(self.settings, demo, content, outputs.MIME_TYPES)
        cells.fill(block, cell, content, demo.path.parent, {key: options[key] for key in ("alt", "width") if key in options})
        # Even an empty note tells MyST that this page depends on the notebook, so that a preview keeps it up to date.
        return [block, embed(notebook.label(demo, "note"))]

    def whole_notebook(self, demo: Notebook, location: str) -> Node:
        """Return the box that shows a whole notebook, and make it the target `demo-N`."""
        self.page.markers.append((demo.number, location))
        target_name = f"demo-{demo.number}"
        links = []
        downloads = [demo.path] if self.build.dry else notebook_links.downloads(self.settings, self.build.results[demo.key])
        for path in downloads:
            link_text = {"type": "inlineCode", "value": path.name if path.name == demo.path.name else path.suffix}
            links += [text(" "), make_node("link", link_text, url=quote(os.path.relpath(path, self.folder)), static=True)]
        for label, address in notebook_links.launch_addresses(self.settings, demo).items():
            links += [text(" "), make_node("link", text(label), url=address)]
        separator = text(f" ({translate('saved output')}) " if demo.saved else " ")
        header = make_node("paragraph", make_node("strong", text(self.heading(demo))), separator, *links[1:])
        box = make_node(
            "div", header, embed(notebook.label(demo, "cells")), identifier=target_name, label=target_name, html_id=target_name
        )
        box["class"] = "bookstitch"
        if self.settings.style:
            box["style"] = BOX_STYLE
        return box

    def heading(self, demo: Notebook) -> str:
        return f"{self.settings.label} {demo.number}: {notebook.title(demo)}".strip().removesuffix(":")


def prose(node: Node) -> str:
    """Return the text that the author wrote in a block, without code. MyST reads the `@demo:num` in it as a citation."""
    if node["type"] == "comment":
        return "" if raw_html(node) or MARKER.search(node.get("value", "")) else str(node.get("value", ""))
    pieces = []
    for descendant in walk(node):
        if descendant["type"] == "cite":
            pieces.append(f"@{descendant['label']}")
        elif descendant["type"] == "text":
            pieces.append(descendant["value"])
    return "".join(pieces).translate(STRAIGHT_QUOTES)


def source_text(node: Node) -> str:
    return raw_html(node) or prose(node)
