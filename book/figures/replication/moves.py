"""A change of the nodes that vote: R8 and R9."""

from __future__ import annotations

from dataclasses import replace

from bookstitch.display import Fragment
from drawing import Label, Row, figure
from recorder import NODE_1, NODE_2, NODE_3, NODE_7, TURNED_AWAY, Run, keeping, name_of, numbers, role, without

from durable.cluster.membership.member import NodeId
from durable.cluster.replication.disk_rows import VOTER_SET_PARTITION
from durable.cluster.replication.messages import Ack, Append
from durable.sim.experiments.broken_replicas import ChoosesVotersAlone, MovesEarly
from durable.sim.experiments.replicas import P

VOTER_SETS = ("1, 2, 3", "1, 2, 3, 7", "2, 3")
"""The voter sets of the story of R9, in the order of their colours. The first is that of the founders."""


def join(run: Run) -> None:
    run.start(NODE_7)
    run.replicas.tell(NODE_7, lambda core: core.ask_in(run.now))


class Moving(Run):
    """Shows the replica set in which each node counts its majorities."""

    heads = ("replica set", "log, as this node sees it")
    nodes = (NODE_7, NODE_1, NODE_2, NODE_3)

    def row(self, node: NodeId) -> Row:
        row = super().row(node)
        replica = self.core(node).replicas.get(P)
        if replica is None:
            return replace(row, role="newcomer")
        members = replica.next_members or replica.members
        does = row.role if node in members else "learner" if node == NODE_7 else "retired"
        colour = replica.known_generation
        return replace(row, role=does, fact=numbers(members), fact_colour=colour, colour=colour, epoch=0)


def r8() -> Fragment:
    bad = Moving(MovesEarly, without("R8", "the owner moves on without a commit"))
    good = Moving(banner=keeping("R8", "the closing entry is committed first"))
    for run in bad, good:
        join(run)
        run.show("The partition lives on nodes 1, 2 and 3, and node-7 is to take the place of node-3.")
        run.until(lambda run=run: run.core(NODE_1).replica_set(P) == (NODE_7, NODE_1, NODE_2))
        assert run.log(NODE_7) == ["Ada"]
        run.show("Node-7 first gets a copy of the log, as a learner, which has no vote.")
        run.cut_off(NODE_1, NODE_7)
        run.show("Just before the move, the network splits: nodes 1 and 7 can reach only each other.")

    bad.until(lambda: bad.row(NODE_1).fact == "1, 2, 7" and "close" in bad.log(NODE_1))
    bad.show("Node-1 appends a closing entry, which says “this log ends here”, and switches to the new set without waiting.")
    bad.until(lambda: bad.owns(NODE_7))
    bad.pay(NODE_7, "Ben")
    bad.until(lambda: bad.paid("Ben"))
    bad.show("The new set needs an owner. Nodes 1 and 7 are a majority of it, so they elect node-7, and commit Ben's payment.", Ack)
    bad.until(lambda: bad.owns(NODE_2))
    bad.show("Nodes 2 and 3 are a majority of the old set, so they elect an owner too.")
    bad.pay(NODE_2, "Cy")
    bad.until(lambda: bad.lost() == ["Cy"])
    bad.show("Nodes 2 and 3 never heard that node-1 closed their log, and commit Cy's payment to it: it is lost.", Ack)

    good.rewind(bad, "Back to step {step}, but this time the old replica set must commit the closing entry.")
    good.until(lambda: "close" in good.log(NODE_7))
    good.show("Node-1 appends the closing entry, but only one of the old three has it, so nothing moves.", Append)
    good.pay(NODE_1, "Ben")
    assert good.customers["Ben"] == TURNED_AWAY
    good.show("Nothing may follow a closing entry, so node-1 turns Ben away.")
    good.until(lambda: good.owns(NODE_2))
    good.pay(NODE_2, "Cy")
    good.until(lambda: good.paid("Cy"))
    good.show("Nodes 2 and 3 are the only majority, and they commit Cy's payment.", Ack)
    good.heal()
    good.until(lambda: good.log(NODE_2) == good.log(NODE_3) == ["Ada", "Cy", "close"])
    good.show("The network heals, everybody adopts node-2's log, and node-2 closes it, this time with a majority.", Append)
    good.until(lambda: good.owns(NODE_7) and not good.log(NODE_3))
    assert not good.lost()
    good.show("Only now does the new replica set begin, from a log that holds every payment, and node-3 can retire.")
    return figure("R8. How does a partition move to other nodes?", bad.frames + good.frames, opens_at=6)


