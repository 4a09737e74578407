"""`EmitChannel`: carries the values that one attempt emits to the event loop, and holds back a body that outruns the store."""

from __future__ import annotations

import asyncio
import threading
from asyncio import events
from collections.abc import Callable, Generator
from contextvars import Context
from typing import Any

from durable.errors import Overloaded
from durable.workflows.call_context import Call

WINDOW_BYTES = 1 << 20
"""A body waits while more than this has been emitted and is not durable yet."""
BACKLOG_BYTES_MAX = 256 << 20
"""A body on the event loop waits only if it awaits. Beyond this backlog, it gets an error instead."""
OVERHEAD_BYTES = 512
"""What a value costs in memory until it is durable, besides its JSON."""


class EmitChannel:
    """``deliver(channel, value_json)`` is called on the loop for each value, in order, and must lead to a call of `release_bytes`.

    Awaiting the channel waits until the backlog is within `WINDOW_BYTES`.
    """

    def __init__(self, call: Call, loop: asyncio.AbstractEventLoop, deliver: Callable[[EmitChannel, bytes], None]) -> None:
        self.call = call
        self.attempt = 0
        """The attempt that its values are recorded under; 0 before the first."""
        self.is_next_value_first = True
        """Whether the next value is the first since the body began."""
        self._loop = loop
        self._deliver = deliver
        self._backlog_bytes = 0
        """The bytes that were emitted and are not durable yet."""
        self._is_closed = False
        self._backlog_condition = threading.Condition()
        self._backlog_shrank = asyncio.Event()

    @property
    def is_full(self) -> bool:
        return self._backlog_bytes > WINDOW_BYTES

    def put(self, value_json: bytes) -> EmitChannel:
        """Send a value on its way. In a thread, wait for room first."""
        is_on_loop = events._get_running_loop() is self._loop
        with self._backlog_condition:
            if not is_on_loop:
                self.wait_blocking(WINDOW_BYTES)
            if self._is_closed:
                return self
            if self._backlog_bytes > BACKLOG_BYTES_MAX:
                raise Overloaded(
                    f"{self._backlog_bytes >> 20} MB of emitted values are not recorded yet, and this one was not accepted. Write "
                    "`await current_call().emit(value)`, which waits while the store is behind."
                )
            self._backlog_bytes += len(value_json) + OVERHEAD_BYTES
        self._call_on_loop(self._deliver, self, value_json)
        return self

    def restart(self) -> None:
        """The body runs again within the same attempt, as a transaction does after a conflict."""
        self._call_on_loop(setattr, self, "is_next_value_first", True)

    def _call_on_loop(self, callback: Callable[..., None], *args: Any) -> None:
        if events._get_running_loop() is self._loop:
            Context().run(callback, *args)  # now: the body may end before the next turn of the loop
        else:
            self._loop.call_soon_threadsafe(callback, *args, context=Context())

    def release_bytes(self, size_bytes: int) -> None:
        """A value of this many bytes is durable, or is no longer wanted."""
        with self._backlog_condition:
            self._backlog_bytes -= size_bytes + OVERHEAD_BYTES
            self._backlog_condition.notify_all()
        self._backlog_shrank.set()

    def close(self) -> None:
        """The attempt is over: let a waiting body go on, and discard what it emits from now on."""
        self._is_closed = True
        self.release_bytes(0)

    def wait_blocking(self, max_backlog_bytes: int = 0) -> None:
        """Wait in a thread until at most this many bytes are not durable."""
        with self._backlog_condition:
            self._backlog_condition.wait_for(lambda: self._is_closed or self._backlog_bytes <= max_backlog_bytes)

    async def wait(self, max_backlog_bytes: int = 0) -> None:
        """The same for async code."""
        if events._get_running_loop() is not self._loop:  # a thread has a loop of its own
            self.wait_blocking(max_backlog_bytes)
            return
        while not self._is_closed and self._backlog_bytes > max_backlog_bytes:
            self._backlog_shrank.clear()
            await self._backlog_shrank.wait()

    def __await__(self) -> Generator[Any, None, None]:
        return self.wait(WINDOW_BYTES).__await__()
