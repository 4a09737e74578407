"""What a commit is, and what may follow from it: R4, R5 and R10."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

from bookstitch.display import Fragment
from drawing import Label, Row, figure
from recorder import NODE_1, NODE_2, NODE_3, Node2Last, Run, keeping, without

from durable.cluster.membership.member import NodeId
from durable.cluster.replication.messages import Ack, Append
from durable.sim.experiments.broken_replicas import AppliesBackwards, CommitsAlone
from durable.sim.experiments.replicas import RANGE, P


def r4() -> Fragment:
    bad = Run(CommitsAlone, without("R4", "the owner's disk is enough"))
    good = Run(banner=keeping("R4", "it takes two disks of three"))
    for run in bad, good:
        run.show("Node-1 is the owner, and Ada's payment is committed.")
        run.lose(NODE_1, NODE_2, NODE_3)
        run.pay(NODE_1, "Ben")
        run.show("Ben pays, and node-1 sends the entry while its own disk is still writing, but both messages are lost.", Append)

    bad.until(lambda: bad.paid("Ben"))
    bad.show("Node-1's disk has the entry, so node-1 commits it, and tells Ben.")
    bad.kill(NODE_1)
    bad.show("Node-1 dies, with the only copy.")
    bad.until(lambda: bad.lost() == ["Ben"])
    bad.show("Node-2 takes over, and has never heard of Ben: his payment is lost.")

    good.rewind(bad, "Back to step {step}, but this time a commit takes a majority.")
    good.wait(0.1)
    assert good.log(NODE_1) == ["Ada", "Ben"]
    assert not good.paid("Ben")
    good.show("Node-1's disk has the entry, but that is only one of three, so Ben waits.")
    good.kill(NODE_1)
    good.until(lambda: good.owns(NODE_2))
    good.show("Node-1 dies and node-2 takes over, but nobody has told Ben anything false.")
    good.pay(NODE_2, "Ben")
    good.until(lambda: "Ben" in good.row(NODE_3).entries)
    good.show("Ben tries again, and this time the entry reaches a second node.", Append)
    good.until(lambda: good.paid("Ben"))
    good.show("Two disks have it, so it is committed, and only now is Ben told.", Ack)
    return figure("R4. Isn't the owner's own disk enough?", bad.frames + good.frames, opens_at=4)


class Shop(Run):
    """Each entry is an order. The shop stands in for the engine: it calls the bank when the core reports the commit."""

    def charges(self) -> Counter[str]:
        return self.done

    def outside(self) -> tuple[str, tuple[Label, ...]]:
        times = ("not charged", "charged once", "charged twice")
        counts = ((name, self.charges()[name]) for name in self.customers)
        return "the bank", tuple(Label(f"{name}: {times[count]}", "bad" if count > 1 else "plain") for name, count in counts)


class HastyShop(Shop):
    """Breaks R5: it calls the bank as soon as it has appended the order."""

    def __init__(self, banner: Label) -> None:
        self._charges: Counter[str] = Counter()
        super().__init__(banner=banner)

    def pay(self, node: NodeId, *customers: str) -> None:
        super().pay(node, *customers)
        self._charges.update(customers)

    def charges(self) -> Counter[str]:
        return self._charges


def r5() -> Fragment:
    bad = HastyShop(without("R5", "the bank is called before the commit"))
    good = Shop(banner=keeping("R5", "the bank is called after the commit"))
    for run in bad, good:
        run.show("Here each entry is an order, for which the owner must call the bank.")
        run.lose(NODE_1, NODE_2, NODE_3)
    calls = Label("calls the bank at once", "bad")

    bad.pay(NODE_1, "Ben")
    bad.wait(0.1)
    bad.show(
        "Ben orders, and node-1 charges him at once, although the entry reaches no other node.", Append, labels={NODE_1: calls}
    )
    bad.kill(NODE_1)
    bad.until(lambda: bad.owns(NODE_2))
    assert bad.log(NODE_2) == ["Ada"]
    bad.show("Node-1 dies and node-2 takes over: Ben's money is gone, and no live node knows of his order.")
    bad.pay(NODE_2, "Ben")
    bad.until(lambda: bad.paid("Ben"))
    assert bad.charges()["Ben"] == 2
    bad.show(
        "Ben tries again. Node-1 had charged him already, but node-2 sees a new order, so he is charged twice.",
        labels={NODE_2: calls},
    )

    good.rewind(bad, "Back to step {step}, but this time the call to the bank waits for the commit.")
    good.pay(NODE_1, "Ben")
    good.wait(0.1)
    good.show(
        "Ben's entry reaches no other node, so node-1 doesn't charge him.", Append, labels={NODE_1: Label("waits for the commit")}
    )
    good.kill(NODE_1)
    good.until(lambda: good.owns(NODE_2))
    assert not good.charges()["Ben"]
    good.show("Node-1 dies and node-2 takes over: the order has vanished, but it has left no trace at the bank.")
    good.pay(NODE_2, "Ben")
    good.until(lambda: good.paid("Ben"))
    assert good.charges()["Ben"] == 1
    good.show(
        "Ben tries again, and node-2 first commits his order, then charges him once.",
        labels={NODE_2: Label("calls the bank", "good")},
    )
    return figure("R5. Why wait for the commit?", bad.frames + good.frames, opens_at=3)


class Account(Node2Last):
    """Every entry overwrites one row, which says whether Ben has paid. The pictures show that row in each node's store."""

    heads = ("Ben's row", "log")
    first_payments = ()
    ROW = RANGE + b"Ben"

    def write(self, value: str) -> None:
        """Have node-1 commit and apply a new value."""
        self.replicas.tell(NODE_1, lambda core: core.append(self.now, P, [(self.ROW, value.encode())]))
        self.until(lambda: self.row(NODE_1).fact == value)

    def row(self, node: NodeId) -> Row:
        if self.replicas.shells[node].core is None:
            return super().row(node)
        value = self.replicas.shells[node].disk.rows.get(self.ROW, b"none")
        return replace(super().row(node), fact=value.decode(), fact_colour=0)

    def outside(self) -> None:
        return None


