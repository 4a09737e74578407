import durable


@durable.function
def thank() -> None:
    print("thank you")


TOOK_NEW_STEP = {"order-8"}  # the ids from step 2


@durable.workflow
async def order(ctx: durable.Context) -> str:
    if ctx.patched("thank") or ctx.workflow_id in TOOK_NEW_STEP:
        await ctx.call(thank)
    return await ctx.receive("address", str)
