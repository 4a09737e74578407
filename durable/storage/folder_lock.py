"""Gives a folder to one process at a time, whatever else opens and closes its files.

Why it exists: both engines take a POSIX lock on the file ``LOCK``, and a process gives up its POSIX locks on a
file when it closes *any* descriptor of it. A plain copy of the folder, made by the very process that has it
open, is enough: then a second process gets in, and the two destroy the store.

How it works:

- **The lock.** `Hold` takes one more, an ``flock`` or Windows' equivalent, on a file of this library, ``SYNCED``. That lock belongs
  to the open descriptor: closing another descriptor does not drop it, and a copy of the folder does not have it.
  (`durable.storage.torn_writes` explains what the file contains.) The engine's own lock keeps out other programs.
- **The holder.** The kernel lists both locks, with the pid that holds each, in ``/proc/locks``. Unlike a pid file, that list cannot
  go stale.
- **A forked process** shares the ``flock`` of its parent. It must neither release the lock nor keep it after the parent has ended.
  So it closes its descriptor, and leaves the unlocking to the process that took the lock.

Nothing here opens ``LOCK`` if this process may hold the lock on it.

Limits: the holder can be named only on Linux. In another pid namespace (a container) the kernel reports no pid.
On a file system without ``flock``, only the engine's lock protects the folder.
"""

from __future__ import annotations

import os
import sys
import weakref
from contextlib import suppress
from pathlib import Path

from durable.errors import StoreLocked
from durable.os_compat import BINARY, LINUX, is_locked, lock, unlock
from durable.world import program_name

SYNCED = "SYNCED"
"""This library's own file in an engine's folder. Engines never delete files that they do not recognise."""


class Hold:
    """Holds a folder for this process, until `release` is called or this object is garbage-collected.

    Raises `StoreLocked` if the folder is already held, and `OSError` if ``SYNCED`` cannot be written.
    """

    def __init__(self, folder: Path) -> None:
        self._key = _key(folder)
        self.pid = os.getpid()
        if self._key in _held:
            raise locked(folder)
        self.descriptor = os.open(folder / SYNCED, os.O_RDWR | os.O_CREAT | BINARY, 0o666)
        self._unlock = weakref.finalize(self, _unlock, self.descriptor, self.pid)
        self._unlock.atexit = False
        if _is_refused(self.descriptor) or _engine_holds(folder):
            self._unlock()
            raise locked(folder)
        _held[self._key] = self

    def is_at(self, folder: Path) -> bool:
        """Whether the folder that is held is still at this path, as far as this user may see."""
        try:
            return _key(folder) == self._key
        except (FileNotFoundError, NotADirectoryError):
            return False
        except OSError:  # the engine will meet the same error, and explain it better
            return True

    def release(self) -> None:
        """Give up the folder. Releasing it twice is fine. In a forked process, the lock stays with the parent."""
        self._unlock()
        if _held.get(self._key) is self:
            del _held[self._key]


_held: weakref.WeakValueDictionary[tuple[int, int, int], Hold] = weakref.WeakValueDictionary()
"""The folders that this process holds, by pid, device and inode. The pid is part of the key because a fork copies this."""


def _key(folder: Path) -> tuple[int, int, int]:
    stat = folder.stat()  # not the path, because a folder may have several
    return os.getpid(), stat.st_dev, stat.st_ino


def _is_refused(descriptor: int) -> bool:
    try:
        lock(descriptor)
    except BlockingIOError:
        return True
    except OSError:  # this file system has no such locks
        return False
    return False


def _unlock(descriptor: int, taken_by: int) -> None:
    if os.getpid() == taken_by:
        with suppress(OSError):  # this file system has no such locks
            unlock(descriptor)
    os.close(descriptor)


def locked(folder: Path) -> StoreLocked:
    """Return the error that names the process that holds the folder."""
    pid = holder(folder)
    if is_held_here(folder) or pid == os.getpid():
        who = f"this very process (pid {os.getpid()}), which opened it before and has not closed it"
        remedy = "Use the store that is open, or close it first."
    elif pid is None:
        who = "another process (the system does not say which)"
        remedy = "Stop that process, or choose another folder."
    else:
        who = f"another process: pid {pid}{_program_of(pid)}"
        remedy = "Stop that process, or choose another folder. To read beside it: durable.storage.open_read_only."
    return StoreLocked(f"{folder} is held by {who}. Nothing was touched and nothing is lost. {remedy}")


def holder(folder: Path) -> int | None:
    """The pid of the live process that seems to hold the folder; None when the kernel names none."""
    return next(iter(holders(folder)), None)


def holders(folder: Path) -> list[int]:
    """The live processes that may hold the folder, the likeliest first."""
    return _pids(folder / "LOCK", "POSIX") + _pids(folder / SYNCED, "FLOCK")


def is_held_here(folder: Path) -> bool:
    """Whether this process has the folder open."""
    return folder.exists() and _key(folder) in _held


def is_held(folder: Path) -> bool:
    """Whether any process has the folder open, even one that the kernel does not name here, because it is in another container."""
    return is_held_here(folder) or is_locked(folder / SYNCED) or _engine_holds(folder)


def seems_held(folder: Path) -> bool:
    """Like `is_held`, but where the kernel lists its locks this takes none, not even for an instant."""
    return holder(folder) is not None if LINUX else is_held(folder)


def _engine_holds(folder: Path) -> bool:
    """Whether another process has the engine's lock. A program without this library takes no other.

    This process may have that lock itself: LevelDB's survives `os.execv`, although the program that took it is gone.
    """
    file = folder / "LOCK"
    return os.getpid() not in _pids(file, "POSIX") and is_locked(file, by_engine=True)


def _pids(file: Path, kind: str) -> list[int]:
    """The live processes that may have such a lock on the file, the likeliest first.

    The kernel names a file by device and inode. On btrfs and overlayfs `os.stat` reports another device, so only the inode counts.
    But volumes that were made in the same way also number their files in the same way: never refuse a folder on this evidence
    alone.
    """
    if sys.platform != "linux":
        return []
    try:
        stat = file.stat()
        table = Path("/proc/locks").read_text()
    except OSError:
        return []
    device = f"{os.major(stat.st_dev):02x}:{os.minor(stat.st_dev):02x}"
    found = list[tuple[bool, int]]()
    for line in table.splitlines():  # 1: POSIX  ADVISORY  WRITE 7171 fe:00:2318955 0 EOF
        fields = line.split()
        if len(fields) < 8 or fields[1] != kind:
            continue
        pid = int(fields[4])
        (on, _, inode) = fields[5].rpartition(":")
        if inode == str(stat.st_ino) and pid > 0 and Path(f"/proc/{pid}").exists():
            found.append((on != device, pid))
    return [pid for _, pid in sorted(found)]


def _program_of(pid: int) -> str:
    """Return the name of a process's program in brackets. Its arguments are left out, because they may be secret."""
    try:
        words = os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).rstrip("\0").split("\0")
        if not Path(words[0]).name.startswith("python"):  # any word of another program's may be an argument, even the first
            words = [os.fsdecode(Path(f"/proc/{pid}/comm").read_bytes())]
    except OSError:
        return ""
    return f" ({program_name(words)})"
