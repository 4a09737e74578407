"""Notes which files a Python process uses.

The first read and the first write of a path each add a line to a log: a Python tuple of the path, whether it is written, and its
modification time at that moment. Python's audit events report them, so files that a C library opens by itself are not seen.

This module is loaded into the author's programs. It imports only what every Python has imported at its start, so that it neither
slows them down nor hides their own modules.
"""

import os
import sys

VARIABLE = "BOOKSTITCH_TRACE"
"""The environment variable that names the log."""
LISTINGS = {"os.listdir", "os.scandir"}
EVENTS = {"open", "os.rename", "sqlite3.connect", *LISTINGS}
STANDARD_LIBRARY = os.path.dirname(os.__file__) + os.sep


def uses(event: str, arguments: tuple[object, ...]) -> list[tuple[object, bool]]:
    """Return the paths that an audit event touches, each with whether it is written."""
    if event == "os.rename":
        return [(arguments[1], True)]
    if event in LISTINGS:
        return [] if arguments[0] in sys.path else [(arguments[0], False)]  # every import lists those
    if event == "sqlite3.connect":
        from urllib.parse import unquote, urlsplit

        name = os.fsdecode(arguments[0])  # type: ignore[arg-type]
        name = unquote(urlsplit(name).path) if name.startswith("file:") else name
        return [(name, False), (name, True)] if name else []
    flags: int = arguments[2]  # type: ignore[assignment]
    reads, writes = not flags & (os.O_WRONLY | os.O_TRUNC), flags & (os.O_WRONLY | os.O_RDWR)
    return [(arguments[0], written) for written, happens in ((False, reads), (True, writes)) if happens]


def watch(log: str) -> None:
    """Note every use of a file from here on, in the file ``log``."""
    seen = {(log, True)}

    def note(event: str, arguments: tuple[object, ...]) -> None:
        if event not in EVENTS:
            return
        try:
            for name, written in uses(event, arguments):
                path = os.path.abspath(os.fsdecode(name))  # type: ignore[arg-type]
                if (path, written) not in seen and "site-packages" not in path and not path.startswith(STANDARD_LIBRARY):
                    seen.add((path, written))
                    append(log, (path, written, os.stat(path).st_mtime_ns if os.path.exists(path) else 0))
        except (OSError, TypeError, ValueError):  # not a usable path; an error here would fail the author's program
            pass

    sys.addaudithook(note)


def append(log: str, use: tuple[str, bool, int]) -> None:
    """Open the log for each line, because a program may close descriptors that it did not open."""
    file = os.open(log, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    try:
        os.write(file, f"{use!a}\n".encode())
    finally:
        os.close(file)
