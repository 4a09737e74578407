"""The figures of chapter 5: two that the routing code computes, and three sketches."""

from swim_figures import ring_of

from durable.cluster.membership.member import NodeId
from durable.cluster.replication import VoterSet
from durable.cluster.replication.tuning import ReplicationTuning
from durable.cluster.replication.voter_changes import replica_sets
from durable.cluster.routing.ring import hash_of
from durable.journal.keys import PARTITIONS, partition_of
from durable.notebook import Figure, ring_changes, table
from durable.notebook.sequence import BAD, Arrow, Event, Note, Row, sequence

ORDERS = ["order-7", "order-8", "order-91", "order-94"]
VOTERS = {NodeId(f"node-{number}"): b"" for number in range(1, 6)}


def the_way() -> Figure:
    sets = replica_sets(VoterSet(1, b"", VOTERS, (), ReplicationTuning().settings))
    rows = [
        (order, f"{hash_of(order):016x}"[:6] + "…", partition_of(order), " ".join(sets[partition_of(order)])) for order in ORDERS
    ]
    return table(rows, "id", "hash", f"partition (of {PARTITIONS})", "replica set")


def the_heir() -> Figure:
    dead, *survivors = VOTERS
    return ring_changes({"five nodes": ring_of(*VOTERS), f"{dead} is dead": ring_of(*survivors)})


def sketch(label: str, names: list[str], *rows: Row) -> Figure:
    return sequence([("", row) for row in rows], names, label, unit="")


def a_wrong_guess() -> Figure:
    return sketch(
        "A client asks node-1, is sent to node-5, and goes straight there the next time",
        ["client", "node-1", "node-5"],
        Arrow("client", "node-1", "approve order-7"),
        Arrow("node-1", "client", "NotOwner: node-5, epoch 2"),
        Arrow("client", "node-5", "approve order-7"),
        Arrow("node-5", "client", "done"),
        Event("the next request"),
        Arrow("client", "node-5", "the result of order-7?"),
        Arrow("node-5", "client", "approved"),
    )


def three_silences() -> Figure:
    submit = Arrow("client", "owner", "submit order-7")
    return sketch(
        "Three ways to get no answer: the request is lost, the answer is lost, or the owner dies",
        ["client", "owner"],
        Event("1. The request is lost"),
        Arrow("client", "owner", submit.words, lost=True),
        Event("2. The answer is lost"),
        submit,
        Note("owner", "commits it"),
        Arrow("owner", "client", "accepted", lost=True),
        Event("3. The owner dies"),
        submit,
        Note("owner", "writes it, and dies", BAD),
    )


def an_envelope() -> Figure:
    return sketch(
        "Two owners deliver the same envelope, and the receiver accepts it once",
        ["node-1", "node-2", "node-3"],
        Note("node-1", "commits the step and envelope 1"),
        Arrow("node-1", "node-3", "envelope 1"),
        Note("node-1", "dies", BAD),
        Note("node-3", "commits the message and its number"),
        Arrow("node-3", "node-1", "got it", lost=True),
        Note("node-2", "takes over, finds envelope 1"),
        Arrow("node-2", "node-3", "envelope 1"),
        Note("node-3", "knows the number already"),
        Arrow("node-3", "node-2", "got it"),
        Note("node-2", "deletes the envelope"),
    )


if __name__ == "__main__":
    for figure in (the_way, the_heir, a_wrong_guess, three_silences, an_envelope):
        print(figure(), end="\n\n")
