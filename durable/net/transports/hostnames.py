"""Host names for datagrams: resolved in the background, and cached for half a minute.

**Why it exists.** A socket that is given a name looks it up at once, and the whole event loop waits for the name server. For
a member of SWIM that is as bad as being stopped.

**How it works.** A numeric address is used as it is. A name that is unknown or has expired is looked up in the background.
Meanwhile the old address is used; if there is none, the datagram is lost, as any datagram may be.

A member that restarts may have a new address under its old name, as a pod does. So a sealed datagram from an address that no name
stands for makes the node look its names up again, about once a second for a minute: a name server may be late too.

**Limits.** At most `NAMES_MAX` names are kept; past that the oldest goes. If a name has several addresses, the first one of the
family that the node listens on is used, or else the very first.
"""

from __future__ import annotations

import asyncio
import socket
from ipaddress import ip_address

from durable.world import begin_later

KEPT_S = 30.0
NAMES_MAX = 4_096
STRANGER_S = 60.0
"""For how long an address without a name causes look-ups. It may never get one: think of a client, or of NAT."""
LOOK_UPS_PER_S = 20
"""The most that such addresses cause."""


class Names:
    """Looks up names for a socket of one address family, which is preferred."""

    def __init__(self, family: socket.AddressFamily) -> None:
        self._family = family
        self._known: dict[str, tuple[str, float]] = {}
        self._asking: dict[str, asyncio.Task[None]] = {}
        self._strangers: dict[str, float] = {}
        """When each address without a name was first heard."""
        self._calm_until = 0.0

    def address(self, host: str) -> str | None:
        """Return the host's numeric address, or None if it is not known yet."""
        if is_number(host):
            return host
        known = self._known.get(host)
        loop = asyncio.get_running_loop()
        if (known is None or loop.time() > known[1]) and host not in self._asking:
            self._asking[host] = begin_later(self._ask(host))
        return known[0] if known else None

    def heard_from(self, address: str) -> None:
        """Look all names up again, if none of them stands for this sender."""
        now = asyncio.get_running_loop().time()
        if now < self._calm_until or not self._known or any(address == known for known, _ in self._known.values()):
            return
        if len(self._strangers) > NAMES_MAX:
            self._strangers.clear()
        if now - self._strangers.setdefault(address, now) < STRANGER_S:
            self._calm_until = now + max(1.0, len(self._known) / LOOK_UPS_PER_S)
            for host in self._known.keys() - self._asking.keys():
                self._asking[host] = begin_later(self._ask(host))

    async def _ask(self, host: str) -> None:
        loop = asyncio.get_running_loop()
        try:
            found = await loop.getaddrinfo(host, None, type=socket.SOCK_DGRAM)
        except (OSError, UnicodeError):  # the latter: no host can have that name
            return
        else:
            self._known.pop(host, None)
            best = min(found, key=lambda one: one[0] != self._family)
            self._known[host] = (str(best[4][0]), loop.time() + KEPT_S)
            self._strangers.pop(str(best[4][0]), None)
            if len(self._known) > NAMES_MAX:
                del self._known[next(iter(self._known))]
        finally:
            self._asking.pop(host, None)

    def close(self) -> None:
        """Cancel the pending look-ups."""
        for task in list(self._asking.values()):
            task.cancel()


def is_number(host: str) -> bool:
    """Whether a host is a numeric address.

    >>> is_number("10.0.0.7"), is_number("::1"), is_number("localhost")
    (True, True, False)
    """
    try:
        ip_address(host)
    except ValueError:
        return False
    return True
