"""Two groups of nodes, drawn as outlines that overlap or don't. These are diagrams of an argument, and record no run."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from bookstitch.display import Fragment
from bookstitch.markup import Markup, tag
from bookstitch.steps import steps

from durable.notebook.styles import PALETTE

STYLE = Path(__file__).with_name("majorities.css").read_text("utf8")
WIDTH = 360
HEIGHT = 190
NODE_Y = 73
NODE_RADIUS = 27
THREE = ("node-1", "node-2", "node-3")
FIVE = (*THREE, "node-4", "node-5")


class Group(NamedTuple):
    """Nodes that are next to each other in the picture, and what they have in common."""

    nodes: Sequence[str]
    title: str


def overlap() -> Fragment:
    first = Group(THREE[:2], "a majority")
    second = Group(THREE[1:], "another majority")
    of_five = (Group(FIVE[:3], "a majority"), Group(FIVE[2:], "another majority"))
    halves = (Group(FIVE[:2], "one half"), Group(FIVE[2:4], "the other half"))
    frames = [
        (_picture(THREE, [first]), "Of three nodes, any two are a majority. Here is one."),
        (
            _picture(THREE, [first, second]),
            "Only one node is left outside a majority, so any other majority must use one of its nodes.",
        ),
        (_picture(FIVE, of_five), "It is the same with five nodes: three and three make six, so at least one node is in both."),
        (_picture(FIVE[:4], halves), "Half is not enough. Two halves can decide different things, and no node would notice."),
    ]
    return steps(frames, "Why do two majorities always overlap?", STYLE, opens_at=1)


def commit_meets_election() -> Fragment:
    writers = Group(FIVE[:3], "committed Ben's payment")
    voters = Group(FIVE[2:], "promised a new epoch")
    logs = dict.fromkeys(FIVE, "no Ben") | dict.fromkeys(writers.nodes, "has Ben")
    dead = FIVE[:2]
    frames = [
        (_picture(FIVE, [writers], logs), "With five replicas, Ben's payment is committed as soon as three of them have it."),
        (_picture(FIVE, [writers], logs, dead), "In the worst case the owner dies, and so does another node that has the payment."),
        (
            _picture(FIVE, [writers, voters], logs, dead),
            "A candidate needs three promises. Only two nodes lack the payment, so it must hear from one that has it.",
        ),
        (
            _picture(FIVE, [writers, voters], logs | {"node-3": "best log"}, dead),
            "Node-3's log is the best of the three, so the new owner carries on from a log that holds Ben's payment.",
        ),
    ]
    return steps(frames, "Why does every election find a committed entry?", STYLE, opens_at=2)


def old_and_new() -> Fragment:
    groups = [Group("AB", "old majority"), Group("DE", "new majority")]
    words = "A and B are a majority of the old replica set, and D and E of the new one. No node is in both majorities."
    sets = {"A": "old set", "B": "old set", "C": "both sets", "D": "new set", "E": "new set"}
    picture = _picture("ABCDE", groups, sets)
    return Fragment(tag("style", Markup(STYLE)) + tag("div", picture, role="img", aria_label=words), words)


def _picture(
    nodes: Sequence[str], groups: Sequence[Group], notes: Mapping[str, str] | None = None, dead: Collection[str] = ()
) -> Markup:
    """The nodes in a row, with one or two groups around them. The nodes that two groups share are highlighted, and named below."""
    pitch = min(96, (WIDTH - 10) / len(nodes))
    centres = {node: WIDTH / 2 + (column - (len(nodes) - 1) / 2) * pitch for column, node in enumerate(nodes)}
    shared = [node for node in nodes if sum(node in group.nodes for group in groups) == 2]
    parts = [part for number, group in enumerate(groups) for part in _outline(group, number, centres, pitch)]
    for node, x in centres.items():
        look = "mj-dead" if node in dead else "mj-shared" if node in shared else "mj-node"
        parts.append(tag("circle", cx=x, cy=NODE_Y, r=NODE_RADIUS, class_=look))
        parts.append(tag("text", node, x=x, y=NODE_Y + 4, class_="mj-name"))
        if notes:
            parts.append(tag("text", notes[node], x=x, y=NODE_Y + NODE_RADIUS + 16, class_="mj-note"))
    if len(groups) == 2:
        verdict = f"the two groups share {' and '.join(shared) or 'no node'}"
        parts.append(tag("text", verdict, x=WIDTH / 2, y=HEIGHT - 8, class_="mj-verdict"))
    return tag("svg", *parts, viewBox=f"0 0 {WIDTH} {HEIGHT}", class_="mj")


def _outline(group: Group, number: int, centres: Mapping[str, float], pitch: float) -> Iterator[Markup]:
    """The first group has its title above the nodes, and the second below, so that the titles never collide."""
    left = centres[group.nodes[0]] - pitch / 2 + 3
    width = len(group.nodes) * pitch - 6
    top, title_y = ((6, 26), (36, 146))[number]
    yield tag("rect", x=left, y=top, width=width, height=120, rx=14, class_="mj-group", style=f"--colour:{PALETTE[number]}")
    yield tag("text", group.title, x=left + width / 2, y=title_y, class_="mj-title")
