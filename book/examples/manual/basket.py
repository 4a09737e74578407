import asyncio

import durable


@durable.workflow
async def deliver(ctx: durable.Context, item: str) -> str:
    await ctx.sleep(len(item) / 20)  # each item takes its own time
    if item == "harpsichord":
        raise ValueError("out of stock")
    return f"{item}: delivered"


@durable.workflow
async def basket(ctx: durable.Context, items: list[str]) -> list[str]:
    async def outcome(item: str) -> str:
        try:
            return await ctx.start(deliver, item)
        except (durable.WorkflowFailed, durable.WorkflowCancelled) as error:
            return f"{item}: {error}"

    return await asyncio.gather(*map(outcome, items))


if __name__ == "__main__":
    with durable.open("orders.db") as runtime:
        handle = runtime.submit(basket, ["violin", "bow", "harpsichord"], "basket-1")
        print(*handle.result(), sep="\n")
