"""A proxy before a PostgreSQL server's Unix socket, which makes the server seem some milliseconds away and counts round trips."""

from __future__ import annotations

import shutil
import socket
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from queue import SimpleQueue

SOCKET = ".s.PGSQL.5432"


class SlowLink:
    """Delays each direction by half of ``round_trip_s``. It does not limit the bandwidth."""

    def __init__(self, server_folder: Path, round_trip_s: float = 0.0) -> None:
        self.trips: list[bytes] = []
        """The first bytes of each message that a client has sent after an answer, or on a new connection."""
        self._server_folder = server_folder
        self._delay_s = round_trip_s / 2
        self._folder = Path(tempfile.mkdtemp(prefix="durable-link-", dir="/tmp"))  # a socket's path must be short
        self._listener = socket.create_server(str(self._folder / SOCKET), family=socket.AF_UNIX)
        _start(self._accept)

    def before(self, url: str) -> str:
        """Return the URL that reaches the same database through this proxy."""
        return url.replace(str(self._server_folder), str(self._folder))

    def close(self) -> None:
        with suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        shutil.rmtree(self._folder)

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                _start(self._serve, self._listener.accept()[0])

    def _serve(self, client: socket.socket) -> None:
        is_answered = True

        def asks(data: bytes) -> None:
            nonlocal is_answered
            if is_answered:
                self.trips.append(data)
            is_answered = False

        def answers(_: bytes) -> None:
            nonlocal is_answered
            is_answered = True

        with client, socket.socket(socket.AF_UNIX) as server:
            server.connect(str(self._server_folder / SOCKET))
            back = _start(self._carry, server, client, answers)
            self._carry(client, server, asks)
            back.join()

    def _carry(self, source: socket.socket, target: socket.socket, heard: Callable[[bytes], None]) -> None:
        """Read in one thread and write in another, so that data on its way does not hold up the data behind it."""
        on_the_way: SimpleQueue[tuple[float, bytes] | None] = SimpleQueue()

        def deliver() -> None:
            with suppress(OSError):
                for due_s, data in iter(on_the_way.get, None):
                    time.sleep(max(0.0, due_s - time.monotonic()))
                    target.sendall(data)
                target.shutdown(socket.SHUT_WR)

        writer = _start(deliver)
        with suppress(OSError):
            while data := source.recv(1 << 16):
                heard(data)
                on_the_way.put((time.monotonic() + self._delay_s, data))
        on_the_way.put(None)
        writer.join()


def _start(work: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread
