"""Makes the nodes for the pieces of a drawn widget (`widgets.widget_drawing`).

Each variant of a recorded part is a `<template>`, whose pictures a browser fetches only when it is used. Large HTML, such as a
sound or a Plotly figure, becomes a file for the same reason. That file is a script, since a page on a disk may fetch nothing else.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

from docutils import nodes
from myst_nb.sphinx_ import NbMetadataCollector

from bookstitch.caching.fingerprints import digest
from bookstitch.formulas import TYPESET
from bookstitch.markup import tag
from bookstitch.messages import translate
from bookstitch.raw_html import replace_addresses
from bookstitch.rendering.downloads import download_and_launch_links
from bookstitch.stitching.build_state import build_of
from bookstitch.widgets.widget_drawing import Note, Piece, Variant

SCRIPT = Path(__file__).parents[1] / "static" / "recorded.js"
INLINE_CHARS_MAX = 2000  # of the HTML in a variant


def by_builder(nodes_by_type: dict[str, list[nodes.Element]]) -> nodes.Element:
    """Return the forms of one output. MyST-NB chooses among them when it knows the builder."""
    forms = (nodes.container("", *children, mime_type=mime_type) for mime_type, children in nodes_by_type.items())
    return nodes.container("", *forms, nb_element="mime_bundle")


def raw_html(html: str) -> nodes.Element:
    return nodes.raw("", str(html), format="html")


def render(elements: Any, pieces: list[Piece], render_output: Callable[[Any], list[nodes.Element]]) -> Iterator[nodes.Element]:
    """Yield the nodes of a widget. ``elements`` is the page's renderer of outputs."""
    env = elements.renderer.sphinx_env
    for piece in pieces:
        if isinstance(piece, Note):
            yield note_with_links(env, piece)
        elif isinstance(piece, Variant):
            NbMetadataCollector.add_js_file(env, env.docname, SCRIPT.name, SCRIPT.name, {"defer": "defer"})
            content = nodes.container("", *render(elements, piece.pieces, render_output), classes=["no-search"])
            for raw_node in content.findall(nodes.raw):
                move_to_file(elements, raw_node)
            template = [raw_html('<template class="only-on-screen">'), content, raw_html("</template>")]
            yield by_builder({"text/html": template, "text/plain": []})
        elif isinstance(piece, str):
            yield raw_html(piece)
            if TYPESET in piece:  # only a page with a formula loads MathJax
                yield by_builder(
                    {"text/html": [raw_html("<span hidden>"), nodes.math("", ""), raw_html("</span>")], "text/plain": []}
                )
        else:
            yield from render_output(piece)


def note_with_links(env: Any, note: Note) -> nodes.Element:
    result = build_of(env).results.get(note.notebook_key)
    links = download_and_launch_links(env, result.demo) if result else []
    classes = ["bookstitch-widget-note"] if note.is_printed else ["bookstitch-widget-note", "only-on-screen"]
    return nodes.paragraph("", f"{note.text} ", *links, classes=classes)


def move_to_file(elements: Any, raw_node: nodes.raw) -> None:
    """Replace a large HTML output by a link to its file. HTML with relative addresses stays, since the page rewrites those."""
    html = raw_node.astext()
    if "text_html" not in raw_node["classes"] or len(html) <= INLINE_CHARS_MAX or replace_addresses(html, lambda _: "-") != html:
        return
    file_name = f"{digest(html)}.js"
    elements.write_file([file_name], f"document.currentScript.html = {json.dumps(html)}\n".encode(), exists_ok=True)
    path = os.path.relpath(Path(elements.config.output_folder, file_name), Path(elements.source).parent)
    link = tag("a", translate("This result could not be loaded."), href=quote(Path(path).as_posix()), class_="bookstitch-deferred")
    raw_node[:] = [nodes.Text(link)]