class Voting(Run):
    """Shows the voter set's own log, in which each box is one version, and where each node thinks that an order lives."""

    heads = ("order is on", "log of who votes")
    nodes = (NODE_1, NODE_7, NODE_2, NODE_3)
    partition = VOTER_SET_PARTITION

    def row(self, node: NodeId) -> Row:
        core = self.core(node)
        log = core.replicas[VOTER_SET_PARTITION]
        voter_set = core.voter_set
        assert voter_set is not None
        assert voter_set.version <= 2
        decided = (VOTER_SETS[0], numbers(voter_set.voters))[: voter_set.version]
        proposed = tuple(map(name_of, log.log.entries))
        does = "owner" if role(log) == "owner" else "voter" if core.voter else "no vote"
        colour = VOTER_SETS.index(decided[-1]) + 1
        fact = numbers(core.replica_set(P))
        return Row(node, does, decided + proposed, len(decided), colour=colour, fact=fact, fact_colour=colour)

    def has_caught_up(self, node: NodeId) -> bool:
        """Whether the node, as a learner, holds Ada's order."""
        replica = self.core(node).replicas.get(P)
        return replica is not None and bool(replica.log.entries)

    def voters(self, node: NodeId) -> str:
        """The newest voter set that the node takes to be decided."""
        row = self.row(node)
        return row.entries[row.committed - 1]

    def outside(self) -> None:
        return None

    def lost(self) -> list[str]:
        return []


def r9() -> Fragment:
    bad = Voting(ChoosesVotersAlone, without("R9", "one node decides who votes"))
    good = Voting(banner=keeping("R9", "a majority decides who votes"))
    for run in bad, good:
        join(run)
        run.until(lambda run=run: run.core(NODE_7).voter_set)
        assert run.row(NODE_1).role == "owner"
        run.show("Nodes 1, 2 and 3 are the voters. That list is kept in a log, which node-1 owns, and node-7 asks to join.")
        where = Label(f"It is on nodes {run.row(NODE_2).fact}.", "speech")
        run.show(
            "From its newest list of voters, each node works out where Ada's order is kept. All four agree.",
            labels=dict.fromkeys(run.nodes, where),
        )
        run.until(lambda run=run: run.has_caught_up(NODE_7))
        run.cut_off(NODE_1, NODE_7)
        run.show("The network splits, and leaves node-1 with only the newcomer.")

    bad.until(lambda: bad.voters(NODE_7) == "1, 2, 3, 7")
    bad.show("Node-1 adds node-7 without asking the other voters. Its new list puts Ada's order on nodes 1, 2 and 7.")
    remove_node_1(bad)
    bad.show("An operator has nodes 2 and 3 remove node-1, which seems dead. Their new list puts the order on nodes 2 and 3.")
    bad.heal()
    bad.wait(30)
    assert bad.row(NODE_1).fact == "1, 2, 7"
    assert bad.row(NODE_2).fact == "2, 3"
    labels = {NODE_7: Label("order: on nodes 1, 2, 7", "bad"), NODE_2: Label("order: on nodes 2, 3", "bad")}
    bad.show(
        "The network heals, but neither list of voters is newer, so the two sides disagree for good about who keeps Ada's order.",
        labels=labels,
    )

    good.rewind(bad, "Back to step {step}, but this time a new voter set must be committed like any entry.")
    good.until(lambda: len(good.row(NODE_1).entries) == 2)
    good.show("Node-1 proposes to let node-7 in, but no other voter hears it, so nothing is decided.", Append)
    remove_node_1(good)
    good.show("The operator has nodes 2 and 3 remove node-1. They may do that, because they are two of the three voters.")
    good.heal()
    good.until(lambda: good.voters(NODE_1) == good.voters(NODE_7) == "2, 3")
    agreed = {node: Label(f"order: on nodes {good.row(node).fact}", "good") for node in (NODE_7, NODE_2)}
    good.show("The network heals, and all four agree on who votes, and so on who keeps Ada's order.", labels=agreed)
    return figure("R9. Who decides who votes?", bad.frames + good.frames, opens_at=5)


def remove_node_1(run: Voting) -> None:
    run.replicas.tell(NODE_2, lambda core: core.ask_out(run.now, NODE_1))
    run.until(lambda: run.voters(NODE_2) == run.voters(NODE_3) == "2, 3")
