"""Chooses the outputs of a cell that JupyterLab would show, so that a page shows the same.

Outputs keep their order. A kernel cuts a stream at arbitrary moments, so pieces that follow each other are joined before their
terminal codes are applied (`ansi`). A rich output offers several forms, or mime types, and the page shows the one that JupyterLab
prefers. If a page cannot show that one, or a picture in its place, the build stops: a gap would go unnoticed.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection
from itertools import groupby
from typing import Any

import nbformat

from bookstitch.config.settings import Settings
from bookstitch.messages import translate
from bookstitch.notebooks.cell_options import PRINTS_MARKDOWN
from bookstitch.notebooks.console import say
from bookstitch.notebooks.discovery import Notebook
from bookstitch.notebooks.results import IF_INTENDED, cell_name
from bookstitch.problems import BookError
from bookstitch.prose.expressions import results_in
from bookstitch.stitching import ansi
from bookstitch.stitching.translated_outputs import translated_output
from bookstitch.widgets import trees, widget_drawing
from bookstitch.widgets.trees import widget_models

WIDGET_VIEW = trees.WIDGET_VIEW
PLOTLY = trees.PLOTLY
JSON = "application/json"
SCRIPTS = ("application/javascript", "text/javascript")
PICTURES = ("image/svg+xml", "image/png", "image/jpeg", "image/gif", "image/webp", "image/bmp")
PDF = "application/pdf"
TEXT = "text/plain"
# The best comes first.
MIME_TYPES = (WIDGET_VIEW, JSON, *SCRIPTS, PLOTLY, "text/html", "text/markdown", "text/latex", *PICTURES, PDF, TEXT)

# Forms that JupyterLab draws, by the start of their names. The text that comes with them is only a placeholder.
REMEDIES = {
    "application/vnd.vega": "choose a renderer that makes HTML or a picture: `alt.renderers.enable('html')`",
    "text/vnd.mermaid": "display the diagram as SVG",
    "application/geo+json": "display the map as HTML or as a picture",
    WIDGET_VIEW: "save the notebook with the state of its widgets",
}
EDITOR_TYPES = ("application/vnd.google.colaboratory", "application/vnd.microsoft.datawrangler")  # no page needs them
GLUE = "application/papermill.record/"  # what `glue(..., display=False)` keeps for the text, and no cell shows
LOADERS = ("application/vnd.bokehjs_load.v0+json", "application/vnd.holoviews_load.v0+json")
ONLY_LOADS = re.compile(r"(?:\s*(?><(script|style)\b.*?</\1>|<link\b[^>]*>))+\s*", re.DOTALL)


def with_loaders(shown_outputs: list[Any], hidden_outputs: list[Any]) -> list[Any]:
    """Return a cell's outputs after those earlier, hidden ones that load a library for its scripts.

    Bokeh, HoloViews and Plotly load their script in one cell, and use it in the others.
    """

    def html_of(output: Any) -> str:
        return str(output.get("data", {}).get("text/html", ""))

    def has_script(output: Any) -> bool:
        return any(mime_type in SCRIPTS for mime_type in output.get("data", {})) or "<script" in html_of(output)

    def is_loader(output: Any) -> bool:
        return any(mime_type in LOADERS for mime_type in output.get("data", {})) or bool(ONLY_LOADS.fullmatch(html_of(output)))

    if not any(map(has_script, shown_outputs)):
        return shown_outputs
    loaders = filter(is_loader, hidden_outputs)
    # With an empty text, a loader shows nothing in LaTeX.
    return [nbformat.from_dict({**loader, "data": {**loader.data, TEXT: ""}}) for loader in loaders] + shown_outputs


def has_tag(cell: Any, *tag_names: str) -> bool:
    """Whether a cell has one of these tags, spelt with a hyphen or an underscore."""
    return any(tag.replace("_", "-") in tag_names for tag in cell.metadata.tags)


def visible_outputs(cell: Any) -> list[Any]:
    """Return a cell's outputs with their streams joined and their terminal codes applied, except those that show nothing."""
    unremoved_outputs = [
        output for output in cell.outputs if not (stream_of(output) and has_tag(cell, f"remove-{stream_of(output)}"))
    ]
    tidy_outputs: list[Any] = []
    for stream_name, consecutive_outputs in groupby(unremoved_outputs, stream_of):
        if not stream_name:
            tidy_outputs += filter(None, map(tidy_output, consecutive_outputs))
            continue
        text = ansi.with_style_codes("".join(output.text for output in consecutive_outputs))
        if text and stream_name == "stdout" and cell.metadata.get(PRINTS_MARKDOWN):
            tidy_outputs.append(nbformat.v4.new_output("display_data", {"text/markdown": text, TEXT: text}))
        elif text:
            tidy_outputs.append(nbformat.from_dict({"output_type": "stream", "name": stream_name, "text": text}))
    return tidy_outputs


