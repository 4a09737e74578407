"""A consistent-hash ring: who owns a key, agreed on by everybody who knows the same names.

**Why it exists.** ``hash(key) % n`` gives every node the same answer too, but when n changes, nearly every
key moves. On a ring only 1/(n+1) of them move when a node joins, all of them to the newcomer; and when a node
leaves, only its own keys move.

**How it works.** Every node has ``virtual_nodes_per_node`` pseudo-random positions on a circle of 2**64 points. A key
hashes to a point, and its owner is the node at the first position at or after it, clockwise. One position per node would
give very uneven arcs; 150 keep ten nodes within 1.25 times the mean (99th percentile). The positions are kept in a sorted
array and their owners in a parallel list. A lookup is therefore one hash and one binary search, and adding or removing a
node only copies the stretches between its positions.

=====================  =============================================================================
point of position i    first 8 bytes, big-endian, of blake2b(digest_size=8) of ``f"{node}#{i}"``
point of a key         the same hash of the key's UTF-8
owner                  first position at or after the point, wrapping around at the end
two nodes, one point   the smaller name comes first (so the order of joining never matters)
=====================  =============================================================================

**Limits.** The spread is random, not balanced: expect a fifth more than the mean on the busiest of ten nodes.
The ring knows only names. `durable.cluster.membership` says who is alive, and `durable.cluster.replication` who may commit.

Source: Karger et al., "Consistent Hashing and Random Trees" (STOC 1997), sections 4 and 5; virtual nodes as
in DeCandia et al., "Dynamo" (SOSP 2007), section 4.2.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Iterator, Mapping, Set
from functools import lru_cache
from hashlib import blake2b

from durable.cluster.membership.member import NodeId
from durable.errors import EmptyRing

HASH_BITS = 64
VIRTUAL_NODES_MAX = 10_000
NAMES_CACHED = 256
"""How many nodes' positions are cached. A node has the same positions every time it rejoins a ring."""


def hash_of(key: str) -> int:
    """Return a key's position on the hash ring: an integer in [0, 2**64). Unlike Python's `hash`, it is the same in every process
    and on every platform.

    Args:
        key: any text, such as a workflow id.

    >>> from durable.cluster import hash_of
    >>> hex(hash_of("workflow-123"))
    '0x853457d5a5d2d1c3'
    """
    return int.from_bytes(blake2b(key.encode(), digest_size=8).digest(), "big")


@lru_cache(maxsize=NAMES_CACHED)
def points_of(node: str, count: int) -> tuple[int, ...]:
    """The ``count`` positions of the node with this name, sorted."""
    return tuple(sorted([hash_of(f"{node}#{i}") for i in range(count)]))


