"""Adds to a cell what its tasks, threads or processes show after it has ended, as JupyterLab does.

Such output may answer a later cell. So a cell gets no more of it once a cell with unpublished output has begun, and any cell of an
assignment counts as one. The build does not wait for output after the last cell.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from nbclient.exceptions import CellExecutionError
from nbclient.util import run_sync

from bookstitch.notebooks.results import HAS_FAILED, UNSEEN_TAGS
from bookstitch.widgets.client import WidgetClient

OUTPUT_MESSAGES = ("stream", "display_data", "update_display_data", "error")
WITHHOLDING_TAGS = UNSEEN_TAGS | {"remove-stdout", "remove_stdout", "remove-stderr", "remove_stderr"}
NOTE = "the page lacks what a task, thread or process printed after this cell had ended; wait for it in this cell"


@dataclass
class CellRun:
    """The request that runs one cell."""

    cell_index: int
    has_ended: bool = False
    takes_late_output: bool = True
    has_lost_output: bool = False
    clears_before_next_output: bool = False  # after `clear_output(wait=True)`; nbclient has one such flag for all cells


class LateOutputClient(WidgetClient):
    """Gives one note for each cell that has lost output. Its kernel's client must have a `kernel.OutputChannel`."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.run_by_request: dict[str, CellRun] = {}
        self.has_begun_solution = False

    def execute_cells(self) -> None:
        """Run the cells, up to the first that fails."""
        self.kc.iopub_channel.listener = self.take_late_message
        for cell_index, cell in enumerate(self.nb.cells):
            try:
                self.execute_cell(cell, cell_index)
            except CellExecutionError:
                cell.metadata[HAS_FAILED] = True
                break
        self.kc.iopub_channel.listener = None  # a task may answer the moves that record a widget
        for run in self.run_by_request.values():
            if run.has_lost_output:
                self.recording.say(self.nb.cells[run.cell_index], NOTE)

    def run_of(self, message: dict[str, Any]) -> CellRun | None:
        return self.run_by_request.get(message["parent_header"].get("msg_id"))

    def process_message(self, msg: dict[str, Any], cell: Any, cell_index: int) -> Any:
        if cell is not self.nb.cells[cell_index]:  # the moves of a widget have a stand-in
            return super().process_message(msg, cell, cell_index)
        run = self.run_of(msg) or self.begin_run(msg["parent_header"]["msg_id"], cell_index)
        run.has_ended |= msg["content"].get("execution_state") == "idle"
        self.clear_before_next_output = run.clears_before_next_output
        output = super().process_message(msg, cell, cell_index)
        run.clears_before_next_output = self.clear_before_next_output
        return output

    def begin_run(self, request_id: str, cell_index: int) -> CellRun:
        self.run_by_request[request_id] = CellRun(cell_index)
        if not self.has_begun_solution and self.recording.may_be_secret(self.nb.cells[cell_index]):
            self.has_begun_solution = True
            self._display_id_map.clear()  # or a solution could update a display above it
        if self.recording.is_assignment or withholds_output(self.nb.cells[cell_index]):
            for run in self.run_by_request.values():
                run.takes_late_output = False
        return self.run_by_request[request_id]

    def take_late_message(self, message: dict[str, Any]) -> None:
        run = self.run_of(message)
        if not run or not run.has_ended or message["msg_type"] == "status":
            return
        cell = self.nb.cells[run.cell_index]
        if run.takes_late_output:
            self.process_message(error_as_text(message), cell, run.cell_index)
        elif message["msg_type"] in OUTPUT_MESSAGES and UNSEEN_TAGS.isdisjoint(cell.metadata.tags):
            run.has_lost_output = True

    def remove_output_hook(self, msg_id: str, hook: Any) -> None:
        """Two tasks may leave their `Output` widgets in any order. nbclient expects the last one first."""
        with suppress(ValueError):
            self.output_hook_stack[msg_id].remove(hook)

    async def async_wait_for_reply(self, msg_id: str, cell: Any = None) -> Any:
        """Keep reading after the last cell. If a thread still prints, ipykernel 6 would wait for us, and never reply."""
        reader = asyncio.create_task(self.discard_output())
        try:
            return await super().async_wait_for_reply(msg_id, cell)
        finally:
            reader.cancel()

    wait_for_reply = run_sync(async_wait_for_reply)

    async def discard_output(self) -> None:
        while True:
            await self.kc.get_iopub_msg()
            await asyncio.sleep(0)  # a message that has arrived already is returned without a pause


def withholds_output(cell: Any) -> bool:
    """Whether a page lacks any of a cell's output, by a tag or by another tool's metadata."""
    is_removed = cell.metadata.get("mystnb", {}).get("remove_code_outputs") or cell.metadata.get("nbsphinx") == "hidden"
    return is_removed or not WITHHOLDING_TAGS.isdisjoint(cell.metadata.tags)


def error_as_text(message: dict[str, Any]) -> dict[str, Any]:
    """Return a message, with a traceback as text for stderr. A cell with an error among its outputs would count as failed."""
    if message["msg_type"] != "error":
        return message
    content = {"name": "stderr", "text": "\n".join(message["content"]["traceback"]) + "\n"}
    return message | {"msg_type": "stream", "header": message["header"] | {"msg_type": "stream"}, "content": content}
