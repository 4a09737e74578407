"""Makes a script's process a *warm parent*: it imports some modules once, and then forks for each request from `parents`.

The script runs this file, on Linux, in any Python from 3.8 on and without bookstitch. A fork must be like a new process that has
made those imports itself, so the parent refuses whenever it has a doubt: it closes the connection. A fork lives only as long as the
connection that asked for it, and a parent only as long as its owner.
"""

from __future__ import annotations

import builtins
import gc
import importlib
import json
import logging
import os
import re
import select
import shutil
import signal
import site
import socket
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

assert sys.platform == "linux"

OLDEST_VERSIONS = {"ipykernel": (6, 29), "numpy": (2, 0), "pandas": (2, 2), "matplotlib": (3, 9)}  # tested with a parent
REQUEST_BYTES_MAX = 1 << 20
GENERATOR = Path(__file__).parents[1]


def serve(descriptor: str, owner_pipe: str, *module_names: str) -> None:
    """Answer the requests to a listening socket. Returns only in a fork."""
    server = Server(socket.socket(fileno=int(descriptor)), Path(owner_pipe))
    server.can_fork = import_as_in_a_cell(module_names) and is_known_ground()
    server.serve()


def import_as_in_a_cell(module_names: tuple[str, ...]) -> bool:
    """Returns whether that was silent. A page shows what an import prints, so a kernel would have to import for itself."""
    gc.disable()  # imports make objects that stay alive
    vars(builtins)["get_ipython"] = lambda: SimpleNamespace(kernel=None)  # or pandas would choose its columns for a terminal
    stdout: Any = sys.stdout
    encoding = stdout.encoding
    stdout.reconfigure(encoding="UTF-8", errors=stdout.errors)  # pandas notes it
    try:
        for name in module_names:
            exec(f"import {name}", {"__name__": "__main__"})  # Python shows a deprecation only to that module
    except Exception:
        return False
    del vars(builtins)["get_ipython"]
    gc.freeze()  # a fork's collector would copy every page of memory that it searches
    gc.enable()
    stdout.reconfigure(encoding=encoding, errors=stdout.errors)  # this flushes
    sys.stderr.flush()
    return not os.fstat(1).st_size


def is_known_ground() -> bool:
    """Whether the imports have started no thread, which a fork would lose, and have loaded nothing old or of the author's."""
    for name, oldest_version in OLDEST_VERSIONS.items():
        if name in sys.modules and version_of(sys.modules[name]) < oldest_version:
            return False
    installed_folders = tuple(f"{folder}/" for folder in (Path(os.__file__).parent, GENERATOR, *package_folders()))
    module_files = (vars(module).get("__file__") for module in list(sys.modules.values()) if hasattr(module, "__dict__"))
    return threading.active_count() == 1 and all(path.startswith(installed_folders) for path in module_files if path)


def version_of(module: Any) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"\d+", getattr(module, "__version__", ""))[:2]))


def package_folders() -> list[str]:
    """Return the folders into which pip may install. The user's own may not exist yet."""
    return [site.getusersitepackages(), *(folder for folder in sys.path if folder.endswith(("-packages", "lib-dynload")))]


def package_times() -> dict[str, int]:
    return {folder: Path(folder).stat().st_mtime_ns for folder in package_folders() if os.path.isdir(folder)}


