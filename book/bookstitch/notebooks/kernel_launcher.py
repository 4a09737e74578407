"""Start an IPython kernel that notes which files its cells use. `kernel` runs this file as a script.

The first read and the first write of a path each add a line of JSON to the file that BOOKSTITCH_WITNESS names: the path, whether
it is written, and its modification time at that moment. Python's audit events report them, so files that a child process or a C
library opens by itself are not seen.
"""

from __future__ import annotations

import contextlib
import json
import os
import sys
import traceback
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

VARIABLE = "BOOKSTITCH_WITNESS"
LISTINGS = {"os.listdir", "os.scandir"}
EVENTS = {"open", "os.rename", "sqlite3.connect", *LISTINGS}


def uses(event: str, arguments: tuple[Any, ...]) -> list[tuple[Any, bool]]:
    """Return the paths that an audit event touches, each with whether it is written."""
    if event == "os.rename":
        return [(arguments[1], True)]
    if event in LISTINGS:
        return [] if arguments[0] in sys.path else [(arguments[0], False)]  # every import lists those
    if event == "sqlite3.connect":
        name = os.fsdecode(arguments[0])
        name = unquote(urlsplit(name).path) if name.startswith("file:") else name
        return [(name, False), (name, True)] if name else []
    flags = arguments[2]
    reads, writes = not flags & (os.O_WRONLY | os.O_TRUNC), flags & (os.O_WRONLY | os.O_RDWR)
    return [(arguments[0], written) for written, happens in ((False, reads), (True, writes)) if happens]


def watch(log: int) -> None:
    """Note every use of a file from here on, in the open file ``log``."""
    seen = set()

    def note(event: str, arguments: tuple[Any, ...]) -> None:
        if event not in EVENTS:
            return
        with contextlib.suppress(OSError, TypeError, ValueError):  # not a usable path; an error here would fail the cell
            for name, written in uses(event, arguments):
                path = Path(os.fsdecode(name)).absolute()
                if (path, written) not in seen and "site-packages" not in path.parts:
                    seen.add((path, written))
                    line = json.dumps([str(path), written, path.stat().st_mtime_ns if path.exists() else 0])
                    os.write(log, f"{line}\n".encode())

    sys.addaudithook(note)


def main() -> None:
    if not sys.flags.safe_path:
        del sys.path[0]  # this folder, whose modules would hide the author's
    from ipykernel.kernelapp import IPKernelApp

    app: Any = IPKernelApp.instance()
    try:
        app.initialize()
    except Exception:  # for example, a port is taken
        traceback.print_exc()
        os._exit(1)  # an ordinary exit can hang on the sockets that are open already
    watch(os.open(os.environ.pop(VARIABLE), os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600))
    app.start()


if __name__ == "__main__":
    main()
