"""Runs one fsync at a time, on the event loop or in a thread, whichever is cheaper.

**Why it exists.** A thread that does nothing but sync costs a hop in each direction, about as much as an fsync on a fast disk,
and beside a busy event loop it can wait long for the GIL. On a slow disk a sync on the loop stops everything else.

**How it works.** The syncer keeps a moving average of how long a sync takes. While that is short, the loop syncs. Otherwise
a thread does, and the loop takes the job back if the thread has not started within a millisecond.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from typing import Protocol

from durable.errors import StoreError
from durable.ports import Store
from durable.world import IN_BROWSER, monotonic_s

FAST_SYNC_S = 0.002
"""Syncs faster than this run on the loop. They block it for less time than two thread hops take when it is busy."""
STEAL_AFTER_S = 0.001
Done = Callable[[StoreError | None], None]


class Syncs(Protocol):
    """Makes a store's writes durable. Implemented by `Syncer` and by the simulated disk."""

    @property
    def busy(self) -> bool: ...

    @property
    def syncs(self) -> int: ...

    @property
    def last_s(self) -> float: ...

    def start(self, done: Done) -> None: ...

    def close(self) -> None: ...


class Syncer:
    """Makes one store's writes durable."""

    def __init__(self, store: Store, *, inline: bool | None = None) -> None:
        self._store = store
        self.inline = True if IN_BROWSER else inline
        """Where to sync: True for the loop, False for the thread, None to choose by speed. A browser has only the loop."""
        self._mean_s = 0.0
        """The moving average of a sync's duration."""
        self._flusher = _Flusher(store)
        self.busy = False
        """Whether a sync is in progress."""
        self.syncs = 0
        """Counts the successful syncs."""
        self.last_s = 0.0
        """How long the last one took."""

    def start(self, done: Done) -> None:
        """Sync, then call ``done`` on the loop with the error or None, possibly before returning. Do not call while `busy`."""
        self.busy = True
        if self.inline or (self.inline is None and self._mean_s < FAST_SYNC_S):
            began = monotonic_s()
            error: StoreError | None = None
            try:
                self._store.sync()
            except StoreError as failed:
                error = failed
            self._ended(done, error, monotonic_s() - began)
            return
        loop = asyncio.get_running_loop()
        self._flusher.start(lambda error, took_s: loop.call_soon_threadsafe(self._ended, done, error, took_s))
        loop.call_later(STEAL_AFTER_S, self._flusher.steal)

    def _ended(self, done: Done, error: StoreError | None, took_s: float) -> None:
        self.busy = False
        if error is None:
            self.syncs += 1
            self.last_s = took_s
            self._mean_s += (took_s - self._mean_s) / 16
        done(error)

    def close(self) -> None:
        """End the thread."""
        self._flusher.close()


class _Flusher:
    """A daemon thread that syncs on request. The caller can take the job back if the thread is slow to start."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._job: Callable[[StoreError | None, float], object] | None = None
        self._wake = threading.Event()
        self._lock = threading.Lock()
        self._thread: threading.Thread | None = None
        self._closed = False

    def start(self, done: Callable[[StoreError | None, float], object]) -> None:
        self._job = done
        if self._thread is None:
            thread = threading.Thread(target=self._run, name="durable-sync", daemon=True)
            try:
                thread.start()
            except RuntimeError:  # Python is ending, or the system has no thread left: `steal` does the job
                return
            self._thread = thread
        self._wake.set()

    def steal(self) -> None:
        """Do the job on this thread, unless the other has begun it."""
        self._do()

    def _do(self) -> None:
        with self._lock:
            done, self._job = self._job, None
        if done is None:
            return
        began = monotonic_s()
        try:
            self._store.sync()
        except StoreError as error:
            done(error, 0.0)
        else:
            done(None, monotonic_s() - began)

    def _run(self) -> None:
        while not self._closed:
            self._wake.wait()
            self._wake.clear()
            self._do()

    def close(self) -> None:
        self._closed = True
        self._wake.set()
        if self._thread is not None:
            self._thread.join(timeout=10)
