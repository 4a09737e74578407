"""`Asker`: what a program that only asks does with its links.

Read next: `durable.cluster.client`, which asks a cluster.
"""

from __future__ import annotations

from durable.membership.member import NodeAddress
from durable.ports import Link
from durable.rpc.calls import RpcClient
from durable.rpc.frames import ANSWER
from durable.rpc.peers import Peers


class LinksOnly:
    """The part of a `durable.ports.Receiver` that is the same for all that use nothing but links."""

    def datagram(self, sender: NodeAddress, data: bytes) -> None:
        """Nobody sends any."""

    async def question(self, sender: NodeAddress, data: bytes) -> bytes | None:
        """Nobody asks."""
        return None


class Asker(LinksOnly):
    """The `durable.ports.Receiver` of whoever is asked nothing itself."""

    _calls: RpcClient
    _peers: Peers

    def frame(self, link: Link, data: bytes) -> None:
        """An answer."""
        if data[:1] == ANSWER:
            self._calls.frame(link, data[1:])

    def link_lost(self, link: Link) -> None:
        """Whoever waits on it is told."""
        self._calls.link_lost(link)
        self._peers.link_lost(link)
