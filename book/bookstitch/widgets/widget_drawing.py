"""Turns the widgets of a notebook into HTML around ordinary outputs.

A control either works, or is disabled beside a note. It works if it was recorded, or if `jslink` alone does its job. In that case,
and for the widgets of other libraries, the page keeps Jupyter's script and the models that it needs.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from bookstitch.markup import Markup, tag
from bookstitch.messages import translate
from bookstitch.notebooks.discovery import Key, is_output
from bookstitch.widgets import trees, widget_controls
from bookstitch.widgets.trees import FINDINGS, WIDGET_STATE, WIDGET_VIEW, Models, Tree, widget_models

DRAWING = "application/vnd.bookstitch.widget"  # in an output's metadata: the pieces that a page shows in its place


@dataclass
class Variant:
    """Pieces that appear only when the reader chooses them."""

    pieces: list[Piece]


@dataclass
class Note:
    """A sentence, followed by the links to a notebook."""

    text: str
    notebook_key: Key
    is_printed: bool  # paper needs no note about controls


Piece = str | dict[str, Any] | Variant | Note  # a string is HTML, which may leave a tag open; a dictionary is an output


def opening_tag(name: str, **attributes: object) -> str:
    return tag(name, **attributes).removesuffix(f"</{name}>")


def at_start(tree: Tree, record: dict[str, Any]) -> Tree:
    """Return a recorded tree at the author's setting, as if it had never been recorded."""
    if tree["kind"] == "Recorded":
        return dict(tree["children"][tree["state"]["variant_by_state"][record["start"]]])
    return trees.node(tree["kind"], tree["state"], (at_start(child, record) for child in tree["children"]))


def keep_needed_models(notebook: Any, scripted_ids: set[str]) -> None:
    """Remove the models that no script needs. Without any, the page does not load Jupyter's script."""
    models = trees.models_needed(scripted_ids, widget_models(notebook)) if scripted_ids else {}
    notebook.metadata.pop("widgets", None)
    if models:
        notebook.metadata["widgets"] = {WIDGET_STATE: {"state": models, "version_major": 2, "version_minor": 0}}


