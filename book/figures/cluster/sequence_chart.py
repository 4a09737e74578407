"""The picture of the figures about messages in chapters 4 and 5: a line for each process, along which time runs downwards.

Each frame adds rows to the frame before, so the last one tells the whole story. The chart is HTML, so that its text keeps its size
and wraps on a phone.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Literal, NamedTuple

from bookstitch.markup import Markup, tag

from durable.notebook import Figure, steps

STYLE = Path(__file__).with_suffix(".css").read_text("utf8")


class Chip(NamedTuple):
    """Something that a process has, believes or suffers."""

    words: str
    look: Literal["plain", "good", "doubt", "bad", "none", "fault"] = "plain"


class Arrow(NamedTuple):
    source: str
    target: str
    words: str
    lost: bool = False


class SequenceChart:
    """Collects a story row by row. ``roles`` has the processes from left to right, each with a few words for its heading."""

    def __init__(self, roles: Mapping[str, str]) -> None:
        self._roles = roles
        self._last_chips: dict[str, Chip] = {}
        self._stopped: set[str] = set()
        self._new_rows: list[Markup] = []  # since the last caption
        self._steps: list[tuple[list[Markup], str]] = []  # the rows that each frame adds, and its caption

    def send(self, *arrows: Arrow) -> None:
        """Add a row for each message. A lost message ends in a cross, short of its target."""
        names = list(self._roles)
        for arrow in arrows:
            source = names.index(arrow.source)
            target = names.index(arrow.target)
            classes = "seq-message" + " seq-leftwards" * (target < source) + " seq-lost" * arrow.lost
            columns = f"--first:{min(source, target) + 1};--span:{abs(target - source) + 1}"
            label = _unbroken(arrow.words + " (lost)" * arrow.lost)
            wire = tag("div", class_="seq-wire", role="img", aria_label=f"from {arrow.source} to {arrow.target}")
            self._add_row(tag("div", label, wire, class_=classes, style=columns))

    def note(self, chips: Mapping[str, Chip]) -> None:
        """Put a chip on the line of each of these processes, unless its last chip says the same."""
        changed = {name: chip for name, chip in chips.items() if chip != self._last_chips.get(name)}
        self._last_chips |= changed
        if changed:
            self._add_row(*(_chip(changed[name]) if name in changed else tag("div") for name in self._roles))

    def stop(self, name: str, words: str) -> None:
        """End the line of a process."""
        self._stopped.add(name)
        self.note({name: Chip(words, "fault")})

    def resume(self, name: str, chip: Chip) -> None:
        """Begin its line again."""
        self._stopped.remove(name)
        self.note({name: chip})

    def announce(self, words: str) -> None:
        """Write an event across all lines."""
        self._new_rows.append(tag("div", words, class_="seq-event"))

    def begin_run(self, heading: str) -> None:
        """Start afresh, below the earlier runs."""
        self._last_chips.clear()
        self._stopped.clear()
        self._new_rows.append(tag("div", heading, class_="seq-event seq-run"))

    def caption(self, sentence: str) -> None:
        """End a frame."""
        self._steps.append((self._new_rows, sentence))
        self._new_rows = []

    def figure(self, title: str) -> Figure:
        """Return the figure, which opens on the whole story."""
        frames = [(self._picture(index), caption) for index, (_, caption) in enumerate(self._steps)]
        return steps(frames, title, STYLE, opens_at=-1)

    def whole(self) -> tuple[Markup, str]:
        """Return the last frame, for a figure that compares several stories."""
        return self._picture(len(self._steps) - 1), self._steps[-1][1]

    def _add_row(self, *cells: Markup) -> None:
        lines = [tag("i", style=f"--at:{column}") for column, name in enumerate(self._roles) if name not in self._stopped]
        self._new_rows.append(tag("div", *lines, *cells, class_="seq-row"))

    def _picture(self, frame_index: int) -> Markup:
        headings = (tag("div", tag("b", name), tag("small", role), class_="seq-process") for name, role in self._roles.items())
        parts = [tag("div", *headings, class_="seq-row")]
        for index, (rows, _) in enumerate(self._steps):
            if index <= frame_index:
                parts.append(tag("div", *rows, class_="seq-step", data_key=index + 1))
            else:  # later rows take their room already, so that the caption stays in its place
                parts.append(tag("div", *rows, class_="seq-later"))
        return tag("div", *parts, class_="seq", style=f"--columns:{len(self._roles)}")


def _chip(chip: Chip) -> Markup:
    return tag("div", _unbroken(chip.words), class_=f"seq-chip seq-{chip.look}")


def _unbroken(words: str) -> Markup:
    """Keep a line from breaking inside a name such as order-7."""
    return Markup(" ".join(tag("span", word) for word in words.split(" ")))