def stream_of(output: Any) -> str | None:
    if output.output_type != "stream":
        return None
    return "stderr" if output.name == "stderr" else "stdout"


def tidy_output(output: Any) -> Any:
    """Return an error or a rich output with the terminal codes in its text applied, or None if it is empty."""
    if output.output_type == "error":
        text = "\n".join(output.traceback) or f"{output.get('ename')}: {output.get('evalue')}"
        return nbformat.from_dict({**output, "traceback": [ansi.with_style_codes(text)]})
    data = {mime_type: ansi.with_style_codes(value) if mime_type == TEXT else value for mime_type, value in output.data.items()}
    data = {mime_type: value for mime_type, value in data.items() if not mime_type.startswith((*EDITOR_TYPES, GLUE))}
    return nbformat.from_dict({"metadata": {}, **output, "data": data}) if data else None


def prepare(settings: Settings, demo: Notebook, notebook: Any, showable_types: Collection[str]) -> None:
    """Leave in each cell the outputs that a page shows, each with its best form first.

    Raises `BookError` with every output that has none of the ``showable_types``, after putting a note in its place, and with
    every error inside a widget. Widgets are drawn if `widget_drawing.DRAWING` is among those types.
    """
    preparation = Preparation(settings, demo, notebook, showable_types)
    hidden_outputs: list[Any] = []  # those that a tag has removed so far, unless the page has their loaders already
    for cell in (cell for cell in notebook.cells if cell.cell_type == "code"):
        if has_tag(cell, "remove-cell", "remove-output"):
            hidden_outputs = hidden_outputs + visible_outputs(cell)
            cell.outputs = []
        else:
            own_outputs = visible_outputs(cell)
            cell.outputs = with_loaders(own_outputs, hidden_outputs)
            if len(cell.outputs) != len(own_outputs):
                hidden_outputs = []
        preparation.prepare_cell(cell)
    preparation.say_notices()
    if preparation.draws_widgets:
        widget_drawing.keep_needed_models(notebook, preparation.scripted_ids)
    if preparation.problems:
        raise BookError(dict.fromkeys(preparation.problems))


