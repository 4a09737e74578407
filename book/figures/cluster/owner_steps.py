"""Chapter 5: an order's way to its owner, a write, and a change of owner, recorded from five real nodes in the simulator."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise

from bookstitch.markup import Markup, tag
from recording import Recording
from request_steps import holding
from ring_figures import PALETTE, spaced_ring
from sequence_chart import Chip, SequenceChart
from shop import ORDER, PARTITION, order

from durable.client.requests import Submit
from durable.cluster.replication.messages import Ack, Append
from durable.cluster.routing.ring import HashRing, hash_of
from durable.net.rpc.wire import Response
from durable.notebook import Figure, ring_picture, steps
from durable.notebook.ring_arcs import arcs
from durable.notebook.ring_dial import Dial, Pin
from durable.notebook.ring_picture import chip, shelf

REPLICAS = FIRST, SECOND, THIRD = "node-1", "node-5", "node-2"

STYLE = f"""{ring_picture.STYLE}
.way-row{{display:grid;grid-template-columns:repeat(auto-fit,minmax(min(100%,260px),1fr));gap:8px 20px}}
.way-replicas{{display:grid;grid-template-columns:repeat(3,minmax(0,1fr));gap:0 6px;margin-top:8px}}
@container (max-width:540px){{.way-row .ring-dial{{max-width:280px}}
 .way-replicas .ring-shelf{{flex-direction:column;align-items:start;gap:2px;min-height:66px;padding:3px 4px}}
 .way-replicas .ring-node{{max-width:none}}}}
""".replace("\n", "")


def _replica_set(run: Recording) -> tuple[str, ...]:
    return tuple(run.node(SECOND).copy(ORDER).members)


def _dial(ring: HashRing, middle: Sequence[str], nodes_met: int, dead: Sequence[str] = ()) -> str:
    """Draw order-7's walk as far as the first ``nodes_met`` nodes."""
    position_of = {node: point for point, node in ring}
    stops = [position_of[node] for node in ring.get_nodes(ORDER, 3)[:nodes_met]]
    dial = Dial(
        PALETTE,
        middle,
        faint_arcs=arcs(ring),
        positions=dict(ring),
        gone=dead,
        pins=[Pin(ORDER, marked=True)],
        walks=list(pairwise([hash_of(ORDER), *stops])),
    )
    return dial.html()


def way() -> Figure:
    with Recording(5, workflows=True) as run:
        return steps(_way(run), "Which nodes store order-7, and which one runs it?", STYLE, opens_at=-1)


def _way(run: Recording) -> Iterator[tuple[Markup, str]]:
    ring = spaced_ring(run.names)
    assert tuple(ring.get_nodes(ORDER, 3)) == _replica_set(run) == REPLICAS
    assert PARTITION in run.node(FIRST).owned()
    first_byte = f"{hash_of(ORDER):016x}"[:2]

    def draw(nodes_met: int, *middle: str) -> Markup:
        return Markup(_dial(ring, middle, nodes_met))

    yield (
        draw(0, f"partition {PARTITION}", "one of 256"),
        f"The first byte of the id's hash names the partition: `{first_byte}` is {PARTITION} in decimal.",
    )
    yield draw(1, "1 replica", f"on {FIRST}"), f"We walk clockwise. The first node that we meet, {FIRST}, stores the partition."
    yield draw(2, "2 replicas", f"on {FIRST}", f"and {SECOND}"), f"We keep walking, and the next node, {SECOND}, stores a copy."
    yield draw(3, "3 replicas", f"on {FIRST}, {SECOND}", f"and {THIRD}"), f"With {THIRD}, the replica set is complete."
    yield (
        draw(3, f"{FIRST} owns it", f"{SECOND} and {THIRD}", "keep copies"),
        f"Three nodes store {ORDER}. The first of them, {FIRST}, is the owner, which runs it.",
    )


def overview() -> Figure:
    """The last frame of `way`."""
    with Recording(5, workflows=True) as run:
        *_, (drawn, caption) = _way(run)
    return Figure(f"<style>{STYLE}</style>{drawn}", caption)


def heir() -> Figure:
    with Recording(5, workflows=True) as run:
        return steps(_heir(run), "The owner dies. Who runs order-7 now?", STYLE, opens_at=3)


