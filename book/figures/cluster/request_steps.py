"""Chapter 5: requests that go astray, go unanswered or come twice, recorded from real nodes and clients in the simulator."""

from __future__ import annotations

from collections.abc import Callable

from bookstitch.markup import Markup
from recording import Recording, Said
from sequence_chart import STYLE, Arrow, Chip, SequenceChart
from shop import ORDER, PARTITION, order, paid_order, warehouse

from durable.client.requests import Metadata, Post, SendMessage, Submit
from durable.cluster.replication.messages import Append
from durable.errors import NotOwner
from durable.journal import keys
from durable.net.rpc.wire import Response, error_of
from durable.notebook import Figure, steps

CLIENT = "client"
N1 = "node-1"
N2 = "node-2"
N3 = "node-3"
N5 = "node-5"


def holding(run: Recording, name: str) -> Chip:
    """Whether a node's replica has the order."""
    return Chip(f"has {ORDER}") if run.node(name).copy(ORDER).last else Chip("has nothing", "none")


# --- a wrong guess


def wrong_guess() -> Figure:
    chart = SequenceChart({CLIENT: "", N1: "just restarted", N5: f"owns {ORDER}"})
    with Recording(5, workflows=True) as run:
        run.call(N2, run.node(N2).submit(order, workflow_id=ORDER))
        handle = run.client().handle(ORDER)
        run.crash(N1)
        run.until(lambda: PARTITION in run.node(N5).owned())
        run.run(1.0)
        run.start(N1)
        run.until(lambda: run.node(N1).owner(ORDER) == N5)
        chart.note({CLIENT: Chip("its routing ring says node-1", "doubt")})
        chart.caption("Node-5 took over order-7 while node-1 was down, but the client has only its routing ring.")
        run.forget()
        sent = run.spawn(CLIENT, handle.send("approval", "the clerk"))
        chart.send(run.sends(CLIENT, SendMessage, N1).arrow("Approve order-7."))
        chart.caption("So the client sends the approval to node-1.")
        refusal = run.sends(N1, Response, CLIENT)
        error = error_of(refusal.message.fault)
        assert isinstance(error, NotOwner)
        assert error.owner == N5
        chart.send(refusal.arrow("NotOwner: ask node-5."))
        chart.caption("Node-1 does nothing with it, and replies that node-5 is the owner.")
        chart.note({CLIENT: Chip("keeps the hint: node-5")})
        chart.send(run.sends(CLIENT, SendMessage, N5).arrow("Approve order-7."))
        chart.caption("The client keeps that as a hint, and sends the same request to node-5.")
        done = run.sends(N5, Response, CLIENT)
        run.until(sent.done)
        assert done.message.fault is None
        chart.note({N5: Chip("approved", "good")})
        chart.send(done.arrow("Done."))
        chart.caption("Node-5 commits the approval, so the wrong guess cost one round trip.")
        run.spawn(CLIENT, handle.metadata())
        asked = run.sends(CLIENT, Metadata)
        assert asked.target == N5
        assert PARTITION in run.node(N5).owned()
        chart.send(asked.arrow("How is order-7?"))
        chart.caption("The next request follows the hint, and goes straight to node-5.")
    return chart.figure("The client asks the wrong node. Is the approval lost?")


# --- no answer

CLUSTER = "cluster"


def to_cluster(said: Said, words: str) -> Arrow:
    source, target = (CLIENT, CLUSTER) if said.source == CLIENT else (CLUSTER, CLIENT)
    return Arrow(source, target, words, lost=not said.arrives)


def executions(run: Recording, node: str = N2) -> list[str]:
    return [name for partition in range(keys.PARTITIONS) for name, _ in run.storages[node].executions(partition)]


def silences() -> Figure:
    chart = SequenceChart({CLIENT: "", N1: "owner", N2: "follower"})
    chart.begin_run("First run: the request is lost")
    _silence(chart, "request")
    chart.caption("In the first run the request is lost, so nothing is done, and the client hears nothing.")
    chart.begin_run("Second run: the answer is lost")
    _silence(chart, "answer")
    chart.caption("In the second the order is accepted, but the answer is lost, and the client hears nothing.")
    chart.begin_run("Third run: the owner dies")
    _silence(chart, "owner")
    chart.caption("In the third run the owner copies the order and dies. To the client, all three runs look the same.")
    return chart.figure("No answer. Was it done?")


def _silence(chart: SequenceChart, lost: str) -> None:
    """Record a submit that loses its "request", its "answer" or its "owner"."""
    with Recording(3, workflows=True) as run:
        client = run.client()
        run.call(CLIENT, client.owner(ORDER))  # so that the connection is open
        run.forget()
        if lost != "owner":
            run.cut(*((CLIENT, N1) if lost == "request" else (N1, CLIENT)))
        submitted = run.spawn(CLIENT, client.submit(order, workflow_id=ORDER))
        chart.send(run.sends(CLIENT, Submit, N1).arrow("Submit order-7."))
        if lost != "request":
            chart.send(run.sends(N1, Append, N2, lambda said: bool(said.message.entries)).arrow("Write this down."))
        if lost == "answer":
            chart.send(run.sends(N1, Response, CLIENT).arrow("Done."))
        elif lost == "owner":
            run.until(lambda: run.node(N2).copy(ORDER).last)
            run.crash(N1, power=True)
            chart.stop(N1, "dies")
        run.run(1.0)
        assert not submitted.done()
        assert (run.node(N2).copy(ORDER).last > 0) == (lost != "request")
        replicas = {name: holding(run, name) for name in (N1, N2) if run.machine(name).running}
        chart.note({CLIENT: Chip("no answer", "doubt"), **replicas})


