import sys

import durable

url = sys.argv[1]


@durable.workflow
async def order(ctx: durable.Context, item: str) -> str:
    return f"{item} shipped to {await ctx.receive('address', str)}"


# A worker runs workflows. Start as many as you like, on any machines.
with durable.open(url) as runtime:
    runtime.submit(order, "violin", workflow_id="order-7")

    # A client runs nothing, and needs none of the code.
    with durable.connect(url) as client:
        client.handle("order-7").send("address", "12 Mill Lane")
        print(client.handle("order-7").result())
