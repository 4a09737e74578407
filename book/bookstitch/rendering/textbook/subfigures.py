"""Arranges the panels of a figure in a grid, and gives them the letters (a), (b), and so on.

A panel takes no number of its own. `{numref}` to its label shows the number of the figure around it, and its letter: "Fig. 3 (a)".
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import chain, count, product, repeat
from math import ceil
from string import ascii_lowercase
from typing import Any, NamedTuple

from docutils import nodes
from sphinx import addnodes
from sphinx.application import Sphinx
from sphinx.util.nodes import clean_astext, make_refnode

from bookstitch.rendering.links import ancestors
from bookstitch.rendering.textbook.numbering import add_label
from bookstitch.rendering.textbook.targets import target_of
from bookstitch.stitching.build_state import page_of

LETTER = "bookstitch_letter"  # on the node of a panel that has one, such as "(a)"; its last child is then its caption


class Panel(NamedTuple):
    content: list[nodes.Node]
    caption: list[nodes.Node]  # inline nodes; may be empty
    label: str  # may be empty


def row_lengths(options: dict[str, Any], panel_count: int) -> list[int]:
    """Return the number of panels in each row, by Quarto's options. `layout` lists their widths; a negative one is a gap."""
    if layout := options.get("layout"):
        rows = layout if all(isinstance(row, list) for row in layout) else [layout]
        return [sum(not str(width).startswith("-") for width in row) for row in rows]
    return [options.get("layout-ncol") or ceil(panel_count / (options.get("layout-nrow") or panel_count or 1))]


def arrange(document: nodes.document, panels: list[Panel], options: dict[str, Any]) -> nodes.Element:
    """Return a grid of panels. A panel gets a letter if it has a caption or a label. Further rows are like the last."""
    letters = ("".join(letter) for length in count(1) for letter in product(ascii_lowercase, repeat=length))
    boxes = [make_box(document, panel, next(letters) if panel.caption or panel.label else "") for panel in panels]
    grid = div("bookstitch-panels")
    *first_lengths, last_length = row_lengths(options, len(panels))
    lengths = chain(first_lengths, repeat(last_length))
    while boxes:
        length = max(next(lengths), 1)
        gaps = [div("bookstitch-gap") for _ in range(length - len(boxes))]  # they keep the last panels as narrow as the others
        grid += div("bookstitch-panel-row", [*boxes[:length], *gaps])
        del boxes[:length]
    return grid


def div(class_name: str, children: Iterable[nodes.Node] = ()) -> nodes.Element:
    return nodes.compound("", *children, classes=[class_name])  # Sphinx would take a `container` with a label for a listing


def make_box(document: nodes.document, panel: Panel, letter: str) -> nodes.Element:
    box = div("bookstitch-panel", panel.content)
    if letter:
        box[LETTER] = f"({letter})"
        box += nodes.paragraph("", f"{box[LETTER]} ", *panel.caption, classes=["bookstitch-subcaption"])
    add_label(document, box, panel.label)
    return box


def subcaptions_of(node: nodes.Element) -> list[Any]:
    """Return the captions of the panels that a node is in."""
    return [box[-1] for box in ancestors(node) if LETTER in box]


def on_read(app: Sphinx, doctree: nodes.document) -> None:
    """Give each panel's label a title, for `{ref}`, and its figure's number, so that a page that cites it follows a change."""
    env = app.env
    for name, box_id in doctree.nameids.items():
        box: Any = doctree.ids.get(box_id)
        if box is not None and LETTER in box:
            env.domaindata["std"]["labels"][name] = (env.docname, box_id, clean_astext(box[-1]).strip())
            if figure := next((node for node in ancestors(box) if isinstance(node, nodes.figure) and node["ids"]), None):
                page_of(env).first_ids[box_id] = figure["ids"][0]
                page_of(env).panel_letters[box_id] = box[LETTER]


def resolve_number(app: Sphinx, env: Any, reference: addnodes.pending_xref, written_text: nodes.Element) -> nodes.Element | None:
    """Return the link for a `{numref}` to a panel, which Sphinx has found no number for."""
    target = target_of(env, reference["reftarget"]) if reference["reftype"] == "numref" else None
    if not target or target.node_id not in env.bookstitch[target.docname].panel_letters:
        return None
    name = target._replace(form=written_text.astext()).name if reference["refexplicit"] else target.name
    text = nodes.inline("", name, classes=["std", "std-numref"])
    return make_refnode(app.builder, reference["refdoc"], target.docname, target.node_id, text)
