"""Which releases may work together: a release runs beside the one before it.

Nodes, the hosts and guests of a folder, and the workers of a database all announce their release. Only nodes did so before 0.13,
so for the others, only a release before 0.3 can be recognised: by the encoding of values that it reads.
"""

from __future__ import annotations

import re

OLDEST_PEER = (0, 13)
"""The oldest release that may run beside this one."""
OLDEST_PEER_ENCODING = 2
"""The encoding that such a release announces."""


def is_too_old(version: str) -> bool:
    """Whether a peer's release is older than `OLDEST_PEER`. The first release sent no version, which counts as "".

    >>> is_too_old("0.12.3"), is_too_old("0.13.0"), is_too_old("1.0"), is_too_old("")
    (True, False, False, True)
    """
    major_and_minor = re.findall(r"\d{1,9}", version)[:2]
    return tuple(map(int, major_and_minor)) < OLDEST_PEER


def too_old_reason(peer: str) -> str:
    """Return the message that refuses a peer whose release is too old."""
    major, minor = OLDEST_PEER
    return f"{peer} runs a release of durable before {major}.{minor}. To skip a release, stop every process before you upgrade"
