"""Bytes between two transports: what arrives, what is dropped and counted, and the bounds on strangers."""

from __future__ import annotations

import asyncio
import errno
import socket
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from support.memory_nodes import run_unpaused

import durable.testing
from durable.address import NodeAddress
from durable.cluster.local.faulty_transport import FaultyTransport
from durable.errors import Unreachable
from durable.net.transports import tcp
from durable.net.transports.encryption import Sealed, Sealer, Secrets, Unsealed
from durable.net.transports.hostnames import Names
from durable.net.transports.sockets import SocketTransport
from durable.os_compat import WINDOWS
from durable.ports import Link
from durable.world import SystemEntropy

LOOPBACK = NodeAddress("127.0.0.1", 0)
SECRET = "a-secret-of-the-tests-1"


class Heard:
    """A receiver that keeps what it hears, and says everything back."""

    def __init__(self) -> None:
        self.datagrams: asyncio.Queue[tuple[NodeAddress, bytes]] = asyncio.Queue()
        self.answer: bytes | None = b"heard: "

    def datagram(self, sender: NodeAddress, data: bytes) -> None:
        self.datagrams.put_nowait((sender, data))

    async def question(self, sender: NodeAddress, data: bytes) -> bytes | None:
        return None if self.answer is None else self.answer + data

    def frame(self, link: Link, data: bytes) -> None:
        raise AssertionError("no links here: see test_links")

    def link_lost(self, link: Link) -> None:
        raise AssertionError("no links here: see test_links")


def key(secret: str = SECRET, cluster: str = "durable") -> Sealed:
    return Sealed(Secrets((secret,), cluster), SystemEntropy())


Pair = tuple[SocketTransport, NodeAddress, SocketTransport, NodeAddress, Heard]


def between(body: Callable[..., Awaitable[None]], seals: Callable[[], tuple[Sealer, Sealer]]) -> None:
    """Run with two transports; the second one's receiver is the one to look at."""

    async def run() -> None:
        a, b = (SocketTransport(LOOPBACK, seal) for seal in seals())
        heard = Heard()
        at_a = await a.open(Heard())
        at_b = await b.open(heard)
        try:
            async with asyncio.timeout(20):
                await body(a, at_a, b, at_b, heard)
        finally:
            await a.close()
            await b.close()
            await b.close()

    run_unpaused(run())


async def counted(dropped: Any, reason: str, times: int = 1) -> None:
    """Until so many were dropped for that reason. Nothing tells of it, so this looks."""
    while dropped[reason] < times:
        await asyncio.sleep(0.005)


