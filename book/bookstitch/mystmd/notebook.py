"""A notebook's own page, which is hidden: it gets the outputs of the result, and the labels that other pages embed."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Any

from markdown_it import MarkdownIt

from bookstitch.config.settings import Settings
from bookstitch.messages import translate
from bookstitch.mystmd import cells
from bookstitch.mystmd.tree import Node, is_code_cell, make_node, raw_html, text, walk
from bookstitch.mystmd.unsupported import NOT_EDITABLE, why_unsupported
from bookstitch.notebooks.cell_options import NUMBER
from bookstitch.notebooks.discovery import Notebook
from bookstitch.notebooks.results import cell_name
from bookstitch.problems import BookError
from bookstitch.prose.outline import take_title
from bookstitch.stitching import outputs
from bookstitch.stitching.cell_selection import NESTED_DEMO
from bookstitch.stitching.markers import MARKER

LABELS = ("identifier", "label", "html_id")


def label(demo: Notebook, part: str) -> str:
    """Return the label of a notebook's `cells`, of its `note` on saved outputs, or of one cell of prose, such as `cell-3`."""
    return f"demo-{demo.number}-{part}"


def title(demo: Notebook) -> str:
    """Return a notebook's title as plain text, or an empty string. Other pages need it before MyST has read the notebook."""
    markdown_sources = [cell["source"] for cell in demo.content["cells"] if cell["cell_type"] == "markdown"]
    heading_tokens = take_title([token for source in markdown_sources for token in MarkdownIt().parse(source)], demo.path.stem)
    inline_tokens = [child for token in heading_tokens for child in token.children or []]
    return "".join(token.content for token in inline_tokens if token.type != "html_inline")


def fill(settings: Settings, demo: Notebook, notebook: Any, tree: Node) -> None:
    """Change the tree of a notebook's page. Raises `BookError`."""
    outputs.prepare(settings, demo, notebook, outputs.MIME_TYPES)
    footnotes = take_footnotes(demo, tree)
    headings = [node for node in walk(tree) if node["type"] == "heading"]
    title_node = headings[0] if headings and is_title(headings[0], demo) else None
    shown_blocks = []
    problems = []
    for cell, block in pair_cells_with_blocks(settings, demo, notebook, tree):
        problems += [f"{settings.name(demo.path)}: {cell_name(cell)}: {fault}" for fault in cell_faults(cell, block)]
        if "label" not in block:  # MyST makes a label of the cell's id, which other notebooks may share
            block = {key: value for key, value in block.items() if key not in LABELS}
        if outputs.has_tag(cell, "remove-cell"):
            continue
        if is_code_cell(block):
            cells.fill(block, cell, notebook, demo.path.parent)
        elif NUMBER in cell.metadata:
            prose_nodes = [node for node in block["children"] if node is not title_node]
            block["children"] = [make_node("div", *prose_nodes, identifier=label(demo, f"cell-{cell.metadata[NUMBER]}"))]
        shown_blocks.append(block)
    if problems:
        raise BookError(problems)
    note_nodes = [make_node("paragraph", make_node("emphasis", text(translate("saved output"))))] if demo.saved else []
    cells_node = make_node("div", *shown_blocks, *footnotes, identifier=label(demo, "cells"))
    tree["children"] = [make_node("block", make_node("div", *note_nodes, identifier=label(demo, "note")), cells_node)]


def cell_faults(cell: Any, block: Node) -> Iterator[str]:
    """Yield a message for each thing in a cell that Jupyter Book 2 cannot show."""
    if any("request" in node or MARKER.fullmatch(raw_html(node)) for node in walk(block)):
        yield NESTED_DEMO
    for node in walk(block):
        if message := why_unsupported(node):
            yield message
    if outputs.has_tag(cell, "editable"):
        yield NOT_EDITABLE


def is_title(heading: Node, demo: Notebook) -> bool:
    """Whether the first heading in a tree is the title. MyST has already removed a title that opens the notebook."""
    heading_text = "".join(node.get("value", "") for node in walk(heading))
    return bool(title(demo)) and re.sub(r"\W", "", heading_text) == re.sub(r"\W", "", title(demo))  # MyST changes the punctuation


