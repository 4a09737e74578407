"""Three cases: the five nodes with one line of the library broken, so that a customer can be made to pay twice.

========  =====================================================
case      what is broken
========  =====================================================
NoFsync   a disk is believed before it has written (R1, R4)
OneDisk   an entry counts as committed when one disk has it (R4)
OwnLog    a new owner keeps its own log (R2)
========  =====================================================

A reader is slower than a recorded trail, so the goods take longer here, and the right candidate wins every election.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import takewhile
from typing import Any

from bookstitch.markup import Markup
from bookstitch.stage import Goal
from cluster import Cluster
from five_nodes import FiveNodes
from orders import charge, process, ship

import durable
from durable.cluster.replication import Replication
from durable.cluster.replication.election import Election
from durable.cluster.replication.replica import Replica
from durable.cluster.stale_disk import Stamps
from durable.errors import StoreError
from durable.sim.experiments.broken_replicas import CommitsAlone, KeepsOwnLog

SLOW_GOODS_S = 30.0  # the customer stops asking when her order is done, and then nobody can make her pay twice


@durable.workflow("live-slow-order")
async def slow_order(ctx: durable.Context, order: str) -> None:
    await ctx.call(charge, order)
    await ctx.sleep(SLOW_GOODS_S)
    await ctx.call(ship, order)


class SlowCluster(Cluster):
    workflow = slow_order


class Case(FiveNodes):
    """Nodes that are made, and run, with another class of replicas. The other figures of a page have the right one."""

    replica: type[Replica] = Replica
    again = " again"

    def __init__(self, seed: int) -> None:
        with self._broken():
            super().__init__(seed)
        self.drawing.history.shown_max_s = 2 * SLOW_GOODS_S  # so that both charges stay in the picture

    def advance(self, to_ms: int) -> None:
        with self._broken():
            super().advance(to_ms)

    def do(self, what: str) -> None:
        with self._broken():
            super().do(what)

    @contextmanager
    def _broken(self) -> Iterator[None]:
        before, Replication.replica_class = Replication.replica_class, self.replica
        try:
            yield
        finally:
            Replication.replica_class = before

    def victims(self) -> list[str]:
        """The orders that were paid more than once."""
        return [order for order in self.cluster.orders if self.cluster.bank.paid(order) > 1]

    def goals(self) -> list[Goal]:
        return [
            Goal("money", "Make a customer pay twice for one order.", bool(self.victims()), "Which rule would have prevented it?")
        ]

    def told_situation(self) -> str:
        if self.order in self.victims():
            return f"The customer of {self.order} has paid twice. The order was accepted, forgotten, and accepted again."
        if self.cluster.orders[self.order]:
            return f"{self.order} is done, and its customer will not ask again. Press Reset for another try."
        owners = [name for _, name in self.cluster.owners(self.order)]
        charged = "has charged once" if self.cluster.bank.paid(self.order) else "has not charged yet"
        return f"Owner of {self.order}: {' and '.join(owners) or 'nobody'}. The bank {charged}."

    def picture(self) -> Markup:
        """Without the ring, the caption and the buttons fit on one screen."""
        return self.drawing.without_ring(self.order, self.chosen)


class HastySyncer:
    """Says at once that everything is on the disk."""

    busy = False
    syncs = 0
    last_s = 0.0

    def start(self, done: Callable[[StoreError | None], object]) -> None:
        asyncio.get_running_loop().call_soon(done, None)

    def close(self) -> None:
        """There is nothing to end."""


class ClusterWithoutFsync(SlowCluster):
    def syncer(self) -> HastySyncer:
        return HastySyncer()


class NoFsync(Case):
    world = ClusterWithoutFsync

    @contextmanager
    def _broken(self) -> Iterator[None]:
        """Also switch off the check by which the two other nodes would notice the forgetful disks, and stop them."""
        real_check = Stamps.has_lost_writes_of
        Stamps.has_lost_writes_of = lambda *_: False  # type: ignore[method-assign]
        try:
            yield
        finally:
            Stamps.has_lost_writes_of = real_check  # type: ignore[method-assign]


class OneDisk(Case):
    world = SlowCluster
    replica = CommitsAlone


class OrderlyElection(Election):
    """A node waits while one that is before it in the ring is well. Otherwise the reader's timing would pick the winner."""

    def start_pre_vote(self) -> None:
        nodes_ahead = takewhile(lambda node: node != self.replica.shared.me, self.replica.ring_order)
        if all(process().world.state(node) for node in nodes_ahead):
            super().start_pre_vote()


class KeepsOwnLogInTurn(KeepsOwnLog):
    __slots__ = ()

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.election = OrderlyElection(self)


class OwnLog(Case):
    world = SlowCluster
    replica = KeepsOwnLogInTurn
