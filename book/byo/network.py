"""Part II: nodes on a network that loses, delays and cuts. A plot is a list of faults; one that fails is shrunk, fault by fault."""

from __future__ import annotations

import json
import random
import zlib
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from operator import methodcaller
from types import SimpleNamespace
from typing import Any, NamedTuple, NoReturn

from byo.program import Program, Run, Stop
from byo.timeline import Event, Failed, Kind, Outage, Packet, Passed, Timeline, first_sentence

FLOOD = 50  # packets a tick, on average
HELD_TICKS = 3  # a "late" fault holds up what is sent in its first ticks
FOR_EVER = 10_000  # ticks
END_CHARS = 50
FAULTS = {
    "cut": "the link between {0} and {1} is cut",
    "slow": "the link between {0} and {1} is slow",
    "late": "a few packets from {0} to {1} are held up",
    "alone": "{0} is cut off",
    "lossy": "one packet in ten is lost",
    "pause": "{0} is paused",
    "restart": "{0} restarts",
    "die": "{0} dies for good",
    "take": "{0} is told to take over",
}


class Fault(NamedTuple):
    kind: str  # a key of FAULTS
    who: str  # a node's name is one letter, and a link has two
    start: int
    end: int = 0  # the first tick at which it is over; 0 for a fault that takes no time

    def __str__(self) -> str:
        words = FAULTS[self.kind].format(*self.who)
        if not self.end:
            return f"At tick {self.start}, {words}."
        return f"From tick {self.start} {'on' if self.end == FOR_EVER else f'to {self.end}'}, {words}."


class Plot(NamedTuple):
    plan: Sequence[Fault] = ()  # what the story is about
    faults: Sequence[Fault] = ()  # what may be left out, if the story goes wrong without it


