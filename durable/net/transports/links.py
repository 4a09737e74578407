"""Links: standing connections that carry sealed frames both ways, in order, for as long as both ends live.

**Why it exists.** A journal that is replicated, and a request that is forwarded, send thousands of small messages a second to
the same few peers. A connection for each would spend its time in greetings.

**How it works.** `tcp` exchanges the greetings, and hands the connection over. All frames sent in one turn of the event loop leave
in one system call. Incoming bytes are cut into frames (`framing`), which go straight to the `Receiver`. An empty frame is a
keepalive, sent after `KEEPALIVE_S` without any other.

======================  ===========================================  =====================================================
bound                   value                                        past it
======================  ===========================================  =====================================================
frame                   `LINK_FRAME_BYTES_MAX`                       sent: `ValueError`; received: the link is closed
waiting to be sent      `LINK_BYTES_MAX` a link                      `send` is False, and the caller knows
silence                 `SILENT_TICKS` times `KEEPALIVE_S`           the link is closed
links of members        `LINKS_MAX`, dialled and accepted            the newcomer is turned away
links of clients        `CLIENTS_MAX`, and see `file_descriptors`         the client is told so (`TooManyClients`)
======================  ===========================================  =====================================================

Silence is counted in ticks of this process's timer, not in seconds. A process that was paused for a minute gets only one tick, and
has time to read what arrived meanwhile.

**Limits.** When a link is lost, its last frames may or may not have arrived. A long frame holds up the short ones behind it. The
caller states the address at which it listens, and is believed because it has the key.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from typing import TYPE_CHECKING

from durable.net.transports import file_descriptors
from durable.net.transports.encryption import Channel, Rejected
from durable.net.transports.framing import Splitter, pack_frames
from durable.os_compat import file_limit
from durable.world import begin_later

if TYPE_CHECKING:
    import socket

    from durable.address import NodeAddress
    from durable.ports import Receiver

LINK_FRAME_BYTES_MAX = 40 * 2**20
"""The longest entry of a replicated log (`durable.cluster.replication.size_limits`), plus the message around it."""

LINK_BYTES_MAX = 64 * 2**20
LINKS_MAX = 512
CLIENTS_MAX = 4_096
KEEPALIVE_S = 1.0
SILENT_TICKS = 3
CLOSE_S = 1.0
READ_BYTES = 2**18


class SocketLink:
    """One end of a link. Made by `Links.add`; `run` reads until it is lost."""

    def __init__(
        self,
        peer: NodeAddress,
        stream: tuple[asyncio.StreamReader, asyncio.StreamWriter],
        channel: Channel,
        receiver: Receiver,
        dropped: Counter[str],
    ) -> None:
        self.peer = peer
        self._reader, self._writer = stream
        self._transport = self._writer.transport
        self._channel = channel
        self._receiver = receiver
        self._dropped = dropped
        self._frames = Splitter(channel, LINK_FRAME_BYTES_MAX)
        self._waiting: list[bytes] = []
        self._waiting_bytes = 0
        self._buffered_bytes = 0  # what the transport held when it was last given something: asking it costs more than sending
        self._closed = False
        self._loop = asyncio.get_running_loop()
        self.lost = self._loop.create_future()
        self.outlasts_silence = False  # for experiments: see `FaultyTransport`
        self._silent_ticks = 0
        self._spoke = True
        self._timer = self._loop.call_later(KEEPALIVE_S, self._tick)

    def __repr__(self) -> str:
        return f"<SocketLink to {self.peer}{', closed' if self._closed else ''}>"

    @property
    def closed(self) -> bool:
        """Whether the link has stopped taking frames."""
        return self._closed

    def send(self, frame: bytes) -> bool:
        """Queue a frame. Returns False, and queues nothing, if the link is closed or full."""
        size = len(frame)
        if not 0 < size <= LINK_FRAME_BYTES_MAX:
            raise ValueError(f"a frame of {size:,} bytes: it must be 1 to {LINK_FRAME_BYTES_MAX:,}")
        if self._closed:
            return False
        if self._waiting_bytes + self._buffered_bytes + size > LINK_BYTES_MAX and not self._has_room(size):
            self._dropped["not sent: link is full"] += 1
            return False
        if not self._waiting:
            self._loop.call_soon(self._flush)
        self._waiting.append(frame)
        self._waiting_bytes += size
        return True

    def _has_room(self, size: int) -> bool:
        self._buffered_bytes = self._transport.get_write_buffer_size()
        return self._waiting_bytes + self._buffered_bytes + size <= LINK_BYTES_MAX

    async def close(self) -> None:
        """Send the queued frames, for at most `CLOSE_S`, and end."""
        if not self._closed:
            self._flush()
            self._stop()
            self._writer.close()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CLOSE_S):
                    await asyncio.shield(self.lost)
        self._transport.abort()

    def abort(self) -> None:
        """End at once, dropping the queued frames."""
        self._stop()
        self._waiting.clear()
        self._transport.abort()

    async def run(self) -> None:
        """Pass incoming frames to the receiver until the link is lost, and then report the loss."""
        try:
            await self._read()
        except Rejected as why:
            self._dropped[str(why)] += 1
        except OSError:
            self._dropped["hung up"] += 1
        finally:
            self.abort()
            if not self.lost.done():
                self.lost.set_result(None)
            self._receiver.link_lost(self)

    async def _read(self) -> None:
        while data := await self._reader.read(READ_BYTES):
            self._silent_ticks = 0
            for frame in self._frames.feed(data):
                if self._closed:
                    return
                if frame:
                    self._receiver.frame(self, frame)
        if self._frames.has_partial_frame and not self._closed:
            self._dropped["hung up"] += 1

    def _flush(self) -> None:
        if self._waiting and not self._closed:
            frames, self._waiting = self._waiting, []
            self._waiting_bytes = 0
            self._spoke = True
            self._writer.write(pack_frames(self._channel, frames))
            self._buffered_bytes = self._transport.get_write_buffer_size()

    def _tick(self) -> None:
        self._silent_ticks += 1
        if self._silent_ticks > SILENT_TICKS and not self.outlasts_silence:
            self._dropped["link is silent"] += 1
            self.abort()
            return
        if not self._spoke:
            self._writer.write(pack_frames(self._channel, [b""]))
        self._spoke = False
        self._timer = self._loop.call_later(KEEPALIVE_S, self._tick)

    def _stop(self) -> None:
        self._closed = True
        self._timer.cancel()


class Links:
    """The links of one transport. Clients are counted separately, so that they never take the place of a member."""

    def __init__(self, dropped: Counter[str]) -> None:
        self._dropped = dropped
        self._links: dict[SocketLink, None] = {}
        self.clients: set[SocketLink] = set()
        """The accepted links whose callers listen nowhere."""
        self._reading: dict[asyncio.Task[None], None] = {}

    def __len__(self) -> int:
        return len(self._links)

    @property
    def sockets(self) -> list[socket.socket]:
        return [link._writer.get_extra_info("socket") for link in self._links]

    def has_room(self) -> bool:
        """Whether there is room for another link with a member. A refusal is counted."""
        if len(self._links) - len(self.clients) < LINKS_MAX:
            return True
        self._dropped["too many links"] += 1
        return False

    def refusal_of_client(self, descriptor: int) -> str:
        """Return why there is no room for a client on this descriptor; empty if there is. A refusal is counted."""
        if len(self.clients) >= CLIENTS_MAX:
            why = f"a node serves at most {CLIENTS_MAX:,}. Use one client for each process"
        elif file_descriptors.is_reserved(descriptor):
            why = f"it is near its limit of {file_limit():,} open files. Raise the limit (ulimit -n), or use fewer clients"
        else:
            return ""
        self._dropped["too many clients"] += 1
        return why

    def add(
        self,
        peer: NodeAddress,
        stream: tuple[asyncio.StreamReader, asyncio.StreamWriter],
        channel: Channel,
        receiver: Receiver,
        *,
        is_client: bool = False,
    ) -> SocketLink:
        """Make a link of a connection whose greetings are done, and start a task that reads it."""
        link = SocketLink(peer, stream, channel, receiver, self._dropped)
        self._links[link] = None
        if is_client:
            self.clients.add(link)
        task = begin_later(link.run())
        self._reading[task] = None
        task.add_done_callback(lambda done: self._reading.pop(done, None))
        link.lost.add_done_callback(lambda _: self._forget(link))
        return link

    def _forget(self, link: SocketLink) -> None:
        del self._links[link]
        self.clients.discard(link)

    async def close(self) -> None:
        """End them all."""
        await asyncio.gather(*[link.close() for link in list(self._links)])
        reading = list(self._reading)
        for task in reading:
            task.cancel()
        await asyncio.gather(*reading, return_exceptions=True)
