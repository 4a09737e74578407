"""Runs a notebook, and then plays the browser's part for its widgets.

Widgets are recorded after the last cell, in the same kernel. So no cell runs twice or sees a moved control, and every system can
do it. An assignment's widgets are recorded before its solutions run, because any later state may hold an answer.

An output that shows a widget gets these `FINDINGS`:

- `observed_ids`: its controls that call Python;
- `tree` and `record`: what the `recorder` returns. In an assignment there is always a tree;
- `refusal`: why it was not recorded.
"""

from __future__ import annotations

import ast
import copy
import json
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from queue import Empty
from typing import Any, NamedTuple

import nbformat
from nbclient import NotebookClient
from nbclient.exceptions import CellExecutionComplete
from nbclient.util import run_sync

from bookstitch.notebooks.values import PLACE
from bookstitch.widgets import plan, trees
from bookstitch.widgets.recorder import CannotRecord, Recorder
from bookstitch.widgets.trees import FINDINGS, Models, Tree

SKIP_TAG = "skip-recording"
BUTTON_TAG = "record-button"
MOVE_S_MAX = 600  # unless the notebook's own timeout is shorter


class Recording(NamedTuple):
    """How one run treats its widgets."""

    states_max: int
    is_python: bool
    is_assignment: bool
    may_be_secret: Callable[[Any], bool]  # of a cell
    say: Callable[[Any, str], None]  # about a cell
    postpone_deadline: Callable[[float], None]  # by seconds; recording does not use up the notebook's time


class Widget(NamedTuple):
    """The outputs of one cell that are recorded together."""

    cell_index: int
    views: list[Any]
    tree: Tree  # a box with a child for each view


