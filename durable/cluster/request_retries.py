"""`Tries`: decides which node to ask next about a partition, when to ask, and which error to raise in the end.

**How it works.** Each round tries the routed node first, then the rest of the routing ring. The pause between rounds grows
from `PAUSE_S` to `PAUSE_S_MAX`. If a `NotOwner` names the owner, that node is asked next. A node that has recently failed
to answer (`Doubts`) is asked last, even if it is the known owner, because the others may know of a newer one.
`durable.cluster.remote_desk` has the table of outcomes. This module is pure, except that it reads the event loop's clock.
"""

from __future__ import annotations

import asyncio

from durable.cluster.membership.member import NodeId
from durable.cluster.routing.router import Local, Router
from durable.errors import (
    DurableError,
    EmptyRing,
    NoQuorum,
    NotOwner,
    OutcomeUnknown,
    Overloaded,
    TooManyClients,
    Unanswered,
    Unreachable,
)

PAUSE_S = 0.02
PAUSE_S_MAX = 1.0
CANDIDATES_MAX = 16
PATIENCE_SHARE = 3
"""The next node is tried after the whole timeout divided by this."""
PATIENCE_S_MAX = 3.0
"""The next node is tried after this many seconds at the latest."""


DOUBT_S = 10.0
"""How long a silent node is asked last: about the time that it takes to declare it dead and move its partitions."""
DOUBTS_MAX = 1_024


class Doubts:
    """The nodes that have recently failed to answer."""

    def __init__(self) -> None:
        self._doubted_until_by_node: dict[NodeId, float] = {}

    def note_silence(self, node: NodeId) -> None:
        """Note that a node did not answer."""
        self._doubted_until_by_node.pop(node, None)  # so that the dict stays in order, oldest doubt first
        self._doubted_until_by_node[node] = asyncio.get_running_loop().time() + DOUBT_S
        if len(self._doubted_until_by_node) > DOUBTS_MAX:
            oldest_node = next(iter(self._doubted_until_by_node))
            del self._doubted_until_by_node[oldest_node]

    def note_answer(self, node: NodeId) -> None:
        """Note that a node answered, even if with an error."""
        self._doubted_until_by_node.pop(node, None)

    def is_doubted(self, node: NodeId) -> bool:
        """Whether this node should be asked last."""
        return self._doubted_until_by_node.get(node, 0.0) > asyncio.get_running_loop().time()


class Tries:
    """The tries for one request, up to ``deadline`` on the event loop's clock.

    ``request_id`` identifies a write. It is None for a read, and for a request that is numbered in another way.
    """

    def __init__(
        self, router: Router, partition: int, deadline: float, request_id: str | None = None, doubts: Doubts | None = None
    ) -> None:
        self.partition = partition
        self._doubts = doubts or Doubts()
        self._request_id = request_id
        self.pause_s = 0.0
        self._router = router
        self._deadline = deadline
        self._asked_nodes: dict[NodeId, None] = {}
        """The nodes that have been asked in this round."""
        self._next_pause_s = PAUSE_S
        self._uncertain_error: DurableError | None = None
        """The error of the last try that may have taken effect."""
        self._no_quorum_error: NoQuorum | None = None
        self._too_many_clients_error: TooManyClients | None = None
        self._unreachable_error: Unreachable | None = None
        """The error of the last try that reached no node. It names the address."""
        self._last_error: DurableError | None = None

    @property
    def is_out_of_time(self) -> bool:
        """Whether it is time to give up."""
        return asyncio.get_running_loop().time() + self.pause_s >= self._deadline

    def patience_s(self, timeout_s: float) -> float:
        """How long the next node may take."""
        remaining_s = self._deadline - asyncio.get_running_loop().time()
        return max(0.001, min(remaining_s, timeout_s / PATIENCE_SHARE, PATIENCE_S_MAX))

    def next_node(self) -> NodeId | None:
        """Return the node to ask next, or None if no node is left in this round."""
        self.pause_s = 0.0
        try:
            route = self._router.route_partition(self.partition)
            likely_owner = self._router.me if isinstance(route, Local) else route.owner
            candidates = self._router.candidates(self.partition, CANDIDATES_MAX)
        except EmptyRing as error:
            self._last_error = error
            likely_owner = None
            candidates = []
        nodes = [node for node in (likely_owner, *candidates) if node is not None]
        for node in sorted(nodes, key=self._doubts.is_doubted):
            if node not in self._asked_nodes:
                self._asked_nodes[node] = None
                return node
        self._pause_before_next_round()
        return None

    def note_error(self, error: Exception) -> None:
        """Note the error from a try. Raises it if it is the final answer."""
        match error:
            case NotOwner():
                if error.owner is not None:
                    self._router.learn(self.partition, NodeId(error.owner), error.epoch)
            case NoQuorum():
                self._no_quorum_error = error
            case Overloaded() if self._request_id is None or self._uncertain_error is not None:
                self._pause_before_next_round()
            case Unanswered() | OutcomeUnknown():
                self._uncertain_error = error
            case TooManyClients():
                self._too_many_clients_error = error
            case Unreachable():
                self._unreachable_error = error
            case _:
                raise error
        self._last_error = error

    def note_overload(self, error: Overloaded) -> None:
        """Retry after a pause. The overloaded node did nothing, but an earlier try may have taken effect."""
        self._last_error = error
        self._pause_before_next_round()

    def restart_round(self) -> None:
        """Put the node back into the round, because it was not asked about this partition after all."""
        self._asked_nodes.clear()

    def final_error(self, replicas: int) -> DurableError:
        """The error for the caller."""
        request_id = self._request_id
        last_try_text = f"; the last try: {self._last_error}" if self._last_error is not None else ""
        if self._uncertain_error is not None and request_id is not None:
            text = f"nobody can tell whether the request was recorded. Ask again with the same id, {request_id!r}{last_try_text}"
            return OutcomeUnknown(text, request_id)
        if isinstance(self._last_error, Overloaded):
            return self._last_error
        if self._uncertain_error is not None:
            return Unanswered(f"the owner of partition {self.partition} has not answered{last_try_text}")
        if self._too_many_clients_error is not None and self._no_quorum_error is None:
            return self._too_many_clients_error
        return self._final_no_quorum(replicas)

    def _final_no_quorum(self, replicas: int) -> NoQuorum:
        """Return the `NoQuorum` that a node sent, or make one if none did."""
        error = self._no_quorum_error or NoQuorum(self.partition, 0, replicas // 2 + 1)
        if self._request_id is None:
            error = NoQuorum(error.partition, error.have, error.need, error.retry_after_s, asked=True)
        if self._no_quorum_error is None:
            error.__cause__ = self._unreachable_error or self._last_error
        return error

    def _pause_before_next_round(self) -> None:
        self.pause_s = self._next_pause_s
        self._next_pause_s = min(self._next_pause_s * 2, PAUSE_S_MAX)
        self._asked_nodes.clear()
