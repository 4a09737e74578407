"""`FaultyTransport`: a transport for experiments, which can be cut off from peers or behave like a bad network.

**How it works.** It wraps another transport and its links. Each call of `cut` or `faults` replaces the previous setting.

========  ==============================================  ========================================================================
traffic   with a peer that is cut off                     with faults
========  ==============================================  ========================================================================
datagram  lost in both directions                         lost with probability ``loss``, otherwise up to ``delay_s`` late
question  `Unreachable`                                   unaffected
link      closed, whoever dialled it; no new one is made  each outgoing frame is up to ``delay_s`` late, in order; with
                                                          probability ``breaks`` it closes the link instead
========  ==============================================  ========================================================================

A cut can also be one-way. Then one side is *deaf* to the other, which is *mute* towards it:

========  ==========================================  ==========================================
traffic   a peer that this node is deaf to            a peer that this node is mute towards
========  ==========================================  ==========================================
datagram  reaches the peer; none arrive from it       lost; the peer's still arrive
question  reaches the peer; its answer is lost        `Unreachable`
link      works in one direction; no new one is made  works in one direction; no new one is made
========  ==========================================  ==========================================

A one-way link stays open while its peer is paused, because the peer could not dial again when it wakes.
A link that has lost a frame is closed when the cut ends, because links must not have gaps.

Tell both sides about a cut. The receiver of a question cannot identify its sender, so the sender has to block it.

**Limits.** Faults are drawn from ``seed``, but real time decides which packets they hit. For repeatable runs, use `durable.sim`.
"""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from random import Random
from typing import TYPE_CHECKING

from durable.errors import Unreachable
from durable.net.transports.links import LINK_BYTES_MAX, SocketLink

if TYPE_CHECKING:
    from durable.address import NodeAddress
    from durable.ports import Link, Receiver, Transport


@dataclass
class _Faults:
    loss: float = 0.0
    delay_s: float = 0.0
    breaks: float = 0.0
    random: Random = field(default_factory=lambda: Random(0))

    def happens(self, probability: float) -> bool:
        return probability > 0 and self.random.random() < probability

    def draw_delay_s(self) -> float:
        return self.delay_s * self.random.random() if self.delay_s else 0.0


class FaultyTransport:
    """Adds cuts and faults to ``transport``. Losses are counted as "cut", "lost" or "broken"."""

    def __init__(self, transport: Transport) -> None:
        self.dropped: Counter[str] = transport.dropped
        self._transport = transport
        self._receiver: Receiver | None = None
        self._cut_peers: frozenset[NodeAddress] = frozenset()
        self._deaf_to: frozenset[NodeAddress] = frozenset()
        self._mute_towards: frozenset[NodeAddress] = frozenset()
        self._faults = _Faults()
        self._links: dict[Link, _CutLink] = {}

    def cut(self, peers: Iterable[NodeAddress], *, deaf: Iterable[NodeAddress] = (), mute: Iterable[NodeAddress] = ()) -> None:
        """Replace all cuts, two-way and one-way, with these."""
        self._cut_peers = frozenset(peers)
        self._deaf_to = frozenset(deaf)
        self._mute_towards = frozenset(mute)
        for link in list(self._links.values()):
            is_one_way = link.peer in self._deaf_to | self._mute_towards
            if isinstance(link._link, SocketLink):
                link._link.outlasts_silence = is_one_way
            would_resume_with_gap = link.has_lost_frame and not is_one_way
            if link.peer in self._cut_peers or would_resume_with_gap:
                self.dropped["cut"] += 1
                link.abort()

    def faults(self, *, loss: float = 0.0, delay_s: float = 0.0, breaks: float = 0.0, seed: int = 0) -> None:
        """Replace the faults; without arguments, remove them. Probabilities are between 0 and 1."""
        if not (0 <= loss <= 1 and 0 <= breaks <= 1 and 0 <= delay_s < float("inf")):
            raise ValueError(f"loss {loss} and breaks {breaks} must be within 0 and 1, delay_s {delay_s} not below 0")
        self._faults = _Faults(loss, delay_s, breaks, Random(seed))

    async def open(self, receiver: Receiver) -> NodeAddress:
        """Open the wrapped transport."""
        self._receiver = receiver
        return await self._transport.open(self)

    def send(self, to: NodeAddress, data: bytes) -> None:
        """Send a datagram, unless the peer is cut off."""
        if to in self._cut_peers or to in self._mute_towards:
            self.dropped["cut"] += 1
        elif self._faults.happens(self._faults.loss):
            self.dropped["lost"] += 1
        elif delay_s := self._faults.draw_delay_s():
            asyncio.get_running_loop().call_later(delay_s, self._transport.send, to, data)
        else:
            self._transport.send(to, data)

    async def ask(self, to: NodeAddress, data: bytes) -> bytes:
        """Ask a question, unless the peer is cut off."""
        self._raise_if_cut(to, self._cut_peers | self._mute_towards)
        answer = await self._transport.ask(to, data)
        self._raise_if_cut(to, self._deaf_to)
        return answer

    async def connect(self, to: NodeAddress) -> Link:
        """Open a link, unless the peer is cut off before or while it is dialled."""
        self._raise_if_cut(to, self._cut_peers | self._deaf_to | self._mute_towards)
        link = await self._transport.connect(to)
        if to in self._cut_peers:
            link.abort()
            self._raise_if_cut(to, self._cut_peers)
        return self._wrap_link(link)

    async def close(self) -> None:
        """Close the wrapped transport."""
        await self._transport.close()

    def _raise_if_cut(self, peer: NodeAddress, cut_peers: frozenset[NodeAddress]) -> None:
        if peer in cut_peers:
            self.dropped["cut"] += 1
            raise Unreachable(f"{peer} is cut off")

    def _wrap_link(self, link: Link) -> _CutLink:
        wrapped_link = self._links.get(link)
        if wrapped_link is None:
            wrapped_link = self._links[link] = _CutLink(self, link)
        return wrapped_link

    # Callbacks from the wrapped transport

    def datagram(self, sender: NodeAddress, data: bytes) -> None:
        assert self._receiver is not None
        if sender in self._cut_peers or sender in self._deaf_to:
            self.dropped["cut"] += 1
        else:
            self._receiver.datagram(sender, data)

    async def question(self, sender: NodeAddress, data: bytes) -> bytes | None:
        assert self._receiver is not None
        return await self._receiver.question(sender, data)

    def frame(self, link: Link, data: bytes) -> None:
        assert self._receiver is not None
        if link.peer in self._cut_peers:
            self.dropped["cut"] += 1
            link.abort()
        elif link.peer in self._deaf_to:
            self.dropped["cut"] += 1
            self._wrap_link(link).has_lost_frame = True
        else:
            self._receiver.frame(self._wrap_link(link), data)

    def link_lost(self, link: Link) -> None:
        assert self._receiver is not None
        wrapped_link = self._links.pop(link, None)
        if wrapped_link is not None:  # otherwise nobody knows about this link
            wrapped_link.abort()
            self._receiver.link_lost(wrapped_link)


