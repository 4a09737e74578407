"""Chapter 4: the hash ring, drawn from the ring that production uses. Most of these rings have few positions, to be legible."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from bookstitch.markup import Markup, tag

from durable.cluster.membership.member import NodeId
from durable.cluster.routing.ring import HashRing, hash_of
from durable.notebook import Figure, hash_ring, ring_steps, steps
from durable.notebook.ring_arcs import CIRCLE, arcs, shares
from durable.notebook.ring_picture import STYLE, Pin, Scene, badges, beside, chip, dial, path, picture, shelf

ORDER = "order-7"
ORDERS = [f"order-{number}" for number in range(1, 13)]
FEW = 2


def ring_of(count: int, positions: int) -> HashRing:
    ring = HashRing(virtual_nodes_per_node=positions)
    for number in range(1, count + 1):
        ring.add_node(NodeId(f"node-{number}"))
    return ring


def walk() -> Figure:
    return steps(((Markup(drawn), caption) for drawn, caption in _walk(ring_of(3, FEW))), f"Whose is {ORDER}?", STYLE)


def _walk(ring: HashRing) -> Iterator[tuple[str, str]]:
    owner, point = ring.get_node(ORDER), hash_of(ORDER)
    counted = ("3 nodes", f"{FEW} positions each")

    def draw(pins: list[Pin], more: str = "", found: bool = False) -> str:
        discs = badges(dict(ring), {owner: "marked"} if found else {})
        shelves = (shelf(node, "", [chip(ORDER, "marked", f"key {ORDER}")] * (found and node == owner)) for node in ring.nodes)
        return beside(dial(counted, (), pins, more + discs), "".join(shelves))

    yield draw([]), "Each node gets two positions on the circle, by hashing its name."
    yield draw([Pin(ORDER, "its hash")]), "An order gets a point on the same circle, by hashing its id."
    [end] = [arc.end for arc in arcs(ring) if 0 <= (arc.end - point) % CIRCLE < arc.end - arc.begin]
    way = tag("path", d=path(point, point + (end - point) % CIRCLE), class_="ring-slices")
    yield (
        draw([Pin(ORDER, f"on {owner}")], way, True),
        f"Walk clockwise from there: the first position is {owner}'s, so it is the owner.",
    )
    middle = (f"{shares(ring)[owner]:.0%}", "of the ring", f"belongs to {owner}")
    slices = [arc for arc in arcs(ring) if arc.owner == owner]
    scene = Scene(ring, ring.nodes, middle, [ORDER], slices=slices, marked=[ORDER], focus=[owner])
    yield picture(scene), "So a node owns the stretch that leads up to each of its positions."
    scene = replace(scene, keys=ORDERS, marked=[order for order in ORDERS if ring.get_node(order) == owner])
    yield picture(scene), "Anybody who knows the nodes' names can place any order, without asking."


def join() -> Figure:
    return ring_steps([ring_of(3, FEW), ring_of(4, FEW)], ORDERS, "orders", "Node-4 joins. Which orders move?")


def many_positions() -> Figure:
    def frame(positions: int, words: str) -> tuple[Figure, str]:
        ring = ring_of(5, positions)
        share = shares(ring)
        richest = max(share, key=share.__getitem__)
        return hash_ring(ring, node=richest), words.format(f"{min(share.values()):.0%} to {share[richest]:.0%}")

    spreads = [max(share) - min(share) for share in (shares(ring_of(5, positions)).values() for positions in (FEW, 20, 150))]
    assert spreads == sorted(spreads, reverse=True) and spreads[-1] < 0.05
    frames = [
        frame(FEW, "With 2 positions each, the shares range from {}; the largest is coloured."),
        frame(20, "With 20 positions each, long and short stretches begin to cancel out: {}."),
        frame(150, "With 150, every node has thin slices all round the ring, and close to a fifth of it: {}."),
    ]
    return steps(frames, "Five nodes. Does each get a fifth?")


def overview() -> Figure:
    return hash_ring(ring_of(5, 150), ORDERS, "node-3")
