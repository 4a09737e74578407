"""A read at an owner that has been replaced, without and with a confirmation by a majority."""

from __future__ import annotations

from dataclasses import replace

from bookstitch.display import Fragment
from drawing import Label, Row, figure
from recorder import NODE_1, NODE_2, Run

from durable.cluster.membership.member import NodeId
from durable.cluster.replication.effects import ReadConfirmed
from durable.cluster.replication.messages import Ack, Confirm, Confirmed
from durable.sim.experiments.replicas import RANGE, P, Told


class Order(Run):
    """Every entry overwrites one row, the status of an order. A stand-in for the desk reads that row from a node's store."""

    first_payments = ()
    ROW = RANGE + b"order-7"

    def __init__(self, banner: Label) -> None:
        super().__init__(banner=banner)
        self.answers: list[Label] = []
        """What the customer has been told, in order."""
        self.write(NODE_1, "waiting")
        self.wait(1.5)

    def write(self, owner: NodeId, status: str) -> None:
        """Have an owner commit and apply a new status."""
        self.replicas.tell(owner, lambda core: core.append(self.now, P, [(self.ROW, status.encode())]))
        self.until(lambda: self.status(owner) == status)

    def status(self, node: NodeId) -> str:
        return self.replicas.shells[node].disk.rows.get(self.ROW, b"").decode()

    def replace_owner(self) -> None:
        self.cut_off(NODE_1)
        self.until(lambda: self.owns(NODE_2))

    def cancel(self) -> None:
        self.write(NODE_2, "cancelled")
        self.answers.append(Label("“cancelled”"))

    def ask_followers(self, owner: NodeId) -> None:
        self.skip()
        self.replicas.tell(owner, lambda core: core.confirm(self.now, P))

    def is_confirmed(self, owner: NodeId) -> bool:
        effects = [event.effect for event in self.replicas.seen if isinstance(event, Told) and event.node == owner]
        return any(isinstance(effect, ReadConfirmed) for effect in effects)

    def row(self, node: NodeId) -> Row:
        """Leave out the log's epoch, for which the wide entries leave no room on a phone."""
        return replace(super().row(node), epoch=0)

    def outside(self) -> tuple[str, tuple[Label, ...]]:
        return "she is told", tuple(self.answers) or (Label("nothing yet"),)


def stale_read() -> Fragment:
    run = Order(Label("An owner answers from its own disk", "bad"))
    run.show("Node-1 owns the order, and all three replicas say that it is waiting.")
    run.replace_owner()
    run.show("Node-1 is cut off from the other nodes, though not from the customer. The others elect node-2.")
    run.cancel()
    run.show("The customer cancels her order at node-2, and a majority commits that.", Ack)
    assert run.owns(NODE_1)
    assert run.status(NODE_1) == "waiting"
    run.answers.append(Label("then “waiting”", "bad"))
    run.show(
        "The customer reloads. This request goes to node-1, which still takes itself for the owner, and gives her the old status.",
        labels={NODE_1: Label("Your order is waiting.", "bad")},
    )
    return figure("Can a cancelled order come back?", run.frames, opens_at=-1)


def confirmed_read() -> Fragment:
    run = Order(Label("An owner first asks a majority", "good"))
    run.replace_owner()
    run.cancel()
    run.show("Again the order has been cancelled at node-2, and the customer asks node-1 for its status.")
    run.ask_followers(NODE_1)
    run.wait(0.5)
    assert not run.is_confirmed(NODE_1)
    run.show("Node-1 first asks its followers, hears nothing, and so doesn't answer.", Confirm)
    run.ask_followers(NODE_2)
    run.show("Her client tries the next node. Node-2, too, must ask its followers before it answers.", Confirm)
    run.until(lambda: run.is_confirmed(NODE_2))
    run.show("Node-3 knows of no newer owner, and two of three are a majority.", Confirmed)
    assert run.status(NODE_2) == "cancelled"
    run.answers.append(Label("then “cancelled” again", "good"))
    run.show("Only now does node-2 answer, with the true status.", labels={NODE_2: Label("Your order is cancelled.", "good")})
    return figure("How does an owner know that it still is one?", run.frames, opens_at=1)
