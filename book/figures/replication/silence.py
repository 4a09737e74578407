"""The time that it takes to replace a dead owner: a column for each node, with time running down, to scale."""

from __future__ import annotations

from bookstitch.display import Fragment
from bookstitch.markup import Markup, tag
from bookstitch.steps import steps
from recorder import NODE_1, NODE_2, NODE_3, Run

from durable.cluster.replication.messages import Heartbeat, PreVoted

X = {NODE_1: 50, NODE_2: 140, NODE_3: 196}
TOP = 66  # of the last heartbeat
SECOND = 60
STYLE = """
.silence { display: block; width: 100%; max-width: 26rem; margin: auto; fill: currentColor; font-size: 12px; font-weight: 650; }
.silence path { fill: none; stroke: currentColor; stroke-width: 1.5; }
.silence .silence-life { stroke: #8885; stroke-width: 4; }
.silence .silence-missing { stroke: #888; stroke-dasharray: 4 4; }
"""


def text(x: float, y: float, words: str, **attributes: object) -> Markup:
    return tag("text", words, x=x, y=round(y + 4), text_anchor="middle", **attributes)


def box(x: float, y: float, words: str, colour: str) -> Markup:
    shape = tag("rect", x=x - 40, y=round(y), width=80, height=22, rx=5, fill=colour)
    return tag("g", shape, text(x, y + 11, words, fill="#fff"))


def stretch(start_s: float, end_s: float, words: str) -> Markup:
    """A bar at the right, and how long it is. The words of a very short one hang below it."""
    seconds = end_s - start_s
    top = TOP + start_s * SECOND
    height = max(seconds * SECOND - 2, 2)
    middle = top + max(height / 2, 20)
    bar = tag("rect", x=222, y=round(top), width=12, height=round(height), fill="#e69f00")
    duration = f"{seconds:.1f} s" if seconds > 0.1 else f"{seconds * 1000:.0f} ms"
    return tag("g", bar, text(278, middle - 8, duration, font_size=17), text(278, middle + 9, words, font_weight=400))


def a_silence() -> Fragment:
    run = Run()
    frames: list[tuple[Markup, str]] = []
    shapes = [text(x, 10, node) for node, x in X.items()]
    shapes += [tag("path", d=f"M{x} 22V{TOP if node == NODE_1 else 330}", class_="silence-life") for node, x in X.items()]

    def show(caption: str, *new_shapes: Markup) -> None:
        shapes.extend(new_shapes)
        frames.append((tag("svg", *shapes, viewBox="0 0 320 332", class_="silence", role="img", aria_label=caption), caption))

    def heartbeats() -> int:
        return sum(said.source == NODE_1 for said in run.sent(Heartbeat))

    def missing(second: int) -> Markup:
        y = TOP + second * SECOND
        return tag(
            "g", tag("path", d=f"M96 {y}H{X[NODE_3]}", class_="silence-missing"), text(50, y, "no heartbeat", font_weight=400)
        )

    run.until(lambda: heartbeats() == 2)
    heard_at = run.now
    arrows = (tag("path", d=f"M{X[NODE_1]} {TOP}H{X[node] - 3}m-6 -4l6 4l-6 4") for node in (NODE_2, NODE_3))
    owner = box(X[NODE_1], 22, "owner", "#0072b2")
    show(
        "Once a second, the owner sends its followers a heartbeat.",
        owner,
        text(94, TOP - 10, "heartbeat", font_weight=400),
        *arrows,
    )
    run.wait(0.1)
    run.crash(NODE_1)
    killed = box(X[NODE_1], TOP + (run.now - heard_at) * SECOND, "✕ killed", "#b84700")
    show("Node-1 is killed, and nothing tells the others.", killed)
    run.wait(0.9)
    show("One missing heartbeat means little, since messages get lost.", missing(1))
    run.wait(2.0)
    assert heartbeats() == 2
    assert run.owner() is None
    noticed_s = run.now - heard_at
    show("After three, the followers give up on the owner.", missing(2), missing(3), stretch(0, noticed_s, "noticing"))
    run.until(lambda: run.sent(PreVoted))
    asked_s = run.now - heard_at
    turns = stretch(noticed_s, asked_s, "waiting")
    show("Two candidates at once would block each other, so they take turns. Node-2 goes first.", turns)
    run.until(lambda: run.owns(NODE_2))
    elected_s = run.now - heard_at
    assert elected_s - asked_s < 0.05
    show(
        f"The election itself takes {(elected_s - asked_s) * 1000:.0f} milliseconds. Most of the time went into noticing.",
        stretch(asked_s, elected_s, "the election"),
        box(X[NODE_2], TOP + elected_s * SECOND, "new owner", "#0072b2"),
    )
    return steps(frames, "Where does the time go?", STYLE, opens_at=-1)
