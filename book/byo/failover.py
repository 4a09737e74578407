"""The finale: the reader's engine runs on the reader's cluster, and its machine fails.

The ring chooses three of five nodes for an order. The first of them that the detectors count as alive takes over, and runs the
engine. The engine's disk is the replicated log: a `sync` appends one value, and returns when the replica calls it done.

A tick is far shorter than a second, so the workflow's clock stands still while packets travel. Only one engine runs at a time.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress

from byo.detector import NOTICE, believed_alive
from byo.network import Fault
from byo.program import Program, Stop
from byo.replicas import RETRY, Replicated
from byo.scenarios import Message, Scenario
from byo.timeline import Failed, Kind, Passed
from byo.witness import Witness
from byo.world import State, World

ORDER = "order-7"
COPIES = 3
PATIENCE = NOTICE + 6 * RETRY  # ticks that the order may stand still
CUT_OFF = NOTICE + RETRY  # ticks until an owner that was cut off comes back
STRIDE = 3  # the owner fails after each call, and after every third of its other events
REPLACED = "has been replaced."  # the verdict of a process that has done nothing wrong


async def order(ctx: Witness) -> object:
    await ctx.call("charge", 42)
    parcel = await ctx.receive("parcel")
    await ctx.sleep(60)
    return await ctx.call("ship", parcel)


MAIL = (Message(5, "m1", "parcel", "a lamp"),)
SCENARIO = Scenario("An order charges 42, waits for a message, sleeps and ships.", order, mail=MAIL)


class Cluster(Replicated):
    names = "abcde"
    ticks = 0

    def __init__(self, program: Program, kind: str, moment: int) -> None:
        super().__init__(program, (), moment)
        # what happens to the first owner, and after which of its events
        self.kind = kind
        self.moment = moment
        self.holders: list[str] = []  # the nodes that have a replica, in the ring's order
        self.leading: set[str] = set()  # the nodes that take themselves for the first living holder
        self.heir = ""  # the last node to begin a takeover, or to finish one
        self.last_news = 0  # the tick at which the heir was last told to take over, or got something done
        self.next_owner: tuple[str, list[str]] | None = None  # a node that is ready, with its log, until its engine starts
        self.struck_after = ""  # the event that the fault followed, in words
        self.resting = False  # whether the order is finished, so that nobody takes over

    def start(self) -> None:
        owners = self.guarded("a", lambda: list(self.program.instance("Ring", "", self, list(self.names)).owners(ORDER, COPIES)))
        self.holders = [name for name in dict.fromkeys(map(str, owners)) if name in set(self.names)]
        if len(self.holders) != COPIES:
            self.fail(f"gets `{owners!r:.100}` from the ring, and needs {COPIES} different nodes.")
        self.acting = ""
        self.note("note", f"the ring gives {ORDER} to {', '.join(self.holders)}")
        for name in self.names:
            self.install(name, "Detector", self.names)
        for name in self.holders:
            self.install_replica(name, self.holders)

    def watch(self) -> None:
        if self.resting:
            return
        for at, name in enumerate(self.holders):
            if (name, "Detector") not in self.parts or not believed_alive(self, name).isdisjoint(self.holders[:at]):
                self.leading.discard(name)
            elif name not in self.leading:
                self.leading.add(name)
                self.promote(name, f"{name} counts {' and '.join(self.holders[:at])} as dead, and" if at else name)
        if self.now - self.last_news >= 2 * RETRY and self.is_reachable(self.heir):
            self.promote(self.heir, f"{self.heir} is getting nowhere, and once more")

    def is_reachable(self, name: str) -> bool:
        return (name, "Replica") in self.parts and all(fault.who != name for fault in self.active)

    def promote(self, name: str, who: str) -> None:
        self.acting = name
        self.heir = name
        self.last_news = self.now
        self.note("start", f"{who} takes over")
        self.take_over(name)

    def on_ready(self, name: str, /, log: list[str]) -> None:
        super().on_ready(name, log)
        self.heir = name
        self.last_news = self.now
        self.next_owner = (name, list(log))

    def run_until(self, reached: Callable[[], object]) -> None:
        deadline = self.now + PATIENCE
        while not reached():
            if self.now > deadline:
                self.acting = self.heir
                self.fail(f"was the last node to take over, and the order has stood still for {PATIENCE} ticks.")
            self.step()
        self.last_news = self.now

    def outlast(self, fault: Fault) -> None:
        """Let an owner that was cut off come back and say what it likes. One more takeover shows whether that did any harm."""
        self.resting = True
        self.run_until(lambda: self.now > fault.end + RETRY)
        self.resting = False
        self.next_owner = None
        self.promote(self.holders[-1], f"to see what the log holds, {self.holders[-1]}")
        self.run_until(lambda: self.next_owner)


class Owner(World):
    """The world of an engine whose disk is the replicated log."""

    def __init__(self, cluster: Cluster, name: str, log: list[str], state: State, number: int) -> None:
        disk = b""
        for value in log:
            _, keep, data = value.split(":")
            disk = disk[: int(keep)] + bytes.fromhex(data)
        super().__init__(SCENARIO, state.copy(disk=disk, synced=len(disk)), number)
        self.cluster = cluster
        self.name = name
        self.left = self.state  # the state at the moment when this process stopped

    def sync(self) -> None:
        """Append what is new to the log, and wait until a majority has it."""
        cluster = self.cluster
        state = self.state
        if state.synced < len(state.disk) and not self.verdict:
            value = f"{self.name}{len(cluster.given) + 1}:{state.synced}:{state.disk[state.synced :].hex()}"
            self.replicate(value)
            super().sync()

    def replicate(self, value: str) -> None:
        cluster = self.cluster
        with suppress(Stop):  # the cluster has a verdict
            cluster.append(self.name, value)
            cluster.run_until(lambda: value in cluster.done or cluster.next_owner)
        if cluster.verdict or cluster.next_owner:
            self.stop()

    def stop(self) -> None:
        self.left = self.state.copy()
        self.fail(REPLACED)

    def note(self, kind: Kind, words: str) -> None:
        if not self.verdict and (kind in ("call", "mail", "read") or words.startswith("you print")):
            self.cluster.acting = self.name
            words = re.sub(r"^you (?=read|acknowledged)", f"{self.name}'s engine ", words)
            self.cluster.note(kind, words.partition(", which end with")[0])

    def happened(self, kind: Kind, after: str, before: str, words: str = "") -> None:
        super().happened(kind, after, before, words)
        cluster = self.cluster
        if self.number == 1 and len(self.moments) == cluster.moment:
            cluster.struck_after = after
            cluster.faults.append(Fault(cluster.kind, self.name, cluster.now, (cluster.now + CUT_OFF) * (cluster.kind == "alone")))
            if cluster.kind == "die":
                self.stop()


def play(engine: Program, cluster: Cluster) -> Owner:
    """Run the order to its end, on one owner after another, and return the last of them. Raises `Failed`."""
    state = State()
    number = 0
    with suppress(Stop):
        cluster.start()
        while not cluster.verdict:
            cluster.run_until(lambda: cluster.next_owner)
            assert cluster.next_owner
            name, log = cluster.next_owner
            cluster.next_owner = None
            number += 1
            owner = Owner(cluster, name, log, state, number)
            witness = Witness(engine, owner)
            with suppress(Stop):
                witness.finish(witness.run(order), ["sent"])
            cluster.acting = name
            state = owner.left
            if not owner.verdict:
                cluster.note("good", f"the order is finished on {name}")
                if cluster.kind == "alone":
                    cluster.outlast(cluster.faults[0])
                return owner
            if owner.verdict != REPLACED:
                cluster.fail(f"runs your engine, which {owner.verdict}")
    when = f" The owner fails after {cluster.struck_after}." if cluster.faults else ""
    raise Failed(f"{SCENARIO.about}{when} {cluster.story()}", cluster.timeline())


def search(engine: Program, cluster: Program) -> Passed:
    """Play the order undisturbed, and then with its owner killed, or cut off for a while, at moments all along the way."""
    moments = play(engine, Cluster(cluster, "", 0)).moments
    calls = [at for at, moment in enumerate(moments, 1) if moment.is_call]
    runs = [Cluster(cluster, "die", at) for at in (*calls, *(at for at in range(1, len(moments), STRIDE) if at not in calls))]
    runs += [Cluster(cluster, "alone", at) for at in calls]
    for run in runs:
        play(engine, run)
    return Passed(1 + len(runs), runs[0].timeline())
