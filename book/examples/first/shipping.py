import durable


@durable.function
def charge(order: str) -> None:
    print(f"charging {order}")


@durable.function
def ship(order: str, address: str) -> None:
    print(f"shipping {order} to {address}")


@durable.workflow
async def process_order(ctx: durable.Context, order: str) -> str:
    await ctx.call(charge, order)
    address = await ctx.receive("address", str)
    await ctx.call(ship, order, address)
    return f"{order} is on its way"