class Network(Run):
    """One run of some nodes. A subclass makes them in `boot`, and judges them in `watch`."""

    names: str  # of the nodes
    ticks: int  # the length of a run

    def __init__(self, program: Program, faults: Iterable[Fault], seed: int) -> None:
        self.program = program
        self.seed = seed
        self.faults = sorted(faults, key=lambda fault: fault.start)
        self.active: list[Fault] = []
        self.paused: set[str] = set()
        self.now = 0
        self.acting = ""  # the node whose code is running
        self.parts: dict[tuple[str, str], Any] = {}  # the reader's objects, by node and class; a dead node has none
        self.disks: dict[tuple[str, str], str] = {}
        self.on_the_way: defaultdict[int, list[tuple[str, Packet]]] = defaultdict(list)  # class and packet, by tick of arrival
        self.events: list[Event] = []
        self.packets: list[Packet] = []
        self.link: Sequence[str] = ()  # the two nodes that the verdict is about, if it is about two

    def boot(self, name: str) -> None:
        raise NotImplementedError

    def watch(self) -> None:
        """Act and judge, at the end of each tick."""
        raise NotImplementedError

    def note(self, kind: Kind, words: str) -> None:
        if not self.verdict:
            self.events.append(Event(self.now, kind, words.replace("you print", f"{self.acting} prints", 1), self.acting))

    def fail(self, words: str) -> NoReturn:
        self.note("wrong", first_sentence(f"{self.acting} {words}"))
        super().fail(f"At tick {self.now}, {self.acting} {words}")

    def timeline(self) -> Timeline:
        away = [fault for fault in self.faults if fault.kind in ("pause", "alone", "die") and fault.start <= self.now]
        outages = [Outage(fault.who, fault.start, fault.end or FOR_EVER, fault.kind) for fault in away]
        return Timeline(self.events, self.names, self.packets, outages, self.link)

    # --- the reader's code

    def guarded(self, name: str, act: Callable[..., Any], *args: object) -> Any:
        self.acting = name
        self.turns = 0
        try:
            result = act(*args)
        except KeyboardInterrupt:
            raise
        except BaseException as error:
            self.fail(self.program.blame(error))
        if self.verdict:
            raise Stop
        return result

    def tell(self, name: str, part: str, method: str, *args: object) -> Any:
        return self.guarded(name, methodcaller(method, *args), self.parts[name, part])

    def install(self, name: str, part: str, group: Sequence[str], **methods: Callable[..., None]) -> None:
        """Make an object of the reader's class ``part`` on a node. It can talk to its like on the other nodes of ``group``."""
        net = SimpleNamespace(
            me=name,
            peers=[each for each in group if each != name],
            send=partial(self.send, part, group, name),
            save=lambda state: self.disks.update({(name, part): json.dumps(state)}),
            load=lambda: json.loads(self.disks.get((name, part), "null")),
            **methods,
        )
        seed = f"{self.seed} {name} {self.now}"
        self.parts[name, part] = self.guarded(name, lambda: self.program.instance(part, seed, self, net))

    def send(self, part: str, group: Sequence[str], sender: str, /, to: str, message: object) -> None:
        if to not in list(group):
            self.fail(f"sends a packet to `{to!r:.60}`, and there is no such node.")
        if len(self.packets) > FLOOD * (self.now + 10):
            self.fail(f"floods the network: there are more than {FLOOD} packets a tick.")
        packet = Packet(self.now, self.arrival(sender, to), sender, to, json.dumps(message))
        self.packets.append(packet)
        if packet.due is not None:
            self.on_the_way[packet.due].append((part, packet))

    def arrival(self, sender: str, to: str) -> int | None:
        """Return when a packet that is sent now arrives, or None if it is lost."""
        due = self.now + 1
        for fault in self.active:
            on_link = fault.who in (sender + to, to + sender)
            match fault.kind:
                case "cut" if on_link:
                    return None
                case "alone" if fault.who in (sender, to):
                    return None
                case "lossy" if self.dice(sender, to) % 10 == 0:
                    return None
                case "slow" if on_link:
                    due = self.now + 1 + self.dice(sender, to) % 8
                case "late" if fault.who == sender + to and self.now < fault.start + HELD_TICKS:
                    due = fault.end
        return due

    def dice(self, sender: str, to: str) -> int:
        """Return a random number for a packet. It stays the same when another fault is left out."""
        return zlib.crc32(f"{self.seed} {self.now} {sender} {to}".encode())

    # --- time

    def play(self) -> None:
        with suppress(Stop):
            for name in self.names:
                self.boot(name)
            while self.now < self.ticks:
                self.step()

    def step(self) -> None:
        """Play one tick: the faults strike, the packets arrive, and each node's `tick` is called."""
        self.prints = 0
        self.active = [fault for fault in self.faults if fault.start <= self.now < fault.end]
        self.paused = {fault.who for fault in self.active if fault.kind == "pause"}
        for fault in self.faults:
            if fault.start == self.now:
                self.strike(fault)
        for part, packet in self.on_the_way.pop(self.now, ()):
            if packet.receiver in self.paused:
                self.on_the_way[self.now + 1].append((part, packet))
            elif (packet.receiver, part) in self.parts and (packet.sender, part) in self.parts:
                self.tell(packet.receiver, part, "receive", packet.sender, json.loads(packet.text))
        for name, part in self.parts:
            if name not in self.paused:
                self.tell(name, part, "tick")
        self.watch()
        self.now += 1

    def strike(self, fault: Fault) -> None:
        self.acting = fault.who if len(fault.who) == 1 else ""
        words = FAULTS[fault.kind].format(*fault.who) + f", until tick {fault.end}" * (0 < fault.end < FOR_EVER)
        if fault.kind == "restart":
            saved = json.loads(self.disks.get((fault.who, "Replica"), "null"))
            words += f", and loads `{ends(repr(saved))}`"
        self.note("start" if fault.kind == "take" else "fault", words)
        if fault.kind == "die":
            self.parts = {key: part for key, part in self.parts.items() if key[0] != fault.who}
        elif fault.kind == "restart":
            self.boot(fault.who)

    def story(self) -> str:
        struck = [str(fault) for fault in self.faults if fault.start <= self.now]
        return " ".join([*(struck or ["Nothing goes wrong with the network."]), self.verdict])


def ends(text: str) -> str:
    """Shorten a node's state in the middle, since its epochs may stand before its log or after it."""
    text = text.replace("`", "'")
    return text if len(text) <= 2 * END_CHARS else f"{text[:END_CHARS]} ... {text[-END_CHARS:]}"


def random_fault(dice: random.Random, kind: str, names: str, longest: int, healed: int = FOR_EVER) -> Fault:
    start = dice.randrange(5, 45)
    who = "".join(dice.sample(names, {"cut": 2, "slow": 2, "lossy": 0}.get(kind, 1)))
    return Fault(kind, who, start, longest and min(healed, start + dice.randint(longest // 2, longest)))


def explore(network: Callable[[list[Fault], int], Network], plots: Iterable[Plot]) -> Passed:
    """Play each plot. If one goes wrong, raise `Failed` with as few of its faults as will do."""

    def played(faults: list[Fault], seed: int) -> Network:
        run = network(faults, seed)
        run.play()
        return run

    runs = 0
    for seed, (plan, faults) in enumerate(plots):
        runs += 1
        run = played([*plan, *faults], seed)
        if run.verdict:
            needed = list(faults)
            for fault in [*faults, *faults]:  # twice, since a fault may become needless when a later one has gone
                fewer = [each for each in needed if each != fault]
                if fewer != needed and (shorter := played([*plan, *fewer], seed)).verdict:
                    needed = fewer
                    run = shorter
            raise Failed(run.story(), run.timeline())
    return Passed(runs)
