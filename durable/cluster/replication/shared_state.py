"""The state that a node's replicas share: its identity, its view of its peers, and its pending effects.

**Why it exists.** A replica decides about one partition. Which peers are alive, which disks they have, and which writes are
waiting for an fsync are facts about the node, so they are kept once, here.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, TypeAlias

from durable.cluster.membership.member import NodeId
from durable.cluster.replication.disk_rows import VOTER_SET_PARTITION
from durable.cluster.replication.effects import Committed, Drop, Effect, InstallSnapshot, Lost, Owned, Persist, Send, SendSynced
from durable.cluster.replication.messages import Epoch, Message, VoterSet
from durable.cluster.replication.quiescence import Quiet
from durable.ports import Write

if TYPE_CHECKING:
    from random import Random

    from durable.cluster.replication.replica import Replica
    from durable.cluster.replication.tuning import ReplicationTuning

PROMISED = -1
"""Passed to `SharedState.notify_when_synced` in place of an index when the write is a promise."""
DOUBLINGS_MAX = 4
SyncWaiter: TypeAlias = "tuple[int, Replica, Epoch, int]"
"""(awaited mark, replica, epoch, last index). A plain tuple, because every append makes one."""


def backoff_factor(failures: int) -> int:
    """The factor by which a wait grows after ``failures`` failures.

    >>> [backoff_factor(failures) for failures in (-1, 0, 1, 3, 9)]
    [1, 1, 2, 8, 16]
    """
    return 1 << min(max(failures, 0), DOUBLINGS_MAX)


class SharedState:
    """The state shared by the replicas of one node."""

    def __init__(self, me: NodeId, store_id: bytes, tuning: ReplicationTuning, random: Random) -> None:
        self.me = me
        self.store_id = store_id
        """The id of this node's disk. A wiped disk gets a new one."""
        self.tuning = tuning
        self.random = random
        self.now = 0.0
        """The time that the shell passed to the current call, in seconds."""
        self.live_nodes: dict[NodeId, None] = {me: None}
        """The nodes that membership considers alive, as an ordered set."""
        self.store_id_by_node: dict[NodeId, bytes] = {me: store_id}
        """The store id from each node's latest Hello."""
        self.witnesses: tuple[NodeId, ...] = ()
        """The witnesses in the current voter set."""
        self.distrust_reason = ""
        """R7. Why this node's disk cannot be trusted, or empty if it can. Unrelated to SWIM's suspicion."""
        self.is_electable = True
        """Whether this node stands for election. False if it is leaving or is a witness."""
        self.knows_time = True
        """False while the shell can't tell whether its wall clock is right. The node then votes, but does not campaign."""
        self.doubts_time = False
        """Whether ``knows_time`` is False because clocks disagree. Only that may last, so only then are the other nodes told."""
        self.unelectable_nodes: dict[NodeId, None] = {}
        """The other nodes that have said that they do not stand for election."""
        self.prepare_move: Callable[[int], bool] = lambda partition: True
        """See the argument of `Replication`."""
        self.effects: list[Effect] = []
        """The effects that the shell has not collected yet, in order."""
        self.last_write_mark = 0
        """The mark of the last write issued. Marks number the writes, from 1."""
        self.synced_mark = 0
        """The mark of the last write on stable storage. ``synced_mark <= last_write_mark``."""
        self.dirty_replicas: dict[int, Replica] = {}
        """Replicas with something to send, count or apply at the end of the turn."""
        self.sync_waiters: deque[SyncWaiter] = deque()
        """Pending calls of `Replica.on_durable`, each with the mark that it waits for, oldest first."""
        self.decided_voter_sets: list[VoterSet] = []
        """Voter sets committed in this turn, which take effect at its end."""
        self.quiescence = Quiet()
        """Tracks which replicas are idle and which need attention."""
        self.change_count = 0
        """Counts the events that may call for a hand-over or a move. Scans for those are skipped while it stays the same."""
        self.dropped: Counter[str] = Counter()
        """Counts discarded messages and transfers, by reason."""

    def is_live(self, node: NodeId) -> bool:
        return node in self.live_nodes

    def may_own(self, node: NodeId) -> bool:
        """Whether a node is alive and willing to own a partition."""
        is_electable = self.is_electable and not self.doubts_time if node == self.me else node not in self.unelectable_nodes
        return is_electable and node in self.live_nodes and node not in self.witnesses

    def persist(self, writes: Sequence[Write]) -> int:
        self.last_write_mark += 1
        self.effects.append(Persist(writes, self.last_write_mark))
        return self.last_write_mark

    def install_snapshot(self, partition: int, index: int, prefixes_to_clear: tuple[bytes, ...], writes: Sequence[Write]) -> None:
        self.last_write_mark += 1
        self.effects.append(InstallSnapshot(partition, index, prefixes_to_clear, writes, self.last_write_mark))

    def drop_replica(self, partition: int, prefixes_to_clear: tuple[bytes, ...], writes: Sequence[Write]) -> None:
        self.last_write_mark += 1
        self.effects.append(Drop(partition, prefixes_to_clear, writes, self.last_write_mark))

    def notify_engine(self, effect: Owned | Lost | Committed) -> None:
        """Notify the engine, except about the voter set's partition, which it does not know."""
        if effect.partition != VOTER_SET_PARTITION:
            self.effects.append(effect)

    def send(self, receiver: NodeId, message: Message) -> None:
        self.effects.append(Send(receiver, message))

    def send_synced(self, receiver: NodeId, message: Message) -> None:
        self.effects.append(SendSynced(receiver, message))

    def notify_when_synced(self, replica: Replica, epoch: Epoch, last_index: int) -> None:
        """Tell the replica once everything written so far is on stable storage."""
        self.sync_waiters.append((self.last_write_mark, replica, epoch, last_index))

    def on_synced(self, synced_mark: int) -> None:
        self.synced_mark = max(self.synced_mark, synced_mark)
        waiters = self.sync_waiters
        while waiters:
            awaited_mark, replica, epoch, last_index = waiters[0]
            if awaited_mark > synced_mark:
                break
            waiters.popleft()
            replica.on_durable(epoch, last_index)
