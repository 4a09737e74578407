import asyncio

import durable
from durable.cluster import LocalCluster


@durable.workflow
async def order(ctx: durable.Context) -> str:
    return f"shipped to {await ctx.receive('address', str)}"


async def main() -> None:
    async with LocalCluster(3, app=[order], gossip_interval=0.4, suspect_timeout=2) as cluster:
        await cluster.wait_balanced()
        handle = await cluster.submit(order, workflow_id="order-7")
        owner = cluster.owner("order-7")
        print(f"order-7 is on {owner}, which is now killed")
        await cluster.kill(owner)
        await handle.send("address", "12 Mill Lane")
        print(await handle.result(), "by", (await handle.metadata()).owner)


if __name__ == "__main__":
    asyncio.run(main())
