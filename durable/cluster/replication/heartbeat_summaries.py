"""The heartbeat lines that two nodes already agree on. The nodes compare a count and a checksum instead of the lines.

`durable.cluster.replication.quiescence` explains why, and when a line is added.
"""

from __future__ import annotations

from zlib import crc32

import msgspec

from durable.cluster.replication.messages import HeartbeatLine

_encode = msgspec.msgpack.Encoder().encode


def checksum(row: HeartbeatLine) -> int:
    """A checksum of the line that is the same on every machine."""
    return crc32(_encode(row))


class Lines:
    """The lines that this node and one peer agree on.

    >>> lines = Lines(); lines.put(7, 100); lines.put(8, 20); lines.put(7, 1); lines.total
    21
    """

    __slots__ = ("at", "rows", "total")

    def __init__(self) -> None:
        self.rows: dict[int, int] = {}
        """The checksum of each line, by partition."""
        self.total = 0
        """The sum of the checksums."""
        self.at = float("-inf")
        """When the peer was last heard from. This counts as a heartbeat for every line."""

    def put(self, partition: int, sum_of_row: int) -> None:
        self.total += sum_of_row - self.rows.get(partition, 0)
        self.rows[partition] = sum_of_row

    def drop(self, partition: int) -> None:
        self.total -= self.rows.pop(partition, 0)
