"""The figures of chapters 2 and 3 that are drawn from real executions, run in virtual time."""

import logging
from contextlib import suppress
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Any

import shapes

import durable
from durable import Context, JournalEntry, WorkflowFailed
from durable.notebook import Figure, fan_out, journal_timeline, table
from durable.testing import run


@dataclass
class Parcel:
    weight: int


VALUES = {Parcel: Parcel(3), set[str]: {"tea"}, date: date(2030, 5, 17), Decimal: Decimal("42.00"), tuple[int, int]: (3, 4)}


async def execute(workflow: Any, *given: Any) -> tuple[Any, list[JournalEntry]]:
    """Return the result of an execution, or None if it fails, and its journal. Its failures are intended, so none is logged."""
    logging.disable()
    try:
        async with durable.open("memory:") as runtime:
            handle = await runtime.submit(workflow, *given, workflow_id="drawn")
            result = None
            with suppress(WorkflowFailed):
                result = await handle.result()
            return result, await handle.journal()
    finally:
        logging.disable(logging.NOTSET)


def journal_of(workflow: Any, given: Any) -> list[JournalEntry]:
    return run(execute(workflow, given))[1]


def received(value: object, declared: Any) -> str:
    """Show what a workflow gets from a function that returns this value and declares this type."""

    @durable.function
    async def give() -> declared:
        return value

    @durable.workflow
    async def take(ctx: Context) -> str:
        return repr(await ctx.call(give))

    return run(execute(take))[0]


def round_trips() -> Figure:
    rows = [(received(value, declared), received(value, Any)) for declared, value in VALUES.items()]
    return table(rows, "with a type, the workflow gets", "without one, it gets")


def retries() -> Figure:
    @durable.workflow
    async def pay(ctx: Context, order: str) -> str:
        # Jitter would hide that the second wait is twice the first.
        return await ctx.call(shapes.charge, order, retry=durable.RetryPolicy(max_attempts=5, initial_delay=1, jitter=0))

    return journal_timeline(journal_of(pay, "order-7"))


def at_once() -> Figure:
    return fan_out(journal_of(shapes.ship_all, [f"order-{number}" for number in range(10)]))


def plain_asyncio() -> Figure:
    return journal_timeline(journal_of(shapes.cooling_off, "order-7"))
