"""A simulated disk. When its machine dies, it loses a random part of the writes that were not synced.

**Why it exists.** A node must fsync before it promises anything. A missing fsync shows only when the power fails at the
worst moment, on a disk that is slow, unpredictable and occasionally broken.

**How it works.** A `SimDisk` outlives the processes that use it. A `SimStore` is one process's open store on it, and is
detached when that process dies. Batches are visible at once, in an in-memory store, and *durable* after a sync. The disk
keeps an undo record for each batch that is not durable yet, and rolls back with them after a crash.

================  ==========================================================================================================
fault             what happens
================  ==========================================================================================================
crash             a prefix of the unsynced batches survives, cut at a random *byte*: a batch that the cut goes through is
                  dropped whole. A real disk may keep later pages and lose earlier ones; `durable.storage.torn_writes` turns that
                  into a prefix when the store is opened
slow fsync        a sync takes ``sync_s`` seconds. `SimStore.sync` blocks the process's event loop for that long, as a
                  real one does; `SimStore.begin_sync` simulates a sync in a thread
failing fsync     it raises `StoreError`, and the store refuses writes until it is reopened. Unsynced writes may then be
                  gone, even though they were readable
wiped disk        everything is gone, durable or not
================  ==========================================================================================================

**Limits.** Synced data is never damaged: this disk does not lie.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from random import Random

from durable.errors import StoreClosed, StoreError
from durable.ports import Batch, Snapshot, Write
from durable.storage.memory import InMemoryStore

SYNC_S = (0.0002, 0.001)


class SimDisk:
    """A machine's disk, which outlives its processes.

    >>> disk = SimDisk(Random(1))
    >>> store = disk.open()
    >>> store.write([(b"a", b"1")]); store.sync(); store.write([(b"a", b"2"), (b"b", b"2")])
    >>> disk.crash()
    >>> dict(disk.open().scan(b""))
    {b'a': b'1'}
    """

    def __init__(self, random: Random) -> None:
        self.sync_s = SYNC_S
        """The range from which each sync's duration is drawn."""
        self.failing_syncs = 0
        """How many of the next syncs will fail."""
        self.on_write: Callable[[Batch], object] | None = None
        """Called before each batch takes effect, so that invariants can inspect it."""
        self.torn = 0
        """How many times a loss has cut through the middle of a batch."""
        self.lost_batches = 0
        """How many unsynced batches have been lost."""
        self.wiped = InMemoryStore.open()
        """The rows that were durable when the disk was wiped, for invariants to inspect."""
        self._random = random
        self._rows = InMemoryStore.open()
        self._unsynced: list[tuple[int, list[Write]]] = []  # each batch's size in bytes, and the writes that undo it
        self._durable = 0
        self._store: SimStore | None = None

    def open(self, blocks: Callable[[float], object] = lambda seconds: None) -> SimStore:
        """Open the store for a process. ``blocks`` is called with the duration of each blocking sync."""
        if self._store is not None:
            if self._store.failed:
                self.lose_unsynced()
            self._store.forget()
        self._store = SimStore(self, self._rows, blocks)
        return self._store

    def crash(self) -> None:
        """Simulate the machine's death: detach the open store, and lose unsynced writes."""
        if self._store is not None:
            self._store.forget()
        self.lose_unsynced()

    def wipe(self) -> None:
        """Put an empty disk in its place."""
        self.wiped.write(list(self.durable().items()))
        self.crash()
        self._rows = InMemoryStore.open()

    def get(self, key: bytes) -> bytes | None:
        """Read a key, whether or not it is durable. For use by invariants."""
        return self._rows.get(key)

    def scan(self, prefix: bytes, *, start: bytes | None = None, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """The same for many keys: like a store, a disk is a `durable.ports.Reader`."""
        return self._rows.scan(prefix, start=start, reverse=reverse)

    def rows(self, prefix: bytes = b"") -> dict[bytes, bytes]:
        """All that can be read now, whether durable or not."""
        return dict(self._rows.scan(prefix))

    def durable(self, prefix: bytes = b"") -> dict[bytes, bytes]:
        """The rows as they would be if the machine died now and lost every unsynced write."""
        rows = self.rows(prefix)
        for _, undo in reversed(self._unsynced):
            for key, value in undo:
                if not key.startswith(prefix):
                    continue
                if value is None:
                    rows.pop(key, None)
                else:
                    rows[key] = value
        return rows

    # Called by the open store

    def wrote(self, size: int, undo: list[Write]) -> None:
        self._unsynced.append((size, undo))

    @property
    def written(self) -> int:
        """How many batches the disk holds, synced or not. A sync that starts now covers all of them."""
        return self._durable + len(self._unsynced)

    def synced(self, written: int) -> None:
        """Mark the first ``written`` batches as durable."""
        done = max(0, written - self._durable)
        del self._unsynced[:done]
        self._durable += done

    def take_s(self) -> float:
        low, high = self.sync_s
        return low + (high - low) * self._random.random()

    def lose_unsynced(self) -> None:
        """Keep a random prefix of the unsynced batches, and undo the rest."""
        have = self._random.randint(0, sum(size for size, _ in self._unsynced)) if self._unsynced else 0
        kept = 0
        for size, _ in self._unsynced:
            if have < size:
                break
            have -= size
            kept += 1
        lost = self._unsynced[kept:]
        self.torn += bool(lost and have)
        self.lost_batches += len(lost)
        for _, undo in reversed(lost):
            self._rows.write(undo)
        self._durable += kept
        self._unsynced.clear()


class SimStore:
    """One process's store on a `SimDisk`. Implements `durable.ports.Store`. Made by `SimDisk.open`."""

    def __init__(self, disk: SimDisk, rows: InMemoryStore, blocks: Callable[[float], object]) -> None:
        self._disk: SimDisk | None = disk
        self._rows = rows
        self._blocks = blocks
        self._failure: str | None = None

    @property
    def failed(self) -> bool:
        """Whether a sync has failed."""
        return self._failure is not None

    @property
    def is_open(self) -> bool:
        return self._disk is not None

    def get(self, key: bytes) -> bytes | None:
        self._opened()
        return self._rows.get(key)

    def scan(self, prefix: bytes, *, start: bytes | None = None, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        self._opened()
        return self._rows.scan(prefix, start=start, reverse=reverse)

    def snapshot(self) -> Snapshot:
        self._opened()
        return self._rows.snapshot()

    def write(self, batch: Batch) -> None:
        disk = self._working()
        if disk.on_write is not None:
            disk.on_write(batch)
        undo = [(key, self._rows.get(key)) for key, _ in reversed(batch) if isinstance(key, bytes)]
        self._rows.write(batch)
        disk.wrote(sum(len(key) + len(value or b"") + 8 for key, value in batch), undo)

    def sync(self) -> None:
        disk = self._working()
        self._blocks(disk.take_s())
        self._end_sync(disk, disk.written)

    def begin_sync(self) -> tuple[float, Callable[[], StoreError | None]]:
        """Start a background sync. Returns its duration, and a function that completes it and returns the error, if any."""
        disk = self._working()
        written = disk.written

        def end() -> StoreError | None:
            try:
                self._end_sync(self._working(), written)
            except StoreError as error:
                return error
            return None

        return disk.take_s(), end

    def _end_sync(self, disk: SimDisk, written: int) -> None:
        if disk.failing_syncs:
            disk.failing_syncs -= 1
            self._failure = "the fsync failed (input/output error). The writes that it covered were not acknowledged"
            raise StoreError(self._failure)
        disk.synced(written)

    def close(self) -> None:
        """Sync, unless a sync has failed, and release the disk."""
        if self._disk is not None and self._failure is None:
            self._disk.synced(self._disk.written)
        self.forget()

    def forget(self) -> None:
        """Detach from the disk, so that a dead process cannot write to it."""
        self._disk = None

    def _opened(self) -> SimDisk:
        if self._disk is None:
            raise StoreClosed("this store was closed, or its process is dead; open the disk again")
        return self._disk

    def _working(self) -> SimDisk:
        disk = self._opened()
        if self._failure is not None:
            raise StoreError(f"{self._failure}; this store refuses writes until it is opened again")
        return disk
