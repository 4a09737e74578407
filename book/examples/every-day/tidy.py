"""Keeping little, in virtual time."""

import asyncio
from datetime import timedelta

from shop import sell

import durable
from durable import testing


async def main() -> None:
    config = durable.NodeConfig(keep=timedelta(hours=12), keep_failed=timedelta(days=30))
    async with durable.open("durable-data", config) as shop:
        await (await shop.submit(sell, 1)).result()
        for hours in (5, 10, 15):
            await asyncio.sleep(5 * 3600)
            print(f"after {hours} hours:", (await shop.totals()).all, "kept")


if __name__ == "__main__":
    testing.run(main())
