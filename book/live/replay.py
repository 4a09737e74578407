"""Figure 2: the reader changes a workflow, and an order that is under way is replayed with the new code."""

from __future__ import annotations

from bookstitch.markup import Markup, tag
from bookstitch.stage import Button, Figure, Goal
from deployments import FIRST, VERSIONS, Replayed, recorded, replayed

from durable import EntryType, JournalEntry

ENTRY_MS = 800  # how long the replay stays at an entry
CHANGES = {  # what the button says, its key, and what to say when the order goes on with it
    "add": ("Add a step", "a", ""),
    "patch": (
        "Add it with ctx.patched",
        "p",
        "ctx.patched is False for this order, and True for new ones. So this one carries on as it began.",
    ),
    "swap": ("Swap two steps", "s", ""),
    "name": ("Rename a step", "n", ""),
    "wait": ("Wait a week longer", "w", "A recorded timer keeps its deadline. Only new orders wait longer."),
    "ship": ("Ship by express", "e", "The journal ends at the wait. What comes after it has not happened yet, so it may change."),
}


class Replay(Figure):
    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.version = ""
        self.now_ms = self.began_ms = 0
        self.ended: set[str] = set()  # versions that were replayed to the end

    def advance(self, to_ms: int) -> None:
        self.now_ms = to_ms
        if self.over():
            self.ended.add(self.version)

    def do(self, what: str) -> None:
        """Deploy a change, or take it back if it is there."""
        if what in CHANGES:
            self.version = "" if self.version == what else what
            self.began_ms = self.now_ms

    @property
    def result(self) -> Replayed:
        return replayed(self.version)

    @property
    def passed(self) -> int:
        """How many entries the replay has gone through."""
        return min((self.now_ms - self.began_ms) // ENTRY_MS, len(self.result.lines))

    def over(self) -> bool:
        return (self.now_ms - self.began_ms) // ENTRY_MS >= len(self.result.lines) + bool(self.result.line)

    @property
    def has_parted(self) -> bool:
        """Whether the reader sees that code and journal differ."""
        return self.over() and bool(self.result.line)

    # Buttons, goals and the line under the picture

    def buttons(self) -> list[Button]:
        return [Button(do, label, key=key, look="primary" * (do == self.version)) for do, (label, key, _) in CHANGES.items()]

    def goals(self) -> list[Goal]:
        return [
            Goal(
                "break",
                "Change the code so that this order cannot continue.",
                any(replayed(version).line for version in self.ended),
                "The order stops, and nothing is lost: when matching code is deployed, it continues.",
            ),
            Goal(
                "mend",
                "Add a step for new orders, and let this one carry on as it began.",
                "patch" in self.ended,
                "ctx.patched leaves a marker in the journals of new orders. This one has none.",
            ),
            Goal(
                "free",
                "Find a change that needs no ctx.patched.",
                not self.ended.isdisjoint({"ship", "wait"}),
                "Replay compares only what has happened, and ignores the length of a timer.",
            ),
        ]

    def said(self) -> str:
        if not self.over():
            if not self.passed:
                return "The code runs from its first line, and each operation is held against the journal."
            return f"Entry {self.passed - 1} is the same: its result is returned, and nothing runs."
        if self.result.line:
            return f"At entry {self.passed}, the code does something else. The order stops there, and nothing was run."
        if not self.version:
            return "This code wrote the journal, so all of it matches. The order waits for its goods."
        return CHANGES[self.version][2]

    # The picture: the code beside the journal, with the entry that each line makes; and what both say where they part

    def picture(self) -> str:
        return tag("div", self._code(), self._journal(), self._verdict(), class_="replay")

    def _code(self) -> Markup:
        old = FIRST.splitlines()
        new = VERSIONS[self.version].splitlines()
        begin = next((at for at, (one, other) in enumerate(zip(old, new, strict=False)) if one != other), len(new))
        same_end = next((at for at, (one, other) in enumerate(zip(old[::-1], new[::-1], strict=False)) if one != other), 0)
        entries = {line: str(entry) for entry, line in enumerate(self.result.lines[: self.passed])}
        rows = []
        for number, text in enumerate(new, 1):
            look = " replay-new" * (begin < number <= len(new) - same_end)
            if self.over() and number == self.result.line:
                entries[number] = str(self.passed)
                look = f"{look} replay-parts"
            made = tag("i", entries[number], class_="replay-number") if number in entries else tag("i")
            rows.append(tag("div", made, tag("code", text), class_=f"replay-line{look}"))
        return tag("div", tag("small", "order.py"), *rows, class_="replay-code")

    def _journal(self) -> Markup:
        rows = []
        for number, entry in enumerate(recorded().entries):
            look = " replay-same" * (number < self.passed) + " replay-parts" * (self.has_parted and number == self.passed)
            words = [tag("i", number, class_="replay-number"), tag("code", named(entry)), " ", tag("small", answer(entry))]
            rows.append(tag("div", *words, class_=f"replay-entry{look}"))
        end = tag("div", tag("i"), tag("small", "the journal ends here"), class_="replay-entry")
        return tag("div", tag("small", "the journal of order-7"), *rows, end, class_="replay-journal")

    def _verdict(self) -> Markup:
        """Two lines at most: what the error says, or that there is none."""
        if self.has_parted:
            said = [("recorded", self.result.recorded), ("attempted", self.result.attempted)]
            lines = [tag("div", tag("small", what), " ", tag("code", line)) for what, line in said]
            return tag("div", *lines, class_="replay-verdict replay-parts")
        count = f"{self.passed} of {len(recorded().entries)} entries match"
        return tag("div", count, class_=f"replay-verdict{' replay-same' * self.over()}")


def named(entry: JournalEntry) -> str:
    """The operation, as a reader would write it."""
    if entry.entry_type is EntryType.SLEEP:
        return f"SLEEP {int(entry.input_json) // 86_400_000} days"
    return f"{entry.entry_type.value} {entry.name}"


def answer(entry: JournalEntry) -> str:
    return "not over yet" if entry.completed_at is None else f"gave {entry.output_json}"
