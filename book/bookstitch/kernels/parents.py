"""Starts warm parents (see `fork_server`), and asks them for processes. Only Linux may fork once NumPy and its like are loaded.

A parent is only a short cut: if it refuses, the caller starts a new process. The process that enters `kept_alive` owns all parents,
also those that its own processes start. Their sockets are in a folder that only this user can open.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import Any

from filelock import FileLock

from bookstitch.caching.fingerprints import digest
from bookstitch.files import modified_ns

PARENTS_MAX = 4  # each holds up to 150 MB; the one that was used least recently makes room
ANSWER_TIMEOUT_S = 60  # a new parent answers only after its imports
OWNER = "owner"  # the name of a pipe that the owner holds open, so that parents notice its end
STARTED: list[subprocess.Popen[bytes]] = []  # by this process

home: Path | None = None
"""The folder of the sockets, while parents are allowed."""


@dataclass(frozen=True)
class Parent:
    """Describes how to start a parent. Equal descriptions share one process while the environment's variables stay the same."""

    command: list[str]  # a Python and a script, which hands the arguments after `--parent` to `fork_server.serve`
    module_names: list[str]
    added_variables: dict[str, str]

    def variables(self) -> dict[str, str]:
        variables = os.environ | self.added_variables
        variables.pop("DOCUTILSCONFIG", None)  # Sphinx sets it only for the time of a build
        return variables

    def fork(self, arguments: list[str], folder: Path, variables: dict[str, str], console: Path) -> Fork | None:
        """Return a process that runs the rest of the script with these arguments and variables, or None if the parent refuses."""
        own_variables = dict(variables.items() - self.variables().items())
        request = {"arguments": arguments, "folder": str(folder), "variables": own_variables, "console": str(console)}
        with suppress(OSError), ExitStack() as unless_forked:
            connection = unless_forked.enter_context(self.connect())
            connection.send(json.dumps(request).encode())
            if fork_id := receive(connection, ANSWER_TIMEOUT_S).get("pid"):
                unless_forked.pop_all()
                return Fork(fork_id, connection)
        return None

    def connect(self) -> socket.socket:
        """Connect to this parent, and start it unless it is listening. Raises `OSError`."""
        variables = self.variables()
        import_folders = variables["PYTHONPATH"].split(os.pathsep) if variables.get("PYTHONPATH") else []
        if home is None or not all(Path(folder).is_absolute() for folder in import_folders):  # it runs in another folder
            raise ConnectionRefusedError
        address = home / f"{digest(astuple(self), sorted(variables.items()))[:16]}.parent"
        with FileLock(home / "lock"):
            with suppress(FileNotFoundError, ConnectionRefusedError):
                os.utime(address)
                return connect_to(address)
            address.unlink(missing_ok=True)
            for old_address in sorted(home.glob("*.parent"), key=modified_ns, reverse=True)[PARENTS_MAX - 1 :]:
                retire(old_address)
            self.start(address, variables)
            return connect_to(address)

    def start(self, address: Path, variables: dict[str, str]) -> None:
        with new_socket() as listener, tempfile.TemporaryFile() as console:
            listener.bind(str(address))
            listener.listen()
            command = [*self.command, "--parent", str(listener.fileno()), str(address.with_name(OWNER)), *self.module_names]
            streams: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": console, "stderr": console}
            streams["pass_fds"] = [listener.fileno()]
            STARTED.append(subprocess.Popen(command, cwd=address.parent, env=variables, start_new_session=True, **streams))


class Fork:
    """A process from a parent, with as much of `Popen` as jupyter_client uses. It leads a session of its own."""

    stdin = stdout = stderr = None

    def __init__(self, pid: int, connection: socket.socket) -> None:
        self.pid = pid
        self.connection = connection  # closing it kills the process
        self.returncode: int | None = None

    def poll(self) -> int | None:
        with suppress(BlockingIOError):
            self.wait(timeout=0)
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        if self.returncode is None:
            self.returncode = receive(self.connection, timeout).get("status", 1)  # a parent that is killed reports nothing
            self.connection.close()
        return self.returncode

    def send_signal(self, _number: int) -> None:
        """jupyter_client calls this only if the process group has gone."""


def new_socket() -> socket.socket:
    if sys.platform != "linux":
        raise NotImplementedError
    return socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)


def connect_to(address: Path) -> socket.socket:
    connection = new_socket()
    if error_number := connection.connect_ex(str(address)):
        connection.close()
        raise OSError(error_number, os.strerror(error_number))
    return connection


def receive(connection: socket.socket, timeout_s: float | None) -> dict[str, int]:
    connection.settimeout(timeout_s)
    message: dict[str, int] = json.loads(connection.recv(1024) or "{}")
    return message


def retire(address: Path) -> None:
    with suppress(OSError), connect_to(address) as connection:
        connection.send(json.dumps({"retire": True}).encode())
    address.unlink()


@contextmanager
def kept_alive() -> Iterator[None]:
    """Allow parents in this block, unless they are allowed already."""
    global home
    if sys.platform != "linux" or home:
        yield
        return
    with tempfile.TemporaryDirectory(prefix="bookstitch-", ignore_cleanup_errors=True) as folder, ExitStack() as at_end:
        with suppress(OSError):  # not every file system has pipes
            os.mkfifo(Path(folder, OWNER))
            at_end.callback(os.close, os.open(Path(folder, OWNER), os.O_RDWR))
            home = Path(folder)
        try:
            yield
        finally:
            home = None
            while STARTED:
                STARTED[-1].terminate()
                STARTED.pop().wait()
