"""The file ``HOST`` in a store's folder: which process runs the workflows, and how to reach it.

How it works:

=========================  =======================================================================================================
the folder                 the file
=========================  =======================================================================================================
is being opened or closed  names the process, with port 0
is open and shared         names the process and its port
is open but not shared     is absent, because a cluster node or a tool has the folder
is not open                has port 0 after a clean shutdown, and another port after a crash
=========================  =======================================================================================================

So the file alone is not a sign of life. Only the lock shows whether a process has the folder (`durable.storage.folder_lock`).
The key in the file admits anyone who can read it, which means the users who may write to the folder. Because a copy of the
folder includes the file, the file identifies the folder that it was written for.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import msgspec

from durable.os_compat import BINARY, LINUX, boot_id, patiently, share_with_writers
from durable.storage.folder_lock import holders
from durable.world import SystemClock, machine_name, program_name

HOST = "HOST"
PROTOCOL = 1
"""The version of the protocol between hosts and guests."""


class Surroundings(msgspec.Struct, frozen=True):
    """The scope in which a pid and a port are valid: the kernel's boot id and two namespaces, as far as the system has them."""

    kernel: str = ""
    network: str = ""
    pids: str = ""

    @classmethod
    def here(cls) -> Surroundings:
        with suppress(OSError):  # /proc is not mounted
            if LINUX:
                return cls(boot_id(), str(Path("/proc/self/ns/net").readlink()), str(Path("/proc/self/ns/pid").readlink()))
        return cls(boot_id())


class HostFile(msgspec.Struct, frozen=True):
    port: int
    key: str
    pid: int
    program: str
    """Its script or module, without arguments: this file is never encrypted."""
    folder: int
    """The folder's inode."""
    heir: str = ""
    """The id of the process that should take the folder over."""
    machine: str = ""
    surroundings: Surroundings = Surroundings()
    at_ms: Annotated[int, msgspec.Meta(ge=0, lt=2**46)] = 0
    """When it was written."""
    protocol: int = 0

    def __str__(self) -> str:
        return f"pid {self.pid} on {self.machine} ({self.program})"

    @property
    def is_on_this_machine(self) -> bool:
        theirs = self.surroundings.kernel
        ours = Surroundings.here().kernel
        return theirs == ours if theirs and ours else self.machine == machine_name()

    @property
    def has_local_pid(self) -> bool:
        """Whether ``pid`` means the same process here. In another container it does not."""
        return self.is_on_this_machine and self.surroundings.pids == Surroundings.here().pids


def say_busy(folder: Path, heir: str = "") -> None:
    """Record that this process is opening or closing the folder."""
    with suppress(OSError):  # on a full disk, the other processes just get less information
        write_host_file(folder, 0, b"", heir)


def write_host_file(folder: Path, port: int, key: bytes, heir: str = "") -> None:
    """Record how to reach this process. Raises `OSError`."""
    found = folder.stat()
    host = HostFile(
        port, key.hex(), os.getpid(), program_name(), found.st_ino, heir,
        machine_name(), Surroundings.here(), SystemClock().now_ms(), PROTOCOL,
    )  # fmt: skip
    draft = folder / f"{HOST}.new"
    draft.unlink(missing_ok=True)
    descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL | BINARY, 0o600)
    try:
        share_with_writers(descriptor, found)
        os.write(descriptor, msgspec.json.encode(host) + b"\n")
    finally:
        os.close(descriptor)
    patiently(lambda: draft.replace(folder / HOST))


def read_host_file(folder: Path) -> HostFile | None:
    """Return the host file, if it was written for this folder. Raises `PermissionError` if this user may not read it."""
    try:
        host = msgspec.json.decode(patiently((folder / HOST).read_bytes), type=HostFile)
        bytes.fromhex(host.key)
        return host if host.folder == folder.stat().st_ino else None
    except PermissionError:
        raise
    except (OSError, ValueError):  # there is none, or it is not one of ours
        return None


def holders_host_file(folder: Path) -> HostFile | None:
    """Return the host file of the process that has the folder open, or None if that process does not share it."""
    host = read_host_file(folder)
    pids = holders(folder)
    return host if host is not None and (not pids or host.pid in pids or not host.has_local_pid) else None


def is_stopped(host: HostFile) -> bool:
    """Whether the process is known to be stopped, as by Ctrl-Z or a debugger."""
    try:
        return host.has_local_pid and Path(f"/proc/{host.pid}/stat").read_bytes().rpartition(b") ")[2][:1] in (b"T", b"t")
    except OSError:
        return False


def remove_host_file(folder: Path) -> None:
    with suppress(OSError):
        patiently((folder / HOST).unlink)
