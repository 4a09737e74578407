"""Replication cores on a well-behaved network, in virtual time: what should happen, and how soon.

A message takes a millisecond, an fsync two, and membership notices a death after a second. Cuts are set by the test. Where
`replica_world` looks for what must never happen, this shows what does.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import Any

from durable.cluster.membership.member import NodeId
from durable.cluster.replication import Replication, ReplicationTuning
from durable.cluster.replication.effects import Committed, Lost, Owned, ReadConfirmed, Send
from durable.cluster.replication.messages import decode, encode
from durable.sim.event_queue import EventQueue
from durable.sim.experiments.replica_shell import Disk, Fsync, ReplicaShell

TRAVEL_S = 0.001
FSYNC_S = 0.002
NOTICE_S = 1.0


class Host(ReplicaShell):
    """One process: core, disk, and a record of what its engine was told."""

    def __init__(self, cluster: Cluster, name: NodeId, *, witness: bool = False) -> None:
        super().__init__(name, Disk(f"disk-of-{name}".encode()))
        self.cluster = cluster
        self.witness = witness
        self.owned: dict[int, Any] = {}
        self.committed: dict[int, int] = {}
        self.confirmed: list[tuple[int, int]] = []
        self.lost: list[tuple[float, int, str]] = []
        self.busy: list[int] = []

    def is_idle(self, partition: int) -> bool:
        return partition not in self.busy

    def start(self) -> None:
        random = Random(f"{self.name}{self.life + 1}")
        self.boot(tuning=self.cluster.tuning, random=random, witness=self.witness, prepare_move=self.is_idle, now=self.cluster.now)
        self.owned = {}
        self.committed = {}
        self.wake(self.life)

    def wake(self, life: int) -> None:
        if self.core is not None and life == self.life:
            self.core.tick(self.cluster.now)
            self.turn()
            self.cluster.at(self.core.next_deadline(), lambda: self.wake(life))

    def turn(self) -> None:
        """Carry out the effects; messages of a turn to one peer share a frame, as in production."""
        core = self.core
        assert core is not None
        frames: dict[NodeId, list[Any]] = {}
        for effect in self.carry_out(piece_bytes=500):
            if isinstance(effect, Send):
                frames.setdefault(effect.to, []).append(effect.message)
            elif isinstance(effect, Owned):
                self.owned[effect.partition] = effect.epoch
            elif isinstance(effect, Lost):
                self.owned.pop(effect.partition)
                self.lost.append((self.cluster.now, effect.partition, effect.why))
            elif isinstance(effect, Committed):
                self.committed[effect.partition] = effect.index
            elif isinstance(effect, ReadConfirmed):
                self.confirmed.append((effect.partition, effect.round))
        for to, messages in frames.items():
            self.cluster.carry(self.name, to, encode([core.hello, *messages]))
        if (self.held or self.disk.unsynced) and not self.syncing:
            life = self.life
            fsync = self.begin_sync()
            self.cluster.at(self.cluster.now + FSYNC_S, lambda: self.synced(life, fsync))

    def synced(self, life: int, fsync: Fsync) -> None:
        core = self.core
        if core is None or life != self.life:
            return
        self.end_sync(fsync)
        for send in fsync.held:
            self.cluster.carry(self.name, send.to, encode([core.hello, send.message]))
        core.synced(self.cluster.now, fsync.mark)
        self.turn()

    def receive(self, sender: NodeId, frame: bytes) -> None:
        if self.core is not None:
            for message in decode(frame):
                self.core.receive(self.cluster.now, sender, message)
            self.turn()

    def append(self, partition: int, value: bytes) -> int:
        core = self.core
        assert core is not None
        index = core.append(self.cluster.now, partition, [(partition.to_bytes(2, "big") + value, value)])
        self.turn()
        return index

    def rows(self, partition: int) -> list[bytes]:
        prefix = partition.to_bytes(2, "big")
        return sorted(value for key, value in self.disk.rows.items() if key.startswith(prefix))


class Cluster:
    """Hosts by name, a clock, and a queue of what will happen."""

    def __init__(self, *names: str, partitions: int = 4, witnesses: Sequence[str] = (), **tuning: Any) -> None:
        self.tuning = ReplicationTuning(partitions=partitions, gossip_interval_s=1.0, **tuning)
        self.queue = EventQueue()
        self.at = self.queue.at
        self.cuts: set[tuple[str, str]] = set()
        self.hosts: dict[NodeId, Host] = {}
        for name in names:
            self.add(name, witness=name in witnesses)

    def add(self, name: str, *, witness: bool = False) -> Host:
        host = self.hosts[NodeId(name)] = Host(self, NodeId(name), witness=witness)
        self.start(name)
        return host

    def __getitem__(self, name: str) -> Host:
        return self.hosts[NodeId(name)]

    def core(self, name: str) -> Replication:
        core = self[name].core
        assert core is not None
        return core

    @property
    def now(self) -> float:
        return self.queue.now

    def carry(self, sender: NodeId, to: NodeId, frame: bytes) -> None:
        host = self.hosts.get(to)
        if host is not None and (sender, to) not in self.cuts:
            self.at(self.now + TRAVEL_S, lambda: host.receive(sender, frame))

    def run(self, seconds: float, until: Callable[[], bool] | None = None) -> float:
        """Let time pass; how much did, if ``until`` came true earlier."""
        begin = self.now
        end = self.now + seconds
        while self.queue.step(end):
            if until is not None and until():
                return self.now - begin
        assert until is None, f"not within {seconds} s"
        return seconds

    def start(self, name: str) -> None:
        host = self[name]
        host.start()
        for other in self.hosts.values():
            if other.core is not None and host.core is not None:
                other.core.seen(self.now, host.name, True)
                host.core.seen(self.now, other.name, True)

    def kill(self, name: str) -> None:
        self[name].stop()
        self.at(self.now + NOTICE_S, lambda: self.notice(name))

    def notice(self, name: str) -> None:
        for host in self.hosts.values():
            if host.core is not None and self[name].core is None:
                host.core.seen(self.now, NodeId(name), False)
                host.turn()

    def cut(self, ones: Sequence[str], others: Sequence[str]) -> None:
        """Nothing passes between them. Membership still holds everybody alive: the hard case."""
        self.cuts |= {pair for a in ones for b in others for pair in ((a, b), (b, a))}

    def found_cluster(self, *names: str) -> None:
        founders = tuple(NodeId(name) for name in names)
        for name in names:
            self.core(name).found_cluster(self.now, tuple(f"{name}:7800" for name in names), founders)
            self[name].turn()

    def owners(self) -> dict[int, str]:
        """Who owns what; at most one each."""
        found: dict[int, str] = {}
        for host in self.hosts.values():
            for partition in host.owned if host.core is not None else ():
                assert partition not in found, f"{partition} is owned by {found[partition]} and {host.name}"
                found[partition] = host.name
        return found

    def all_owned(self) -> bool:
        return len(self.owners()) == self.tuning.partitions

    def founded(self, *names: str) -> Cluster:
        self.found_cluster(*names)
        self.run(10, until=self.all_owned)
        return self

    def version(self) -> int:
        cores = [host.core for host in self.hosts.values()]
        return max(core.voter_set.version for core in cores if core is not None and core.voter_set is not None)


def cluster_with_data(*names: str, **tuning: object) -> Cluster:
    cluster = Cluster(*names, **tuning).founded(*names)  # type: ignore[arg-type]
    cluster.run(1)
    write(cluster, b"1")
    cluster.run(2)
    return cluster


def write(cluster: Cluster, value: bytes) -> None:
    for partition, owner in sorted(cluster.owners().items()):
        cluster[owner].append(partition, value)


def settle(cluster: Cluster, version: int) -> None:
    """Until the voter set has that version, and every partition is where it says."""

    def done() -> bool:
        there = cluster.version() == version and cluster.all_owned()
        return there and all(moved(cluster, partition) for partition in range(cluster.tuning.partitions))

    cluster.run(60, until=done)


def moved(cluster: Cluster, partition: int) -> bool:
    owner = cluster[cluster.owners()[partition]]
    assert owner.core is not None
    status = owner.core.status(partition)
    return status is not None and status.members == owner.core.replica_set(partition)


def holders(cluster: Cluster, partition: int) -> set[str]:
    return {host.name for host in cluster.hosts.values() if host.rows(partition)}


def entries_of_all(cluster: Cluster) -> set[tuple[bytes, ...]]:
    return {tuple(cluster[owner].rows(partition)) for partition, owner in cluster.owners().items()}


def join(cluster: Cluster, name: str) -> Host:
    host = cluster.add(name)
    assert host.core is not None
    host.core.ask_in(cluster.now)
    return host
