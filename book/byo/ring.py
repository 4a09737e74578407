"""Stage 9: a `Ring` must find the same owners everywhere, spread the keys evenly, and move few of them."""

from __future__ import annotations

import sys
from collections import Counter, defaultdict
from collections.abc import Sequence
from itertools import combinations, permutations
from types import FrameType

from byo.program import MODULE, Program, Run
from byo.timeline import Failed, Kind, Passed

KEYS = [f"order-{n}" for n in range(1000)]
NODES = [f"node-{n}" for n in range(1, 6)]
ALIKE = ["node-1", "node-11", "node-12", "node-2", "node-21"]  # "node-1" + "10" is "node-11" + "0"
# the fewest and the most keys that a node may own
SHARE_MIN = 100
SHARE_MAX = 300
PRINTS_SHOWN = 5
BUSY = 3  # the process of this number has made another ring too, and has asked about each key before
WRAP_CLUE = " That key lands on one end of your ring. Does the walk wrap round?"


class Lookups(Run):
    """The reader's rings, each in a process of its own."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self.rings = 0
        self.printed: list[str] = []

    def note(self, kind: Kind, words: str) -> None:
        self.printed.append(words)
        if len(self.printed) > PRINTS_SHOWN + 1:
            self.printed[:2] = ["earlier prints are left out"]

    def owners(self, nodes: Sequence[str], n: int, keys: Sequence[str], process: int = 1) -> dict[str, list[str]]:
        self.rings = self.rings + 1
        self.turns = 0
        asked = "`Ring(nodes)`"
        found = {}
        try:
            ring = self.program.instance("Ring", str(process), self, list(nodes))
            if process == BUSY:
                self.turns = 0
                other_ring = sys.modules[MODULE].Ring(["node-8", "node-9"])
                for key in keys:
                    for each, size, count in ((other_ring, 2, n), (ring, len(nodes), 1)):
                        self.turns = 0
                        asked = f"`owners({key!r}, {count})` on a ring of {size}"
                        each.owners(key, count)
            for key in keys:
                self.turns = self.prints = 0
                asked = f"`owners({key!r}, {n})`"
                owners = ring.owners(key, n)
                if not isinstance(owners, list | tuple) or any(owner not in nodes for owner in owners):
                    self.fail(f"returns `{owners!r:.100}`. It should be a list of nodes.")
                if not len(owners) == len(set(owners)) == min(n, len(nodes)):
                    self.fail(f"is `{owners!r:.100}` on a ring of {len(nodes)}. It should be {min(n, len(nodes))} different nodes.")
                found[key] = list(owners)
        except KeyboardInterrupt:
            raise
        except BaseException as error:
            raise Failed(f"{asked} {self.verdict or self.program.blame(error)}") from None
        return found

    def end_keys(self, nodes: list[str]) -> list[str]:
        """Return the names of a ring's lowest and highest points. As keys, they land on its ends, however many points it has.

        This records what the reader's functions, such as `place`, return for each name while the ring is built. It finds nothing
        if the hashing has no function of its own. A wrong name does no harm, since the rules hold for any key.
        """
        places: defaultdict[object, list[tuple[object, str]]] = defaultdict(list)  # by function and type, to be comparable

        def record(frame: FrameType, event: str, result: object) -> None:
            is_readers = frame.f_code.co_filename == self.program.file
            if event == "return" and is_readers and isinstance(result, int | float | str | bytes):
                for text in frame.f_locals.values():
                    if isinstance(text, str) and any(node in text for node in nodes):
                        places[frame.f_code, type(result)].append((result, text))

        if sys.getprofile() is not None:  # the reader's own profiler could not be put back
            return []
        sys.setprofile(record)
        try:
            self.owners(nodes, 1, [])
        finally:
            sys.setprofile(None)
        return [end(points)[1] for points in places.values() for end in (min, max)]


def search(program: Program) -> Passed:
    lookups = Lookups(program)
    try:
        pass_the_end(lookups)
        for nodes in (NODES, ALIKE):
            before = lookups.owners(nodes, 3, KEYS)
            for rule in (agree, join, leave, share, wrap):
                rule(lookups, nodes, before)
        for prefix in ("db", "10.0.0."):  # a ring with few points may be even by luck
            nodes = [f"{prefix}{n}" for n in range(5)]
            share(lookups, nodes, lookups.owners(nodes, 1, KEYS))
        lookups.owners(NODES, 5, KEYS[:20])
        lookups.owners(NODES[:2], 3, KEYS[:20])
    except Failed as failed:
        raise Failed(failed.story + "".join(f" ({words})" for words in lookups.printed)) from None
    return Passed(lookups.rings)


def pass_the_end(lookups: Lookups) -> None:
    """A walk that doesn't wrap round finds four nodes from one end of the ring, and not even two from the other."""
    for start, end in permutations(lookups.end_keys(NODES), 2):
        try:
            Lookups(lookups.program).owners(NODES, 4, [start])  # a failure ends a run, so this trial has its own
        except Failed:
            continue
        try:
            lookups.owners(NODES, 2, [end])
        except Failed as failed:
            raise Failed(failed.story + WRAP_CLUE) from None


