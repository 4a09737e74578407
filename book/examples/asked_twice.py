"""A caller repeats three requests. Two of them carry an id."""

import asyncio

import durable
from durable import Context


@durable.workflow
async def basket(ctx: Context) -> list[str]:
    items = []
    while (item := await ctx.receive("items", str)) != "check out":
        items.append(item)
    return items


async def main() -> None:
    async with durable.open("memory:") as runtime:
        for _ in range(2):
            handle = await runtime.submit(basket, workflow_id="basket-7")
            await handle.send("items", "tea", key="line-1")
            await handle.send("items", "cake")
        await handle.send("items", "check out")
        print(await handle.result())


asyncio.run(main())
