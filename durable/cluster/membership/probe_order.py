"""The order in which a member probes the others.

`ProbeOrder` cycles through a shuffled list instead of drawing at random. That guarantees that every member is probed within
2n - 1 periods.
"""

from __future__ import annotations

from random import Random

from durable.cluster.membership.member import NodeId


class ProbeOrder:
    """Cycles through the live members, and shuffles them after each round."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._order: list[NodeId] = []
        self._next = 0

    def insert(self, node_id: NodeId) -> None:
        """Add a member at a random place, so that those who join together are not probed together."""
        index = self._random.randrange(len(self._order) + 1)
        self._order.insert(index, node_id)
        if index < self._next:
            self._next += 1

    def remove(self, node_id: NodeId) -> None:
        """Forget a member. It must be in the order."""
        index = self._order.index(node_id)
        del self._order[index]
        if index < self._next:
            self._next -= 1

    def next(self) -> NodeId | None:
        """Return the next member to probe, or None if there are no others."""
        if not self._order:
            return None
        if self._next >= len(self._order):
            self._random.shuffle(self._order)
            self._next = 0
        self._next += 1
        return self._order[self._next - 1]
