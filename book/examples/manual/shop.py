import time

import durable


@durable.workflow
async def order(ctx: durable.Context) -> str:
    return await ctx.receive("address", str)


if __name__ == "__main__":
    with durable.open("shop.db") as runtime:
        handle = runtime.submit(order, workflow_id="order-7")
        while not handle.journal():  # until the order waits for its address
            time.sleep(0.05)
