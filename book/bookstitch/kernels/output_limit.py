"""Runs a notebook, and stops a cell that prints without end. It would fill the memory long before the timeout."""

from __future__ import annotations

import asyncio
import logging
import sys
from collections import Counter
from typing import Any

from bookstitch.kernels.kernel import kill_process_group
from bookstitch.kernels.late_output import LateOutputClient

DEFAULT_LIMIT_MB = 20  # of the text that one cell prints
RICH_OUTPUT_FACTOR = 10  # pictures, videos and HTML may be this many times larger
LINE_CHARS_MIN = 40  # a shorter line counts as this much, or a loop that prints numbers would take a minute to be stopped
OUTPUT_CHARS_MIN = 200  # a shorter output counts as this much, for the memory of its structure
DISPLAY_CHARS_MIN = 4000  # the same for a `display` in the cell, or a loop of them would take minutes to be stopped
QUIET_LOG = logging.Logger(__name__, logging.CRITICAL)  # nbclient would repeat our messages


class TooMuchOutput(Exception):
    """A cell has passed the limit. The text says which limit."""


class LimitedClient(LateOutputClient):
    """Counts the output of each cell. A cell that has ended cannot be stopped, so it only gets no more output."""

    is_over_limit = False

    def __init__(self, *arguments: Any, limit_mb: float | None, **options: Any) -> None:
        super().__init__(*arguments, log=QUIET_LOG, **options)
        self.limit_mb = limit_mb or DEFAULT_LIMIT_MB
        self.chars_by_cell: Counter[int] = Counter()

    def run(self) -> None:
        """Fill the notebook with its outputs. Unlike in `execute`, a cell that fails leaves the notebook complete."""
        if sys.platform == "win32":  # ZeroMQ cannot use the default loop there
            asyncio.set_event_loop_policy(asyncio.WindowsSelectorEventLoopPolicy())
        try:
            with self.setup_kernel():
                self.execute_cells()
                self.nb.metadata["language_info"] = self.wait_for_reply(self.kc.kernel_info())["content"]["language_info"]
                self.set_widgets_metadata()
        finally:
            if self.is_over_limit:  # in place of the error about the dead kernel
                raise TooMuchOutput(f"printed more than {describe_limit(self.limit_mb)}, and was stopped (output_limit)")

    def output(self, outs: list[Any], msg: dict[str, Any], display_id: str | None, cell_index: int) -> Any:
        if not outs or self.clear_before_next_output:  # a new cell, or the next frame of an animation
            self.chars_by_cell[cell_index] = 0
        content = msg["content"]
        rich_chars = sum(len(str(value)) for value in content.get("data", {}).values())
        text = content.get("text", "")
        is_in_widget = bool(self.output_hook_stack[msg["parent_header"].get("msg_id")])  # it may be a frame of an animation
        chars_min = DISPLAY_CHARS_MIN if "data" in content and not is_in_widget else OUTPUT_CHARS_MIN
        char_count = max(len(text), text.count("\n") * LINE_CHARS_MIN, rich_chars // RICH_OUTPUT_FACTOR, chars_min)
        self.chars_by_cell[cell_index] += char_count
        if self.chars_by_cell[cell_index] <= self.limit_mb * 1_000_000:
            return super().output(outs, msg, display_id, cell_index)
        if (run := self.run_of(msg)) and run.has_ended:
            run.takes_late_output = False
            run.has_lost_output = True
            return None
        self.is_over_limit = True
        outs.clear()
        if self.km.process_group:  # nbclient notices an exception here only once the cell has ended
            kill_process_group(self.km.process_group)
        raise TooMuchOutput


def describe_limit(limit_mb: float) -> str:
    limit_chars = int(limit_mb * 1_000_000)
    text_limit = f"{limit_mb:g} MB or {limit_chars // LINE_CHARS_MIN:,} lines of text"
    rich_limit = f"{limit_mb * RICH_OUTPUT_FACTOR:g} MB of pictures and HTML"
    count_limits = f"{limit_chars // DISPLAY_CHARS_MIN:,} displayed values, or {limit_chars // OUTPUT_CHARS_MIN:,} pieces of output"
    return f"{text_limit}, {rich_limit}, {count_limits}"
