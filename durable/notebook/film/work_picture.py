"""The picture of the work, in a film and in a live panel: the ring of elected owners, beside a table of replicas and steps."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial

from durable.cluster.local import trace_events as events
from durable.cluster.membership.member import NodeId
from durable.cluster.routing.partitions import first_hash
from durable.display.figure import esc, html_table, tag
from durable.display.formatting import short_name
from durable.notebook.film import drawing
from durable.notebook.film.frames import Frame, Trace
from durable.notebook.film.state import State, Work
from durable.notebook.ring_arcs import Arc
from durable.notebook.ring_dial import Chord, Pin
from durable.notebook.ring_picture import beside
from durable.notebook.styles import ink, short_names

STEPS_MAX = 5
ATTEMPTS_MAX = 3  # in one cell of the table
MARK_PX = 22
LEGEND = {
    "film-replica": "has the journal",
    "film-replica film-down": "is down",
    "film-running": "is running the step",
    "film-returned": "has done it",
    "film-lost": "ran it in vain",
}


@dataclass(frozen=True)
class WorkPicture:
    trace: Trace
    names: Sequence[str]
    """The executions that have a row in the table."""
    steps: Sequence[events.Step]
    """The table's columns."""
    omissions: Sequence[str]
    """Sentences that say what the table leaves out."""
    last_state: State
    """The state for which the table leaves room."""

    def draw(self, frame: Frame, headings: Sequence[str], on_ring: Sequence[str], outer_arcs: Sequence[Arc] = ()) -> str:
        """Draw a frame, with ``headings`` inside the ring, and a dot for each execution of ``on_ring``."""
        state = frame.state
        middle = list(headings)
        if not all(map(state.owner, range(self.trace.partitions))):
            middle.append("grey: no owner")
        deaf_nodes = [node for node, peers in state.unheard_peers.items() if peers and len(peers) == len(state.processes) - 1]
        middle += [f"{node} is deaf" for node in deaf_nodes[:1]]
        chords = []
        if isinstance(frame.event, events.Fenced):
            position = partial(drawing.position_after, self.trace, point=first_hash(frame.event.partition))
            answers = [answer for work in self._rows(state).values() for answer in work.stale_answers(frame.event)]
            chords = [
                Chord(position(answer.node), position(node), has_failed=True) for answer in answers for node in answer.refused_by
            ]
            middle[1:] = [f"epoch {frame.event.epoch}", "is refused"]
            on_ring = frame.news.names  # other labels would lie on the arrows
        known_names = [name for name in dict.fromkeys(on_ring) if name in state.work]
        pins = [Pin(name, state.owner(state.work[name].partition), name in frame.news.names) for name in known_names]
        dial = replace(drawing.owners_dial(self.trace, state), middle=middle, pins=pins, chords=chords, outer_arcs=outer_arcs)
        return beside(dial.html(), self._table(frame))

    def _rows(self, state: State) -> dict[str, Work]:
        return {name: state.work[name] for name in self.names if name in state.work}

    def _table(self, frame: Frame) -> str:
        state = frame.state
        head = ["workflow", "replicas", "epoch", *(self._column_heading(step) for step in self.steps)]
        rows = []
        for name, work in self._rows(state).items():
            label = esc(short_name(name, 14, self.names)) + tag("small", _status(state, work))
            label = tag("div", label, class_="film-news" if name in frame.news.names else None)
            looks = {node: "film-replica" if state.is_up(node) else "film-replica film-down" for node in state.replicas(work)}
            replicas = "".join(self._mark(node, look) for node, look in looks.items())
            rows.append([label, replicas, str(work.epoch), *(self._attempts(state, work, step) for step in self.steps)])
        keys = [tag("span", "&#160;", class_=f"film-mark {look}") + words for look, words in LEGEND.items()]
        legend = "".join(tag("span", item) for item in ["Each number is a node, which", *keys, *self.omissions])
        return tag("div", html_table(head, rows), class_="film-table film-work") + tag("div", legend, class_="durable-legend")

    def _column_heading(self, step: events.Step) -> str:
        """The heading leaves room for later attempts, so that the columns stand still."""
        functions = [function for _, _, function in self.steps]
        attempt_count = max(len(work.attempts_at(step)) for work in self._rows(self.last_state).values())
        width_px = MARK_PX * min(attempt_count, ATTEMPTS_MAX)
        return tag("div", esc(short_name(step[-1], 10, functions)), style=f"min-width:{width_px}px")

    def _attempts(self, state: State, work: Work, step: events.Step) -> str:
        attempts = work.attempts_at(step)
        marks = [self._mark(attempt.node, f"film-{state.outcome_of(work, attempt)}") for attempt in attempts[-ATTEMPTS_MAX:]]
        earlier_count = len(attempts) - len(marks)
        return (f"{earlier_count} more, " if earlier_count else "") + "".join(marks)

    def _mark(self, node: NodeId, look: str) -> str:
        colour = self.trace.palette[node]
        label = esc(short_names(self.trace.nodes)[node])
        tip = f"{node}: {look.replace('film-', '')}"
        return tag("span", label, class_=f"film-mark {look}", style=f"--node:{colour};--ink:{ink(colour)}", title=tip)


def _status(state: State, work: Work) -> str:
    if work.status:
        return "✓ done" if work.status == "completed" else work.status
    if state.lacks_majority(work):
        return tag("b", "no majority")
    owner = state.owner(work.partition)
    return esc(f"on {owner}") if owner else tag("b", "no owner")
