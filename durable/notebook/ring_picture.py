"""The picture that all ring figures share: a grey dial, beside a shelf of keys for each node.

Only the stretches and keys that the figure is about have a colour. Keys are named where they lie, and a node that is gone keeps
its shelf. The dial is the circle of 2**64 points, clockwise from the top.

**Limits.** Keys are named only if there are at most `NAMES_MAX`; otherwise the shelves count them. The dial shows at most
`DOTS_MAX` keys, and the nodes' positions only if there are at most `BADGES_MAX`. It shortens long names, which the shelves don't.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from math import cos, dist, pi, sin, sqrt
from typing import NamedTuple

from durable.cluster.routing.ring import HashRing, hash_of
from durable.notebook.figure import esc, svg, tag, text
from durable.notebook.ring_arcs import CIRCLE, Arc, owner, shares
from durable.notebook.styles import short_names

WIDTH, HEIGHT, RADIUS, BAND, BADGE = 360, 280, 82, 20, 9
LABEL_RADIUS, LABEL_PX, LABEL_CHARS_MAX = 106, 28, 11
NAMES_MAX, DOTS_MAX, BADGES_MAX = 16, 200, 16

STYLE = """
.ring{display:flex;flex-wrap:wrap;gap:4px 12px;align-items:center;max-width:46rem;font-size:14px;line-height:1.25}
.ring>div{flex:1 1 290px;min-width:0}
.ring svg.durable-svg,.durable-fig .ring svg.durable-svg{display:block;width:100%;height:auto;max-width:360px;margin:auto}
.ring-band,.ring-slices{fill:none;stroke-width:20}.ring-band{stroke:#8884}.ring-slices{stroke:#009e73}
.ring-pin{stroke:currentColor;stroke-opacity:.45}.ring-dot{fill:#888}
.ring-key text{opacity:.75}.ring-key.ring-marked text{opacity:1}.ring-marked .ring-name{font-weight:700}
.ring-marked .ring-dot{fill:#009e73;stroke:currentColor}
.ring-fault .ring-slices{stroke:#d55e00}.ring-fault .ring-marked .ring-dot{fill:#d55e00}
.ring .durable-svg .ring-big{font-size:23px;font-weight:700}
.ring-badge circle{fill:#e4e4e4;stroke:#555}.ring .durable-svg .ring-badge text{fill:#000;font-weight:650}
.ring-badge.ring-marked circle{fill:#8cd3c0;stroke:#00664a}.ring-badge.ring-gone circle{fill:#f0b68c;stroke:#d55e00}
.ring-shelf{display:flex;align-items:center;gap:6px;min-height:50px;margin:4px 0;padding:2px 8px;box-sizing:border-box;
 border-radius:8px;background:#8881}
.ring-node{flex:0 0 auto;min-width:66px;max-width:45%;overflow-wrap:anywhere}
.ring-node small{display:block;font-size:12px}
.ring-chips{display:flex;flex-wrap:wrap;gap:3px;min-width:0}
.ring-chips:has(.ring-share){flex:1}.ring-share{height:16px;border-radius:3px;background:#8886}
.ring-share.ring-marked{background:#009e73}
.ring-chip{font-size:12px;line-height:18px;padding:0 4px;border-radius:5px;border:1.5px solid #0000;background:#8883;
 overflow-wrap:anywhere}
.ring-chip.ring-marked{background:#8cd3c0;border-color:#009e73;color:#000;font-weight:650;position:relative;z-index:1}
.ring-chip.ring-next{background:none;border:1.5px dashed #009e73}
.ring-shelf.ring-gone,.ring-shelf.ring-later{background:none;outline:1.5px dashed #888;outline-offset:-1px}
.ring-shelf.ring-gone{outline-color:#d55e00}.ring-shelf.ring-gone b{text-decoration:line-through}
.ring-gone .ring-chip.ring-marked{background:#f0b68c;border-color:#d55e00}
""".replace("\n", "")


class Pin(NamedTuple):
    """A key on the dial. A key with a note is highlighted."""

    name: str
    note: str = ""


@dataclass(frozen=True)
class Scene:
    """One moment of a ring."""

    ring: HashRing
    """Decides who has each key."""
    nodes: Sequence[str]
    """The shelves. A node that is neither on the ring nor gone is yet to come."""
    middle: Sequence[str]
    """The lines inside the dial. The first is large."""
    keys: Sequence[str] = ()
    noun: str = "keys"
    slices: Sequence[Arc] = ()
    """The coloured stretches."""
    marked: Collection[str] = ()
    """The coloured keys."""
    focus: Collection[str] = ()
    """The nodes whose positions are coloured."""
    gone: Collection[str] = ()
    was: HashRing | None = None
    """The ring just before a change, to show what each node has gained or lost."""
    next: HashRing | None = None
    """The ring just after a change, to show where the marked keys are about to go."""
    positions: Mapping[int, str] = field(default_factory=dict)
    """Positions to show besides the ring's own."""


def picture(scene: Scene) -> str:
    """Draw a scene, without `STYLE`."""
    positions = {**dict(scene.ring), **scene.positions}
    looks = {**dict.fromkeys(scene.focus, "marked"), **dict.fromkeys(scene.gone, "gone")}
    pins = [Pin(key, _note(scene, key)) for key in scene.keys[:DOTS_MAX]]
    orphaned = scene.next is not None and any(node in scene.ring for node in scene.gone)
    return beside(dial(scene.middle, scene.slices, pins, badges(positions, looks)), _shelves(scene), fault=orphaned)


def beside(left: str, right: str, fault: bool = False) -> str:
    """Put a dial and its shelves side by side, or one above the other on a narrow page."""
    return tag("div", tag("div", left) + tag("div", right or " "), class_="ring" + " ring-fault" * fault)


def _note(scene: Scene, key: str) -> str:
    if key not in scene.marked:
        return ""
    verb, ring = ("to", scene.next) if scene.next is not None else ("on", scene.ring)
    return f"{verb} {_shortened(owner(ring, key) or 'nobody', LABEL_CHARS_MAX - 3)}"


def _shortened(name: str, room: int) -> str:
    """Cut out the middle, since names often differ only at one end."""
    room = room if name.isascii() else room * 2 // 3
    return name if len(name) <= room else f"{name[: (room - 1) // 2]}…{name[-(room // 2) :]}"


# --- the shelves


def shelf(node: str, note: str, chips: Iterable[str] = (), look: str = "") -> str:
    """A node's row. ``look`` is "gone", "later" or empty."""
    name = tag("div", tag("b", esc(node)) + tag("small", esc(note) or " "), class_="ring-node")
    return tag("div", name + tag("div", "".join(chips) or " ", class_="ring-chips"), class_=_classes("shelf", look))


def chip(words: str, look: str = "", key: str | None = None, source: str | None = None) -> str:
    """Something on a shelf. ``look`` is "marked", "next" or empty. From frame to frame it moves by ``key``, out of ``source``."""
    return tag("div", esc(words) or " ", class_=_classes("chip", look), data_key=key, data_from=source)


def _classes(kind: str, look: str) -> str:
    return f"ring-{kind} ring-{look}" if look else f"ring-{kind}"


def _shelves(scene: Scene) -> str:
    held: dict[tuple[str | None, str], list[str]] = {}
    for key in scene.keys:
        held.setdefault((owner(scene.ring, key), "marked" if key in scene.marked else ""), []).append(key)
        if scene.next is not None and key in scene.marked:
            held.setdefault((owner(scene.next, key), "next"), []).append(key)
    now, was = shares(scene.ring), shares(scene.was if scene.was is not None else scene.ring)
    rows = []
    for node in scene.nodes:
        chips = [one for look in ("", "marked", "next") for one in _chips(scene, held.get((node, look), []), look)]
        if not scene.keys and node in now:
            look = _classes("share", "marked" if node in scene.focus else "")
            chips = [tag("div", " ", class_=look, style=f"width:{now[node]:.1%}")]
        if node in scene.gone:
            rows.append(shelf(node, "gone", chips, "gone"))
        elif node not in now:
            rows.append(shelf(node, "not yet" if scene.next is None or node not in scene.next else "arriving", chips, "later"))
        else:
            share, old = f"{now[node]:.0%}", f"{was.get(node, 0):.0%}"
            rows.append(shelf(node, share if share == old else f"{old} → {share}", chips))
    return "".join(rows)


def _chips(scene: Scene, keys: Sequence[str], look: str) -> list[str]:
    if len(scene.keys) > NAMES_MAX:
        return [chip(f"{len(keys):,} of the {scene.noun}", look)] if keys else []
    return [chip(key, look, f"next {key}", f"key {key}") if look == "next" else chip(key, look, f"key {key}") for key in keys]


# --- the dial


def at(point: float, radius: float = RADIUS) -> tuple[float, float]:
    """The coordinates of a point of the circle."""
    turn = 2 * pi * (point % CIRCLE) / CIRCLE
    return round(radius * sin(turn), 1), round(-radius * cos(turn), 1)


def path(begin: int, end: int, radius: float = RADIUS) -> str:
    """The SVG path from one point to another, clockwise. A long one takes two halves, as a whole circle would have no length."""
    if end - begin > CIRCLE // 2:
        return path(begin, (begin + end) // 2, radius) + path((begin + end) // 2, end, radius)
    (x, y), (to_x, to_y) = at(begin, radius), at(end, radius)
    return f"M{x:g} {y:g}A{radius:g} {radius:g} 0 0 1 {to_x:g} {to_y:g}"


def dial(middle: Sequence[str], slices: Sequence[Arc] = (), pins: Sequence[Pin] = (), more: str = "") -> str:
    """Draw the circle, with lines of text in its middle. ``more`` is SVG to put on top."""
    parts = [tag("circle", r=RADIUS, class_="ring-band")]
    if slices:
        parts.append(tag("path", d="".join(path(arc.begin, arc.end) for arc in slices), class_="ring-slices"))
    for index, line in enumerate(middle):
        parts.append(text(0, 15 * index - 3, line, text_anchor="middle", class_=None if index else "ring-big"))
    places = _label_places([pin.name for pin in pins])
    parts += [_pin(pin, places.get(pin.name)) for pin in pins]
    view = f"{-WIDTH // 2} {-HEIGHT // 2} {WIDTH} {HEIGHT}"
    return svg("".join(parts) + more, f"A hash ring: {' '.join(middle)}", HEIGHT, WIDTH, viewBox=view)


def badges(positions: Mapping[int, str], looks: Mapping[str, str]) -> str:
    """Draw each position as a disc with its node's short name. A disc that would cover another moves on clockwise."""
    if len(positions) > BADGES_MAX:
        return ""
    short, placed, parts = short_names(list(positions.values())), list[tuple[float, float]](), []
    for point, node in sorted(positions.items()):
        free = (at(point + CIRCLE * degrees // 360) for degrees in range(90))
        x, y = next((place for place in free if all(dist(place, other) >= 2 * BADGE for other in placed)), at(point))
        placed.append((x, y))
        disc = tag("circle", tag("title", esc(node)), cx=x, cy=y, r=BADGE)
        name = text(x, round(y + 4, 1), short[node][:2], text_anchor="middle")
        parts.append(tag("g", disc + name, class_=_classes("badge", looks.get(node, ""))))
    return "".join(parts)


def _pin(pin: Pin, label: tuple[float, float] | None) -> str:
    dot_x, dot_y = at(hash_of(pin.name), RADIUS + BAND / 2 + 4)
    parts = [tag("circle", tag("title", esc(pin.name)), cx=dot_x, cy=dot_y, r=4.5 if pin.note else 2.5, class_="ring-dot")]
    if label is not None:
        x, y = label
        anchor, edge = ("start", round(x + 3)) if x > 0 else ("end", round(x - 3))
        parts.insert(0, tag("path", d=f"M{dot_x:g} {dot_y:g}L{x:g} {y:g}", class_="ring-pin"))
        parts.append(text(edge, round(y + 4), _shortened(pin.name, LABEL_CHARS_MAX), text_anchor=anchor, class_="ring-name"))
        if pin.note:
            parts.append(text(edge, round(y + 17), pin.note, text_anchor=anchor))
    return tag("g", "".join(parts), class_=_classes("key", "marked" if pin.note else ""))


def _label_places(keys: Sequence[str]) -> dict[str, tuple[float, float]]:
    """Find room for two lines outside each key's point. If there is not enough for all, no key gets a label."""
    if len(keys) > NAMES_MAX:
        return {}
    places = {}
    for side in (1, -1):
        wishes = sorted((at(hash_of(key), LABEL_RADIUS + 8)[1] - 5, key) for key in keys if _side(key) == side)
        heights, free = [], -HEIGHT / 2 + 10
        for wish, _ in wishes:  # from the top, each label makes way for the one above
            heights.append(max(wish, free))
            free = heights[-1] + LABEL_PX
        for index, (_, key) in enumerate(wishes):  # and leaves room for those below
            y = min(heights[index], HEIGHT / 2 - 22 - LABEL_PX * (len(wishes) - 1 - index))
            if y < -HEIGHT / 2 + 10:
                return {}
            nearest = min(abs(y - 5), abs(y + 17))
            x = max(sqrt(max(LABEL_RADIUS**2 - nearest**2, 0)), abs(at(hash_of(key), LABEL_RADIUS)[0]), 4)
            places[key] = round(side * x, 1), round(y, 1)
    return places


def _side(key: str) -> int:
    return 1 if hash_of(key) < CIRCLE // 2 else -1
