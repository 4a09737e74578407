"""For tests of RPC: a node that is only a transport with a client and a server, and a desk that follows a script."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from msgspec.structs import astuple

from durable.address import NodeAddress
from durable.cluster.local.faulty_transport import FaultyTransport
from durable.net.rpc.endpoints import RpcClient, RpcServer
from durable.net.rpc.frames import ANSWER, REQUEST
from durable.net.rpc.peers import Peers
from durable.net.rpc.wire import Ownership
from durable.net.transports.sockets import SocketTransport
from durable.ports import Link

LOOPBACK = NodeAddress("127.0.0.1", 0)


class ScriptedDesk:
    """Each question goes to ``script``: what it returns is answered, what it raises is raised. ``asked`` keeps them all."""

    def __init__(self, script: Callable[..., Any]) -> None:
        self.script = script
        self.asked: list[tuple[Any, ...]] = []

    async def ask(self, request: Any) -> Any:
        self.asked.append(asked := (request.__struct_config__.tag, *astuple(request)))
        answer = self.script(*asked)
        return await answer if asyncio.iscoroutine(answer) or asyncio.isfuture(answer) else answer


class RpcNode:
    """A transport with both ends of RPC. Each frame goes to the client or to the server."""

    def __init__(self, desk: Any, owners: Callable[[], list[Ownership]] | None = None, copy: Any = None) -> None:
        self.transport = FaultyTransport(SocketTransport(LOOPBACK))
        self.peers = Peers(self.transport)
        self.client = RpcClient(self.peers)
        self.server = RpcServer(desk, self.transport.dropped, owners=owners, copy=copy)
        self.address = LOOPBACK
        self.links: list[Link] = []
        self.view = b""

    async def open(self) -> RpcNode:
        self.address = await self.transport.open(self)
        return self

    async def close(self) -> None:
        await self.server.close()
        await self.peers.close()
        await self.transport.close()

    def datagram(self, sender: NodeAddress, data: bytes) -> None:
        raise AssertionError("no datagrams here")

    async def question(self, sender: NodeAddress, data: bytes) -> bytes | None:
        return self.view or None

    def frame(self, link: Link, data: bytes) -> None:
        if link not in self.links:
            self.links.append(link)
        if data[:1] == REQUEST:
            self.server.frame(link, data[1:])
        elif data[:1] == ANSWER:
            self.client.frame(link, data[1:])

    def link_lost(self, link: Link) -> None:
        self.client.link_lost(link)
        self.server.link_lost(link)
        self.peers.link_lost(link)


@asynccontextmanager
async def rpc_nodes(*desks: Any) -> AsyncIterator[list[RpcNode]]:
    """One for each desk."""
    opened = [await RpcNode(desk).open() for desk in desks]
    try:
        yield opened
    finally:
        for one in opened:
            await one.close()