class WidgetClient(NotebookClient):
    km: Any  # a `BookKernel`
    kc: Any  # its client
    timeout: int

    def __init__(self, *arguments: Any, recording: Recording, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.recording = recording
        self.waiting_cells: list[int] = []  # the indices of those whose widgets have no findings yet
        self.changed_ids: set[str] = set()  # of the widgets and displays that have changed during this recording
        self.stale_figure_ids: set[str] = set()  # of Plotly's widgets whose state is behind

    def execute_cell(self, cell: Any, cell_index: int) -> None:
        if self.recording.may_be_secret(cell):
            began_at = time.monotonic()
            self.examine_widgets()
            self.recording.postpone_deadline(time.monotonic() - began_at)
        super().execute_cell(cell, cell_index, store_history=PLACE not in cell.metadata)  # the cells keep their counts
        views = list(filter(trees.is_view, cell.get("outputs", ())))
        if not views:
            return
        self.waiting_cells.append(cell_index)
        models = self.models()
        if self.recording.states_max and any(trees.enabled_controls(trees.of_output(view, models)) for view in views):
            with suppress(CannotRecord):
                self.ask("remember", cell_index)

    def set_widgets_metadata(self) -> None:
        """Call this last, while the kernel still runs."""
        self.refresh_figures()
        super().set_widgets_metadata()
        self.nb.metadata = copy.deepcopy(self.nb.metadata)  # the notebook keeps the state from before the recording
        self.examine_widgets()

    def handle_comm_msg(self, outs: list[Any], msg: dict[str, Any], cell_index: int) -> None:
        super().handle_comm_msg(outs, msg, cell_index)
        widget_id = msg["content"]["comm_id"]
        self.changed_ids.add(widget_id)
        if widget_id in self.comm_objects:  # nbclient's output area does not notice when Python assigns to its `outputs`
            self.comm_objects[widget_id].outputs = self.widget_state[widget_id]["outputs"]
        if trees.is_plotly_figure(self._serialize_widget_state(self.widget_state.get(widget_id, {}))):
            self.stale_figure_ids.add(widget_id)

    def refresh_figures(self) -> None:
        while self.stale_figure_ids:
            widget_id = self.stale_figure_ids.pop()
            with suppress(CannotRecord):
                figure = self.ask("figure", widget_id)
                self.widget_state[widget_id].update(_widget_data=figure["data"], _widget_layout=figure["layout"])
                self.widget_buffers.pop(widget_id, None)

    def models(self) -> Models:
        self.refresh_figures()
        models = {}
        for widget_id, state in self.widget_state.items():
            # After a call that shows nothing, Jupyter leaves the result of the call before.
            is_outdated = getattr(self.comm_objects.get(widget_id), "clear_before_next_output", False)
            models[widget_id] = self._serialize_widget_state({**state, "outputs": []} if is_outdated else state)
            models[widget_id]["buffers"] = list(self.widget_buffers.get(widget_id, {}).values())
        return models

    def examine_widgets(self) -> None:
        """Give the waiting widgets their findings."""
        widgets = [widget for cell_index in self.waiting_cells for widget in self.widgets_of(cell_index)]
        self.waiting_cells.clear()
        observed_ids: set[str] | None = None
        with suppress(CannotRecord):
            observed_ids = set(self.ask("observed_ids")) if widgets else None
        for widget in widgets:
            for view, tree in zip(widget.views, widget.tree["children"], strict=True):
                view.metadata[FINDINGS] = {"tree": tree} if self.recording.is_assignment else {}
                if observed_ids is not None:
                    view.metadata[FINDINGS]["observed_ids"] = sorted(observed_ids & trees.ids_in(tree))
            try:
                if observed_ids is None:
                    raise CannotRecord("recording needs ipywidgets, in a kernel that starts as `python -m ipykernel`")
                all_findings = self.record(widget, observed_ids, widgets)
            except CannotRecord as refusal:
                all_findings = [{"refusal": str(refusal)}] * len(widget.views)
            for view, findings in zip(widget.views, all_findings, strict=True):
                view.metadata[FINDINGS].update(findings)

    def widgets_of(self, cell_index: int) -> list[Widget]:
        """A cell shows one widget, unless each of its views is a whole `interact`."""
        views = list(filter(trees.is_view, self.nb.cells[cell_index].outputs))
        models = self.models()
        roots = [trees.of_output(view, models) for view in views]
        if all("widget-interact" in root["state"].get("_dom_classes", ()) for root in roots):
            return [Widget(cell_index, [view], trees.node("Box", children=[root])) for view, root in zip(views, roots, strict=True)]
        return [Widget(cell_index, views, trees.node("Box", children=roots))]

    def tags_of(self, widget: Widget) -> set[str]:
        return {tag.replace("_", "-") for tag in self.nb.cells[widget.cell_index].metadata.tags}

    def record(self, widget: Widget, observed_ids: set[str], all_widgets: list[Widget]) -> list[dict[str, Any]]:
        """Return the findings for each view of a widget. Raises `CannotRecord`."""
        recorder = self.recorder_for(widget, observed_ids)
        control_ids = recorder.axis_index_by_id.keys()
        foreign_ids = set(self._display_id_map)  # of whatever the page shows without these controls
        for other in all_widgets:
            if control_ids.isdisjoint(trees.ids_in(other.tree)):
                foreign_ids |= trees.ids_in(other.tree)
            elif SKIP_TAG in self.tags_of(other):
                raise CannotRecord(f"a cell that shows them has the tag {SKIP_TAG}")
        self.changed_ids.clear()
        try:
            self.ask("go_back_to", widget.cell_index)
            findings = recorder.record(self.recording.states_max, partial(self.recording.say, self.nb.cells[widget.cell_index]))
        finally:
            with suppress(CannotRecord):
                recorder.reset()
            self.ask("return_to_present")
        if self.changed_ids & foreign_ids:
            raise CannotRecord("its controls change an output outside the widget")
        return findings

    def recorder_for(self, widget: Widget, observed_ids: set[str]) -> Recorder:
        """Choose the controls to move. Raises `CannotRecord`."""
        buttons = trees.find(widget.tree, "Button")[:1] if BUTTON_TAG in self.tags_of(widget) else []
        controls = [control for control in trees.enabled_controls(widget.tree) if buttons or control["id"] in observed_ids]
        controls = [control for control in controls if plan.can_move(control)]
        if not controls and trees.find(widget.tree, "Button") and not buttons:
            raise CannotRecord(f"a button is pressed only in a cell with the tag {BUTTON_TAG}")
        if not controls:
            raise CannotRecord("none is a slider, menu or checkbox that calls Python")
        if not self.recording.states_max:
            raise CannotRecord("set bookstitch_widget_states = 125 to record what they do")
        if trees.errors_in(widget.tree):
            raise CannotRecord("it shows an error")
        if trees.find(widget.tree, "Scripted", "Missing"):
            raise CannotRecord("it shows a widget of another library")
        if any(folder["id"] in observed_ids for folder in trees.find(widget.tree, *trees.FOLDERS)):
            raise CannotRecord("its tabs call Python")
        return Recorder(self, widget.tree, controls, [button["id"] for button in buttons])

    def ask(self, method: str, *arguments: object) -> Any:
        """Call a method of `in_kernel.Remote`, and follow what that does to the widgets. Raises `CannotRecord`."""
        if not self.recording.is_python:
            raise CannotRecord("its kernel is not Python")
        expression = f"get_ipython().bookstitch_widgets({json.dumps([method, *arguments])!r})"
        request_id = self.kc.execute("", silent=True, user_expressions={"answer": expression}, allow_stdin=False)
        limit_s = min(self.timeout, MOVE_S_MAX)
        if not run_sync(self.follow)(request_id, limit_s):
            run_sync(self.km.interrupt_kernel)()
            if not run_sync(self.follow)(request_id, limit_s):
                run_sync(self.km.provisioner.kill)()
            raise CannotRecord(f"one move took more than {limit_s} s")
        message: Any = self.wait_for_reply(request_id)
        reply = message["content"]
        answer = reply.get("user_expressions", {}).get("answer", reply)
        if "data" not in answer:
            raise CannotRecord(
                f"a move raised {answer.get('ename')}"
            )  # no page shows the message, so nothing checks it for secrets
        return json.loads(ast.literal_eval(answer["data"]["text/plain"]))

    async def follow(self, request_id: str, limit_s: float) -> bool:
        """Handle the messages about a request. Returns whether it ended in time."""
        ends_at = time.monotonic() + limit_s
        log = nbformat.from_dict({"outputs": [], "metadata": {"execution": {}}})  # as in JupyterLab, no cell gets these outputs
        while time.monotonic() < ends_at:
            try:
                message = await self.kc.get_iopub_msg(timeout=1)
            except Empty:
                if not await self.km.is_alive():
                    raise CannotRecord("the kernel died, or had to be stopped, during a recording") from None
                continue
            if message["parent_header"].get("msg_id") != request_id:
                continue
            transient = message["content"].pop("transient", None) or {}  # nbclient would rewrite the cell that has this display
            self.changed_ids.add(transient.get("display_id", ""))
            try:
                self.process_message(message, log, 0)
            except CellExecutionComplete:
                return True
            log.outputs.clear()
        return False
