"""`Peers`: one link to each peer, shared by all parts of a node.

**How it works.** A caller gets the existing link to an address. If there is none, all callers share one attempt to dial it.
`send` never waits: its frames are queued in order while the link is dialled, and dropped if that fails. Senders that need
delivery must retry.

A peer that did not answer is not dialled again for `REDIAL_S`, so that a thousand frames do not cause a thousand attempts.

**Limits.** At most `PEER_BYTES_MAX` bytes are queued for a peer that is being dialled. A lost link is dialled again only
when it is needed. Each side sends on the links that it has dialled itself.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import Counter
from typing import TYPE_CHECKING

from durable.errors import TooManyClients, Unreachable
from durable.world import begin_later

if TYPE_CHECKING:
    from durable.address import NodeAddress
    from durable.ports import Link, Transport

log = logging.getLogger("durable")
PEER_BYTES_MAX = 8 * 2**20
REDIAL_S = 0.05
FULL_S = 2.0
"""How long a client avoids a node that had no room for it."""
PEERS_MAX = 4_096


class Peers:
    """The links that this node dialled. It must be told of every link that is lost."""

    def __init__(self, transport: Transport) -> None:
        self.dropped: Counter[str] = transport.dropped
        self._transport = transport
        self._links: dict[NodeAddress, Link] = {}
        self._dialling: dict[NodeAddress, asyncio.Task[Link]] = {}
        self._failed: dict[NodeAddress, tuple[float, Unreachable]] = {}
        self._kept: dict[NodeAddress, list[bytes]] = {}
        self._kept_bytes: Counter[NodeAddress] = Counter()

    async def link(self, to: NodeAddress) -> Link:
        """The link to this peer. Raises `Unreachable`."""
        link = self._links.get(to)
        if link is not None and not link.closed:
            return link
        if (failed := self._just_failed(to)) is not None:
            raise type(failed)(str(failed))
        dialling = self._dial(to)
        await asyncio.wait([dialling])  # raises only if the caller is cancelled, whatever happens to the dial
        if dialling.cancelled():
            raise Unreachable(f"this node is closing, and sends no more requests to {to}")
        return dialling.result()

    def open_link(self, to: NodeAddress) -> Link | None:
        """Return the link to this peer if there is one, without dialling."""
        link = self._links.get(to)
        return None if link is None or link.closed else link

    def any_link(self) -> Link | None:
        """Return an open link to any peer. The links take turns, so that a useless one is not chosen every time."""
        link = next((link for link in self._links.values() if not link.closed), None)
        if link is not None:
            self._links[link.peer] = self._links.pop(link.peer)
        return link

    def send(self, to: NodeAddress, frame: bytes) -> bool:
        """Send a frame after all earlier ones, if the peer can be reached. Returns False if the frame was refused."""
        link = self._links.get(to)
        if link is not None and not link.closed:
            return self._give(link, frame)
        if self._just_failed(to) is not None:
            self.dropped["not sent: nobody there"] += 1
            return False
        self._dial(to)
        if self._kept_bytes[to] + len(frame) > PEER_BYTES_MAX:
            self.dropped["not sent: peer is not there yet"] += 1
            return False
        self._kept.setdefault(to, []).append(frame)
        self._kept_bytes[to] += len(frame)
        return True

    def _give(self, link: Link, frame: bytes) -> bool:
        try:
            return link.send(frame)
        except (ValueError, OSError) as error:
            self.dropped["not sent: refused by the link"] += 1
            log.error("something for %s is lost: %s", link.peer, error)
            return False

    def link_lost(self, link: Link) -> None:
        """Forget a link, so that the next caller dials a new one."""
        if self._links.get(link.peer) is link:
            del self._links[link.peer]

    async def close(self) -> None:
        """Close all links, and stop dialling."""
        dialling = list(self._dialling.values())
        for task in dialling:
            task.cancel()
        await asyncio.gather(*dialling, *[link.close() for link in list(self._links.values())], return_exceptions=True)

    def _just_failed(self, to: NodeAddress) -> Unreachable | None:
        at, error = self._failed.get(to, (float("-inf"), None))
        pause_s = FULL_S if isinstance(error, TooManyClients) else REDIAL_S
        return error if asyncio.get_running_loop().time() - at < pause_s else None

    def _dial(self, to: NodeAddress) -> asyncio.Task[Link]:
        task = self._dialling.get(to)
        if task is None:
            task = self._dialling[to] = begin_later(self._connect(to))
            task.add_done_callback(_seen)
        return task

    async def _connect(self, to: NodeAddress) -> Link:
        try:
            link = await self._transport.connect(to)
            if not link.closed:
                self._links[to] = link
            self._failed.pop(to, None)
            for frame in self._kept.pop(to, ()):
                self._give(link, frame)
            return link
        except Unreachable as error:
            self._failed.pop(to, None)
            self._failed[to] = asyncio.get_running_loop().time(), error
            if len(self._failed) > PEERS_MAX:
                del self._failed[next(iter(self._failed))]
            raise
        finally:
            self._dialling.pop(to, None)
            lost = len(self._kept.pop(to, ()))
            self._kept_bytes.pop(to, None)
            if lost:
                self.dropped["not sent: nobody there"] += lost


def _seen(task: asyncio.Task[Link]) -> None:
    """Mark the task's error as retrieved, in case no caller was waiting for it."""
    with contextlib.suppress(asyncio.CancelledError):
        task.exception()
