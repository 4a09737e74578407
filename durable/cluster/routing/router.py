"""`Router`: the best local guess at which node to ask about a workflow.

**Why it exists.** The routing ring says who *should* own a key; a majority of replicas says who *does*. The two differ while a
node is down, and for a while after it comes back. Only the owner knows for certain, so everyone else guesses, asks, and is
redirected.

**How it works.** The router uses the last owner that it learned of while that node is on the ring, and otherwise falls back
on the ring:

============================  =============================================================
known owner                   route
============================  =============================================================
none                          the ring's first node
a node on the ring            that node
a node that has died or left  the ring's first node, since one of the next nodes takes over
============================  =============================================================

Two claims about a partition are ordered by epoch, ``(counter, owner)``, and the higher one wins, in whatever order they are
heard.

**Limits.** A route is a hint, never a permission. A wrong one costs one extra request.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TypeAlias

from durable.cluster.membership.member import NodeId
from durable.cluster.routing.partitions import PartitionRing, first_hash, partition_of


@dataclass(frozen=True, slots=True)
class Local:
    """The router's answer when this node itself owns the partition."""

    epoch: int = 0
    """The partition's epoch, a counter that grows with each new owner. It is 0 if the owner is only a guess from the hash ring."""


@dataclass(frozen=True, slots=True)
class Remote:
    """The router's answer when another node owns the partition."""

    owner: NodeId
    """The name of the node that is believed to own the partition."""
    epoch: int = 0
    """The partition's epoch, a counter that grows with each new owner. It is 0 if the owner is only a guess from the hash ring."""


Route: TypeAlias = Local | Remote


class Router:
    """One node's knowledge of who owns each partition.

    >>> from durable.cluster import NodeId, PartitionRing, Router
    >>> ring = PartitionRing()
    >>> ring.add_node(NodeId("node-1")); ring.add_node(NodeId("node-2"))
    >>> router = Router(ring, me=NodeId("node-1"))
    >>> router.route("workflow-123")
    Remote(owner='node-2', epoch=0)
    >>> router.learn(133, NodeId("node-1"), epoch=4), router.learn(133, NodeId("node-2"), epoch=3)
    (True, False)
    >>> router.route("workflow-123")
    Local(epoch=4)

    Args:
        ring: the routing ring, of the live members. It is consulted on every lookup, so it may change.
        me: this node; None for a client, which owns nothing.
    """

    def __init__(self, ring: PartitionRing, me: NodeId | None = None) -> None:
        self.ring = ring
        self.me = me
        self._claim_by_partition: dict[int, tuple[int, NodeId]] = {}
        """The highest (epoch counter, owner) reported for each partition."""

    def partition_of(self, workflow_id: str) -> int:
        """Return the number of the partition to which an execution belongs, counted from 0.

        Args:
            workflow_id: the execution's id.
        """
        return partition_of(workflow_id, self.ring.partitions)

    def route(self, workflow_id: str) -> Route:
        """Return where to send a request about an execution: `Local` for this node, or `Remote` with the likely owner. Raises
        `EmptyRing` if no node is on the hash ring.

        Args:
            workflow_id: the execution's id.
        """
        return self.route_partition(self.partition_of(workflow_id))

    def route_partition(self, partition: int) -> Route:
        """Return where to send a request about a partition: `Local` for this node, or `Remote` with the likely owner. Raises
        `EmptyRing` if no node is on the hash ring.

        Args:
            partition: the partition's number.
        """
        epoch, owner = self._claim_by_partition.get(partition, (0, None))
        if owner is None or owner not in self.ring:
            epoch = 0
            owner = self.candidates(partition, 1)[0]
        return Local(epoch) if owner == self.me else Remote(owner, epoch)

    def candidates(self, partition: int, count: int) -> list[NodeId]:
        """Up to ``count`` nodes that may own a partition, in ring order and so the likeliest first. Raises `EmptyRing`.

        Args:
            partition: the partition's number.
            count: the most nodes to return.
        """
        return self.ring.nodes_from(first_hash(partition, self.ring.partitions), count, f"partition {partition}")

    def learn(self, partition: int, owner: NodeId, epoch: int) -> bool:
        """Tell the router that a node is said to own a partition. Returns True if this has changed what the router knows.

        Args:
            partition: the partition's number.
            owner: the node that is said to own it.
            epoch: the partition's epoch under that owner: a counter that grows with each new owner.
        """
        claim = (epoch, owner)
        highest_claim = self._claim_by_partition.get(partition)
        if highest_claim is not None and claim <= highest_claim:
            return False
        self._claim_by_partition[partition] = claim
        return True
