"""Whether new orders are cheaper, and the journals of old ones still fit."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime, timedelta
from types import ModuleType

import shop
from bookstitch.cell import Wrong
from exercises.discount import start
from exercises.runs import difference

import durable
from durable import NonDeterminismError
from durable.testing import check_replay, run

CENTS = 3780
WHERE = {0.5: "is at the bank", 60.0: "waits for the goods", 100_000.0: "has been shipped"}  # at that second


async def under_way() -> list[str]:
    """Return the journal of an order that the old code has begun, at each of these moments."""
    async with durable.open("memory:") as runtime:
        await runtime.submit(start.process_order, "order-1", workflow_id="order-1")
        journals = []
        for at_s in WHERE:
            await asyncio.sleep(at_s - asyncio.get_running_loop().time())
            journals.append(await runtime.export("order-1"))
        return journals


async def sell(code: ModuleType) -> None:
    async with durable.open("memory:") as runtime:
        await (await runtime.submit(code.process_order, "order-2")).result()


def check(code: ModuleType) -> str:
    for where, journal in zip(WHERE.values(), run(under_way()), strict=True):
        try:
            check_replay(code.process_order, journal)
        except NonDeterminismError as error:
            raise Wrong(f"The order that {where} does not fit the new code.\n{difference(error)}") from error
    world = shop.begin()
    run(sell(code), start=datetime.now(UTC) + timedelta(days=2))  # new orders come later, also for code that asks for the date
    if world.balance() != CENTS:
        raise Wrong(f"The old orders still fit. A new one costs {world.balance() / 100:.2f}, and should cost {CENTS / 100:.2f}.")
    return "New orders are cheaper, and each of the three old ones goes on as it began."
