import time

import durable


@durable.workflow
async def order(ctx: durable.Context) -> int:
    return await ctx.receive("quantity", int)


with durable.open("orders.db") as runtime:
    handle = runtime.submit(order, workflow_id="order-7")
    handle.send("quantity", "three")  # not an int
    while not any(entry.set_aside for entry in handle.journal()):
        time.sleep(0.05)
