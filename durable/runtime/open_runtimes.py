"""The runtimes that this process has open: they end with it, and a forked child forgets them."""

from __future__ import annotations

import atexit
import os
import sys
import threading
from pathlib import Path
from typing import TYPE_CHECKING, Protocol
from weakref import WeakKeyDictionary, WeakSet

from durable.runtime.background_thread import RuntimeThread
from durable.storage.fork_safety import keep_for_ever

if TYPE_CHECKING:
    from durable.runtime.async_block import AsyncBlock
    from durable.runtime.sharing.role import FolderRole


class RuntimeUser(Protocol):
    """The state of a `durable.Opening`."""

    _thread: RuntimeThread | None
    _block: AsyncBlock | None
    _closed: bool


FOLDER_ROLES: WeakKeyDictionary[FolderRole, Path] = WeakKeyDictionary()
"""The roles that this process has taken, with their folders."""
ENTERED_OPENINGS: WeakSet[RuntimeUser] = WeakSet()
"""The openings that may be in an ``async with`` block."""
_opening_locks: dict[object, threading.RLock] = {}
"""The `opening_lock`, by the kind of lock in use. gevent may bring its own after this import, and its greenlets need that one."""
THREAD_USERS: dict[RuntimeThread, WeakSet[RuntimeUser]] = {}
"""The runtimes that have threads, with their past and present users. One that loses all references runs until the process ends."""


def opening_lock() -> threading.RLock:
    """Return the lock of the thread that opens or closes a runtime. A signal may come meanwhile, and its handler may close one."""
    return _opening_locks.setdefault(threading.Lock, threading.RLock())


def host_here(folder: Path) -> FolderRole | None:
    """Return the role in which this process hosts a folder, if it does."""
    roles = (reference() for reference in FOLDER_ROLES.keyrefs())  # a copy, because other threads may add to it
    return next((role for role in roles if role and FOLDER_ROLES[role] == folder and role.worker and not role.closed), None)


def start_thread(thread: RuntimeThread) -> None:
    """Start a runtime that ends with the process at the latest. The caller holds `opening_lock`."""
    for ended_thread in [each for each in THREAD_USERS if not each.is_open]:
        del THREAD_USERS[ended_thread]
    THREAD_USERS[thread] = WeakSet()  # first, so that the end of the process closes it even if Ctrl-C comes now
    _end_with_worker()
    thread.start()


@atexit.register
def _end_all() -> None:
    for thread in list(THREAD_USERS):
        if thread.is_open:
            thread.end_with_process()


def _end_with_worker() -> None:
    """Let running functions finish when a `multiprocessing` worker ends, which skips `atexit`."""
    if "multiprocessing.util" in sys.modules:  # as in every such worker
        from multiprocessing import parent_process, util

        if parent_process() is not None:
            util.Finalize(None, _end_all, exitpriority=100)  # before the queues that the functions may use


def _after_fork() -> None:
    """Forget the parent's runtimes, because their threads do not exist in a forked process."""
    _opening_locks.clear()
    for thread, users in THREAD_USERS.items():
        keep_for_ever(thread)
        for opening in users:
            opening._thread = None
    for opening in ENTERED_OPENINGS:
        opening._block = None
    THREAD_USERS.clear()
    FOLDER_ROLES.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
