"""Names the cells whose tasks, threads or processes show something after the cell has ended.

JupyterLab adds such output to the earlier cell. No page gets it, because it may answer a hidden cell or a solution.
"""

from __future__ import annotations

import asyncio
from typing import Any

from nbclient.util import run_sync

from bookstitch.notebooks.results import UNSEEN_TAGS
from bookstitch.widgets.client import WidgetClient

NOTE = "the page lacks what a task, thread or process printed after this cell had ended; wait for it in this cell"


class LateOutputClient(WidgetClient):
    """Gives one note for each cell that has lost output. Its kernel's client must have a `kernel.OutputChannel`."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.shown_cell_by_request: dict[str, Any] = {}

    def process_message(self, msg: dict[str, Any], cell: Any, cell_index: int) -> Any:
        is_notebooks_cell = cell is self.nb.cells[cell_index]  # the moves of a widget have a stand-in
        if is_notebooks_cell and UNSEEN_TAGS.isdisjoint(cell.metadata.tags):
            self.shown_cell_by_request[msg["parent_header"]["msg_id"]] = cell
        return super().process_message(msg, cell, cell_index)

    def papermill_execute_cells(self) -> None:
        super().papermill_execute_cells()
        for request_id, cell in self.shown_cell_by_request.items():
            if request_id in self.kc.iopub_channel.late_request_ids:
                self.recording.say(cell, NOTE)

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
