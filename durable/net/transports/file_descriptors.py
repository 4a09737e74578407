"""How a node shares out its file descriptors.

**Why it exists.** Every connection takes a descriptor, and so does every file of the store. If clients could take them all, the
store would fail the next time that it opens a file, on all nodes at once.

**How it works.** The kernel always hands out the lowest free number. So a client is refused if its connection got a number in the
top quarter of the limit. That keeps the quarter for members, the store and the application, and nobody has to count their files.
"""

from __future__ import annotations

from durable.os_compat import WINDOWS, file_limit

RESERVED_MIN = 64


def is_reserved(descriptor: int) -> bool:
    """Whether a client must not keep this descriptor. Windows has no such limit, and its numbers have no order."""
    most = file_limit()
    return not WINDOWS and descriptor >= most - max(RESERVED_MIN, most // 4)
