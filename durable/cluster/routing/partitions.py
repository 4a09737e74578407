"""Partitions: 256 equal slices of the hash space, fixed for a cluster's life, each with one journal and one
owner.

**Why it exists.** Epochs, logs and replica sets are kept per partition (shard). One set per key would be too many, and one
per node would change with every join. So a key first snaps to its slice, and the ring places the slice.

==========  ==============================================================
partition   the top bits of the key's 64-bit hash: ``hash * partitions >> 64``
placed at   the first hash value of the slice, on an ordinary `HashRing`
==========  ==============================================================

`PartitionRing` is a `HashRing` that does the snapping itself, so that ``ring.get_node(workflow_id)`` is the
answer that users see.

**Limits.** The number of partitions cannot change later, because every journal key would move. With ten nodes, each owns
only about 26 slices, so the spread is less even. The busiest node has 1.29 times the mean (the median over random names;
1.52 at the 99th percentile), compared with 1.12 (1.25) if keys were placed individually.
"""

from __future__ import annotations

from durable.cluster.routing.ring import HASH_BITS, HashRing, hash_of

PARTITIONS = 256
PARTITIONS_MAX = 65_536


def partition_of(workflow_id: str, partitions: int = PARTITIONS) -> int:
    """The partition of a workflow id, in [0, partitions).

    >>> partition_of("workflow-123")     # 0x85 of 0x853457d5a5d2d1c3
    133
    """
    return hash_of(workflow_id) * partitions >> HASH_BITS


def first_hash(partition: int, partitions: int = PARTITIONS) -> int:
    """The lowest hash value of a partition's slice: the point that the ring places.

    >>> hex(first_hash(133))
    '0x8500000000000000'

    Raises:
        ValueError: there is no such partition.
    """
    if not 0 <= partition < partitions:
        raise ValueError(f"partition {partition} does not exist: there are {partitions}, counted from 0")
    return -((-partition << HASH_BITS) // partitions)  # negating twice makes the division round up


class PartitionRing(HashRing):
    """A `HashRing` that divides the keys into a fixed number of partitions, and assigns all keys of a partition to the same nodes.

    >>> from durable.cluster import NodeId, PartitionRing
    >>> ring = PartitionRing()
    >>> for name in ("node-1", "node-2", "node-3"):
    ...     ring.add_node(NodeId(name))
    >>> ring.get_node("workflow-123"), ring.get_node("order-94")  # both ids fall into partition 133
    ('node-2', 'node-2')

    Args:
        virtual_nodes_per_node: how many positions each node has on the ring.
        partitions: the number of partitions, 1 to 65,536.

    Raises:
        ValueError: a number is out of range.
    """

    def __init__(self, virtual_nodes_per_node: int = 150, partitions: int = PARTITIONS) -> None:
        super().__init__(virtual_nodes_per_node)
        if not 1 <= partitions <= PARTITIONS_MAX:
            raise ValueError(f"partitions is {partitions}; it must be between 1 and {PARTITIONS_MAX}")
        self.partitions = partitions

    def place(self, key: str) -> int:
        """Return the position on the ring from which a key's owner is looked up: the start of the key's partition, in [0, 2**64).

        Args:
            key: any text, such as a workflow id.
        """
        return first_hash(partition_of(key, self.partitions), self.partitions)
