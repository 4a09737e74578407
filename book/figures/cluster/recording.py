"""`Recording`: production nodes in the simulator, with every message decoded, so that a story can wait for the next one.

A story says what should happen next, and then what to write under it. If that doesn't happen, the build stops.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec
from sequence_chart import Arrow

from durable.address import NodeAddress
from durable.cluster import ClusterClient, ClusterNode
from durable.cluster.membership.member import Claim, Member
from durable.cluster.replication.messages import decode
from durable.journal.keys import PARTITIONS
from durable.net.rpc.frames import ANSWER, REPLICATION, REQUEST
from durable.net.rpc.wire import Ask, Response
from durable.ports import Clock, Entropy, Store, Transport
from durable.sim.process import SimProcess
from durable.sim.records import Sent
from durable.sim.world import SECRET, SimWorld, make_member
from durable.storage.queries import NodeStorage

PATIENCE_S = 40.0


@dataclass(frozen=True)
class Said:
    """A message that one process has sent to another."""

    source: str
    target: str
    message: Any
    arrives: bool
    claims: Sequence[Claim] = ()

    def arrow(self, words: str) -> Arrow:
        return Arrow(self.source, self.target, words, lost=not self.arrives)


class Recording(SimWorld):
    """A settled cluster of ``count`` nodes. Only with ``workflows`` do they keep journals."""

    def __init__(self, count: int, seed: int = 1, workflows: bool = False) -> None:
        self.names = [f"node-{number}" for number in range(1, count + 1)]
        super().__init__(seed, make_node=self._with_storage if workflows else make_member, seeds=self.names)
        self.storages: dict[str, NodeStorage] = {}
        self.said: list[Said] = []
        """The messages since the last `forget`."""
        self.start_converged(count)
        if workflows:
            self.until(lambda: sum(len(self.node(name).owned()) for name in self.names) == PARTITIONS)
        self.on_sent = self._packet
        self.forget()

    def _with_storage(
        self, world: SimWorld, name: str, transport: Transport, clock: Clock, entropy: Entropy, store: Store
    ) -> ClusterNode:
        process = self.machine(name).process
        assert process is not None
        self.storages[name] = storage = NodeStorage.make(store)
        return ClusterNode(self.config_of(name), storage, transport=transport, clock=clock, entropy=entropy, syncer=process.syncer)

    def client(self, name: str = "client") -> ClusterClient:
        process = self.enter(name)
        seeds = [self.machine(seed).address for seed in self.names]
        client = process.loop.run_call(lambda: ClusterClient(seeds, SECRET, transport=process.transport, entropy=process.entropy))
        self.call(name, client.open())
        return client

    # Listening

    def _packet(self, sent: Sent) -> None:
        self._note(sent.source, sent.target, sent.packet.message, sent.packet.claims)

    def streamed(self, process: SimProcess, to: NodeAddress, way: bytes, data: bytes) -> None:
        super().streamed(process, to, way, data)
        kind = data[:1]
        body = data[1:]
        if kind == REQUEST:
            self._note(process.name, to, msgspec.msgpack.decode(body, type=Ask).request)
        elif kind == ANSWER:
            self._note(process.name, to, msgspec.msgpack.decode(body, type=Response))
        elif kind == REPLICATION and self.on_sent is not None:
            for message in decode(body[1 + body[0] :]):  # after the sender's name
                self._note(process.name, to, message)

    def _note(self, source: str, to: NodeAddress, message: object, claims: Sequence[Claim] = ()) -> None:
        target = self.machine(to.host)
        arrives = target.running and self.passes(self.machine(source).address, target.address)
        self.said.append(Said(source, to.host, message, arrives, claims))

    def forget(self) -> None:
        self.said.clear()

    # Waiting

    def until(self, holds: Callable[[], object]) -> None:
        """Run to the very event after which this holds."""
        deadline = self.now + PATIENCE_S
        while not holds():
            assert self.queue.step(deadline), "the run went differently from its captions"

    def sends(self, source: str | None, kind: type, target: str | None = None, that: Callable[[Said], bool] | None = None) -> Said:
        """Run until such a message has been sent, and take it out of `said`. None stands for any process."""

        def matches(said: Said) -> bool:
            between = source in (None, said.source) and target in (None, said.target)
            return between and isinstance(said.message, kind) and (that is None or that(said))

        self.until(lambda: any(map(matches, self.said)))
        found = next(filter(matches, self.said))
        self.said.remove(found)
        return found

    # Looking

    def belief(self, observer: str, subject: str) -> Member | None:
        return next((member for member in self.node(observer).members() if member.node_id == subject), None)

    def self_doubt(self, name: str) -> int:
        """A node's local health score."""
        process = self.machine(name).process
        assert process is not None
        return int(process.loop.run_call(process.node.view).health)

    def believes(self, observers: Sequence[str], subject: str, status: str) -> bool:
        beliefs = (self.belief(observer, subject) for observer in observers)
        return all(member is not None and member.status.name == status for member in beliefs)
