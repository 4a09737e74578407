"""Chapter 5: an order's way to its owner, a write, and a change of owner, recorded from five real nodes in the simulator."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice

from bookstitch.markup import Markup, tag
from diagram import Arrow, Card, Chip, Diagram, diamond, figure
from recording import Recording
from shop import ORDER, PARTITION, order

from durable.client.requests import Submit
from durable.cluster.replication.messages import Ack, Append
from durable.cluster.routing.partitions import PartitionRing, first_hash
from durable.cluster.routing.ring import hash_of
from durable.net.rpc.wire import Response
from durable.notebook import Figure, ring_picture, steps
from durable.notebook.ring_arcs import Arc
from durable.notebook.ring_picture import Pin, beside, chip, dial, shelf

REPLICAS = FIRST, SECOND, THIRD = "node-1", "node-5", "node-2"
POSITIONS_SHOWN = 7

STYLE = f"""{ring_picture.STYLE}
.way-zoom{{margin-bottom:8px}}.way-zoom small{{font-size:12px}}.way-hidden{{visibility:hidden}}
.way-band{{display:flex;align-items:center;justify-content:space-between;margin-top:3px;padding:4px 8px 4px 0;background:#8883}}
.way-start{{border-left:4px solid #009e73;padding-left:6px;line-height:26px;font-weight:700}}
.way-position{{width:26px;line-height:24px;border-radius:50%;border:1px solid #555;text-align:center;background:#e4e4e4;color:#000}}
.way-taken{{background:#8cd3c0;border-color:#00664a;font-weight:700}}.way-dead{{background:#f0b68c;border-color:#d55e00}}
""".replace("\n", "")


class Way:
    """Draws order-7's partition on the ring, the positions that follow it, and what each node has of the partition."""

    def __init__(self, run: Recording) -> None:
        self.run = run
        ring = PartitionRing()
        ring.hold(dict.fromkeys(run.names))
        following = (node for point, node in ring if point >= first_hash(PARTITION))
        self.positions = list(islice(following, POSITIONS_SHOWN))
        assert tuple(dict.fromkeys(self.positions))[:3] == self.replicas() == REPLICAS

    def replicas(self) -> tuple[str, ...]:
        return tuple(self.run.node(SECOND).copy(ORDER).members)

    def draw(self, middle: Sequence[str], *, sliced: bool = True, zoom: bool = True, taken: int = 3, roles: str = "") -> Markup:
        """``taken`` replicas have been found so far. ``roles`` is "owner" or "epoch", for how much to say about the owner."""
        found = self.replicas()[:taken]
        slices = [Arc(first_hash(PARTITION), first_hash(PARTITION + 1), "")] * sliced
        circle = dial(middle, slices, [Pin(ORDER, f"in {PARTITION}" if sliced else "its hash")])
        shelves = "".join(self._shelf(name, name in found, roles) for name in self.run.names)
        return Markup(beside(circle, self._zoom(found, zoom) + shelves))

    def _zoom(self, found: Sequence[str], shown: bool) -> Markup:
        discs = []
        for index, node in enumerate(self.positions):
            look = " way-taken" if node in found and node not in self.positions[:index] else ""
            look += "" if self.run.machine(node).running else " way-dead"
            discs.append(tag("div", node.removeprefix("node-"), class_=f"way-position{look}"))
        band = tag("div", tag("div", f"{PARTITION} →", class_="way-start"), *discs, class_="way-band")
        words = tag("small", "Magnified: the next nodes clockwise")
        return tag("div", words, band, class_="way-zoom" + " way-hidden" * (not shown))

    def _shelf(self, name: str, keeps: bool, roles: str) -> str:
        if not self.run.machine(name).running:
            return shelf(name, "dead", [chip(f"replica of {PARTITION}", key=name)] * keeps, "gone")
        chips = [chip(f"replica of {PARTITION}", "" if roles else "marked", name)] * keeps
        if roles and (epoch := self.run.node(name).owned().get(PARTITION)):
            chips.append(chip(f"owner in epoch {epoch}" if roles == "epoch" else "owner", "marked", "owner"))
        return shelf(name, "", chips)


def way() -> Figure:
    with Recording(5, workflows=True) as run:
        return steps(_way(Way(run)), "Which node runs order-7?", STYLE)


def _way(way: Way) -> Iterator[tuple[Markup, str]]:
    begins = f"{hash_of(ORDER):016x}"[:4]
    hashed, placed = (f"{begins}…", "the hash", f"of {ORDER}"), (str(PARTITION), "its partition,", "one of 256")
    yield way.draw(hashed, sliced=False, zoom=False, taken=0), "The id is hashed, which gives it a point on the ring."
    yield (
        way.draw(placed, zoom=False, taken=0),
        f"The first byte of the hash names the partition: `{begins[:2]}` is {PARTITION} in decimal.",
    )
    yield way.draw(placed, taken=0), "From the start of that partition, we walk clockwise past the nodes' positions."
    yield way.draw(placed, taken=1), f"The first node that we meet, {FIRST}, keeps a replica of the partition."
    yield way.draw(placed), f"So do the next two nodes, {SECOND} and {THIRD}. We skip a node that we have already met."
    assert PARTITION in way.run.node(FIRST).owned()
    yield way.draw((FIRST, "runs", ORDER), roles="owner"), f"The first of the three is the owner, which runs {ORDER}."


def overview() -> Figure:
    """The last frame of `way`."""
    with Recording(5, workflows=True) as run:
        *_, (drawn, caption) = _way(Way(run))
    return Figure(f"<style>{STYLE}</style>{drawn}", caption)


def heir() -> Figure:
    with Recording(5, workflows=True) as run:
        return steps(_heir(Way(run)), "The owner dies. Who runs order-7 now?", STYLE)


def _heir(way: Way) -> Iterator[tuple[Markup, str]]:
    run = way.run
    yield way.draw((FIRST, "runs", ORDER), roles="epoch"), "Node-1 is the partition's first owner, so this is epoch 1."
    run.crash(FIRST)
    yield (
        way.draw(("nobody", "runs", ORDER), roles="epoch"),
        "Node-1 dies, but it keeps its place on the ring and in the replica set.",
    )
    run.until(lambda: run.node(SECOND).owned().get(PARTITION) == 2)
    run.until(lambda: run.believes([SECOND], FIRST, "DEAD"))
    assert way.replicas() == REPLICAS
    caption = "Node-5 is next in line and has a replica already, so with node-2's vote it becomes the owner, in epoch 2."
    yield way.draw((SECOND, "runs", ORDER), roles="epoch"), caption
    run.start(FIRST)
    run.until(lambda: run.node(FIRST).owned().get(PARTITION) == 3)
    yield (
        way.draw((FIRST, "runs", ORDER), roles="epoch"),
        "Node-1 returns, catches up, and is handed the partition back, in epoch 3.",
    )


def write() -> Figure:
    with Recording(5, workflows=True) as run:
        return figure("When does a write count?", _write(run))


def _write(run: Recording) -> Iterator[tuple[Markup, str]]:
    diagram, client = Diagram(diamond("client", SECOND, THIRD, FIRST)), run.client()

    def draw(*arrows: Arrow) -> Markup:
        cards = {"client": Card("is told: done" if submitted.done() else "waits")}
        for name in REPLICAS:
            copy = run.node(name).copy(ORDER)
            committed = copy.commit > 0
            chips = [Chip("committed", "good") if committed else Chip(f"{ORDER}")] if copy.last else [Chip("nothing yet", "none")]
            cards[name] = Card("owner", chips, "owner") if name == FIRST else Card("follower", chips)
        return diagram.draw(cards, arrows)

    run.cut(FIRST, THIRD)
    submitted = run.spawn("client", client.submit(order, workflow_id=ORDER))
    yield draw(run.sends("client", Submit, FIRST).arrow(f"Submit {ORDER}.")), "A client sends a new order to the owner."
    copies = [run.sends(FIRST, Append, name, lambda said: bool(said.message.entries)) for name in (SECOND, THIRD)]
    assert [copy.arrives for copy in copies] == [True, False]
    arrows = (copy.arrow("Write this down.") for copy in copies)
    yield draw(*arrows), "The owner writes it down and sends it to both followers, but the copy for node-2 is lost."
    ack = run.sends(SECOND, Ack, FIRST, lambda said: said.message.partition == PARTITION and said.message.last > 0)
    yield draw(ack.arrow("It is on my disk.")), "Node-5 has it too, and two of the three are a majority."
    answer = run.sends(FIRST, Response, "client")
    run.until(submitted.done)
    assert answer.message.fault is None and run.node(THIRD).copy(ORDER).last == 0
    yield draw(answer.arrow("Done.")), "So the order is committed, and the client is told, without waiting for node-2."