def asking_twice() -> Figure:
    chart = SequenceChart({CLIENT: "", CLUSTER: ""})
    _ask_twice(chart, None, "First run: the client submits without an id")
    chart.caption("The client gives up and submits again, and the customer gets two parcels.")
    _ask_twice(chart, ORDER, "Second run: the client chooses the id itself")
    chart.caption("The client submits again. This time the cluster knows the id, so there is still one order.")
    return chart.figure("The answer is lost, and the client asks again")


def _ask_twice(chart: SequenceChart, workflow_id: str | None, heading: str) -> None:
    words = f"Submit, as {workflow_id}." if workflow_id else "Submit an order."
    with Recording(3, workflows=True) as run:
        client = run.client()
        run.call(CLIENT, client.owner(ORDER))  # so that the connections are open
        first = run.spawn(CLIENT, client.submit(order, workflow_id=workflow_id))
        request = run.sends(CLIENT, Submit)
        run.forget()
        run.cut(request.target, CLIENT)
        chart.begin_run(heading)
        chart.send(to_cluster(request, words))
        chart.caption(f"{heading}.")
        answer = run.sends(request.target, Response, CLIENT)
        run.run(1.0)
        assert len(executions(run)) == 1
        assert not first.done()
        chart.note({CLUSTER: Chip("runs one order")})
        chart.send(to_cluster(answer, "Done."))
        chart.caption("The cluster starts the order, but its answer is lost.")
        run.crash(CLIENT)
        run.heal()
        client = run.client()
        run.forget()
        run.call(CLIENT, client.submit(order, workflow_id=workflow_id))
        run.run(1.0)
        assert len(executions(run)) == (1 if workflow_id else 2)
        chart.send(to_cluster(run.sends(CLIENT, Submit), words))
        chart.note({CLUSTER: Chip("still runs one order", "good") if workflow_id else Chip("runs two orders", "bad")})


# --- a message between workflows


def outbox(run: Recording, name: str) -> list[int]:
    """The numbers of the order's envelopes in a node's replica."""
    return [envelope.number for _, envelope in run.storages[name].outbox(PARTITION)]


def received(run: Recording, name: str, receiver: str) -> list[int]:
    """The last number from each sender, in a node's replica of the receiver."""
    last_number = keys.of(keys.partition_of(receiver), keys.SENDER, receiver)
    return [run.storages[name].last_from_sender(key) for key, _ in run.storages[name].scan(last_number)]


def warehouse_on_node_3(run: Recording) -> str:
    return next(name for number in range(100) if run.node(N3).owner(name := f"warehouse-{number}") == N3)


def envelope() -> Figure:
    chart = SequenceChart({N1: "runs the order", N2: "keeps a replica", N3: "the warehouse"})
    with Recording(3, workflows=True) as run:
        receiver = warehouse_on_node_3(run)
        stock = run.call(N3, run.node(N3).submit(warehouse, workflow_id=receiver))
        run.spawn(N1, run.node(N1).submit(paid_order, receiver, workflow_id=ORDER))
        run.until(lambda: outbox(run, N1) == [1])
        assert run.node(N2).copy(ORDER).last >= run.node(N1).copy(ORDER).last
        chart.note({N1: Chip("outbox: envelope 1", "doubt"), N2: Chip("a copy of the outbox")})
        chart.caption("The order puts the message into its outbox, as envelope 1. Like every write, that is copied to node-2.")
        posted = run.sends(N1, Post, N3)
        chart.send(posted.arrow("Envelope 1: pack it."))
        chart.caption("Once that is committed, node-1 sends the envelope, and keeps a copy.")
        run.until(lambda: received(run, N3, receiver) == [1])
        chart.note({N3: Chip("one parcel; notes number 1", "good")})
        chart.caption("Node-3 records the message and the envelope's number in one atomic write.")
        run.crash(N1)
        chart.stop(N1, "dies")
        chart.caption("Node-1 dies before any answer reaches it.")
        run.until(lambda: PARTITION in run.node(N2).owned() and outbox(run, N2) == [1])
        chart.note({N2: Chip("takes over, finds envelope 1", "doubt")})
        chart.caption("Node-2 takes over, and finds the envelope in its replica, but can't know whether it arrived.")
        again = run.sends(N2, Post, N3)
        assert again.message.envelope == posted.message.envelope
        chart.send(again.arrow("Envelope 1: pack it."))
        chart.caption("So node-2 sends it again.")
        chart.note({N3: Chip("knows number 1: still one parcel", "good")})
        chart.send(run.sends(N3, Response, N2).arrow("I have it."))
        chart.caption("Node-3 has already recorded envelope 1, so it answers, but packs nothing more.")
        run.until(lambda: not outbox(run, N2))
        run.call(N3, stock.send("pack", "closing time"))
        assert run.call(N3, stock.result()) == [ORDER]
        chart.note({N2: Chip("empty outbox", "none")})
        chart.caption("Node-2 deletes the envelope, which was sent twice and took effect once.")
    return chart.figure("The sender's node dies. How many parcels are packed?")


