"""Stages 11 and 12: whatever a `Replica` has called done must be in the log of every later owner."""

from __future__ import annotations

import random
from collections.abc import Iterable, Iterator
from functools import partial

from byo.network import FOR_EVER, Fault, Network, Plot, explore, random_fault
from byo.program import Program
from byo.timeline import Passed, clipped

HEALED = 70  # from this tick on, a majority is up and connected
RETRY = 12  # ticks until a node is told again to take over
LAST_VALUE = HEALED + 3 * RETRY
RANDOM_PLOTS = 20
STORMS = (3, 23, 30, 34)  # seeds whose plots catch mistakes that all other plots miss
FIRST = Fault("take", "a", 0)


class Replicated(Network):
    """Nodes that keep replicas of one log, and the rules for that log."""

    def __init__(self, program: Program, faults: Iterable[Fault], seed: int) -> None:
        super().__init__(program, faults, seed)
        self.given: list[str] = []  # every value that has been appended
        self.done: dict[str, tuple[str, int]] = {}  # who called each value done, and when
        self.owed: dict[str, list[str]] = {}  # what was done when each node was last told to take over

    def install_replica(self, name: str, group: Iterable[str]) -> None:
        self.install(name, "Replica", list(group), ready=partial(self.on_ready, name), done=partial(self.on_done, name))

    def take_over(self, name: str) -> None:
        self.owed[name] = list(self.done)
        self.tell(name, "Replica", "take_over")

    def append(self, name: str, value: str) -> None:
        self.given.append(value)
        self.tell(name, "Replica", "append", value)

    def on_ready(self, name: str, /, log: list[str]) -> None:
        if name not in self.owed:
            self.fail("says `ready`, though nobody has told it to take over.")
        if not isinstance(log, list | tuple) or any(value not in self.given for value in log):
            self.fail(f"gives `net.ready` `{log!r:.100}`. It should be a list of values that were appended, and of nothing else.")
        self.note("good", f"{name} is ready, with {self.listed(log)}")
        owed = self.owed[name]
        for value in owed:
            if value not in log:
                who, when = self.done[value]
                self.fail(f"takes over with a log that lacks {self.listed([value])}, which {who} called done at tick {when}.")
        if [value for value in log if value in owed] != [value for value in self.given if value in owed]:
            self.fail(f"takes over with values that are doubled or out of order: {self.listed(log)}.")

    def on_done(self, name: str, /, value: str) -> None:
        if value not in self.given:
            self.fail(f"gives `net.done` `{value!r:.100}`. It should be a value that was appended.")
        if value not in self.done:
            self.done[value] = name, self.now
            self.note("good", f"{name} calls {self.listed([value])} done")

    def listed(self, values: list[str]) -> str:
        """Name some values. Whatever follows a colon in one is its payload."""
        return f"`{clipped(' '.join(value.partition(':')[0] for value in values))}`" if values else "an empty log"


class Replicas(Replicated):
    """Three nodes. Each one that has said `ready` is given a value every five ticks, until it restarts or takes over again."""

    names = "abc"
    ticks = HEALED + 50

    def __init__(self, program: Program, faults: Iterable[Fault], seed: int, *, rivals: bool) -> None:
        super().__init__(program, faults, seed)
        self.rivals = rivals  # whether another node's late takeover may have undone the heir's
        self.owners: list[str] = []
        self.heir = ""  # the last node that was told to take over

    def boot(self, name: str) -> None:
        self.install_replica(name, self.names)

    def strike(self, fault: Fault) -> None:
        if fault.kind in ("die", "restart", "take") and fault.who in self.owners:
            self.owners.remove(fault.who)
        super().strike(fault)
        if fault.kind == "take":
            self.heir = fault.who
            self.take_over(fault.who)

    def on_ready(self, name: str, /, log: list[str]) -> None:
        super().on_ready(name, log)
        if name not in self.owners:
            self.owners.append(name)

    def watch(self) -> None:
        if self.now in range(HEALED + RETRY, LAST_VALUE, RETRY) and (self.rivals or self.heir not in self.owners):
            self.strike(Fault("take", self.heir, self.now))
        for name in list(self.owners):
            if (self.now < HEALED and self.now % 5 == 0) or (self.now == LAST_VALUE and name == self.heir):
                self.append(name, f"{name}{self.now}")
        self.acting = self.heir
        if self.now == LAST_VALUE - 1 and not self.rivals:  # before the last value can carry a lost one along
            for value in self.given:
                if value.startswith(self.heir) and value not in self.done:
                    self.overdue(f"called `{value}` done")
        last = f"{self.heir}{LAST_VALUE}"
        if last in self.done:
            self.ticks = self.now
        elif self.now == self.ticks - 1:
            self.overdue(f"called `{last}` done" if last in self.given else f"said `ready` by tick {LAST_VALUE}")

    def overdue(self, what: str) -> None:
        self.fail(f"has not {what}, though a majority has been up and connected since tick {HEALED}.")


def network_faults(dice: random.Random) -> list[Fault]:
    return [random_fault(dice, dice.choice(["cut", "cut", "slow", "alone", "lossy"]), "abc", 40, HEALED) for _ in range(3)]


