"""Puts a code cell and its outputs into MyST's nodes. The site's theme draws the outputs, from the same data as JupyterLab."""

from __future__ import annotations

import base64
import json
import mimetypes
from collections.abc import Mapping
from itertools import groupby
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from bookstitch.markup import tag
from bookstitch.messages import translate
from bookstitch.mystmd.tree import Node, outputs_of, walk
from bookstitch.raw_html import replace_addresses
from bookstitch.stitching.outputs import PDF, PICTURES, TEXT, WIDGET_VIEW, has_tag
from bookstitch.widgets.trees import WIDGET_STATE, widget_models

HTML = "text/html"
WIDGETS_JS = "https://cdn.jsdelivr.net/npm/@jupyter-widgets/html-manager@1/dist/embed.js"  # where Sphinx's pages get it, too
FIT_FRAME_JS = (
    "new ResizeObserver(() => frameElement.height = document.documentElement.offsetHeight).observe(document.documentElement)"
)


def fill(block: Node, cell: Any, notebook: Any, notebook_folder: Path, image_options: Mapping[str, Any] | None = None) -> None:
    """Give MyST's node of a code cell the outputs, and take out the code if a tag removes it.

    ``image_options`` has the `alt` and the `width` for its images, if the page gives any.
    """
    parent = next(node for node in walk(block) if any(child.get("executable") for child in node.get("children", [])))
    code_node, empty_outputs_node, *caption_nodes = parent["children"]
    code_node["value"] = code_node["value"] or cell.source  # MyST does not know `:load:`
    if code_node.get("lang") in (None, "text"):
        code_node["lang"] = notebook.metadata.language_info["name"]
    children = [] if has_tag(cell, "remove-input") else [code_node]
    outputs = []
    for output in cell.outputs:
        if "data" in output:
            output = {**output, "data": self_contained_data(output.data, notebook, notebook_folder)}
        outputs.append(output)
    runs = groupby(outputs, lambda output: bool(image_options) and is_picture(output))
    for run_index, (are_pictures, run_outputs) in enumerate(runs):
        if image_options and are_pictures:  # an output has neither a description nor a width, but an image has
            for output in run_outputs:
                mime_type, content = next(iter(output["data"].items()))
                children.append({"type": "image", "url": data_url(mime_type, content), **image_options})
        else:
            children.append(outputs_of({**empty_outputs_node, "id": f"{empty_outputs_node['id']}-{run_index}"}, list(run_outputs)))
    if not outputs:
        children.append(outputs_of(empty_outputs_node, []))
    parent["children"] = [*children, *caption_nodes]


def is_picture(output: Any) -> bool:
    """Whether an output's best form, which comes first, is a picture."""
    best_type = next(iter(output.get("data", ())), None)
    return best_type in PICTURES


def self_contained_data(data: dict[str, Any], notebook: Any, notebook_folder: Path) -> dict[str, Any]:
    """Return the forms of an output so that it needs neither a kernel nor the files beside the notebook."""
    best_type, content = next(iter(data.items()))
    if best_type == WIDGET_VIEW:
        return {HTML: framed_widget(content, notebook), TEXT: data.get(TEXT, "")}
    if best_type == PDF:
        return {HTML: tag("object", data=data_url(PDF, content), type=PDF, width="100%", height=480), **data}
    if best_type == HTML:
        return {**data, HTML: replace_addresses(content, lambda name: file_as_data_url(notebook_folder / unquote(name)))}
    return data


def framed_widget(view: dict[str, Any], notebook: Any) -> str:
    """Return a frame that shows a widget from its saved state. The theme itself shows widgets only with a live kernel."""
    state = {"version_major": 2, "version_minor": 0, "state": widget_models(notebook)}
    scripts = [
        (mime_type, json.dumps(value).replace("<", "\\u003c")) for mime_type, value in ((WIDGET_STATE, state), (WIDGET_VIEW, view))
    ]
    page_html = "<!doctype html><body>" + "".join(f'<script type="{mime_type}">{value}</script>' for mime_type, value in scripts)
    page_html += f'<script src="{WIDGETS_JS}"></script><script>{FIT_FRAME_JS}</script>'
    return tag("iframe", title=translate("Widget"), style="width: 100%; border: 0", srcdoc=page_html)


def file_as_data_url(path: Path) -> str | None:
    """Return a file as an address that holds its content, or None if it is not there. MyST copies no file that an output names."""
    try:
        content = path.read_bytes()
    except (OSError, ValueError):
        return None
    mime_type, _ = mimetypes.guess_type(path.name)
    return f"data:{mime_type or 'application/octet-stream'};base64,{base64.b64encode(content).decode()}"


def data_url(mime_type: str, content: str) -> str:
    """Return the address that holds an output. A notebook stores SVG as text, and other pictures in Base64."""
    base64_text = base64.b64encode(content.encode()).decode() if mime_type.endswith("+xml") else "".join(content.split())
    return f"data:{mime_type};base64,{base64_text}"