def r10() -> Fragment:
    bad = Account(AppliesBackwards, without("R10", "entries are applied in any order"))
    good = Account(banner=keeping("R10", "entries are applied in order"))
    for run in bad, good:
        run.cut_off(NODE_2)
        run.write("due")
        run.show("Ben orders: node-1 commits an entry and applies it, so Ben's row in its store says “due”.")
        run.write("paid")
        run.wait(1.0)
        assert run.row(NODE_3).fact == "paid"
        run.show("Ben pays, and a second entry overwrites the row, but node-2 is cut off and has missed both.")

    bad.heal()
    bad.until(lambda: bad.log(NODE_2) == ["due", "paid"])
    assert bad.row(NODE_2).fact == "due"
    backwards = {NODE_2: Label("writes “paid”, then “due”", "bad")}
    bad.show("Node-2 catches up, and applies the newer entry first: the logs agree, but the rows don't.", labels=backwards)
    bad.kill(NODE_1)
    bad.until(lambda: bad.owns(NODE_2))
    assert bad.row(NODE_2).fact == "due"
    bad.show(
        "Node-2 takes over, and its store still says “due”: Ben's payment is lost.", labels={NODE_2: Label("Ben still owes", "bad")}
    )

    good.rewind(bad, "Back to step {step}, but this time every replica applies the entries in the order of the log.")
    good.heal()
    good.until(lambda: good.log(NODE_2) == ["due", "paid"])
    assert good.row(NODE_2).fact == "paid"
    good.show(
        "Node-2 catches up, and ends with the same row as the others.", labels={NODE_2: Label("writes “due”, then “paid”", "good")}
    )
    good.kill(NODE_1)
    good.until(lambda: good.owns(NODE_2))
    good.show("Node-2 takes over, and knows just what node-1 knew.", labels={NODE_2: Label("Ben has paid", "good")})
    return figure("R10. Same log, same rows?", bad.frames + good.frames, opens_at=2)