def dead_owner_plots() -> Iterator[Plot]:
    def handover(heir: str, tick: int) -> list[Fault]:
        return [FIRST, Fault("die", "a", tick), Fault("take", heir, tick)]

    yield Plot(handover("b", 16))
    for seed in range(RANDOM_PLOTS):
        dice = random.Random(seed)
        faults = network_faults(dice)
        heir, other = dice.sample("bc", 2)
        yield Plot(handover(heir, dice.randrange(15, 55)), [*faults, random_fault(dice, "restart", other, 0)])
    # The dice do not find these. First, an old packet is the last that a follower hears from its owner.
    yield Plot(handover("c", 25), [Fault("cut", "ac", 4, 25), Fault("late", "ab", 5, 24), Fault("cut", "ab", 22, 25)])
    # The owner's own disk is the only replica within reach.
    plan = [FIRST, Fault("restart", "a", 25), Fault("take", "c", 25)]
    yield Plot(plan, [Fault("cut", "ac", 4, 25), Fault("alone", "b", 25, FOR_EVER)])
    # The packets with the last value are lost, or the answers to them, and no later value makes the owner send again.
    for start in range(HEALED - 5, HEALED - 2):
        yield Plot(handover("b", 16), [Fault("cut", "bc", start, HEALED)])
    # The answer about one value comes when the owner has been given the next.
    yield Plot(handover("b", 16), [Fault("cut", "ac", 4, 16), Fault("late", "ba", 6, 12), Fault("cut", "ab", 9, 16)])


def live_owner_plots(random_plots: int = RANDOM_PLOTS) -> Iterator[Plot]:
    def takes(*turns: tuple[str, int]) -> list[Fault]:
        return [FIRST, *(Fault("take", name, tick) for name, tick in turns)]

    # The dice are slow to find these. First, two owners share a follower, which then forgets its promise.
    yield Plot(takes(("b", 12), ("c", 40)), [Fault("cut", "ab", 10, 60)])
    faults = [Fault("cut", "ab", 10, 60), Fault("take", "b", 12), Fault("cut", "bc", 14, 40), Fault("restart", "c", 15)]
    yield Plot(takes(("c", HEALED)), [*faults, Fault("cut", "ac", 11, 16)])
    # An old owner has the longest log.
    yield Plot(takes(("b", 50), ("c", HEALED)), [Fault("alone", "a", 6, HEALED), Fault("alone", "b", 65, FOR_EVER)])
    # An answer to an earlier takeover arrives during a later one.
    yield Plot(takes(("b", 12), ("a", 30)), [Fault("late", "ca", 0, 31), Fault("alone", "a", 8, 40)])
    # The same, but the candidate has restarted in between, and must not choose the same epoch again.
    faults = [Fault("late", "ca", 0, 31), Fault("cut", "ab", 0, 40), Fault("restart", "a", 1), Fault("alone", "a", 3, 40)]
    yield Plot(takes(("b", 12), ("a", 30)), faults)
    for seed in range(random_plots):
        dice = random.Random(seed)
        faults = [*network_faults(dice), random_fault(dice, "restart", "abc", 0)]
        rivals = zip((dice.choice("bc"), dice.choice("abc")), dice.sample(range(8, 60), 2), strict=True)
        yield Plot(takes((dice.choice("abc"), HEALED)), [*faults, *(Fault("take", name, tick) for name, tick in rivals)])
    # An old owner has the longest log, and its values sort after those of its successor.
    yield Plot(takes(("c", 12), ("a", 50), ("b", HEALED)), [Fault("alone", "c", 18, HEALED), Fault("alone", "a", 65, FOR_EVER)])
    # An old owner makes a promise and restarts. Its log is still from the old epoch.
    faults = [Fault("cut", "ab", 6, HEALED), Fault("cut", "ac", 6, 56), Fault("cut", "ac", 57, HEALED), Fault("restart", "a", 60)]
    yield Plot(takes(("b", 30), ("c", 56), ("b", HEALED)), [*faults, Fault("alone", "c", 68, FOR_EVER)])
    # A candidate has missed many epochs, and only a refusal can tell it so.
    missed = [Fault("take", "b", tick) for tick in range(10, 60, 5)]
    yield Plot(takes(("c", HEALED)), [Fault("alone", "c", 5, HEALED), *missed, Fault("alone", "b", 65, FOR_EVER)])
    yield from map(storm, STORMS)


def storm(seed: int) -> Plot:
    """Return a plot with many takeovers, and with restarts and held-up packets in the middle of them."""
    dice = random.Random(seed)
    faults = []
    for _ in range(dice.randint(4, 10)):
        kind = dice.choice(["cut", "cut", "alone", "late", "late", "slow"])
        start = dice.randrange(0, 62)
        who = "".join(dice.sample("abc", 1 if kind == "alone" else 2))
        faults.append(Fault(kind, who, start, min(HEALED, start + dice.randint(4, 30))))
    for _ in range(dice.randint(3, 9)):
        tick = dice.randrange(3, 66)
        faults.append(Fault("take", dice.choice("abc"), tick))
        if dice.random() < 0.6:
            faults.append(Fault("restart", dice.choice("abc"), tick + dice.randint(1, 4)))
    heir, absent = dice.sample("abc", 2)
    return Plot([FIRST, Fault("take", heir, HEALED)], [*faults, Fault("alone", absent, HEALED - 2, FOR_EVER)])


def search(stage: int, program: Program) -> Passed:
    return explore(partial(Replicas, program, rivals=stage == 12), dead_owner_plots() if stage == 11 else live_owner_plots())