class HashRing:
    """A consistent-hashing ring, which assigns each key to a node. ``len(ring)`` is the number of positions (3 nodes with 150 each:
    450).

    >>> from durable.cluster import HashRing, NodeId
    >>> ring = HashRing()
    >>> for name in ("node-1", "node-2", "node-3"):
    ...     ring.add_node(NodeId(name))
    >>> ring.get_node("workflow-123")
    'node-2'
    >>> ring.get_nodes("workflow-123", count=2)
    ['node-2', 'node-1']

    Args:
        virtual_nodes_per_node: positions per node, 1 to 10,000. More give a more even spread but slower changes.

    Raises:
        ValueError: ``virtual_nodes_per_node`` is out of range.
    """

    def __init__(self, virtual_nodes_per_node: int = 150) -> None:
        if not 1 <= virtual_nodes_per_node <= VIRTUAL_NODES_MAX:
            raise ValueError(f"virtual_nodes_per_node is {virtual_nodes_per_node}; it must be between 1 and {VIRTUAL_NODES_MAX}")
        self.virtual_nodes_per_node = virtual_nodes_per_node
        self._points = array("Q")
        """Every position on the ring, sorted."""
        self._node_at_point: list[NodeId] = []
        """The node at each of those positions."""
        self._nodes: dict[NodeId, None] = {}

    @property
    def nodes(self) -> tuple[NodeId, ...]:
        """The names of the nodes on the ring, sorted."""
        return tuple(sorted(self._nodes))

    def __len__(self) -> int:
        return len(self._node_at_point)

    def __contains__(self, node: object) -> bool:
        return node in self._nodes

    def __iter__(self) -> Iterator[tuple[int, NodeId]]:
        """Iterate over the positions in order, as (point, node)."""
        return iter(zip(self._points, self._node_at_point, strict=True))

    def add_node(self, node: NodeId) -> None:
        """Put a node on the ring. If the ring had n nodes, about 1/(n+1) of the keys move, all of them to the new node.

        Args:
            node: the node's name.

        Raises:
            ValueError: the name is empty, or already on the ring.
        """
        if not node:
            raise ValueError("a node needs a name")
        if node in self._nodes:
            raise ValueError(f"{node!r} is on the ring already: two nodes cannot share a name")
        new_points = array("Q")
        new_owners = []
        start = 0
        for point in points_of(node, self.virtual_nodes_per_node):
            end = self._index_of(point, node)
            new_points += self._points[start:end]
            new_owners += self._node_at_point[start:end]
            new_points.append(point)
            new_owners.append(node)
            start = end
        self._points = new_points + self._points[start:]
        self._node_at_point = new_owners + self._node_at_point[start:]
        self._nodes[node] = None

    def remove_node(self, node: NodeId) -> None:
        """Take a node off the ring. Only that node's keys move, each to the next node clockwise.

        Args:
            node: the node's name.

        Raises:
            ValueError: the node is not on the ring.
        """
        if node not in self._nodes:
            raise ValueError(f"{node!r} is not on the ring; it has {', '.join(self.nodes) or 'no nodes'}")
        new_points = array("Q")
        new_owners = []
        start = 0
        for point in points_of(node, self.virtual_nodes_per_node):
            # If two of this node's positions share a point, the second must be found after the first.
            end = max(start, self._index_of(point, node))
            new_points += self._points[start:end]
            new_owners += self._node_at_point[start:end]
            start = end + 1
        self._points = new_points + self._points[start:]
        self._node_at_point = new_owners + self._node_at_point[start:]
        del self._nodes[node]

    def hold(self, nodes: Mapping[NodeId, object] | Set[NodeId]) -> None:
        """Add and remove nodes until the ring has exactly these.

        >>> ring = HashRing()
        >>> ring.hold({"node-1", "node-2"}); ring.hold({"node-2", "node-3"}); ring.nodes
        ('node-2', 'node-3')
        """
        for node in self.nodes:
            if node not in nodes:
                self.remove_node(node)
        for node in nodes:
            if node not in self:
                self.add_node(node)

    def get_node(self, key: str) -> NodeId:
        """Return the node that owns a key: the first node clockwise from the key's position.

        Args:
            key: any text, such as a workflow id.

        Raises:
            EmptyRing: no node is on the ring.
        """
        owners = self._node_at_point
        if not owners:
            raise EmptyRing(f"nobody owns {key!r}: the ring has no nodes. Add one, or wait for members to be found")
        index = bisect_left(self._points, self.place(key))
        return owners[index if index < len(owners) else 0]

    def get_nodes(self, key: str, count: int = 3) -> list[NodeId]:
        """The first ``count`` distinct nodes clockwise from the key (its preference list): the owner, then its successors.

        Args:
            key: any string.
            count: at least 1. If the ring has fewer nodes, all of them are returned.

        Raises:
            EmptyRing: no node is on the ring.
            ValueError: ``count`` is below 1.
        """
        return self.nodes_from(self.place(key), count, key)

    def nodes_from(self, point: int, count: int, key: str = "a key there") -> list[NodeId]:
        """Like `get_nodes`, but from a point in [0, 2**64). ``key`` is used only in error messages."""
        if count < 1:
            raise ValueError(f"count is {count}; ask for at least one node")
        owners = self._node_at_point
        if not owners:
            raise EmptyRing(f"nobody owns {key!r}: the ring has no nodes. Add one, or wait for members to be found")
        node_count = min(count, len(self._nodes))
        position_count = len(owners)
        index = bisect_left(self._points, point)
        distinct_nodes: list[NodeId] = []
        while len(distinct_nodes) < node_count:
            node = owners[index % position_count]
            if node not in distinct_nodes:
                distinct_nodes.append(node)
            index += 1
        return distinct_nodes

    def place(self, key: str) -> int:
        """Return the position on the ring, in [0, 2**64), from which a key's owner is looked up. Here it is the key's hash; a
        `PartitionRing` rounds that down to the start of the key's partition.

        Args:
            key: any text, such as a workflow id.
        """
        return hash_of(key)

    def _index_of(self, point: int, node: NodeId) -> int:
        """The index at which (point, node) is or would be inserted. Nodes that share a point are ordered by name."""
        index = bisect_left(self._points, point)
        while index < len(self._points) and self._points[index] == point and self._node_at_point[index] < node:
            index += 1
        return index
