"""Keeps idle partitions out of the heartbeats (quiescence). There are 256, and most are idle most of the time.

**Why it exists.** A heartbeat tells each follower that the owner is alive and where its log ends, and the answer tells the
owner the same about the follower. Listing every partition every time would keep an idle cluster busy. So once a peer has
confirmed a line, heartbeats leave it out, and carry only the number of such lines and the sum of their checksums. If the peer
has the same count and sum, all those lines count as sent and answered.

====================  ============================  ===================================================
side                  a line is added when          for every such line
====================  ============================  ===================================================
``said`` (owner)      the peer's answer matches it  the peer's last answer counts as a sign of life
``heard`` (follower)  it matches the local state    the owner's last heartbeat counts as a sign of life
====================  ============================  ===================================================

A line is removed as soon as anything about it changes on either side (`mark_active`). The replica is then *active*, and every
beat checks it until it is *idle* again. If the sums differ, both sides forget all lines and the owner lists everything at
once.

**Limits.** This affects liveness, never safety: no promise, vote or acknowledgement is ever left out. Two different sets of
lines have a one in four billion chance of sharing a count and sum. A silent replica then counts as alive until something
changes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from durable.cluster.membership.member import NodeId
from durable.cluster.replication.heartbeat_summaries import Lines

if TYPE_CHECKING:
    from durable.cluster.replication.replica import Replica


class Quiet:
    """Tracks which of a node's partitions are idle and which need attention."""

    def __init__(self) -> None:
        self.said: dict[NodeId, Lines] = {}
        """For each follower, the lines that we leave out of our heartbeats to it."""
        self.heard: dict[NodeId, Lines] = {}
        """For each owner, the lines that it may leave out of its heartbeats to us."""
        self.active: dict[int, Replica] = {}
        """The replicas that are not idle, by partition. A beat checks only these."""

    def last_heard(self, replica: Replica) -> float:
        """When the replica last heard from its owner, counting heartbeats that left its line out."""
        lines = self.heard.get(replica.promised[1])
        if lines is not None and replica.partition in lines.rows:
            return max(replica.heard_at, lines.at)
        return replica.heard_at

    def last_answered(self, partition: int, node: NodeId, at: float) -> float:
        """When a follower last answered: at ``at``, or in a later answer that covered this partition implicitly."""
        lines = self.said.get(node)
        return max(at, lines.at) if lines is not None and partition in lines.rows else at

    def mark_active(self, replica: Replica) -> None:
        """Mark a replica as active. Call this before changing its state."""
        partition = replica.partition
        lines = self.heard.get(replica.promised[1])
        if lines is not None and partition in lines.rows:
            replica.heard_at = max(replica.heard_at, lines.at)
            lines.drop(partition)
        if replica.owner is not None:
            replica.owner.mark_active(was_idle=partition not in self.active)
        self.active[partition] = replica

    def forget_heard(self, node: NodeId, replicas: dict[int, Replica]) -> None:
        """Wake the replicas that follow ``node``, which has gone silent or disagrees about the lines."""
        lines = self.heard.get(node)
        for partition in list(lines.rows) if lines is not None else ():
            self.mark_active(replicas[partition])

    def forget_said(self, node: NodeId, replicas: dict[int, Replica]) -> None:
        """Wake the replicas that ``node`` follows, because it has stopped answering or disagrees about the lines."""
        lines = self.said.get(node)
        for partition in list(lines.rows) if lines is not None else ():
            self.mark_active(replicas[partition])

    def forget(self, node: NodeId, replicas: dict[int, Replica]) -> None:
        """Forget everything about a node."""
        self.forget_heard(node, replicas)
        self.forget_said(node, replicas)
        self.heard.pop(node, None)
        self.said.pop(node, None)

    def is_idle(self, replica: Replica) -> bool:
        """Whether beats may skip the replica, because it will have nothing to do until something changes it."""
        if replica.transfer is not None or replica.move is not None or replica.election.stage:
            return False
        if replica.owner is not None:
            return replica.owner.is_idle()
        if not replica.ready and not replica.is_member(replica.shared.me):
            return True
        lines = self.heard.get(replica.promised[1])
        return lines is not None and replica.partition in lines.rows and replica.shared.is_live(replica.promised[1])
