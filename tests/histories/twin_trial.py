"""Plays each drawn history twice, with and without a bad deploy around its last events, and compares the clean-ups.

The twins run side by side, under two names for the same workflow. Only one of the names gets the bad deploy. Each booking waits for
several things at once, and owes a clean-up for each one that came before its cancel or its deadline.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from random import Random
from typing import Any

from support.releases import withdraw

from durable import Context, MailRefused, NodeConfig, function, workflow
from histories.program import TICK_S, start_of_tick
from histories.stores import Store

STEADY = "twin-steady"
DEPLOYED = "twin-deployed"
TICKS = 6
CLEAN_UPS: defaultdict[str, set[str]] = defaultdict(set)
"""What was undone for each workflow id. It is a set, because a kill may repeat a call."""


@dataclass
class History:
    """Timers and children end at the start of a tick. Messages come later in it, and then cancels."""

    waits: list[tuple[str, int]]
    """What the booking waits for, and the tick in which that comes."""
    last_tick: int
    ending: str


@function("twin-confirm")
async def confirm(workflow_id: str, what: str) -> None:
    pass


@function("twin-undo")
async def undo(workflow_id: str, what: str) -> None:
    CLEAN_UPS[workflow_id].add(what)


@workflow("twin-child")
async def child(ctx: Context, until: datetime) -> None:
    await ctx.sleep_until(until)


async def _book(ctx: Context, waits: list[tuple[str, int]]) -> None:
    async def wait_for(kind: str, tick: int) -> None:
        if kind == "message":
            await ctx.receive(f"tick {tick}")
        elif kind == "timer":
            await ctx.sleep_until(start_of_tick(ctx, tick))
        else:
            await ctx.start(child, start_of_tick(ctx, tick))
        await saga.call(confirm, ctx.workflow_id, f"{kind} {tick}", undo=undo)

    async with ctx.saga() as saga:
        await asyncio.gather(*(wait_for(*wait) for wait in waits), ctx.receive("never"))


def _deploy(name: str, release: str) -> None:
    async def booking(ctx: Context, waits: list[tuple[str, int]]) -> None:
        if release == "diverging":
            await ctx.receive("a step without a patch")
        await _book(ctx, waits)

    withdraw(name)
    if release != "missing":
        workflow(name)(booking)


def _draw(random: Random) -> History:
    possible_waits = [(kind, tick) for kind in ("message", "timer", "child") for tick in range(1, TICKS + 1)]
    return History(
        waits=random.sample(possible_waits, random.randint(1, 4)),
        last_tick=random.randint(1, TICKS - 1),
        ending=random.choice(["cancel", "cancel", "deadline"]),
    )


class TwinTrial:
    def __init__(self, store: Store, seed: int, size: int) -> None:
        self._store = store
        self._random = Random(seed)
        self._histories = [_draw(self._random) for _ in range(size // 2)]
        self._bookings = {
            f"{name}-{number}": (name, history) for number, history in enumerate(self._histories) for name in (STEADY, DEPLOYED)
        }
        self._config = NodeConfig(drain=0, park_after=0)  # a deploy reaches only an execution that is replayed
        self._unfinished: list[str] = []

    def play(self) -> list[str]:
        store = self._store
        CLEAN_UPS.clear()
        _deploy(STEADY, "good")
        _deploy(DEPLOYED, "good")
        store.start(self._config)
        store.next_tick()
        store.call(self._submit)
        first_bad_tick = self._random.randint(1, 2)
        for tick in range(1, TICKS + 1):
            next(store.settling())
            if tick >= first_bad_tick:
                self._replace_code(self._random.choice(["missing", "diverging"]), kills=self._random.random() < 0.2)
            store.next_tick()
            for act in (self._send, self._cancel):
                store.pass_a_moment()
                store.call(partial(act, tick))
        next(store.settling())
        self._replace_code("good", kills=self._random.random() < 0.7)
        store.next_tick()  # a step that never began is undone after five seconds
        for _ in store.settling():
            store.call(self._find_unfinished)
            if not self._unfinished:
                break
        return [f"{workflow_id} has not finished" for workflow_id in self._unfinished] + self._differences()

    def _replace_code(self, release: str, *, kills: bool) -> None:
        if kills:
            self._store.stop(kill=True)
        _deploy(DEPLOYED, release)
        if kills:
            self._store.start(self._config)
        next(self._store.settling())

    async def _submit(self, client: Any) -> None:
        for workflow_id, (name, history) in self._bookings.items():
            timeout = (history.last_tick + 0.4) * TICK_S if history.ending == "deadline" else None
            await client.submit(name, history.waits, workflow_id, timeout=timeout)

    async def _send(self, tick: int, client: Any) -> None:
        for workflow_id, (_, history) in self._bookings.items():
            if ("message", tick) in history.waits:
                with suppress(MailRefused):
                    await client.handle(workflow_id).send(f"tick {tick}")

    async def _cancel(self, tick: int, client: Any) -> None:
        """Every booking also gets a cancel in the last tick, which must not take the turn of its first cancel or its deadline."""
        handles = [
            client.handle(workflow_id)
            for workflow_id, (_, history) in self._bookings.items()
            if tick == TICKS or (tick == history.last_tick and history.ending == "cancel")
        ]
        await asyncio.gather(*(handle.cancel() for handle in handles))

    async def _find_unfinished(self, client: Any) -> None:
        self._unfinished = [each for each in self._bookings if not (await client.handle(each).status()).finished]

    def _differences(self) -> list[str]:
        problems = [] if CLEAN_UPS else ["nothing was cleaned up"]
        for number, history in enumerate(self._histories):
            expected = sorted(CLEAN_UPS[f"{STEADY}-{number}"])
            actual = sorted(CLEAN_UPS[f"{DEPLOYED}-{number}"])
            if actual != expected:
                problems.append(f"booking {number} has undone {actual} after a bad deploy, and {expected} without: {history}")
        return problems
