"""The outside world on one page.

Everything that this library asks of its surroundings is one of these protocols. The cores (replay, retry, membership, the
ring, the replica) ask nothing at all: they are given ``now`` and return effects. The shells (`NodeRuntime`, `ClusterNode`)
are handed a world that implements these ports: the real one (disk, sockets, wall clock) or a simulated one (virtual time,
seeded faults). Nothing else in ``durable`` reads a clock, draws a number at random without a seed, or opens a file or a socket,
and ``tests/test_house.py`` holds it to that. It knows two exceptions, which the engine never meets: the command line reads the
journals that it is given, and a `LocalCluster` makes folders for its nodes.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Protocol, TypeAlias

if TYPE_CHECKING:
    from durable.address import NodeAddress
    from durable.errors import StoreError

Write: TypeAlias = tuple[bytes, bytes | None]
"""One write: a key and its value, or None to delete the key."""

Batch: TypeAlias = Sequence[Write]
"""Writes that take effect together or not at all, in order: a later write of the same key wins."""


class Clock(Protocol):
    """Wall time in milliseconds since 1970, never backwards while the process lives."""

    def now_ms(self) -> int: ...

    def at_least(self, now_ms: int) -> None:
        """Never return a time before this one, which an earlier process has already used with the same store."""


class Entropy(Protocol):
    """Random bytes: the only source of identities (incarnations, request ids, seeds)."""

    def random_bytes(self, count: int) -> bytes: ...


class Reader(Protocol):
    """Ordered reads from a store or a snapshot."""

    def get(self, key: bytes) -> bytes | None:
        """The value of the key, or None. Raises `StoreError` when the store cannot be read."""

    def scan(self, prefix: bytes, *, start: bytes | None = None, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """Every key that begins with ``prefix``, with its value, in byte order.

        ``start`` skips to that key: the first one at or after it or, reversed, the first one at or before it.
        An empty prefix scans everything. Lazy: stop reading and nothing more is read.
        """


class Snapshot(Reader, Protocol):
    """The store at one instant. Later writes do not show in it."""

    def close(self) -> None: ...


class Store(Reader, Protocol):
    """An ordered key-value engine with atomic batches: RocksDB, LevelDB, or memory.

    ``write`` makes a batch visible; ``sync`` makes it durable. The two are apart so that many batches share one fsync.
    Both may be called from one thread while another reads. After any failed ``write`` or ``sync`` the store refuses
    further writes: a disk that once lied about an fsync cannot be trusted to have kept what came before.
    """

    def write(self, batch: Batch) -> None:
        """Apply the whole batch or nothing. Visible at once, durable after the next ``sync``. Raises `StoreError`."""

    def sync(self) -> None:
        """Return when everything written before is on stable storage. Releases the GIL. Raises `StoreError`."""

    def snapshot(self) -> Snapshot: ...

    def close(self) -> None:
        """Sync what was written, and let go of the folder. Closing twice is fine; other calls then raise `StoreClosed`."""


class Log(Protocol):
    """ "Make these durable." The one port between the runtime and whatever keeps its journals.

    ``await log.append(partition, batch)`` returns when the batch is durable: on one node, after an fsync (`LocalLog`); in a
    cluster, on stable storage at a majority (``ReplicatedLog``). Appends to one partition become durable in the order in
    which they were made. A failure means that this batch and every later one of the partition was not acknowledged. The
    answer is a future, and batches that become durable together may share one: then one callback serves them all.

    A batch can be read from the store once it is durable. In a cluster, it cannot be read any earlier.

    A future that fails with a `StoreError` stops the node. A `ClusterError` (`NotOwner`, `NoQuorum`) affects only its
    partition: the node drops that one until it is assigned again, and keeps running the others.
    """

    @property
    def batch_bytes_max(self) -> int:
        """The most bytes of keys and values in one batch. A larger batch is refused."""

    def append(self, partition: int, batch: Batch) -> asyncio.Future[None]: ...

    def check(self, partition: int) -> None:
        """Raises `ClusterError` if a new request could not become durable soon. A single node never raises it."""

    def confirm(self, partition: int) -> asyncio.Future[None]:
        """Return a future that is done once this node is known to have been the only owner at some moment after this call.

        Whatever the caller read while it waited can then be reported as current (Raft's read index). On a single node the
        future is done at once. It can fail with a `ClusterError`.
        """


class Receiver(Protocol):
    """Handles whatever arrives on a `Transport`. The bytes come from outside, and must not be trusted."""

    def datagram(self, sender: NodeAddress, data: bytes) -> None:
        """Handle a datagram. Replies go to ``sender``."""

    async def question(self, sender: NodeAddress, data: bytes) -> bytes | None:
        """Return the answer to a question on a stream, or None to close it. ``sender`` is the connection's address, not the
        one at which the peer listens.
        """

    def frame(self, link: Link, data: bytes) -> None:
        """Handle the next frame of a link. An accepted link is announced only by its first frame."""

    def link_lost(self, link: Link) -> None:
        """Called once when a link ends, whichever side ended it."""


class Link(Protocol):
    """A lasting connection that carries frames both ways, in order and without gaps.

    ``peer`` is the address at which the other side listens: the one given to `Transport.connect`, or the one that the
    caller of an accepted link reports. For a caller that does not listen, it is its end of the connection. Links are
    hashable.
    """

    @property
    def peer(self) -> NodeAddress: ...

    @property
    def closed(self) -> bool: ...

    def send(self, frame: bytes) -> bool:
        """Queue a frame without waiting. Returns False, and queues nothing, if the link is closed or its queue is full.

        Raises `ValueError` for a frame that is empty or longer than any link takes (40 MiB).
        """

    async def close(self) -> None:
        """Send what is queued, for a bounded time, and end. Closing twice is fine."""

    def abort(self) -> None:
        """Close at once, and discard any queued data."""


class Transport(Protocol):
    """Bytes between processes: datagrams, which may be lost, streams of one question and its answer, and links.

    Forged, replayed, foreign and oversized data never reaches the `Receiver`. It is counted in ``dropped``, by reason.
    """

    dropped: Counter[str]

    async def open(self, receiver: Receiver) -> NodeAddress:
        """Start listening, and return the bound address. Port 0 picks a free port. Raises `OSError`."""

    def send(self, to: NodeAddress, data: bytes) -> None:
        """Send a datagram, or drop it if that is impossible. Never waits or raises."""

    async def ask(self, to: NodeAddress, data: bytes) -> bytes:
        """Send a question, and return its answer. Raises `Unreachable` if none comes within a bounded time."""

    async def connect(self, to: NodeAddress) -> Link:
        """Open a link to this address. Raises `Unreachable` within a bounded time."""

    async def close(self) -> None:
        """Stop listening, and close every connection. Closing twice is fine."""


class Rendezvous(Protocol):
    """Where the processes that share a store meet: a lock that ends with its holder, and a way to reach that holder."""

    failure: StoreError | None
    """Why this process could not use the store the last time it tried, unless the reason was the lock."""

    def is_free(self) -> bool:
        """Whether the store is there, and no process has it."""

    def heir(self) -> str | None:
        """The id that the last host passed to `leave`; None if it died."""

    def take(self) -> Store:
        """Take the lock and open the store; closing the store releases the lock. Raises `StoreLocked` if this process has to be a
        guest, and another `StoreError` if the store cannot be opened."""

    async def listen(self, greet: Callable[[], Awaitable[Receiver]]) -> None:
        """After `take`: let guests in. They wait until ``greet`` has returned the receiver for their links."""

    async def dial(self, receiver: Receiver) -> Link:
        """Return a link to the host. Raises `Unreachable`, or `StoreLocked` if the holder does not share with this process."""

    async def leave(self, heir: str) -> None:
        """End all links. A host also stops listening, and leaves the id of its heir, which may be empty."""

    def problem(self) -> str:
        """Explain why no host answers."""
