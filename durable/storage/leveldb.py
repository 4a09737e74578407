"""A store in LevelDB: the smaller, older engine, for folders and machines that have it.

Why it exists: to show that the journal needs nothing but ordered keys and atomic batches, and that a cluster
may mix engines. It needs the extra: ``pip install '.[leveldb]'``.

How it works: ``write`` appends to LevelDB's write-ahead log without waiting, and ``sync`` makes the log durable. LevelDB
has no call for the latter, and a write with ``sync=True`` is not a substitute:

- When its memtable is full (4 MiB), LevelDB starts a new log file and closes the old one *without* syncing it (LevelDB
  issue 193). Until the memtable has been written out and synced, the old file is the only record of those writes. Any write
  from another thread may trigger the switch.
- Synced writes share a queue with all other writes, so a ``write`` on the event loop would wait for the disk.

So `sync` bypasses LevelDB and syncs the log files itself, oldest first, and then the folder if it has a new log. LevelDB
hands every record to the system before a write returns, so any fsync of the file covers it. Every earlier write is either
in one of the logs listed or in a table, and LevelDB syncs a table and the manifest before it deletes the log.

Even an empty scan reads the block that follows its range, and that block may hold a value of many megabytes. LevelDB caches only
blocks that it has decompressed, and verifies any other block again at every read. An opening makes over a thousand scans, so the
store remembers the last `_Gap` that it has seen, and answers for the keys inside it without reading.

Limits: one process per folder (`StoreLocked`). Checksums are verified on every read; by default, LevelDB would return a
damaged byte as data. Damage in the log raises `StoreCorrupted`, unless a power cut has merely torn its end
(`durable.storage.torn_writes`). plyvel has no wheel for Python 3.13 and later.
"""

from __future__ import annotations

import os
import shutil
import tempfile
import threading
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple, Self

from durable.errors import StoreError
from durable.ports import Batch
from durable.storage.diskstore import DiskSnapshot, DiskStore
from durable.storage.folder import typed_error
from durable.storage.folder_lock import Hold
from durable.storage.fork_safety import keep_for_ever
from durable.storage.read_only import copy_tables_and_logs
from durable.storage.torn_writes import is_foreign, logs_of

try:
    import plyvel
except ImportError as missing:
    raise ImportError(
        "LevelDB needs the package plyvel, which is not installed here: run pip install '.[leveldb]' in the clone of durable. "
        "Or use RocksDB instead: durable.storage.RocksDBStore."
    ) from missing


TABLE_S = 5.0
"""How long to wait for LevelDB to write a table of one row. It takes milliseconds, unless the machine is very busy."""


class _Gap(NamedTuple):
    """A range of keys, ``low <= key < next_key``, that held no row after a certain number of writes."""

    low: bytes
    next_key: bytes | None
    """None if no row follows."""
    write_count: int

    def covers(self, low: bytes, high: bytes | None) -> bool:
        """Whether all of ``low <= key < high`` lies in the gap. A ``high`` of None means no bound."""
        if low < self.low:
            return False
        return self.next_key is None or (high is not None and high <= self.next_key)


