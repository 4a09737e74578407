"""Two versions of one workflow, side by side."""

import durable
from durable import Context


@durable.workflow("order", version=1)
async def order_v1(ctx: Context) -> str:
    await ctx.sleep(14 * 86_400)
    return "shipped after two weeks"


@durable.workflow("order", version=2)
async def order(ctx: Context) -> str:
    await ctx.receive("in stock")
    return "shipped at once"


if __name__ == "__main__":
    with durable.open("orders.db") as runtime:
        runtime.submit(order_v1, workflow_id="order-1")
        runtime.submit(order_v1, workflow_id="order-2")
        runtime.submit("order", workflow_id="order-3")