class _CutLink:
    """A link with faults. Delayed frames keep their order."""

    def __init__(self, faulty_transport: FaultyTransport, link: Link) -> None:
        self.peer = link.peer
        self.has_lost_frame = False
        """Whether the link has lost a frame."""
        self._faulty_transport = faulty_transport
        self._link = link
        self._delayed_frames: deque[tuple[float, bytes]] = deque()
        self._delayed_bytes = 0
        self._timer: asyncio.TimerHandle | None = None

    def __repr__(self) -> str:
        return f"<link to {self.peer}{', closed' if self.closed else ''}>"

    @property
    def closed(self) -> bool:
        return self._link.closed

    def send(self, frame: bytes) -> bool:
        faults = self._faulty_transport._faults
        loop = asyncio.get_running_loop()
        if self.closed:
            return False
        if self.peer in self._faulty_transport._mute_towards:
            self._faulty_transport.dropped["cut"] += 1
            self.has_lost_frame = True
            return True
        if faults.happens(faults.breaks):
            self._faulty_transport.dropped["broken"] += 1
            self.abort()
            return False
        delay_s = faults.draw_delay_s()
        if not delay_s and not self._delayed_frames:
            return self._link.send(frame)
        if self._delayed_bytes + len(frame) > LINK_BYTES_MAX:
            self._faulty_transport.dropped["not sent: link is full"] += 1
            return False
        self._delayed_frames.append((loop.time() + delay_s, frame))
        self._delayed_bytes += len(frame)
        if self._timer is None:
            self._timer = loop.call_at(self._next_due_at(), self._send_due_frames)
        return True

    async def close(self) -> None:
        self._drop_delayed_frames()
        await self._link.close()

    def abort(self) -> None:
        self._drop_delayed_frames()
        self._link.abort()

    def _send_due_frames(self) -> None:
        self._timer = None
        loop = asyncio.get_running_loop()
        while self._delayed_frames and self._next_due_at() <= loop.time():
            _, frame = self._delayed_frames.popleft()
            self._delayed_bytes -= len(frame)
            if not self._link.send(frame):
                self.abort()  # the frame was accepted, so later ones must not arrive without it
                return
        if self._delayed_frames:
            self._timer = loop.call_at(self._next_due_at(), self._send_due_frames)

    def _next_due_at(self) -> float:
        due_at, _ = self._delayed_frames[0]
        return due_at

    def _drop_delayed_frames(self) -> None:
        self._delayed_frames.clear()
        self._delayed_bytes = 0
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