class LevelDBStore(DiskStore):
    """An ordered key-value store in a folder, kept by LevelDB. Make one with `open`.

    >>> import tempfile
    >>> from durable import LevelDBStore
    >>> folder = tempfile.TemporaryDirectory()
    >>> store = LevelDBStore.open(folder.name)
    >>> store.write([(b"a", b"1"), (b"b", b"2")])
    >>> store.sync()
    >>> list(store.scan(b"b"))
    [(b'b', b'2')]
    >>> store.close()
    >>> folder.cleanup()
    """

    ENGINE = "LevelDB"

    def __init__(self, folder: Path, db: Any, hold: Hold) -> None:
        super().__init__(folder, hold)
        self._db = db
        self._named = set[Path]()  # the logs whose directory entries are durable
        self._gap = _Gap(b"", b"", 0)

    @classmethod
    def _make(cls, folder: Path, hold: Hold) -> Self:
        return cls(folder, _open(folder), hold)

    @classmethod
    def open_copy(cls, source: Path, copy: Path) -> Self:
        cls.check_fork(copy)
        copy_tables_and_logs(source, copy, share_tables=False)  # LevelDB always writes a little when it opens
        return cls._make(copy, Hold(copy))

    @classmethod
    def check_fork(cls, folder: Path) -> None:
        """LevelDB starts its thread with the first table that it writes, so a fork before that loses nothing."""
        if cls.ran_in not in (None, os.getpid()) and _writes_tables(os.getpid()):
            cls.ran_in = os.getpid()
        super().check_fork(folder)

    def _get(self, key: bytes) -> bytes | None:
        if self._is_in_gap(key, key + b"\0"):
            return None
        value: bytes | None = self._db.get(key, verify_checksums=True)
        if value is None and not self._begun:  # an opening asks for hundreds of missing keys; later, writes would soon end the gap
            self._find_gap(key)
        return value

    def _scan(self, low: bytes, high: bytes | None, reverse: bool) -> Iterator[tuple[bytes, bytes]]:
        if not self._is_in_gap(low, high):
            self._find_gap(low)
        if self._is_in_gap(low, high):
            return iter(())
        return _rows(self._db, low, high, reverse, self.folder, self._closed_error())

    def _is_in_gap(self, low: bytes, high: bytes | None) -> bool:
        gap = self._gap  # another thread may replace it
        return gap.write_count == self._begun and gap.covers(low, high)

    def _find_gap(self, low: bytes) -> None:
        """Remember the gap that begins at ``low``, which is empty if a row has that key."""
        write_count = self._written  # read first: the search may miss a write that is under way
        with suppress(plyvel.Error):  # the scan itself reports damage
            keys = self._db.iterator(start=low, include_value=False, verify_checksums=True)
            self._gap = _Gap(low, next(keys, None), write_count)

    def _batch(self, batch: Batch) -> Any:
        writes = self._db.write_batch()
        for key, value in batch:
            if value is None:
                writes.delete(key)
            else:
                writes.put(key, value)
        return writes

    def _write(self, writes: Any) -> None:
        writes.write()

    def _sync(self) -> None:
        logs = logs_of(self.folder)
        for log in logs:
            try:
                _fsync(log)
            except FileNotFoundError:  # it has already become a table
                continue
            except PermissionError:
                if not is_foreign(log):
                    raise
        if not self._named.issuperset(logs):
            _fsync(self.folder)
            self._named = set(logs)

    def _compact(self, low: bytes, high: bytes) -> None:
        self._db.compact_range(start=low, stop=high)

    def _snapshot(self) -> DiskSnapshot:
        return _LevelDBSnapshot(self.folder, self._db.snapshot())

    def _close(self) -> None:
        self._db.close()


class _LevelDBSnapshot(DiskSnapshot):
    def __init__(self, folder: Path, snapshot: Any) -> None:
        super().__init__(folder)
        self._snapshot = snapshot

    def _get(self, key: bytes) -> bytes | None:
        value: bytes | None = self._snapshot.get(key, verify_checksums=True)
        return value

    def _scan(self, low: bytes, high: bytes | None, reverse: bool) -> Iterator[tuple[bytes, bytes]]:
        return _rows(self._snapshot, low, high, reverse, self.folder, self._closed_error())

    def _release(self) -> None:
        self._snapshot.close()


def _rows(
    source: Any, low: bytes, high: bytes | None, reverse: bool, folder: Path, closed: StoreError
) -> Iterator[tuple[bytes, bytes]]:
    """The rows of the range. The iterator is made at once: later writes do not show in it."""
    # In reverse, plyvel (1.5.1) skips the only row of a range that has a start. So we check the lower bound ourselves.
    first = None if reverse else low
    try:
        iterator = source.iterator(start=first, stop=high, reverse=reverse, verify_checksums=True)
    except plyvel.Error as error:
        raise typed_error(error, folder, "reading") from error

    def rows() -> Iterator[tuple[bytes, bytes]]:
        try:
            for row in iterator:
                if row[0] < low:
                    return
                yield row
        except RuntimeError as error:  # plyvel cuts its iterators off at close by itself
            raise closed from error
        except plyvel.Error as error:
            raise typed_error(error, folder, "reading") from error

    return rows()


@cache
def _writes_tables(pid: int) -> bool:
    """Whether LevelDB can write tables in this process: its thread runs, or can still start. Without it, `compact_range` never
    returns."""
    folder = tempfile.mkdtemp(prefix="durable-fork-")
    done = threading.Event()
    db = plyvel.DB(folder, create_if_missing=True)
    db.put(b"k", b"v")

    def write_one() -> None:
        db.compact_range()
        done.set()

    threading.Thread(target=write_one, daemon=True).start()
    if done.wait(TABLE_S):
        db.close()
    else:
        keep_for_ever(db)
    shutil.rmtree(folder, ignore_errors=True)
    return done.is_set()


def _open(folder: Path) -> Any:
    LevelDBStore.ran_in = os.getpid()
    try:
        return plyvel.DB(str(folder), create_if_missing=True, paranoid_checks=True)
    except (plyvel.Error, OSError) as error:
        raise typed_error(error, folder, "opening it") from error


def _fsync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
