"""Ports for servers whose address must be known before they start. Any other server should bind port 0.

A port that the system chose and a test released may be taken by any outgoing connection. These ports lie below the range from
which the system chooses, and each process has a block of its own.
"""

import atexit
import itertools
import socket
from collections.abc import Iterator
from functools import cache

HOST = "127.0.0.1"
BLOCK_SIZE = 200
BLOCK_STARTS = range(20_000, 32_000, BLOCK_SIZE)  # Linux chooses from 32,768 upwards, and Windows and macOS from 49,152


def free_port() -> int:
    """Return a port that is free for TCP and UDP, and that no other process gets from this function while this one lives."""
    for port in itertools.islice(_own_ports(), BLOCK_SIZE):
        if _is_free(port):
            return port
    raise OSError("every port in this process's block is in use")


@cache
def _own_ports() -> Iterator[int]:
    """Claim a block by listening on its first port until this process ends. Returns the other ports, in an endless cycle."""
    for start in BLOCK_STARTS:
        try:
            claim = socket.create_server((HOST, start))
        except OSError:
            continue
        atexit.register(claim.close)
        return itertools.cycle(range(start + 1, start + BLOCK_SIZE))
    raise OSError("every block of ports is claimed")


def _is_free(port: int) -> bool:
    with socket.socket(type=socket.SOCK_STREAM) as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
        try:
            tcp.bind((HOST, port))
            udp.bind((HOST, port))
        except OSError:
            return False
    return True
