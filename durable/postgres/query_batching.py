"""Background tasks, and two ways to serve many callers with one query: `Gathering` asks once, and `Watch` polls."""

from __future__ import annotations

import asyncio
import contextvars
import logging
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Any, Generic, TypeVar

from durable.errors import StoreClosed
from durable.world import monotonic_s

K = TypeVar("K")
V = TypeVar("V")
Job = Callable[[], Coroutine[Any, Any, None]]
log = logging.getLogger("durable")

AT_ONCE_MAX = 1_000
"""How many ids or requests go into one statement."""
PAUSE_MIN_S = 0.005
PAUSE_MAX_S = 0.25


def closed() -> StoreClosed:
    return StoreClosed("the connection to the database was closed; what was accepted continues on any worker")


def fail(future: asyncio.Future[Any], error: BaseException) -> None:
    """Fail a future whose waiter may be gone."""
    if not future.done():
        future.set_exception(error)
        future.exception()


async def nap(bell: asyncio.Event, seconds: float) -> None:
    """Sleep until the bell rings, or for ``seconds`` at most."""
    timer = asyncio.get_running_loop().call_later(seconds, bell.set)
    try:
        await bell.wait()
    finally:
        timer.cancel()
    bell.clear()


class Backoff:
    """The pauses after a failure that repeats: 1, 2, 4 ... 60 seconds. They begin afresh after two minutes without a failure."""

    def __init__(self) -> None:
        self._pause_s = self._failed_s = 0.0

    def next_s(self) -> float:
        now_s = monotonic_s()
        self._pause_s = min(2 * self._pause_s, 60.0) if self._pause_s and now_s - self._failed_s < 120.0 else 1.0
        self._failed_s = now_s
        return self._pause_s


class BackgroundTasks:
    """The background tasks of a worker or a client.

    A program may cancel all of its tasks and then carry on, if only to close its runtime. A job that is cancelled that way starts
    again, so every job must be safe to repeat.
    """

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.closed = False
        self._tasks: set[asyncio.Task[None]] = set()
        self._promised: set[asyncio.Future[Any]] = set()

    def start(self, job: Job, backoff: Backoff | None = None) -> None:
        if not self.closed:
            task = asyncio.Task(job(), loop=self.loop, name="durable-background", context=contextvars.Context())
            self._tasks.add(task)
            task.add_done_callback(partial(self._ended, job, backoff))

    def _ended(self, job: Job, backoff: Backoff | None, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if task.cancelled():
            self.loop.call_later(PAUSE_MAX_S, self.start, job)
        elif (error := task.exception()) is not None and not isinstance(error, StoreClosed):
            backoff = backoff or Backoff()
            log.error("a background task failed, and starts again in %g s", pause_s := backoff.next_s(), exc_info=error)
            self.loop.call_later(pause_s, self.start, job, backoff)

    def promise(self) -> asyncio.Future[Any]:
        """Return a future for a job to complete. It fails with `StoreClosed` if `close` comes first."""
        future = self.loop.create_future()
        self._promised.add(future)
        future.add_done_callback(self._promised.discard)
        if self.closed:
            fail(future, closed())
        return future

    async def close(self) -> None:
        self.closed = True
        for future in self._promised:
            fail(future, closed())
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)


class Gathering(Generic[K, V]):
    """Calls ``work`` once for all items that arrive together. Items that arrive while it runs wait for the next call."""

    def __init__(self, background: BackgroundTasks, work: Callable[[list[K]], Awaitable[V]]) -> None:
        self._background = background
        self._work = work
        self._waiting: dict[asyncio.Future[V], K] = {}

    def add(self, item: K) -> asyncio.Future[V]:
        """Return the outcome of the call that will include this item. Cancelling it withdraws an item that is still waiting."""
        if not self._waiting:
            self._background.start(self._run)
        future = self._background.promise()
        self._waiting[future] = item
        return future

    async def _run(self) -> None:
        while futures := list(islice(self._waiting, AT_ONCE_MAX)):
            try:
                outcome = await self._work([self._waiting[future] for future in futures if not future.done()])
            except Exception as error:
                for future in futures:
                    fail(future, error)
            for future in futures:
                del self._waiting[future]
                if not future.done():
                    future.set_result(outcome)


class Watch(Generic[K, V]):
    """Polls for all keys that a process awaits, at growing intervals. ``look(keys)`` returns the values that are ready."""

    def __init__(self, background: BackgroundTasks, look: Callable[[list[K]], Awaitable[Mapping[K, V]]]) -> None:
        self.bell = asyncio.Event()
        """Set it to poll immediately."""
        self._background = background
        self._look = look
        self._waiting: dict[asyncio.Future[V], K] = {}
        self._pause_s = PAUSE_MIN_S

    def wait(self, key: K) -> asyncio.Future[V]:
        if not self._waiting:
            self._background.start(self._run)
        elif self._pause_s > 4 * PAUSE_MIN_S:
            self.bell.set()
        self._pause_s = PAUSE_MIN_S
        future = self._background.promise()
        self._waiting[future] = key
        return future

    async def _run(self) -> None:
        while self._waiting:
            await nap(self.bell, min(PAUSE_MAX_S, self._pause_s * (1 + len(self._waiting) / 100)))  # a long list costs more
            self._pause_s = min(PAUSE_MAX_S, 1.5 * self._pause_s)
            asked = dict(self._waiting)
            try:
                ready = await self._look(list(set(asked.values())))
            except Exception as error:
                ready = {}
                for future in asked:
                    fail(future, error)
            for future, key in asked.items():
                if key in ready:
                    self._pause_s = PAUSE_MIN_S
                    with suppress(asyncio.InvalidStateError):  # its waiter has given up
                        future.set_result(ready[key])
                if future.done():
                    del self._waiting[future]
