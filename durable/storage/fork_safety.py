"""Keeps a forked process away from its parent's engines, and lets it exit.

Why it exists: ``os.fork`` copies the memory of an engine, but none of its threads. If the forked process closes an engine, or only
collects it as garbage, it waits for a thread that does not exist. The engine's own exit handlers wait for
it too, even if every store was closed before the fork.

How it works: `keep_for_ever` keeps an object away from the garbage collector until the process is gone. `end_before_engines` ends
the process as soon as Python has finished, before the engines' C++ code has its turn.

Limits: `end_before_engines` needs glibc. Elsewhere, a forked process should end with ``os._exit``, as those of ``multiprocessing``
do.
"""

from __future__ import annotations

import ctypes


def keep_for_ever(engines: object) -> None:
    """Never collect this object, not even when the interpreter ends."""
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(engines))


def end_before_engines() -> None:
    """Let this process end without the exit functions that C++ code has registered so far. Its exit code stays the same."""
    libc = ctypes.CDLL(None)
    if hasattr(libc, "on_exit"):
        libc.on_exit(libc._exit, None)
        libc.__cxa_atexit(libc.fflush, None, None)  # the last function registered runs first
