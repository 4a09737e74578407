"""Reading a store that another process holds: copy its files, and read the copy.

Why it exists: both engines allow only one process per folder, but people want to inspect a journal from a command line or a
notebook while its owner is running. RocksDB's own solution, a *secondary instance*, writes to the owner's folder when used
through rocksdict (it rewrites ``rocksdict-config.json``), and LevelDB has none. Copying works for both, and the owner never
notices.

How it works: most of a store consists of tables, which never change once written, so they are hard-linked into a temporary
folder almost instantly. The files that still grow (the log, and the manifest that lists the tables) are copied. The copy is
consistent for two reasons:

- The manifest is checked before and after. If its name and size are unchanged, no table was added or removed and no log was
  retired in between. If they differ, or a file has vanished, the copy starts over.
- The folder is listed only once. Only the newest log in that list can still grow, so wherever its copy ends, nothing
  earlier is missing. A partial record is ignored, as it is after a crash.

**The copy shows** every write that had returned when `open_read_only` was called, synced or not, and perhaps a few made
during the copying. Open the store again to see later ones.

RocksDB can open such a folder read-only. LevelDB cannot: it always starts new tables, and might pick the name of one that
the owner was writing, which is the same file because of the link. So for LevelDB, every link is replaced by a copy before
the folder is opened.

Limits: for LevelDB, and where hard links are not possible (another file system, another user's files), it
takes the time and space of a copy of the whole store.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

from durable.errors import StoreCorrupted, StoreError
from durable.os_compat import copy_file, make_room_for_tables
from durable.storage.diskstore import DiskStore
from durable.storage.engines import ENGINES
from durable.storage.folder import engine_of, refuse_if_shut_out, typed_error
from durable.storage.folder_lock import SYNCED, seems_held
from durable.storage.torn_writes import cut_torn_end, is_foreign, is_log, is_table
from durable.storage.urls import folder_of

ATTEMPTS_MAX = 100
"""How many times to try. A copy takes milliseconds, and a busy owner changes its tables about once a second."""


def open_read_only(path: str | os.PathLike[str]) -> CopiedStore:
    """Read the store in the folder as it is at this instant, whether or not another process holds it.

    This reads a temporary copy, so the folder is not written to, and the process that holds it is not slowed. Close the returned
    store to delete the copy.

    Raises `StoreError` when there is no store, `StoreCorrupted` when its files are damaged, `StoreReadOnly`
    when this user may not read them, `ValueError` for a URL.

    It links the files that never change into the temporary folder, and copies the rest. If that is on another file system, or the
    engine is LevelDB, the whole store is copied, so point ``TMPDIR`` somewhere nearby. The copy includes writes that have not been
    flushed to the disk yet, which the original store could still lose in a power cut.

    Args:
        path: the folder.

    >>> import tempfile
    >>> from durable.storage import RocksDBStore, open_read_only
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     owner = RocksDBStore.open(folder)
    ...     owner.write([(b"a", b"1")])
    ...     reader = open_read_only(folder)
    ...     print(reader.get(b"a"))
    ...     reader.close()
    ...     owner.close()
    b'1'
    """
    source = folder_of(path)
    refuse_if_shut_out(source)
    engine = engine_of(source) if source.is_dir() else None
    if engine is None:
        raise StoreError(f"{source} holds no store. Nothing was touched. Check the path.")
    make_room_for_tables()
    copy = Path(tempfile.mkdtemp(prefix="durable-read-"))
    try:
        return CopiedStore(ENGINES[engine].load().open_copy(source, copy), copy)
    except BaseException as error:
        shutil.rmtree(copy, ignore_errors=True)
        if isinstance(error, OSError):
            raise typed_error(error, source, "copying its files to read them") from error
        if isinstance(error, StoreError):  # the user has never heard of the copy
            error.args = (str(error).replace(str(copy), str(source)),)
        raise


class CopiedStore:
    """A `Reader` for a snapshot of another process's store. Made by `open_read_only`."""

    def __init__(self, store: DiskStore, copy: Path) -> None:
        self._store = store
        self._copy = copy
        self._pid = os.getpid()

    def get(self, key: bytes) -> bytes | None:
        return self._store.get(key)

    def scan(self, prefix: bytes, *, start: bytes | None = None, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        return self._store.scan(prefix, start=start, reverse=reverse)

    def close(self) -> None:
        """Close the copy and delete it. Calling this twice is harmless."""
        try:
            self._store.abandon()
        finally:
            if self._pid == os.getpid():  # a forked process leaves it to its parent
                shutil.rmtree(self._copy, ignore_errors=True)


def copy_tables_and_logs(source: Path, copy: Path, *, share_tables: bool) -> None:
    """Copy a RocksDB or LevelDB folder as it is at one instant. With ``share_tables``, the tables stay hard links."""
    _copy(source, copy)
    if not seems_held(source):  # a log that is in use is not torn: it just ends at the latest write
        cut_torn_end(copy)
    if not share_tables:
        _unlink_from_owner(copy)


def _copy(source: Path, copy: Path) -> None:
    for _ in range(ATTEMPTS_MAX):
        try:
            if _copied_whole(source, copy):
                return
        except FileNotFoundError as vanished:
            if not _manifest(source)[0].exists():
                raise StoreCorrupted(
                    f"{source}: reading it failed: the file CURRENT names a manifest that is missing. "
                    "Nothing was touched. Restore a backup."
                ) from vanished
        for leftover in copy.iterdir():
            if leftover.stat().st_nlink == 1:  # a link is still good, and Windows may not delete it while the owner has it open
                leftover.unlink()
    raise StoreError(
        f"{source}: its owner changed its tables at each of {ATTEMPTS_MAX} attempts to copy them. "
        "Nothing was touched. Try again when it is less busy."
    )


def _copied_whole(source: Path, copy: Path) -> bool:
    """Make one attempt. Returns False if the owner changed the set of files in the meantime."""
    manifest_before = _manifest(source)
    (copy / "CURRENT").write_text(manifest_before[0].name + "\n", newline="\n")
    names = [entry.name for entry in source.iterdir() if not (is_log(entry.name) and is_foreign(entry))]
    for name in sorted(names, key=lambda name: (name != SYNCED, name)):  # the mark first, so that it is never ahead
        if is_table(name):
            _link(source / name, copy / name)
        elif is_log(name) or name.startswith("MANIFEST-") or name in ("IDENTITY", "rocksdict-config.json", SYNCED):
            copy_file(source / name, copy / name)
    return _manifest(source) == manifest_before


def _manifest(source: Path) -> tuple[Path, int]:
    """The manifest in use, and its size."""
    manifest = source / (source / "CURRENT").read_text().strip()
    return manifest, manifest.stat().st_size


def _unlink_from_owner(copy: Path) -> None:
    """Replace the hard links with real copies, so that writes cannot affect the owner's files."""
    for linked in [path for path in copy.iterdir() if path.stat().st_nlink > 1]:
        own = linked.with_suffix(".own")
        shutil.copyfile(linked, own)
        own.replace(linked)


def _link(table: Path, copy: Path) -> None:
    try:
        copy.hardlink_to(table)
    except FileNotFoundError:
        raise
    except FileExistsError:  # an earlier attempt has linked it
        pass
    except OSError:  # another file system, or a file that this user may read but not link
        copy_file(table, copy)
