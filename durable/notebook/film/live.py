"""`LiveFrame`: the newest frame of a film that never ends, for a panel.

Each event is applied once, and old work is forgotten, so the cost of a redraw does not grow with the cluster's past.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from durable.cluster.local import trace_events as events
from durable.cluster.membership.member import NodeId
from durable.cluster.routing.partitions import partition_of
from durable.cluster.routing.ring import HashRing
from durable.display.figure import Figure, esc, tag
from durable.notebook import ring_picture
from durable.notebook.film import drawing
from durable.notebook.film.frames import Frame, News, Trace
from durable.notebook.film.state import State, Work
from durable.notebook.film.work_picture import STEPS_MAX, WorkPicture
from durable.notebook.film.work_sentences import Narrator
from durable.notebook.ring_arcs import Arc
from durable.notebook.ring_picture import DOTS_MAX, Scene
from durable.notebook.styles import in_order

ROWS_MAX = 7
SENTENCES_MAX = 4
ATTEMPTS_KEPT = 30  # for each execution, besides those that are running
STYLE = drawing.STYLE + ".film-live .ring>div:first-child{flex:0 1 280px}.film-live .ring-dial{max-width:280px}"


class LiveFrame:
    """Collects events with `add`, applies them with `catch_up`, and draws the resulting state."""

    def __init__(self, virtual_nodes: int, partitions: int) -> None:
        self._virtual_nodes = virtual_nodes
        self._partitions = partitions
        self._new_events: list[events.Stamped] = []
        self._arrivals: dict[NodeId, events.Attached] = {}
        self._state = State()
        self._narrator = Narrator(self._state.work, self._state.processes, tells_every_step=False)
        self._news: deque[News] = deque(maxlen=SENTENCES_MAX)
        self._finished_names: dict[str, None] = {}
        """The finished executions in the state, in the order of their ends."""
        self._forgotten_count = 0
        """The finished executions that are no longer in the state."""

    def add(self, event: events.Stamped) -> None:
        self._new_events.append(event)

    def begin(self) -> None:
        """Apply the events so far without a sentence for them: they only describe the first state."""
        self.catch_up()
        self._news.clear()

    def catch_up(self) -> None:
        """Apply the events that have been added. They are sorted first, because each node reports through its own pipe."""
        for event in sorted(self._new_events, key=lambda event: event.at_s):
            self._apply(event)
        self._new_events.clear()
        while len(self._finished_names) > ROWS_MAX:
            oldest_name = next(iter(self._finished_names))
            del self._finished_names[oldest_name], self._state.work[oldest_name]
            self._forgotten_count += 1

    def _apply(self, event: events.Stamped) -> None:
        state = self._state
        match event:
            case events.Attached():
                self._arrivals[event.node] = event
            case events.Hosts():
                for name in event.workflow_ids:
                    if self._may_speak_of(event.node, name):
                        state.add_work(name, event.node)
            case events.Accepted():
                state.work.pop(event.workflow_id, None)  # the id may have had an earlier execution
            case events.Began() | events.Ended() if not self._may_speak_of(event.node, event.workflow_id):
                return
        is_routine = state.knows(event) or isinstance(event, events.Finished)  # an end shows in the table
        for news in () if is_routine else self._narrator.tell(state, event):
            self._tell(news)
        state.apply(event)
        if isinstance(event, events.Accepted | events.Began | events.Finished):
            work = state.work[event.workflow_id]
            work.attempts[:-ATTEMPTS_KEPT] = [each for each in work.attempts[:-ATTEMPTS_KEPT] if each.outcome == "running"]
            self._finished_names.pop(event.workflow_id, None)
            if work.status:
                self._finished_names[event.workflow_id] = None

    def _may_speak_of(self, node: NodeId, name: str) -> bool:
        """A former owner must not bring up an execution that has finished without it, and has been forgotten."""
        return name in self._state.work or self._state.claimant(partition_of(name)) == node

    def _tell(self, news: News) -> None:
        if self._news and self._news[-1].sentence == news.sentence:
            news = news._replace(names=tuple(dict.fromkeys(self._news.pop().names + news.names)))
        self._news.append(news)

    @property
    def has_work(self) -> bool:
        return bool(self._state.work and self._state.replica_sets)

    def sentences(self) -> str:
        """Return the latest sentences as HTML, the newest last."""
        captions = [Frame(self._state, news).caption.replace("`", "") for news in self._news]
        return "".join(tag("div", esc(caption), style="line-height:1.4") for caption in captions)

    def picture(self, believed_arcs: Sequence[Arc]) -> str:
        """Draw the unfinished executions, and then the newest. ``believed_arcs`` go around the ring of elected owners."""
        state = self._state
        unfinished_names = [name for name, work in state.work.items() if not work.status]
        moved_names = tuple(filter(self._has_moved, unfinished_names))
        unfinished_names = list(dict.fromkeys([*moved_names, *unfinished_names]))
        chosen_names = set([*unfinished_names, *reversed(self._finished_names)][:ROWS_MAX])
        names = [name for name in state.work if name in chosen_names]  # in their first order, so that a row stays in its place
        work_count = len(state.work) + self._forgotten_count
        omissions = [f"Only {len(names)} of {work_count:,} workflows are listed."] if work_count > len(names) else []
        trace = Trace(list(self._arrivals.values()), 0.0, self._virtual_nodes, self._partitions)
        picture = WorkPicture(trace, names, self._columns(names), omissions, state)
        on_ring = [*names, *unfinished_names[:DOTS_MAX]]
        frame = Frame(state, News("", moved_names[:ROWS_MAX]))  # the picture marks these
        return _styled(picture.draw(frame, [f"{len(unfinished_names):,}", "unfinished"], on_ring, believed_arcs))

    def _has_moved(self, name: str) -> bool:
        work = self._state.work[name]
        return any(attempt.epoch < work.epoch for attempt in work.attempts)

    def _columns(self, names: Sequence[str]) -> list[events.Step]:
        """Return the current step of each execution, and as many of the newest other steps as there is room for."""
        works = [self._state.work[name] for name in names]
        current_steps = {_current_step(work) for work in works if work.attempts}
        other_steps = sorted({attempt.step for work in works for attempt in work.attempts} - current_steps, reverse=True)
        room = max(STEPS_MAX - len(current_steps), 0)
        return sorted([*current_steps, *other_steps[:room]])


def bare_ring(ring: HashRing) -> str:
    """Draw a ring without work, as large as the picture of the work."""
    nodes = in_order(ring.nodes)
    return _styled(ring_picture.picture(Scene(ring, nodes, [str(len(nodes)), "on the ring"], focus=nodes)))


def _styled(html: str) -> str:
    return Figure(tag("style", STYLE) + tag("div", html, class_="film film-live"), "").html


def _current_step(work: Work) -> events.Step:
    """Return the newest step that is running in the present epoch, or else the newest of all."""
    return max(reversed(work.attempts), key=lambda attempt: (attempt.epoch, attempt.outcome == "running")).step