def agree(lookups: Lookups, nodes: list[str], before: dict[str, list[str]]) -> None:
    for process, listed, who in (
        (2, nodes, "Another process"),
        (1, nodes[::-1], "One that lists the nodes in another order"),
        (BUSY, nodes, "One that has made a second ring, and has asked for one owner before,"),
    ):
        for key, found in lookups.owners(listed, 3, KEYS[:100], process).items():
            if found != before[key]:
                raise Failed(f"One process gives `{key}` to `{before[key]}`. {who} gives it to `{found}`.")


def join(lookups: Lookups, nodes: list[str], before: dict[str, list[str]]) -> None:
    newcomer = "node-6" if nodes is NODES else "node-10"  # it sorts last, or in the middle
    after = lookups.owners([*nodes, newcomer], 1, KEYS)
    if moved := [key for key in KEYS if after[key][0] not in (before[key][0], newcomer)]:
        key = moved[0]
        raise Failed(
            f"`{newcomer}` joins five others, and {len(moved)} of {len(KEYS)} orders move from one old node to another: "
            f"`{key}` goes from `{before[key][0]}` to `{after[key][0]}`. Only the newcomer should gain any."
        )


def leave(lookups: Lookups, nodes: list[str], before: dict[str, list[str]]) -> None:
    for key, found in lookups.owners(nodes[1:], 2, KEYS[:200]).items():
        if found != [node for node in before[key] if node != nodes[0]][:2]:
            raise Failed(f"`{key}` belongs to `{before[key]}`. `node-1` leaves, and it goes to `{found}`, not to the next in line.")


def wrap(lookups: Lookups, nodes: list[str], _before: dict[str, list[str]]) -> None:
    """All nodes but two leave. The ends of the ring go with them, so that the keys there must wrap round."""
    ends = lookups.end_keys(nodes)
    before = lookups.owners(nodes, len(nodes), ends + KEYS)
    pairs = list(combinations(nodes, 2))
    for at, pair in enumerate(pairs):
        keys = ends + KEYS[at :: len(pairs)] if ends else KEYS  # without the ends, only many keys come near them
        for key, found in lookups.owners(pair, 2, keys).items():
            if found != [node for node in before[key] if node in pair]:
                clue = WRAP_CLUE * (key in ends)
                raise Failed(
                    f"`{key}` belongs to `{before[key]}`. All but `{pair[0]}` and `{pair[1]}` leave, "
                    f"and it goes to `{found}`, not to the next in line.{clue}"
                )


def share(_lookups: Lookups, nodes: list[str], before: dict[str, list[str]]) -> None:
    shares = Counter(found[0] for found in before.values())
    most = max(nodes, key=shares.__getitem__)
    least = min(nodes, key=shares.__getitem__)
    if shares[most] > SHARE_MAX or shares[least] < SHARE_MIN:
        raise Failed(
            f"Of {len(KEYS)} orders, `{most}` gets {shares[most]} and `{least}` gets {shares[least]}. "
            f"Each node should get {SHARE_MIN} to {SHARE_MAX}."
        )
