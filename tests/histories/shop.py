"""The program of `deploy_trial`: workflows whose code comes and goes, and the ledger in which their functions note what they do."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import NamedTuple

from support.releases import withdraw

from durable import Context, Limit, current_call, function, workflow
from durable.workflows.registry import REGISTRY
from histories.program import start_of_tick

ORDER = "shop-order"
RELEASES = {"old": (1,), "new": (1, 2), "old one retired": (2,), "missing code": (), "code that diverges": (1, 2)}
"""The versions of the order that each release has."""
WORDS = 3
"""How many values a printer emits for a page."""


class Ledger:
    """The world outside. It holds sets, because a kill may repeat a call."""

    def __init__(self, poll_s: float = 0.0) -> None:
        self.tick = 0
        self.poll_s = poll_s
        """How often a slow body looks whether its time is up."""
        self.release = "new"
        self.done: defaultdict[str, set[str]] = defaultdict(set)
        """What each execution has done."""
        self.versions: defaultdict[str, list[int]] = defaultdict(list)
        """The version that made each shipment of an order."""
        self.jammed: set[str] = set()
        """The printers whose runs fail before they read."""
        self.working: dict[object, str] | None = None
        """The supplier of each slow body at work. None while processes stop and start, because their bodies go with them."""
        self.overlaps: dict[str, str] = {}
        """The jobs and reports that began while another was at work, each with that other one."""
        self.reports: set[str] = set()
        """The runs of the schedule that have begun and not ended."""


LEDGER = Ledger()


def deploy(release: str) -> None:
    """Executions in memory keep their code, as on a worker that has yet to be replaced."""
    LEDGER.release = release
    withdraw(ORDER)
    for version in RELEASES[release]:
        REGISTRY.add(ORDERS[version])


@function("shop-note")
async def note(what: str) -> None:
    LEDGER.done[current_call().workflow_id].add(what)


# --- orders: sagas, in two versions


class Plan(NamedTuple):
    waits: int
    """How many ticks it waits for the message "go"."""
    is_routed: bool
    has_child: bool


@function("shop-ship")
async def ship(version: int) -> None:
    LEDGER.versions[current_call().workflow_id].append(version)


@function("shop-label", on="labels")
async def label() -> None:
    LEDGER.done[current_call().workflow_id].add("label")


async def _order(ctx: Context, plan: Plan, version: int) -> None:
    """The versions make the same first steps, so that either can replay the beginning of the other's journal."""
    if LEDGER.release == "code that diverges" and ctx._machine.cursor.has_unmade_commands:
        await ctx.call(note, "a step without a patch")
    async with ctx.saga() as saga:
        await saga.call(note, "charge", undo=partial(note, "refund"))
        await ctx.call(note, "has a compensation")
        child = ctx.start(ORDERS[version], Plan(plan.waits + 1, False, False)) if plan.has_child else None
        await ctx.first(go=ctx.receive("go"), late=ctx.sleep_until(start_of_tick(ctx, plan.waits)))
        await ctx.call(ship, version)
        if plan.is_routed:
            await ctx.call(label)
        await ctx.sleep_until(start_of_tick(ctx, 1))
        await ctx.call(ship, version)
        if child is not None:
            await child


@workflow(ORDER, version=1)
async def order_1(ctx: Context, plan: Plan) -> None:
    await _order(ctx, plan, 1)


@workflow(ORDER, version=2)
async def order_2(ctx: Context, plan: Plan) -> None:
    await _order(ctx, plan, 2)


ORDERS = {1: order_1, 2: order_2}


# --- printers: one id, a message for each run, and a stream


@function("shop-connect")
async def connect() -> None:
    if current_call().workflow_id in LEDGER.jammed:
        raise ConnectionError("the printer is jammed")


@function("shop-print")
async def print_page(page: int) -> None:
    for word in range(WORDS):
        await current_call().emit(f"{page}.{word}")


@workflow("shop-printer")
async def printer(ctx: Context) -> int:
    await ctx.call(connect)
    await ctx.call(print_page, page := await ctx.receive("page", int))
    if page % 3 == 0:
        await ctx.sleep_until(start_of_tick(ctx, 1))
    return page


# --- imports: one id, a limit, bodies that ignore a cancel, and a slow clean-up


class Import(NamedTuple):
    supplier: str
    name: str
    ticks: int
    in_thread: bool
    cleans_up: bool


@contextmanager
def _working(job: Import) -> Iterator[int]:
    """Note a body in the ledger. Yields the tick at which it ends."""
    working = LEDGER.working
    body = object()
    if working is not None:
        if job.supplier in working.values():
            LEDGER.overlaps[job.name] = f"another import of {job.supplier}"
        working[body] = job.supplier
    try:
        yield LEDGER.tick + job.ticks
    finally:
        (working or {}).pop(body, None)


@function("shop-load")
async def load(job: Import) -> None:
    with _working(job) as until:
        while LEDGER.tick < until:
            try:
                await asyncio.sleep(LEDGER.poll_s)
            except asyncio.CancelledError:
                if LEDGER.working is None:
                    raise


@function("shop-load-in-thread")
def load_in_thread(job: Import) -> None:
    with _working(job) as until:
        while LEDGER.tick < until:
            time.sleep(LEDGER.poll_s)


@workflow("shop-import", limit=Limit(at_once=1, key=lambda job: job.supplier))
async def import_catalogue(ctx: Context, job: Import) -> None:
    try:
        await ctx.call(note, job.name)
        await ctx.call(load_in_thread if job.in_thread else load, job)
    except asyncio.CancelledError:
        if job.cleans_up:
            await ctx.sleep_until(start_of_tick(ctx, 1))
        raise


# --- reports: the runs of a schedule, each longer than its period


@function("shop-mark")
async def mark(has_begun: bool) -> None:
    own = current_call().workflow_id
    if has_begun and LEDGER.reports - {own}:
        LEDGER.overlaps[own] = min(LEDGER.reports - {own})
    (LEDGER.reports.add if has_begun else LEDGER.reports.discard)(own)


@workflow("shop-report")
async def report(ctx: Context) -> None:
    await ctx.call(mark, True)
    await ctx.sleep_until(start_of_tick(ctx, 3))
    await ctx.call(mark, False)