class Preparation:
    """Chooses the forms of a notebook's outputs, in cells and in widgets alike."""

    def __init__(self, settings: Settings, demo: Notebook, notebook: Any, showable_types: Collection[str]) -> None:
        self.notebook_name = settings.name(demo.path)
        self.demo = demo
        # A chapter may show any error that it was saved with, and a book that records no widgets is only told.
        self.tolerates_widget_errors = (demo.saved and demo.is_chapter) or not settings.widget_states
        self.models = widget_models(notebook)
        self.showable_types = showable_types
        self.draws_widgets = widget_drawing.DRAWING in showable_types
        self.scripted_ids = glued_widget_ids(notebook)  # of the widgets that Jupyter's script draws
        self.problems: list[str] = []
        self.cells_by_notice: dict[str, list[Any]] = {}

    def about(self, cell: Any, text: object) -> str:
        return f"{self.notebook_name}: {cell_name(cell)}: {text}"

    def prepare_cell(self, cell: Any) -> None:
        views = []
        for output in cell.outputs:
            if self.draws_widgets and trees.is_view(output):
                views.append(output)
            else:
                self.choose_forms(cell, output)
        if views:
            self.draw_widgets(cell, views)

    def choose_forms(self, cell: Any, output: Any) -> None:
        if "data" not in output:
            return
        output.get("metadata", {}).pop(trees.FINDINGS, None)
        try:
            output.data = translated_output(rank_by_mime_type(output.data, self.showable_types, self.models))
        except LookupError as error:
            self.problems.append(self.about(cell, error))
            output.data = {TEXT: translate("This output can be shown only in Jupyter.")}

    def draw_widgets(self, cell: Any, views: list[Any]) -> None:
        def prepare_inner_output(output: Any) -> list[Any]:
            inner_notebook = nbformat.v4.to_notebook({"metadata": {}, "cells": [{**cell, "outputs": [output]}]})  # joins the lines
            inner_outputs = visible_outputs(inner_notebook.cells[0])
            for inner_output in inner_outputs:
                self.choose_forms(cell, inner_output)
            return inner_outputs

        widgets = widget_drawing.CellDrawing(self.models, self.demo.key, views, prepare_inner_output)
        widgets.draw()
        self.scripted_ids |= widgets.scripted_ids
        for error in () if has_tag(cell, "raises-exception") else widgets.errors:
            text = f"a widget shows {error.get('ename')}: {error.get('evalue')}; {IF_INTENDED}"
            if self.tolerates_widget_errors:
                widgets.notices.append(text)
            else:
                self.problems.append(self.about(cell, text))
        for notice in dict.fromkeys(widgets.notices):
            self.cells_by_notice.setdefault(notice, []).append(cell)

    def say_notices(self) -> None:
        """Print each notice once, since a notebook may have a progress bar in every cell."""
        for notice, (first_cell, *other_cells) in self.cells_by_notice.items():
            others = f" and {len(other_cells)} more" if other_cells else ""
            say(f"{self.notebook_name}: {cell_name(first_cell)}{others}: {notice}")


def glued_widget_ids(notebook: Any) -> set[str]:
    """Return the widgets that the text may show with `glue` or `eval`."""
    outputs = [output for cell in notebook.cells for output in cell.get("outputs", ()) if "scrapbook" in output.get("metadata", ())]
    outputs += [result for cell in notebook.cells for result in results_in(cell)]
    views = [value for output in outputs for mime_type, value in output.get("data", {}).items() if mime_type.endswith(WIDGET_VIEW)]
    return {view.get("model_id") for view in views}


def rank_by_mime_type(data: dict[str, Any], showable_types: Collection[str], widget_ids: Collection[str]) -> dict[str, Any]:
    """Return the forms of an output that a page can show, the best first. Raises `LookupError` with the remedy if none will do."""
    added_types = [mime_type for mime_type in showable_types if mime_type not in MIME_TYPES]
    preferred_types = [*added_types, *MIME_TYPES]  # a book adds a renderer because it wants it used
    usable_data = {mime_type: data[mime_type] for mime_type in preferred_types if mime_type in data and mime_type in showable_types}
    if WIDGET_VIEW in usable_data and usable_data[WIDGET_VIEW].get("model_id") not in widget_ids:
        del usable_data[WIDGET_VIEW]  # JupyterLab, too, shows the text of a widget that was saved without its state
    best_type = next(iter(usable_data), None)
    if best_type == JSON:
        return {TEXT: json.dumps(usable_data[JSON], indent=2, ensure_ascii=False)}
    remedy_by_type = {
        mime_type: remedy for mime_type in data for prefix, remedy in REMEDIES.items() if mime_type.startswith(prefix)
    }
    has_only_placeholder = list(usable_data) == [TEXT] and any(mime_type != WIDGET_VIEW for mime_type in remedy_by_type)
    if not usable_data or has_only_placeholder:
        lost_types = ", ".join(remedy_by_type or data)
        remedy = next(iter(remedy_by_type.values()), "display it as HTML, a picture or text")
        raise LookupError(f"an output of type {lost_types} cannot be shown; {remedy}, or tag the cell remove-output")
    usable_data.pop(JSON, None)
    return usable_data
