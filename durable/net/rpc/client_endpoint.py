"""`ClientEndpoint`: receives the responses for a program that sends requests and serves none."""

from __future__ import annotations

from durable.address import NodeAddress
from durable.net.rpc.endpoints import RpcClient
from durable.net.rpc.frames import ANSWER
from durable.net.rpc.peers import Peers
from durable.ports import Link


class LinksOnly:
    """A base for each `durable.ports.Receiver` that uses only links."""

    def datagram(self, sender: NodeAddress, data: bytes) -> None:
        """Ignore it."""

    async def question(self, sender: NodeAddress, data: bytes) -> bytes | None:
        """Close the stream without an answer."""
        return None


class ClientEndpoint(LinksOnly):
    """A client's `durable.ports.Receiver`."""

    _calls: RpcClient
    _peers: Peers

    def frame(self, link: Link, data: bytes) -> None:
        """Pass a response to its caller."""
        if data[:1] == ANSWER:
            self._calls.frame(link, data[1:])

    def link_lost(self, link: Link) -> None:
        """Fail the requests that are waiting on this link."""
        self._calls.link_lost(link)
        self._peers.link_lost(link)
