import durable


@durable.function
def thank() -> None:
    print("thank you")


@durable.workflow
async def order(ctx: durable.Context) -> str:
    await ctx.call(thank)  # a new step
    return await ctx.receive("address", str)
