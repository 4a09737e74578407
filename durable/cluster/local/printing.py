"""Passes on what the code in a node prints, so that it neither vanishes nor mixes with the node's reports."""

from __future__ import annotations

import io
import logging
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from typing import Any

LINE_BYTES_MAX = 100_000
"""A longer line is passed on in pieces."""


class _LineWriter(io.RawIOBase):
    """Collects a line for each thread, because `print` writes its words one by one, and functions run side by side."""

    name = "<stdout>"

    def __init__(self, pass_on: Callable[[str], None]) -> None:
        self._pass_on = pass_on
        self._unfinished_lines: dict[int, bytes] = {}

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return 2  # for a command that is given `sys.stdout`

    def write(self, data: Any) -> int:
        thread_id = threading.get_ident()
        *lines, unfinished_line = (self._unfinished_lines.pop(thread_id, b"") + data).split(b"\n")
        if unfinished_line:
            self._unfinished_lines[thread_id] = unfinished_line
        for line in lines:
            for start in range(0, len(line) or 1, LINE_BYTES_MAX):
                self._pass_on(line[start : start + LINE_BYTES_MAX].decode(errors="replace"))
        return len(data)

    def flush(self) -> None:
        if threading.get_ident() in self._unfinished_lines:
            self.write(b"\n")


@contextmanager
def passing_on_prints(pass_on: Callable[[str], None]) -> Iterator[None]:
    """Call ``pass_on`` with each line that any thread prints. The node's own log stays on the real standard error."""
    logging.lastResort = logging.StreamHandler(sys.stderr)
    logging.lastResort.setLevel(logging.WARNING)
    stream = io.TextIOWrapper(_LineWriter(pass_on), "utf8", "backslashreplace", newline="\n", write_through=True)
    with redirect_stdout(stream), redirect_stderr(stream):
        yield
