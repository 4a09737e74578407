"""`Pacer`: spreads the starts of a large ``gather`` over many turns of the event loop, in their order.

The commands of many calls become durable together. To begin tens of thousands of functions in that turn would keep heartbeats,
requests and other executions waiting for seconds. It counts and does not measure time, so a simulation repeats itself.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Hashable
from typing import Any

BURST = 1_000
"""How many calls of one execution begin in one turn, and how many of its commands or answers are recorded at a time."""


class Pacer:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.backlogs: dict[Hashable, deque[tuple[Any, ...]]] = {}
        """For each execution that is behind, the callables that wait, each with its arguments."""
        self._loop = loop

    def add(self, execution: Hashable, callback: Callable[..., object], *args: Any) -> None:
        """Do this in a later turn, behind the execution's backlog."""
        if execution not in self.backlogs:
            self.backlogs[execution] = deque()
            self._loop.call_soon(self._run_burst, execution)
        self.backlogs[execution].append((callback, *args))

    def after(self, execution: Hashable, callback: Callable[..., object], *args: Any) -> None:
        """Like `add`, but at once if the execution has no backlog."""
        if execution in self.backlogs:
            self.add(execution, callback, *args)
        else:
            callback(*args)

    def flush(self) -> None:
        """Work off all backlogs now."""
        for backlog in list(self.backlogs.values()):
            _run_callbacks(backlog, len(backlog))

    def _run_burst(self, execution: Hashable) -> None:
        backlog = self.backlogs[execution]
        try:
            _run_callbacks(backlog, min(BURST, len(backlog)))
        finally:
            if backlog:
                self._loop.call_soon(self._run_burst, execution)
            else:
                del self.backlogs[execution]


def _run_callbacks(backlog: deque[tuple[Any, ...]], count: int) -> None:
    for _ in range(count):
        callback, *args = backlog.popleft()
        callback(*args)
