"""The tail of one log, in memory: entries by absolute index, counted from 1.

**Why it exists.** Indices must survive truncation (Raft's log compaction). Entries at or below ``base`` are gone and their
effects are in the applied range, but the remaining entries keep their numbers.

**How it works.** The tail is a list, plus the index of the entry just before it. Callers truncate many entries at a time,
which spreads the cost over many appends.
"""

from __future__ import annotations

from collections.abc import Sequence

from durable.cluster.replication.disk_rows import is_closing_entry


class LogTail:
    """Entries ``base + 1 .. last``.

    >>> log = LogTail(base=10)
    >>> log.extend([b"a", b"b", b"c"]); log.last, log.slice(12, 100)
    (13, [b'b', b'c'])
    >>> log.truncate(11); log.base, log.last
    (11, 13)
    >>> log.replace_after(12, [b"x"]); log.slice(12, 100)
    [b'b', b'x']
    """

    __slots__ = ("base", "bytes", "entries", "last")

    def __init__(self, base: int = 0, entries: Sequence[bytes] = ()) -> None:
        self.base = base
        """The index of the last entry that was truncated."""
        self.entries = list(entries)
        self.last = base + len(self.entries)
        """The index of the last entry. Always ``base + len(entries)``."""
        self.bytes = sum(map(len, self.entries))
        """The total size of the entries."""

    def extend(self, entries: Sequence[bytes]) -> None:
        """Append entries."""
        self.entries += entries
        self.last += len(entries)
        self.bytes += sum(map(len, entries))

    def entry(self, index: int) -> bytes:
        """The entry at ``index``, which must be in the tail."""
        return self.entries[index - self.base - 1]

    def slice(self, start: int, bytes_max: int) -> list[bytes]:
        """Return the entries from ``start`` on that fit in ``bytes_max``. The first is included whatever its size."""
        found: list[bytes] = []
        size = 0
        for position in range(start - self.base - 1, len(self.entries)):
            entry = self.entries[position]
            size += len(entry)
            if found and size > bytes_max:
                break
            found.append(entry)
        return found

    def truncate(self, base: int) -> None:
        """Discard the entries at or below ``base``."""
        count = base - self.base
        self.bytes -= sum(map(len, self.entries[:count]))
        del self.entries[:count]
        self.base = base

    def replace_after(self, index: int, entries: Sequence[bytes]) -> None:
        """Discard the entries after ``index``, and append ``entries`` in their place."""
        self.bytes -= sum(map(len, self.entries[index - self.base :]))
        del self.entries[index - self.base :]
        self.last = index
        self.extend(entries)

    @property
    def closed(self) -> bool:
        """Whether the last entry is a closing entry. (Any earlier one belongs to an older generation.)"""
        return bool(self.entries) and is_closing_entry(self.entries[-1])
