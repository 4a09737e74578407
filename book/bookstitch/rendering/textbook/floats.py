"""Shows Quarto's figures, tables and listings: the divs whose last paragraph is a caption, and whose label gives them a number."""

from __future__ import annotations

from typing import Any

from docutils import nodes
from markdown_it.tree import SyntaxTreeNode

from bookstitch.notebooks.cell_options import LAYOUT_OPTIONS, OPTIONS, set_option
from bookstitch.prose.divs import attributes_of, label_in
from bookstitch.prose.pandoc_blocks import CAPTIONED
from bookstitch.rendering.textbook import subfigures
from bookstitch.rendering.textbook.numbering import add_label, caption_of, number_as_table, numbered_listing

NUMBERED = ("fig-", "tbl-", "lst-")


def is_float(block: SyntaxTreeNode) -> bool:
    attributes = attributes_of(block.info) if block.type == "div" else {}
    return CAPTIONED in attributes or label_in(attributes).startswith(NUMBERED)


def render_float(renderer: Any, div: SyntaxTreeNode) -> None:
    label = label_in(attributes_of(div.info))
    caption = take_caption(renderer, div)
    body = body_of(renderer, div)
    block: nodes.Element
    if not label.startswith(NUMBERED):  # Sphinx would number any figure that has a caption
        block = nodes.container("", *body, nodes.paragraph("", "", *caption), classes=[CAPTIONED], is_div=True)
    elif label.startswith("lst-"):
        block = numbered_listing(body, caption)
    else:
        block = nodes.figure("", *body, caption_of(caption), classes=["bookstitch-excerpt"])
    if label.startswith("tbl-"):
        number_as_table(block)
    renderer.add_line_and_source_path(block, div)
    add_label(renderer.document, block, label)
    renderer.current_node += block


def take_caption(renderer: Any, div: SyntaxTreeNode) -> list[nodes.Node]:
    blocks = [child for child in div.children if child.type != "nb_cell_markdown"]
    if len(blocks) < 2 or blocks[-1].type != "paragraph" or any(part.type == "image" for part in blocks[-1].walk()):
        return []
    div.children.remove(blocks[-1])
    return nodes_of(renderer, blocks[-1].children)


def body_of(renderer: Any, div: SyntaxTreeNode) -> list[nodes.Node]:
    """Return a div's content, as a grid if it asks for columns or is a figure of figures."""
    has_subfigures = is_float(div) and any(map(is_float, div.children))
    attributes = attributes_of(div.info)
    if not (has_subfigures or "columns" in attributes or LAYOUT_OPTIONS.intersection(attributes)):
        return nodes_of(renderer, div.children)
    panels = []
    for child in div.children:
        if has_subfigures and is_float(child):
            caption = take_caption(renderer, child)
            panels.append(subfigures.Panel(body_of(renderer, child), caption, label_in(attributes_of(child.info))))
        elif content := nodes_of(renderer, [child]):
            panels.append(subfigures.Panel(content, [], ""))
    metadata: dict[str, Any] = {OPTIONS: {"layout-nrow": 1} if "columns" in attributes else {}}
    for name in LAYOUT_OPTIONS.intersection(attributes):
        set_option(metadata, name, attributes[name])  # as for a cell
    return [subfigures.arrange(renderer.document, panels, metadata[OPTIONS])]


def nodes_of(renderer: Any, blocks: list[SyntaxTreeNode]) -> list[nodes.Node]:
    holder = nodes.Element()
    with renderer.current_node_context(holder):
        for block in blocks:
            renderer.rules[f"render_{block.type}"](block)
    return list(holder.children)
