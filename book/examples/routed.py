"""Three processes, four orders: any node may be asked about any order."""

import asyncio

import durable
from durable import Context
from durable.cluster import LocalCluster

ORDERS = ["order-7", "order-8", "order-91", "order-94"]


@durable.workflow
async def process_order(ctx: Context, order: str) -> str:
    clerk = await ctx.receive("approval", str)
    return f"{order}, approved by {clerk}"


async def main() -> None:
    async with LocalCluster(3, app=[process_order]) as cluster:
        await cluster.wait_balanced()
        for order in ORDERS:
            await cluster.submit(process_order, order, workflow_id=order)

        for number, order in enumerate(ORDERS):
            contact = cluster.nodes[number % 3]
            async with await cluster.client(contact) as client:
                handle = client.handle(order)
                await handle.send("approval", f"the clerk at {contact}")
                print(f"On {cluster.owner(order)}:", await handle.result())


if __name__ == "__main__":
    asyncio.run(main())
