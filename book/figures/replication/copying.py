"""The two accidents of the obvious scheme, recorded from the small program `book/live/naive.py`."""

from __future__ import annotations

import runpy
from pathlib import Path

from bookstitch.display import Fragment
from drawing import Arrow, Label, Row, Scene, figure, rows_above_split

naive = runpy.run_path(str(Path(__file__).parents[2] / "live" / "naive.py"))


class Copying:
    """Three nodes of the small program, whose owner is node-1. Ada has already paid."""

    def __init__(self, *, majority: bool, banner: str) -> None:
        self.run = naive["Run"](0, nodes=3, longest=True, majority=majority)
        self.banner = Label(banner)
        self.frames: list[tuple[Scene, str]] = []
        self.customers: list[str] = []
        self.copies: list[Arrow] = []
        """The copies that were delivered or lost since the last frame."""
        self.run.assign_owners()
        self.pay("node-1", "Ada")
        self.copies.clear()

    def cut_off(self, *nodes: str) -> None:
        self.run.side = {name: int(name in nodes) for name in self.run.nodes}
        self.run.assign_owners()

    def pay(self, node: str, customer: str) -> None:
        assert self.run.nodes[node].owns
        self.customers.append(customer)
        self.run.nodes[node].journal.append(customer)
        try:
            self.run.copy(node)
        except naive["CommittedTwice"]:
            return  # `Run.commits` has the second commit
        self.deliver()

    def deliver(self) -> None:
        while self.run.wire:
            message = self.run.wire[0]
            if message.kind == "copy":
                self.copies.append(
                    Arrow(message.source, message.target, self.run.side[message.source] == self.run.side[message.target], True)
                )
            try:
                self.run.deliver()
            except naive["CommittedTwice"]:
                continue

    def paid(self) -> list[str]:
        return [entry for _, _, entry in self.run.commits]

    def lost(self) -> list[str]:
        return [name for name in self.paid() if all(name not in node.journal for node in self.run.nodes.values())]

    def show(self, caption: str) -> None:
        paid = self.paid()
        lost = self.lost()
        rows = []
        for name, node in self.run.nodes.items():
            sends = any(copy.source == name for copy in self.copies)
            role = "owner" if node.owns else "follower"
            committed = sum(entry in paid for entry in node.journal)
            label = Label("Copy my journal.", "speech") if sends else None
            if lost and not node.owns:
                label = Label(f"{' and '.join(lost)} was overwritten", "bad")
            rows.append(Row(name, role, tuple(node.journal), committed, colour=1, label=label))
        heard = tuple(
            Label(f"{name}: told “paid”, but lost", "bad")
            if name in lost
            else Label(f"{name}: {'told “paid”' if name in paid else 'waiting'}")
            for name in self.customers
        )
        wall = rows_above_split(list(self.run.nodes), [name for name, side in self.run.side.items() if side])
        scene = Scene(tuple(rows), tuple(dict.fromkeys(self.copies)), ("", "journal"), ("customers", heard), self.banner, wall)
        self.frames.append((scene, caption))
        self.copies = []


def split_brain() -> Fragment:
    run = Copying(majority=False, banner="Committed means: all live replicas have it")
    run.show("Node-1 is the owner, and all three nodes have its journal, in which Ada has paid.")
    run.cut_off("node-1")
    run.deliver()
    run.copies.clear()
    run.show("Node-1 is cut off, and each side takes the other for dead, so node-2 takes over.")
    run.pay("node-1", "Ben")
    assert "Ben" in run.paid()
    run.show("Ben pays at node-1, which is the only live replica that it knows of, so it commits at once.")
    run.pay("node-2", "Cy")
    assert "Cy" in run.paid()
    run.show("Cy pays at node-2, which commits too: entry 2 is now committed as two different payments.")
    run.cut_off()
    run.deliver()
    assert run.lost() == ["Cy"]
    run.show("The network heals, and only one journal can stay: Cy's payment is lost.")
    return figure("The network splits. What does each side do?", run.frames, opens_at=3)


def a_majority() -> Fragment:
    run = Copying(majority=True, banner="Committed means: two of three have it")
    run.cut_off("node-1")
    run.deliver()
    run.copies.clear()
    run.show("Again node-1 is cut off, and node-2 takes over.")
    run.pay("node-1", "Ben")
    assert "Ben" not in run.paid()
    run.show("Ben pays at node-1, which has no majority, so Ben waits: so far, so good.")
    run.pay("node-2", "Cy")
    assert "Cy" in run.paid()
    run.show("Cy pays at node-2, which commits together with node-3, and tells Cy.")
    run.cut_off()
    run.deliver()
    assert run.lost() == ["Cy"]
    assert "Ben" in run.paid()
    run.show("The network heals, and the others let their old owner overwrite Cy with Ben: Cy's payment is lost.")
    return figure("Does a majority help?", run.frames, opens_at=-1)
