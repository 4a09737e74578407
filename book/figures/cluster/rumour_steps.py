"""Chapter 4: how a rumour spreads among twenty-four members, recorded from their membership cores."""

from __future__ import annotations

from collections.abc import Iterator
from math import cos, dist, pi, sin
from typing import Any

from bookstitch.markup import Markup, tag

from durable.cluster import MemberStatus
from durable.notebook import Figure, rumour_graph, steps
from durable.sim.experiments.swim_at_scale import Swarm
from durable.sim.records import Sent

MEMBERS = 24
LEAVER = "node-7"
RADIUS = 138
DISC = 13

STYLE = """
.rumour{text-align:center}.rumour svg{display:block;width:100%;max-width:330px;margin:6px auto 0}
.rumour b{font-size:20px}.rumour circle{fill:#8883}.rumour text{fill:currentColor;font-size:13px;text-anchor:middle}
.rumour path{fill:none;stroke:currentColor;stroke-width:1.4}
.rumour-knows circle{fill:#8cd3c0}.rumour .rumour-knows text{fill:#000;font-weight:650}
.rumour-leaver circle{fill:#666b73}.rumour .rumour-leaver text{fill:#fff;font-weight:650}
.rumour-new circle{stroke:currentColor;stroke-width:2}
""".replace("\n", "")


def rumour() -> Figure:
    swarm = Swarm(seed=3)
    sent = list[Sent]()
    swarm.start_converged(MEMBERS)
    swarm.run(2.0)
    swarm.on_sent = sent.append
    swarm.leave(LEAVER)
    swarm.run(2.0)
    told = rumour_graph(sent, swarm.beliefs, LEAVER, MemberStatus.LEFT)
    return steps(_frames(told), "Node-7 leaves. How soon does everybody know?", STYLE, opens_at=-1)


def _frames(told: Any) -> Iterator[tuple[Markup, str]]:
    """Members send their news every 200 ms, so each frame ends just after one such round."""

    def knowing(by_s: float) -> set[str]:
        return {name for name, at in told.nodes(data="at") if at <= by_s}

    first, second, third, last = (knowing(by_s) for by_s in (0.01, 0.21, 0.41, 0.61))
    assert len(first) == 4, "the page quotes these numbers"
    assert len(second) == 15, "the page quotes these numbers"
    assert len(second) < len(third) < len(last) == MEMBERS
    yield _picture(told, {LEAVER}, {LEAVER}, 0), "Each disc is a member, and only node-7 knows that it is leaving."
    yield _picture(told, {LEAVER}, first, 0), "It tells three members, picked at random."
    yield _picture(told, first, second, 0.2), "Each of the four tells three members, so the number who know nearly quadruples."
    yield _picture(told, second, third, 0.4), "The new ones pass it on too, though many whom they tell have heard already."
    yield _picture(told, third, last, 0.6), "The last ones hear, and node-7 never had to tell them all itself."


def _place(name: str) -> tuple[float, float]:
    turn = 2 * pi * (int(name.removeprefix("node-")) - 1) / MEMBERS
    return round(RADIUS * sin(turn), 1), round(-RADIUS * cos(turn), 1)


def _arrow(source: str, target: str, is_new: bool) -> Markup:
    """A curve that bends towards the middle, so that it stays clear of the discs in between. Older second-hand news is pale."""
    (x, y), (to_x, to_y) = ((part * (1 - (DISC + 3) / RADIUS) for part in _place(name)) for name in (source, target))
    bend = 0.3 if dist((x, y), (to_x, to_y)) < RADIUS else 0.2
    curve = f"M{x:.0f} {y:.0f}Q{(x + to_x) * bend:.0f} {(y + to_y) * bend:.0f} {to_x:.0f} {to_y:.0f}"
    return tag("path", d=curve, marker_end="url(#head)", opacity=None if is_new or source == LEAVER else 0.35)


def _picture(told: Any, before: set[str], now: set[str], after_s: float) -> Markup:
    parts = [
        tag("marker", tag("path", d="M-7 -4L0 0L-7 4"), id="head", orient="auto", overflow="visible", markerUnits="userSpaceOnUse")
    ]
    parts += [_arrow(teller, listener, listener not in before) for teller, listener in told.edges if listener in now]
    for number in range(1, MEMBERS + 1):
        name = f"node-{number}"
        x, y = _place(name)
        look = "rumour-knows" + " rumour-new" * (name not in before) if name in now else None
        if name == LEAVER:
            look = "rumour-leaver"
        parts.append(tag("g", tag("circle", cx=x, cy=y, r=DISC), tag("text", number, x=x, y=round(y + 4.5, 1)), class_=look))
    count = tag("div", tag("b", f"{len(now)} of {MEMBERS}"), f" know{'s' * (len(now) == 1)}, after {after_s:g} seconds")
    return tag("div", count, tag("svg", *parts, viewBox="-155 -155 310 310", aria_hidden="true"), class_="rumour")
