"""The server of the peers on PostgreSQL. Each run gets a new one, exactly as ``initdb`` sets it up, on a Unix socket.

It runs outside the driver's process group, so a workload that kills its peer kills the application and leaves the database.
A peer that opens ``far(folder)`` reaches the same server through `bench.slow_link`, which runs outside the driver too.
"""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from support.postgres_servers import Server, programs

from bench.slow_link import SlowLink

ROUND_TRIP_S = 0.002
"""What the proxy adds to each round trip."""


def about(version: str) -> dict[str, str]:
    said = subprocess.run([f"{programs()}/postgres", "--version"], capture_output=True, text=True, check=True).stdout
    return {"version": f"{version}, {said.strip()}", "sync": "PostgreSQL, fsync=on, synchronous_commit=on (its default)"}


@contextmanager
def server(folder: Path) -> Iterator[None]:
    folder.chmod(0o711)  # the server may run as another user
    with closing(Server(data=folder.resolve() / "postgres")) as running, closing(SlowLink(running.folder, ROUND_TRIP_S)) as link:
        (folder / "url").write_text(running.url)
        far(folder).mkdir()
        (far(folder) / "url").write_text(link.before(running.url))
        yield


def far(folder: Path) -> Path:
    return folder / "far"


def url(folder: Path) -> str:
    return (folder / "url").read_text()