def _heir(run: Recording) -> Iterator[tuple[Markup, str]]:
    routing_ring = run.node(SECOND).ring
    yield _two_rings(run), "All five nodes are alive, so the two rings are the same. Node-1 is the owner, in epoch 1."
    run.crash(FIRST)
    yield _two_rings(run), "Node-1 dies. Nobody has noticed yet, so requests still go to it, and nobody runs order-7."
    run.until(lambda: run.node(SECOND).owned().get(PARTITION) == 2)
    assert FIRST in routing_ring
    yield _two_rings(run), "With node-2's vote, node-5 becomes the owner, in epoch 2. The routing ring still lags behind."
    run.until(lambda: FIRST not in routing_ring)
    yield _two_rings(run), "Gossip declares node-1 dead, and it drops off the routing ring. The placement ring keeps it."
    run.start(FIRST)
    run.until(lambda: run.node(FIRST).owned().get(PARTITION) == 3)
    yield _two_rings(run), "Node-1 returns, catches up, and is handed the partition back, in epoch 3."


def _two_rings(run: Recording) -> Markup:
    """Draw both rings as node-5 has them, above the three replicas."""
    dead = [name for name in run.names if not run.machine(name).running]
    placement = spaced_ring(run.names)
    assert tuple(placement.get_nodes(ORDER, 3)) == _replica_set(run)
    real_routing = run.node(SECOND).ring
    routing = spaced_ring(real_routing.nodes)
    assert routing.get_node(ORDER) == real_routing.get_node(ORDER)
    dials = [
        _dial(placement, ("placement ring", "replicas on", "nodes 1, 5 and 2"), 3, dead),
        _dial(routing, ("routing ring", f"points to {routing.get_node(ORDER)}"), 1, dead),
    ]
    shelves = [_replica_shelf(run, name) for name in REPLICAS]
    rows = tag("div", *map(Markup, dials), class_="way-row"), tag("div", *map(Markup, shelves), class_="way-replicas")
    return tag("div", *rows)


def _replica_shelf(run: Recording, name: str) -> str:
    if not run.machine(name).running:
        return shelf(name, PALETTE[name], "dead", look="gone")
    epoch = run.node(name).owned().get(PARTITION)
    role = chip(f"owner, epoch\N{NO-BREAK SPACE}{epoch}", "marked", "owner") if epoch else chip("follower")
    return shelf(name, PALETTE[name], "", [role])


def write() -> Figure:
    chart = SequenceChart({"client": "", FIRST: "owner", SECOND: "follower", THIRD: "follower"})
    with Recording(5, workflows=True) as run:
        client = run.client()
        run.cut(FIRST, THIRD)
        submitted = run.spawn("client", client.submit(order, workflow_id=ORDER))
        chart.send(run.sends("client", Submit, FIRST).arrow(f"Submit {ORDER}."))
        chart.caption("A client sends a new order to the owner.")
        copies = [run.sends(FIRST, Append, name, lambda said: bool(said.message.entries)) for name in (SECOND, THIRD)]
        assert [copy.arrives for copy in copies] == [True, False]
        chart.note({FIRST: holding(run, FIRST)})
        chart.send(*(copy.arrow("Write this down.") for copy in copies))
        chart.caption("The owner writes it down and sends it to both followers, but the copy for node-2 is lost.")
        ack = run.sends(SECOND, Ack, FIRST, lambda said: said.message.partition == PARTITION and said.message.last > 0)
        chart.note({name: holding(run, name) for name in REPLICAS})
        chart.send(ack.arrow("It is on my disk."))
        chart.caption("Node-5 has it too, and two of the three are a majority.")
        answer = run.sends(FIRST, Response, "client")
        run.until(submitted.done)
        assert answer.message.fault is None
        assert run.node(FIRST).copy(ORDER).commit > 0
        assert run.node(THIRD).copy(ORDER).last == 0
        chart.note({FIRST: Chip("2 of 3: committed", "good")})
        chart.send(answer.arrow("Done."))
        chart.caption("With a majority the order is committed, and the client is told, without waiting for node-2.")
    return chart.figure("When does a write count?")
