"""The workflow under test: it interprets a list of steps, and notes in its state what each step gave.

Time passes in ticks. Every timer ends at the start of a tick and every event comes later in one, so their order is never in doubt.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from datetime import UTC, datetime
from functools import partial
from random import Random
from typing import Any, NamedTuple

from durable import Context, Limit, function, workflow
from durable.workflows.saga import Saga

TICK_S = 60
CALLS = ("call", "limited", "undoable", "flaky")
WAITS = ("sleep", "receive", "receive", "first", "question", "hold", "child", "flaky child")


class Step(NamedTuple):
    kind: str
    ticks: int = 0
    """How long it sleeps, or waits for a message."""


class Outside:
    """The world that the functions act on."""

    def __init__(self) -> None:
        self.done: defaultdict[str, set[str]] = defaultdict(set)
        """What was done for each order. It is a set, because a kill may repeat a call."""
        self.mended: set[str] = set()
        """The orders whose flaky calls succeed."""


OUTSIDE = Outside()


def draw(random: Random) -> list[Step]:
    kinds = [*CALLS, *WAITS]
    steps = []
    for _ in range(random.randint(2, 7)):
        steps.append(Step(random.choice(kinds), random.randint(1, 5)))
        if random.random() < (0.6 if steps[-1].kind == "hold" else 0.15):
            steps.append(Step("continue"))
    return steps


async def _do(order: str, what: str) -> None:
    if what.startswith("flaky") and order not in OUTSIDE.mended:
        raise ConnectionError("the service is down")
    if what != "flaky child":  # a child may or may not get that far before its parent's cancel reaches it
        OUTSIDE.done[order].add(what)


do = function("histories-do")(_do)
do_in_turn = function("histories-do-in-turn", limit=Limit(at_once=1))(_do)


@function("histories-block")
async def block() -> None:
    await asyncio.Event().wait()


@workflow("histories-hog")
async def hog(ctx: Context) -> None:
    """Holds a slot until it is terminated."""
    await ctx.call(block)


@workflow("histories-child", limit=Limit(at_once=1_000))  # never full, since the model knows no queues
async def child(ctx: Context, job: tuple[str, datetime, bool]) -> None:
    order, until, is_flaky = job
    await ctx.sleep_until(until)
    if is_flaky:
        await ctx.call(do, order, "flaky child")


@workflow("histories-order")
async def order(ctx: Context, job: tuple[list[Step], int]) -> None:
    steps, first = job
    async with ctx.saga() as saga:
        for number, step in enumerate(steps[first:], first):
            if step.kind == "continue":
                ctx.continue_as_new((steps, number + 1))
            ctx.state["seen"] = [*ctx.state.get("seen", []), await _take(ctx, saga, number, step)]


async def _take(ctx: Context, saga: Saga, number: int, step: Step) -> Any:
    if step.kind == "undoable":
        return await saga.call(do, ctx.workflow_id, f"undoable {number}", undo=partial(do, what=f"undo {number}"))
    if step.kind in CALLS:
        return await ctx.call(do_in_turn if step.kind == "limited" else do, ctx.workflow_id, f"{step.kind} {number}")
    until = start_of_tick(ctx, step.ticks)
    timeout = until - ctx.now()
    try:
        match step.kind:
            case "receive":
                return await ctx.receive("a", int, timeout=timeout)
            case "first":
                return (await ctx.first(a=ctx.receive("a", int), b=ctx.receive("b", int), late=ctx.sleep_until(until))).value
            case "question" | "hold":
                question = await ctx.receive_question("q", int, timeout=timeout)
                if step.kind == "question":
                    question.reply()
                return question.value
    except TimeoutError:
        return None
    started = None if step.kind == "sleep" else ctx.start(child, (ctx.workflow_id, start_of_tick(ctx, 1), step.kind != "child"))
    watched = ctx.result_of(started.workflow_id) if started is not None and step.ticks % 2 else None
    await ctx.sleep_until(until)
    result = None if started is None else await started
    if watched is not None:  # it may have heard of an end before a retry, but it must never wait for ever
        await asyncio.gather(watched, return_exceptions=True)
    return result


def start_of_tick(ctx: Context, ticks: int) -> datetime:
    return datetime.fromtimestamp((ctx.now().timestamp() // TICK_S + ticks) * TICK_S, UTC)
