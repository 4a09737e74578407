"""Ports for servers whose address must be known before they start, and one at which nobody answers. Other servers bind port 0.

A port that the system chose and a test released may be taken by any outgoing connection. These ports lie below the range from
which the system chooses, and each process takes them from blocks of its own.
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
    """Return a port that is free for TCP and UDP. While this process lives, nobody gets that port from this function again."""
    for port in _own_ports():
        if _is_free(port):
            return port
    raise OSError("every block of ports is claimed")


@cache
def refusing_port() -> int:
    """Return a port that refuses connections, and answers no datagram. This process holds it, so no stranger is ever dialled."""
    port = free_port()
    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.bind((HOST, port))
    with socket.create_server((HOST, 0)) as server:  # at a port that is merely bound, macOS lets a caller wait
        tcp = socket.create_connection(server.getsockname(), source_address=(HOST, port))
        other_end, _ = server.accept()
    for held in (udp, tcp, other_end):
        atexit.register(held.close)
    return port


def refusing_address() -> str:
    return f"{HOST}:{refusing_port()}"


@cache
def _own_ports() -> Iterator[int]:
    """Return one iterator for all callers. It never repeats a port, since a caller may take several before it binds any."""
    return itertools.chain.from_iterable(map(_claim_block, BLOCK_STARTS))


def _claim_block(start: int) -> range:
    """Claim a block by listening on its first port until this process ends. Returns its other ports, or none if it is taken."""
    try:
        claim = socket.create_server((HOST, start))
    except OSError:
        return range(0)
    atexit.register(claim.close)
    return range(start + 1, start + BLOCK_SIZE)


def _is_free(port: int) -> bool:
    with socket.socket(type=socket.SOCK_STREAM) as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
        try:
            tcp.bind((HOST, port))
            udp.bind((HOST, port))
        except OSError:
            return False
    return True
