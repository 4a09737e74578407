"""Whether a hundred calls share their fsyncs."""

from __future__ import annotations

from types import ModuleType

import shop
from bookstitch.cell import Wrong

import durable
from durable.testing import run

ORDERS = [f"order-{number}" for number in range(100, 200)]
SYNCS_MAX = 5


async def synced(code: ModuleType) -> int:
    """Ship all orders, and return how many fsyncs that took."""
    async with durable.open("memory:") as runtime:
        await (await runtime.submit(code.ship_all, ORDERS)).result()
        return runtime.counts["syncs"]


def check(code: ModuleType) -> str:
    world = shop.begin()
    syncs = run(synced(code))
    if sorted(world.parcels.values()) != ORDERS:
        raise Wrong(f"There are {len(ORDERS)} orders, and {len(world.parcels)} of them have left. Each needs a call of its own.")
    if syncs > SYNCS_MAX:
        raise Wrong(f"That took {syncs} fsyncs, because the calls wait for one another. None of them needs to.")
    return f"{len(ORDERS)} calls, {syncs} fsyncs: they went to the disk together, and so did their answers."
