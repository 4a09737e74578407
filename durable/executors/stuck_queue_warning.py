"""Warns about a queue that does not move: once, and again only after the queue has been empty."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

log = logging.getLogger("durable")
STALL_S = 3.0
"""A queue does not move if nothing was taken from it for this many seconds."""


class StallWarning:
    """Watches one queue. ``queue_length()`` returns how many items wait in it, and ``describe_stall(length)`` the warning."""

    __slots__ = ("_describe_stall", "_has_warned", "_loop", "_queue_length", "_taken_count", "_timer")

    def __init__(self, queue_length: Callable[[], int], describe_stall: Callable[[int], str]) -> None:
        self._queue_length = queue_length
        self._describe_stall = describe_stall
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None
        self._has_warned = False
        """Whether the warning was logged since the queue was last empty."""
        self._taken_count = 0
        """How many items have left the queue so far."""

    def note_added(self) -> None:
        """Note that an item has joined the queue."""
        if self._timer is None and not self._has_warned:
            self._timer = self._loop.call_later(STALL_S, self._check_for_stall, self._taken_count)

    def note_taken(self) -> None:
        """Note that an item has left the queue."""
        self._taken_count += 1
        if self._has_warned and not self._queue_length():
            self._has_warned = False

    def _check_for_stall(self, earlier_taken_count: int) -> None:
        self._timer = None
        waiting_count = self._queue_length()
        if waiting_count and self._taken_count == earlier_taken_count:
            self._has_warned = True
            log.warning("%s", self._describe_stall(waiting_count))
        elif waiting_count:
            self.note_added()

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