def take_footnotes(demo: Notebook, tree: Node) -> list[Node]:
    """Remove the footnotes from the cells and return them, with names that no other notebook has."""
    footnotes = []
    for node in list(walk(tree)):
        if node["type"] in ("footnoteReference", "footnoteDefinition"):
            footnote_label = label(demo, f"footnote-{node['identifier']}")
            node["identifier"] = footnote_label
            node["label"] = footnote_label
        if definitions := [child for child in node.get("children", []) if child["type"] == "footnoteDefinition"]:
            footnotes += definitions
            node["children"] = [child for child in node["children"] if child["type"] != "footnoteDefinition"]
    return footnotes


def pair_cells_with_blocks(settings: Settings, demo: Notebook, notebook: Any, tree: Node) -> Iterator[tuple[Any, Node]]:
    """Yield each cell of the notebook with MyST's block for it. Raises `BookError` if their code cells do not match.

    MyST leaves out a cell that is empty or has only the title, so the prose between two code cells is matched from its end.
    """
    blocks = tree["children"] if demo.path.suffix == ".ipynb" else list(cell_blocks(tree))
    authors_cells = [cell for cell in notebook.cells if NUMBER in cell.metadata]
    if demo.path.suffix == ".ipynb" and len(authors_cells) > 1 and not authors_cells[-1].source:
        authors_cells.pop()
    cell_groups = split_after_code(authors_cells, lambda cell: cell.cell_type == "code")
    block_groups = split_after_code(blocks, is_code_cell)
    if len(cell_groups) != len(block_groups):
        counts = f"MyST finds {len(block_groups) - 1} code cells in it, and Jupyter {len(cell_groups) - 1}"
        raise BookError([f"{settings.name(demo.path)}: {counts}; convert it with `jupytext --to ipynb`"])
    block_by_cell_number: dict[int, Node] = {}
    for cell_group, block_group in zip(cell_groups, block_groups, strict=True):
        if not cell_group:
            continue
        for cell_index, block in enumerate(block_group, len(cell_group) - len(block_group)):
            cell_number = cell_group[max(cell_index, 0)].metadata[NUMBER]  # the first cell takes any extra blocks
            if cell_number in block_by_cell_number:
                block = make_node("block", *block_by_cell_number[cell_number]["children"], *block["children"])
            block_by_cell_number[cell_number] = block
    for cell in notebook.cells:
        if NUMBER not in cell.metadata:  # the book's parameters
            code_node = {"type": "code", "lang": notebook.metadata.language_info["name"], "value": cell.source}
            if outputs.has_tag(cell, "hide-cell", "hide-input"):
                code_node["visibility"] = "hide"
            yield cell, make_node("block", code_node)
        elif cell.metadata[NUMBER] in block_by_cell_number or cell.cell_type != "code":
            yield cell, block_by_cell_number.get(cell.metadata[NUMBER], make_node("block"))


def cell_blocks(tree: Node) -> Iterator[Node]:
    """Yield the blocks of a Markdown notebook, one for each cell. After a `+++`, MyST puts code cells inside the block of prose."""
    for block in tree["children"]:
        if is_code_cell(block):
            yield block
            continue
        for group in split_after_code(block.get("children", []), is_code_cell):
            code_cells = group[-1:] if group and is_code_cell(group[-1]) else []
            if prose_nodes := group[: len(group) - len(code_cells)]:
                yield {**block, "children": prose_nodes}
                block = {"type": "block"}  # its label and its metadata belong to its first part
            yield from code_cells


def split_after_code(items: list[Any], is_code: Callable[[Any], bool]) -> list[list[Any]]:
    """Cut a list after each code cell. The last part has no code cell, and may be empty."""
    parts: list[list[Any]] = [[]]
    for item in items:
        parts[-1].append(item)
        if is_code(item):
            parts.append([])
    return parts