class CellDrawing:
    """Draws the widgets of one cell. ``prepare_output`` returns what a page shows of an ordinary output."""

    def __init__(self, models: Models, notebook_key: Key, views: list[Any], prepare_output: Callable[[Any], list[Any]]) -> None:
        self.models = models
        self.notebook_key = notebook_key
        self.views = views
        self.prepare_output = prepare_output
        self.widget_ids = [view.data[WIDGET_VIEW].get("model_id") for view in views]
        self.scripted_ids: set[str] = set()  # of the widgets that are left to Jupyter's script
        self.errors: list[dict[str, Any]] = []  # those that the page shows at first
        self.notices: list[str] = []  # for the author
        self.notes: set[str] = set()  # those that the reader has been given; one of each is enough

    def draw(self) -> None:
        drawings = []
        for view in self.views:
            try:
                drawings.append(list(self.view_pieces(view)))
            except (LookupError, TypeError, ValueError, AttributeError):  # any program may have written the saved state
                self.notices.append("a widget is not shown, because its state is damaged; run the notebook, and save it again")
                drawings.append(self.note(translate("This output can be shown only in Jupyter."), is_printed=True))
        for view, pieces in zip(self.views, drawings, strict=True):
            # Every builder shows plain text. A view stays only as the sign that the page needs the models.
            view.data = {WIDGET_VIEW: view.data[WIDGET_VIEW], "text/plain": ""} if self.scripted_ids else {"text/plain": ""}
            view.metadata = {DRAWING: pieces}

    def view_pieces(self, view: Any) -> Iterator[Piece]:
        findings = view.metadata.get(FINDINGS, {})
        record = findings.get("record", {})
        tree = findings.get("tree") or trees.of_output(view, self.models)
        self.errors += trees.errors_in(at_start(tree, record))
        if not set(record.get("widget_ids", ())) <= set(self.widget_ids):  # an excerpt shows only some of its outputs
            tree = at_start(tree, record)
            record = {}
        linked_ids = set() if record else self.linked_ids(tree, findings)
        idle_controls = [part for part in trees.enabled_controls(tree) if "axis" not in part and part.get("id") not in linked_ids]
        yield from self.explain(tree, findings, idle_controls, partly_works=bool(record or linked_ids))
        if linked_ids:
            for control in idle_controls:
                self.models[control["id"]]["state"]["disabled"] = True
            tree = {**trees.node("Scripted"), "id": tree["id"]}
        if not record:
            yield opening_tag("div", class_="bookstitch-widget")
        else:
            group = self.widget_ids.index(record["widget_ids"][0])
            states = json.dumps(record["states"], separators=(",", ":"))
            yield opening_tag("div", class_="bookstitch-widget", data_group=group, data_states=states, data_start=record["start"])
            self.notices += [f"at some settings, a widget shows {error['ename']}" for error in trees.errors_in(tree)]
        yield from self.pieces(tree, record)
        yield "</div>"
        if record and view.data[WIDGET_VIEW]["model_id"] == record["widget_ids"][-1]:
            limits = [] if record["is_grid"] else [translate("On this page, moving one control may reset the others.")]
            limits += [translate("The notebook has finer steps than this page.")] if record["is_thinned"] else []
            yield from self.note(" ".join(limits))

    def linked_ids(self, tree: Tree, findings: dict[str, Any]) -> set[str]:
        """Return the widgets in a tree that `jslink` connects, or none if Python would have to answer one of them."""
        ends = [end for link in trees.browser_links(self.models) for end in link]
        if not ends:
            return set()
        linked_ids = {widget_id for widget_id, _ in ends} & trees.models_needed(trees.ids_in(tree), self.models).keys()
        if "observed_ids" in findings:
            return linked_ids if linked_ids.isdisjoint(findings["observed_ids"]) else set()
        # A saved state does not tell. An output area probably needs Python, unless a link chooses among several.
        has_output_area = any(trees.find(trees.of_output(view, self.models), "Output") for view in self.views)
        chooses_child = any(trait == "selected_index" for widget_id, trait in ends if widget_id in linked_ids)
        return linked_ids if chooses_child or not has_output_area else set()

    def explain(self, tree: Tree, findings: dict[str, Any], idle_controls: list[Tree], *, partly_works: bool) -> list[Piece]:
        """Tell the author and the reader about the controls that need Python."""
        observed_ids = findings.get("observed_ids", ())
        if partly_works and idle_controls:
            kinds = ", ".join(sorted({control["kind"] for control in idle_controls}))
            self.notices.append(f"some controls of a widget work only in Jupyter: {kinds}")
            return self.note(translate("The disabled controls work only in Jupyter."))
        if idle_controls or any(part.get("id") in observed_ids for part in trees.find(tree, "Scripted", *trees.FOLDERS)):
            reason = findings.get("refusal", "only a run with bookstitch_widget_states records what they do")
            self.notices.append(f"a widget's controls work only in Jupyter: {reason}")
            return self.note(translate("These controls work only in Jupyter."))
        return []

    def note(self, text: str, *, is_printed: bool = False) -> list[Piece]:
        if not text or text in self.notes:
            return []
        self.notes.add(text)
        return [Note(text, self.notebook_key, is_printed)]

    def pieces(self, tree: Tree, record: dict[str, Any]) -> Iterator[Piece]:
        kind = tree["kind"]
        state = tree["state"]
        if kind == "Shown":
            if not is_output(state):
                raise ValueError("an output is damaged")
            yield from self.prepare_output(state)
        elif kind == "HTML" and "<" in state.get("value", ""):
            yield widget_controls.words(state.get("description", ""))
            yield from self.pieces(trees.shown({"text/html": state["value"]}), record)
        elif kind == "Recorded":
            yield opening_tag("div", data_variants=json.dumps(state["variant_by_state"])) + '<div aria-live="polite">'
            yield from self.pieces(at_start(tree, record), record)
            yield "</div>"
            yield from (Variant(list(self.pieces(child, record))) for child in tree["children"])
            yield "</div>"
        elif kind in ("Scripted", "Missing"):
            yield from self.foreign_pieces(tree)
        elif kind in trees.BOXES:
            yield from self.box_pieces(tree, record)
        else:
            yield widget_controls.html_of(tree)

    def foreign_pieces(self, tree: Tree) -> Iterator[Piece]:
        stand_in = [piece for child in tree["children"] for piece in self.pieces(child, {})]
        if tree.get("id") in self.models:
            self.scripted_ids.add(tree["id"])
            view = json.dumps({"version_major": 2, "version_minor": 0, "model_id": tree["id"]}).replace("<", "\\u003c")
            yield from ['<div class="bookstitch-scripted"><div class="bookstitch-stand-in">', *stand_in, "</div>"]
            yield tag("script", Markup(view), type=WIDGET_VIEW) + "</div>"
        else:
            self.notices.append(
                "a widget is not shown, because it has no public state; run the notebook, or save the state with it"
            )
            yield from stand_in or self.note(translate("This output can be shown only in Jupyter."), is_printed=True)

    def box_pieces(self, box: Tree, record: dict[str, Any]) -> Iterator[Piece]:
        kind = box["kind"]
        state = box["state"]
        selected_index = state.get("selected_index", 0 if kind == "Tab" else None)
        titles = state.get("_titles") or {str(index): title for index, title in enumerate(state.get("titles", ()))}
        yield opening_tag("div", class_="bookstitch-row" if kind in ("Box", "HBox", "GridBox") else "bookstitch-column")
        for index, child in enumerate(box["children"]):
            if kind in trees.FOLDERS:
                yield opening_tag("details", open="" if index == selected_index else None)
                yield tag("summary", titles.get(str(index)) or index + 1)
                yield from self.pieces(child, record)
                yield "</details>"
            elif kind != "Stack" or index == selected_index:
                yield from self.pieces(child, record)
        yield "</div>"