@pytest.mark.parametrize("seals", [lambda: (Unsealed(), Unsealed()), lambda: (key(), key())], ids=["open", "sealed"])
def test_datagrams_and_questions_arrive_on_one_port_number(seals: Any) -> None:
    async def body(a: Any, at_a: Any, b: Any, at_b: Any, heard: Heard) -> None:
        a.send(at_b, b"hello")
        assert await heard.datagrams.get() == (at_a, b"hello")
        assert await a.ask(at_b, b"who?") == b"heard: who?"
        long = b"x" * (tcp.FRAME_BYTES_MAX // 2)
        assert await a.ask(at_b, long) == b"heard: " + long
        assert not b.dropped

    between(body, seals)


def test_the_same_port_can_be_bound_again_at_once_and_not_twice() -> None:
    async def run() -> None:
        first = SocketTransport(LOOPBACK)
        address = await first.open(Heard())
        with pytest.raises(OSError, match=str(errno.EADDRINUSE) if WINDOWS else "in use"):
            await SocketTransport(address).open(Heard())
        await SocketTransport(LOOPBACK).ask(address, b"x")  # leaves a connection behind
        await first.close()
        second = SocketTransport(address)
        assert await second.open(Heard()) == address
        await second.close()

    asyncio.run(run())


@pytest.mark.parametrize(
    ("seals", "reason"),
    [
        (lambda: (Unsealed(), key()), "not sealed"),
        (lambda: (key(), Unsealed()), "sealed, and no key here"),
        (lambda: (key("another-secret-of-tests"), key()), "another key or cluster"),
        (lambda: (key(cluster="other"), key()), "another key or cluster"),
    ],
)
def test_traffic_from_strangers_is_dropped_and_counted(seals: Any, reason: str) -> None:
    async def body(a: Any, at_a: Any, b: Any, at_b: Any, heard: Heard) -> None:
        a.send(at_b, b"hello")
        await counted(b.dropped, reason)
        with pytest.raises(Unreachable, match="another key or cluster"):
            await a.ask(at_b, b"who?")
        await counted(b.dropped, reason, 2)
        assert heard.datagrams.empty()

    between(body, seals)


def test_a_cluster_of_another_name_is_told_who_is_there_and_gets_no_link() -> None:
    async def body(a: Any, at_a: Any, b: Any, at_b: Any, heard: Heard) -> None:
        assert await a.ask(at_b, b"who?") == b"heard: who?"
        with pytest.raises(Unreachable, match=r"not as one of ours \(another cluster\)"):
            await a.connect(at_b)
        await counted(b.dropped, "another cluster")
        assert a.dropped["another cluster"] == 1

    between(body, lambda: (Unsealed("prod"), Unsealed("staging")))


def test_replayed_and_oversized_datagrams_are_dropped() -> None:
    async def body(a: Any, at_a: Any, b: Any, at_b: Any, heard: Heard) -> None:
        recorded = key().seal(b"node-3 is dead")
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as stranger:
            for data in (recorded, recorded, b"\x01" * 1_401, b"", b"\x00junk"):
                stranger.sendto(data, (at_b.host, at_b.port))
        await counted(b.dropped, "replayed")
        await counted(b.dropped, "too long")
        await counted(b.dropped, "not sealed", 1 if WINDOWS else 2)  # Windows' event loop drops the empty one itself
        assert heard.datagrams.qsize() == 1

    between(body, lambda: (key(), key()))


def test_closed_peer_is_unreachable_and_datagrams_to_it_are_lost_silently() -> None:
    async def body(a: Any, at_a: Any, b: Any, at_b: Any, heard: Heard) -> None:
        await b.close()
        with pytest.raises(Unreachable, match="cannot connect"):
            await a.ask(at_b, b"who?")
        a.send(at_b, b"hello")
        a.send(at_b, b"hello")
        await a.close()
        a.send(at_b, b"hello")

    between(body, lambda: (key(), key()))


@pytest.mark.parametrize("host", ["a..b", "a" * 64])
def test_invalid_host_name_is_unreachable_and_datagrams_to_it_are_lost(host: str) -> None:
    async def body(a: Any, at_a: Any, b: Any, at_b: Any, heard: Heard) -> None:
        nobody = NodeAddress(host, 1)
        with pytest.raises(Unreachable, match="cannot connect"):
            await SocketTransport(None).ask(nobody, b"?")
        with pytest.raises(Unreachable, match="cannot connect"):
            await a.connect(nobody)
        a.send(nobody, b"hello")
        with pytest.raises(OSError, match=f"cannot listen on {host}:1: .*Nothing was started"):
            await SocketTransport(nobody).open(heard)

    between(body, lambda: (Unsealed(), Unsealed()))


def test_invalid_host_name_stays_unresolved_after_its_lookup() -> None:
    async def run() -> None:
        names = Names(socket.AF_INET)
        assert names.address("a..b") is None
        assert await asyncio.gather(*names._asking.values()) == [None]
        assert names.address("a..b") is None
        names.close()

    asyncio.run(run())


def test_unanswered_question_raises_unreachable() -> None:
    async def body(a: Any, at_a: Any, b: Any, at_b: Any, heard: Heard) -> None:
        heard.answer = None
        with pytest.raises(Unreachable, match="no answer"):
            await a.ask(at_b, b"who?")

    between(body, lambda: (key(), key()))


def test_a_length_beyond_the_bound_closes_the_connection_before_anything_is_read() -> None:
    async def body(a: Any, at_a: Any, b: Any, at_b: Any, heard: Heard) -> None:
        reader, writer = await asyncio.open_connection(at_b.host, at_b.port)
        writer.write(Unsealed().hello())
        await reader.readexactly(tcp.WELCOME_BYTES)
        writer.write(b"\xff\xff\xff\xff")
        assert await reader.read() == b""
        await counted(b.dropped, "too long")
        writer.close()

    between(body, lambda: (Unsealed(), Unsealed()))


def test_a_slow_greeting_is_cut_short(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tcp, "QUESTION_S", 0.05)

    async def body(a: Any, at_a: Any, b: Any, at_b: Any, heard: Heard) -> None:
        reader, writer = await asyncio.open_connection(at_b.host, at_b.port)
        writer.write(b"dur1")
        assert await reader.read() == b""
        await counted(b.dropped, "too slow")
        writer.close()

    between(body, lambda: (key(), key()))


@pytest.mark.slow
def test_connections_that_say_nothing_make_room_for_one_that_does(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tcp, "CONNECTIONS_MAX", 10)

    async def body(a: Any, at_a: Any, b: Any, at_b: Any, heard: Heard) -> None:
        strangers = [await asyncio.open_connection(at_b.host, at_b.port) for _ in range(50)]
        assert await a.ask(at_b, b"who?") == b"heard: who?"
        await counted(b.dropped, "too many connections", 40)
        assert len(b._streams) <= 10
        for _, writer in strangers:
            writer.close()

    between(body, lambda: (key(), key()))


def test_a_cut_stops_both_ways_until_it_is_taken_back() -> None:
    async def run() -> None:
        heard_a = Heard()
        heard_b = Heard()
        a = FaultyTransport(SocketTransport(LOOPBACK))
        b = FaultyTransport(SocketTransport(LOOPBACK))
        at_a = await a.open(heard_a)
        at_b = await b.open(heard_b)
        a.cut([at_b])
        a.send(at_b, b"lost")
        b.send(at_a, b"lost")
        with pytest.raises(Unreachable, match="cut off"):
            await a.ask(at_b, b"who?")
        await counted(a.dropped, "cut", 3)
        a.cut([])
        a.send(at_b, b"heard")
        assert (await heard_b.datagrams.get())[1] == b"heard"
        assert await a.ask(at_b, b"who?") == b"heard: who?"
        assert heard_a.datagrams.empty()
        await a.close()
        await b.close()

    asyncio.run(run())


def test_a_cut_of_one_way_lets_the_other_way_through() -> None:
    async def run() -> None:
        heard_a = Heard()
        heard_b = Heard()
        a = FaultyTransport(SocketTransport(LOOPBACK))
        b = FaultyTransport(SocketTransport(LOOPBACK))
        at_a = await a.open(heard_a)
        at_b = await b.open(heard_b)
        a.cut([], deaf=[at_b])
        b.cut([], mute=[at_a])
        a.send(at_b, b"heard")
        assert (await heard_b.datagrams.get())[1] == b"heard"
        b.send(at_a, b"lost")
        with pytest.raises(Unreachable, match="cut off"):
            await b.ask(at_a, b"who?")
        with pytest.raises(Unreachable, match="cut off"):
            await a.ask(at_b, b"who?")  # heard, and the answer is lost
        assert a.dropped["cut"] == 1
        assert b.dropped["cut"] == 2
        b.cut([])
        b.send(at_a, b"lost at its end")
        await counted(a.dropped, "cut", 2)
        assert heard_a.datagrams.empty()
        a.cut([])
        b.send(at_a, b"healed")
        assert (await heard_a.datagrams.get())[1] == b"healed"
        assert await a.ask(at_b, b"who?") == b"heard: who?"
        await a.close()
        await b.close()

    asyncio.run(run())


def test_datagrams_pass_between_the_address_families_of_one_machine() -> None:
    """`localhost` is ::1 for one node and 127.0.0.1 for another."""

    async def run() -> None:
        heard = [Heard(), Heard()]
        try:
            ways = [SocketTransport(NodeAddress(host, 0)) for host in ("127.0.0.1", "::1")]
            addresses = [await way.open(one) for way, one in zip(ways, heard, strict=True)]
        except OSError:
            pytest.skip("this machine has one address family")
        for here, there in ((0, 1), (1, 0)):
            while heard[there].datagrams.empty():  # the first one opens the socket, and is lost
                ways[here].send(addresses[there], b"hello")
                await asyncio.sleep(0.01)
            sender, said = await heard[there].datagrams.get()
            assert said == b"hello"
            while not heard[there].datagrams.empty():
                heard[there].datagrams.get_nowait()
            ways[there].send(sender, b"and you")
            while said != b"and you":
                _, said = await heard[here].datagrams.get()
        for way in ways:
            await way.close()

    asyncio.run(asyncio.wait_for(run(), 20))


def test_host_name_is_resolved_in_the_background() -> None:
    async def run() -> None:
        names = Names(socket.AF_INET)
        assert names.address("127.0.0.1") == "127.0.0.1"
        assert names.address("localhost") is None
        await asyncio.gather(*names._asking.values())
        assert names.address("localhost") == "127.0.0.1"
        names.close()

    asyncio.run(run())


def test_a_name_is_looked_up_again_when_a_member_writes_from_a_new_address(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> None:
        async def look_up(*_: Any, **__: Any) -> list[Any]:
            return [(socket.AF_INET, 0, 0, "", (answers.pop(0), 0))]

        async def after_hearing(address: str) -> str | None:
            names.heard_from(address)
            await asyncio.gather(*names._asking.values())
            return names.address("pod")

        monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", look_up)
        names = Names(socket.AF_INET)
        answers = ["127.0.0.2", "127.0.0.2", "127.0.0.3"]
        names.address("pod")
        assert [await after_hearing("127.0.0.2") for _ in range(2)] == ["127.0.0.2"] * 2
        assert len(answers) == 2
        assert [await after_hearing("127.0.0.3") for _ in range(2)] == ["127.0.0.2"] * 2, "the name server is late"
        await asyncio.sleep(1.5)
        assert await after_hearing("127.0.0.3") == "127.0.0.3"
        for _ in range(100):  # an address that never gets a name
            answers.append("127.0.0.3")
            await asyncio.sleep(2)
            await after_hearing("127.0.0.9")
        assert len(answers) > 50

    durable.testing.run(run())
