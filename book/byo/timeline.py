"""What happened in a run, and how a terminal shows it. The text is ASCII, apart from what the reader's code put into it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple

EVENTS_SHOWN = 60
PACKETS_SHOWN = 12
WORDS_CHARS_MAX = 150

Kind = Literal["start", "read", "write", "sync", "call", "mail", "note", "fault", "good", "wrong"]

LANES: dict[Kind, str] = {
    "start": "o    |    |",
    "read": "|<---+    |",
    "write": "+--->|    |",
    "sync": "+===>#    |",
    "call": "+-------->|",
    "mail": "|<--------+",
    "note": "|    |    |",
    "fault": "X    |    |",
    "good": "o    |    |",
    "wrong": "!    |    |",
}


class Event(NamedTuple):
    time: float  # seconds in part I, ticks in part II
    kind: Kind
    words: str
    node: str = ""  # where it happened, in part II


class Packet(NamedTuple):
    sent: int
    due: int | None  # the tick of its arrival; None if it is lost
    sender: str
    receiver: str
    text: str  # the message, as JSON

    def event(self) -> Event:
        fate = " (lost)" if self.due is None else f" (arrives at {self.due})" if self.due > self.sent + 1 else ""
        return Event(self.sent, "note", f"  {self.sender} -> {self.receiver}{fate}  {self.text}", self.sender)


class Outage(NamedTuple):
    """A time in which a node is paused, cut off or dead."""

    node: str
    start: int
    end: int


@dataclass(frozen=True)
class Timeline:
    """The events of a run. A run of part I has no ``nodes``."""

    events: Sequence[Event]
    nodes: Sequence[str] = ()
    packets: Sequence[Packet] = ()
    outages: Sequence[Outage] = ()

    def abridged(self) -> list[Event]:
        """Return the events, without the middle of a long run. Faults are never left out."""
        head, tail = EVENTS_SHOWN // 4, len(self.events) - EVENTS_SHOWN * 3 // 4
        kept: list[Event] = []
        for at, event in enumerate(self.events):
            if at < head or at >= tail or event.kind in ("fault", "start"):
                kept.append(event)
            elif kept[-1].words != "...":
                kept.append(Event(event.time, "note", "..."))
        return kept

    def text(self, *, full: bool = False) -> str:
        events = list(self.events) if full else self.abridged()
        if self.nodes:
            failed = events[-1].kind == "wrong"
            packets = self.packets if full else self.packets[-PACKETS_SHOWN:] if failed else []
            events += [packet.event() for packet in packets]
            events.sort(key=lambda event: (event.time, event.kind == "wrong"))
            lines = [f"tick {each.time:>3g} {'***' if each.kind == 'fault' else '':3} {each.words}" for each in events]
        else:
            lines = ["         you  disk world", *(f"{each.time:>6g} s  {LANES[each.kind]}  {each.words}" for each in events)]
        if not full:
            lines = [clipped(line, WORDS_CHARS_MAX) for line in lines]
            if len(self.packets) > PACKETS_SHOWN and events[-1].kind == "wrong":
                lines.append(f"These are the last {PACKETS_SHOWN} packets of {len(self.packets)}. `check --full` shows them all.")
        return "\n".join(map(printable, lines))


class Passed(NamedTuple):
    runs: int
    timeline: Timeline | None = None  # a run that is worth showing


class Failed(Exception):
    """A stage is not passed. The story is a short paragraph."""

    def __init__(self, story: str, timeline: Timeline | None = None) -> None:
        super().__init__(story)
        self.story, self.timeline = story, timeline


def clipped(text: str, chars: int = 100) -> str:
    return text if len(text) <= chars else f"{text[: chars - 3]}..."


def printable(text: str) -> str:
    """Spell out the characters that would act on a terminal, or that no page can hold."""
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text)