class Server:
    def __init__(self, listener: socket.socket, owner_pipe: Path) -> None:
        self.listener = listener
        self.folder = owner_pipe.parent
        self.owner: Any = os.fdopen(os.open(owner_pipe, os.O_RDONLY | os.O_NONBLOCK), "rb", 0)  # no data; it ends with the owner
        self.first_package_times = package_times()
        self.can_fork = False
        self.is_retired = False  # it takes no more requests, and ends with its last fork
        self.connection_by_fork: dict[int, socket.socket] = {}
        self.signals, self.signal_writer = socket.socketpair()

    def serve(self) -> None:
        self.signal_writer.setblocking(False)
        signal.set_wakeup_fd(self.signal_writer.fileno())
        old_handlers = {number: signal.signal(number, lambda *_: None) for number in (signal.SIGCHLD, signal.SIGTERM)}
        while True:
            connection = self.next_connection()
            request = self.request_to_serve(connection)
            if not request:
                connection.close()
            elif fork_id := os.fork():
                self.connection_by_fork[fork_id] = connection
            else:
                break
        signal.set_wakeup_fd(-1)
        for number, handler in old_handlers.items():
            signal.signal(number, handler)
        for end in (self.listener, self.owner, self.signals, self.signal_writer, *self.connection_by_fork.values()):
            end.close()
        with connection:
            become_new_process(**request)
            connection.send(json.dumps({"pid": os.getpid()}).encode())  # this fails if nobody waits any longer

    def next_connection(self) -> socket.socket:
        """Look after the forks until somebody connects, or end this process."""
        while self.connection_by_fork or not self.is_retired:
            if self.owner.read(1) == b"":
                shutil.rmtree(self.folder, ignore_errors=True)  # the owner may have been killed
                break
            listeners = [] if self.is_retired else [self.listener]
            readable, _, _ = select.select([*listeners, self.owner, self.signals, *self.connection_by_fork.values()], [], [])
            if self.signals in readable and signal.SIGTERM in self.signals.recv(1024):
                break
            for fork_id, connection in list(self.connection_by_fork.items()):
                if connection in readable:  # its other end has closed
                    kill(fork_id)
                self.report_if_ended(fork_id)
            if self.listener in readable:
                return self.listener.accept()[0]
        for fork_id in self.connection_by_fork:
            kill(fork_id)
            os.waitpid(fork_id, 0)
        os._exit(0)

    def report_if_ended(self, fork_id: int) -> None:
        has_ended, status = os.waitpid(fork_id, os.WNOHANG)
        if has_ended:
            exit_status = -os.WTERMSIG(status) if os.WIFSIGNALED(status) else os.WEXITSTATUS(status)
            with self.connection_by_fork.pop(fork_id) as connection, suppress(OSError):
                connection.send(json.dumps({"status": exit_status}).encode())

    def request_to_serve(self, connection: socket.socket) -> dict[str, Any] | None:
        request: dict[str, Any] = json.loads(connection.recv(REQUEST_BYTES_MAX) or "{}")
        if "retire" in request or package_times() != self.first_package_times:  # as after `%pip install`
            self.is_retired = True
            self.listener.close()
        return request if self.can_fork and not self.is_retired else None


def kill(fork_id: int) -> None:
    """Kill a fork, and the processes that it has started."""
    os.kill(fork_id, signal.SIGKILL)
    with suppress(ProcessLookupError):  # it had no session yet
        os.killpg(fork_id, signal.SIGKILL)


def become_new_process(arguments: list[str], folder: str, variables: dict[str, str], console: str) -> None:
    os.setsid()
    os.chdir(folder)
    os.environ.update(variables)
    sys.argv[1:] = arguments
    with Path(console).open("ab") as file:
        os.dup2(file.fileno(), 1)
        os.dup2(file.fileno(), 2)
    forget_parent()


def forget_parent() -> None:
    """Renew what modules have noted about the process at their import."""
    importlib.invalidate_caches()
    vars(threading.main_thread())["_native_id"] = threading.get_native_id()
    vars(logging)["_startTime"] = time.time_ns() if sys.version_info >= (3, 13) else time.time()
    if "multiprocessing.process" in sys.modules:  # a pool's new processes look there for the notebook's modules
        vars(sys.modules["multiprocessing.process"])["ORIGINAL_DIR"] = str(Path.cwd())
    if "numpy.random" in sys.modules:  # or every notebook would draw the same numbers
        sys.modules["numpy.random"].seed()