SENDER = "the order"
RECEIVER = "the warehouse"
COMMITS_MESSAGE = Chip("commits it, with number 1")
PACK_IT = Arrow(SENDER, RECEIVER, "Envelope 1: pack it.")


def four_kills() -> Figure:
    frames = [_one_kill(story) for story in (_sender_before, _sender_after, _receiver_before, _receiver_after)]
    return steps(frames, "Move the kill. Is it always one parcel?", STYLE)


def _one_kill(story: Callable[[Recording, SequenceChart, str], str]) -> tuple[Markup, str]:
    """Record an order on node-1 that sends to a warehouse on node-3. The story kills one of them, and returns its caption."""
    chart = SequenceChart({SENDER: "sends", RECEIVER: "receives"})
    with Recording(3, workflows=True) as run:
        receiver = warehouse_on_node_3(run)
        stock = run.call(N2, run.node(N2).submit(warehouse, workflow_id=receiver))
        run.spawn(N1, run.node(N1).submit(paid_order, receiver, workflow_id=ORDER))
        caption = story(run, chart, receiver)
        run.until(lambda: received(run, N2, receiver) == [1] and not outbox(run, N2))
        run.call(N2, stock.send("pack", "closing time"))
        assert run.call(N2, stock.result()) == [ORDER]
    chart.send(Arrow(RECEIVER, SENDER, "I have it."))
    chart.note({RECEIVER: Chip("one parcel", "good")})
    chart.caption(caption)
    return chart.whole()


def _commit_and_send(run: Recording, chart: SequenceChart, owner: str) -> None:
    """Run until the order's owner sends the envelope, which it does only after its commit."""
    run.sends(owner, Post, N3)
    chart.note({SENDER: Chip("commits envelope 1")})
    chart.send(PACK_IT)


def _sender_before(run: Recording, chart: SequenceChart, _receiver: str) -> str:
    run.until(lambda: run.node(N2).copy(ORDER).last)
    run.crash(N1, power=True)
    chart.stop(SENDER, "its owner dies")
    run.run(1.0)
    assert not outbox(run, N2)
    assert not any(isinstance(said.message, Post) for said in run.said)
    chart.resume(SENDER, Chip("new owner: no envelope", "doubt"))
    _commit_and_send(run, chart, N2)
    chart.note({RECEIVER: COMMITS_MESSAGE})
    return "The sender dies before its commit. Nothing has left, so the new owner sends the message for the first time."


def _sender_after(run: Recording, chart: SequenceChart, receiver: str) -> str:
    _commit_and_send(run, chart, N1)
    run.crash(N1, power=True)
    chart.stop(SENDER, "its owner dies")
    run.until(lambda: received(run, N3, receiver) == [1])
    chart.note({RECEIVER: COMMITS_MESSAGE})
    run.sends(N2, Post, N3)
    chart.resume(SENDER, Chip("new owner: finds envelope 1", "doubt"))
    chart.send(PACK_IT)
    return "The sender dies after its commit. The new owner sends the envelope again, and the receiver knows its number."


def _receiver_before(run: Recording, chart: SequenceChart, receiver: str) -> str:
    _commit_and_send(run, chart, N1)
    run.crash(N3, power=True)
    chart.stop(RECEIVER, "its owner dies")
    run.run(1.0)
    assert not received(run, N1, receiver) + received(run, N2, receiver)
    assert outbox(run, N1) == [1]
    chart.resume(RECEIVER, Chip("new owner: knows nothing", "doubt"))
    chart.send(PACK_IT)
    chart.note({RECEIVER: COMMITS_MESSAGE})
    return "The receiver dies before its commit. It hasn't answered, so the courier tries again, with the new owner."


def _receiver_after(run: Recording, chart: SequenceChart, receiver: str) -> str:
    _commit_and_send(run, chart, N1)
    run.cut(N3, N1)  # so that its answer is lost
    run.until(lambda: received(run, N2, receiver) == [1])
    chart.note({RECEIVER: COMMITS_MESSAGE})
    run.crash(N3, power=True)
    chart.stop(RECEIVER, "its owner dies")
    run.run(1.0)
    assert outbox(run, N1) == [1]
    chart.resume(RECEIVER, Chip("new owner: knows number 1", "doubt"))
    chart.send(PACK_IT)
    return "The receiver dies after its commit. The courier tries again, and the new owner recognises the repeat."
