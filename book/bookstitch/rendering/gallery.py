"""A page for each demo, and a card wherever else its marker is.

`bookstitch_gallery` names a folder of pages. A page there whose name begins with a demo's number is that demo's *own page*, and
shows the whole notebook. On every other page the same marker becomes a card: a picture, the title as a link, and a question.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import nbformat
from docutils import nodes
from sphinx import addnodes

from bookstitch.notebooks.cell_options import NUMBER
from bookstitch.notebooks.discovery import Notebook, number_of
from bookstitch.rendering.boxes import fill_box, render_cell
from bookstitch.rendering.links import Links
from bookstitch.steps import at_rest
from bookstitch.stitching.build_state import build_of
from bookstitch.stitching.cell_selection import cut_cell
from bookstitch.stitching.outputs import has_tag

TAG = "card"  # marks the cell whose picture the card shows


def own_pages(env: Any) -> dict[int, str]:
    """Return the name of each demo's own page, by the demo's number."""
    build = build_of(env)
    if build.settings.gallery is None:
        return {}
    path_by_docname = {docname: Path(env.doc2path(docname)) for docname in sorted(env.found_docs)}
    number_by_docname = {
        docname: number_of(path) for docname, path in path_by_docname.items() if path.parent == build.settings.gallery
    }
    return {
        demo_number: docname
        for docname, demo_number in number_by_docname.items()
        if demo_number is not None and demo_number in build.results
    }


def render_card(document: nodes.document, page_node: nodes.Element, demo: Notebook, notebook: Any, own_page: str) -> nodes.Element:
    """Return the card that leads to ``own_page``."""
    env = document.settings.env
    cells = [cell for cell in notebook.cells if not has_tag(cell, "remove-cell", "remove-output")]

    def notebook_with(chosen_cells: list[Any]) -> Any:
        return nbformat.from_dict({**notebook, "cells": chosen_cells})

    # The opening cell is rendered apart from the page, which would otherwise acquire its labels and footnotes.
    title = nodes.inline()
    opening_box = nodes.container(ids=["opening"])
    prose_cells = [cell for cell in cells if cell.cell_type == "markdown"]
    fill_box(opening_box, title, Links(document.copy(), demo), page_node, notebook_with(prose_cells[:1]))

    card = nodes.container(classes=["bookstitch-card"])
    if cell := picture_cell(cells):
        card += nodes.raw("", '<div class="bookstitch-thumbnail" inert>', format="html")
        card += render_cell(document, page_node, demo, notebook_with([cell]))
        card += nodes.raw("", "</div>", format="html")
    link = addnodes.pending_xref("", refdomain="std", reftype="doc", reftarget=f"/{own_page}", refdoc=env.docname, refexplicit=True)
    link += nodes.inline("", title.astext().removeprefix(f"{demo.number}. ") or demo.path.stem)
    label = nodes.inline("", f"{build_of(env).settings.label} {demo.number}".strip(), classes=["bookstitch-number"])
    card += nodes.paragraph("", "", label, nodes.Text(" "), link, classes=["bookstitch-title"])
    if question_text := question(opening_box):
        card += nodes.paragraph("", question_text)
    return card


def picture_cell(cells: list[Any]) -> Any:
    """Return a cell that shows only the notebook's last picture, or the last one of the cell with `TAG`. None if there is none."""
    tagged_cells = [cell for cell in cells if TAG in cell.metadata.tags]
    for cell in reversed(tagged_cells or cells):
        if picture_outputs := [output for output in cell.get("outputs", []) if is_picture(output.get("data", {}))]:
            cell.outputs = picture_outputs[-1:]
            data = cell.outputs[0].data
            if "text/html" in data:
                data["text/html"] = at_rest(data["text/html"])
            return cut_cell([cell], {"cell": str(cell.metadata[NUMBER])}, is_executed=True)
    return None


def is_picture(data: dict[str, Any]) -> bool:
    html = data.get("text/html", "")
    is_stepped_plot = "<bookstitch-steps" in html and "<img" in html
    return any(mime_type.startswith("image/") for mime_type in data) or "<svg" in html or is_stepped_plot


def question(opening_box: nodes.Element) -> str:
    """Return the first paragraph that ends in a question mark, or else the very first, without a lead-in such as **Question:**."""
    paragraphs = [child for child in opening_box.children if isinstance(child, nodes.paragraph)]
    candidates = [paragraph for paragraph in paragraphs if paragraph.astext().endswith("?")] or paragraphs
    if not candidates:
        return ""
    text = candidates[0].astext()
    lead_in = candidates[0].next_node(nodes.strong)
    if lead_in and lead_in.astext().endswith(":") and text.startswith(lead_in.astext()):
        text = text.removeprefix(lead_in.astext()).lstrip()
        return text[:1].upper() + text[1:]
    return text
