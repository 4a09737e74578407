import asyncio
from datetime import timedelta

import durable.testing


@durable.workflow
async def sell(ctx: durable.Context) -> str:
    return "sold"


async def main() -> None:
    config = durable.NodeConfig(keep=timedelta(hours=12), keep_failed=timedelta(days=30))
    async with durable.open("orders.db", config) as runtime:
        await (await runtime.submit(sell)).result()
        for hours in (5, 10, 15):
            await asyncio.sleep(5 * 3600)
            print(f"after {hours} hours:", (await runtime.totals()).all, "kept")


durable.testing.run(main())  # in virtual time
