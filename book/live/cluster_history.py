"""What has happened to an order: a lane for each node and one for the bank, with time from left to right."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from itertools import pairwise

from bookstitch.markup import Markup, tag
from cluster import NAMES, Cluster

from durable.cluster.routing.partitions import partition_of

SHOWN_MIN_S = 5.5

Changes = list[tuple[float, str]]
"""When each state began, and its words. An empty state is not drawn."""


class History:
    shown_max_s = 15.0  # older events leave the picture

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.zero_s = cluster.now
        self.roles: dict[tuple[str, str], Changes] = defaultdict(list)  # by order and node
        self.steps: dict[tuple[str, str], Changes] = defaultdict(list)

    def look(self) -> None:
        """Note what has changed for each order on each node."""
        for name in NAMES:
            node = self.cluster.runs(name)
            epochs = node.owned() if node else {}
            for order in self.cluster.orders:
                epoch = epochs.get(partition_of(order))
                body = self.cluster.step_under_way(order, name) if epoch else None
                self._note(self.roles[order, name], self.cluster.state(name) or ("owner" if epoch else ""))
                self._note(self.steps[order, name], body.step if body else "")

    def _note(self, changes: Changes, words: str) -> None:
        if not changes or changes[-1][1] != words:
            changes.append((self.cluster.now, words))

    def drawn(self, order: str, chosen: str) -> Markup:
        lanes = []
        for name in NAMES:
            label = tag("b", name, class_=f"five-name five-{name[-1]}")
            track = tag("div", *self._bars(self.roles[order, name], "five-role"), *self._bars(self.steps[order, name], "five-step"))
            look = "five-lane live-choice" + " five-chosen" * (name == chosen)
            lanes.append(tag("div", label, track, class_=look, data_do=f"s{name[-1]}"))
        bank = tag("div", tag("b", "the bank"), tag("div", *self._charges(order)), class_="five-lane")
        seconds = range(0, int(self.cluster.now - self.zero_s + SHOWN_MIN_S), 2 if self._span_s() <= 15 else 10)
        shares = {second: self._share(self.zero_s + second) for second in seconds}
        ticks = (tag("span", f"{second} s", style=f"left:{share:.1%}") for second, share in shares.items() if 0 <= share < 0.95)
        return tag("div", *lanes, bank, tag("div", *ticks, class_="five-axis"), class_="five-history")

    def _span_s(self) -> float:
        """How many seconds the lanes show."""
        return min(max(self.cluster.now - self.zero_s, SHOWN_MIN_S), self.shown_max_s)

    def _share(self, at_s: float) -> float:
        """Where a moment lies on a lane, from 0 to 1. It is negative for a moment that has left the picture."""
        start_s = max(self.zero_s, self.cluster.now - self.shown_max_s)
        return (at_s - start_s) / self._span_s()

    def _bars(self, changes: Changes, look: str) -> Iterator[Markup]:
        for (start_s, words), (end_s, _) in pairwise([*changes, (self.cluster.now, "")]):
            left = max(self._share(start_s), 0)
            width = self._share(end_s) - left
            if words and width > 0:
                is_fault = look == "five-role" and words != "owner"
                yield tag(
                    "span", tag("b", words), class_=look + " five-fault" * is_fault, style=f"left:{left:.1%};width:{width:.1%}"
                )

    def _charges(self, order: str) -> Iterator[Markup]:
        """An arrow for each request that has reached the bank, and what the bank did."""
        charges = [(body, body.did) for body in self.cluster.bank.bodies(order) if body.step == "charge" and body.did is not None]
        for index, (body, at_s) in enumerate(charges):
            words = "charged" if index == 0 else "new key: charged again" if body.is_new else "same key: no charge"
            if (share := self._share(at_s)) >= 0:
                lanes_above = len(NAMES) - NAMES.index(body.node)
                yield tag("u", style=f"left:{share:.1%};--lanes:{lanes_above}")
                look = "five-charge" + " five-again" * (index > 0 and body.is_new)
                yield tag("span", words, class_=look, style=f"left:{share:.1%};translate:-{share:.1%}")
