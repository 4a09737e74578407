import durable


@durable.function(retry=durable.RetryPolicy(max_attempts=3))
def charge(customer: str) -> str:
    raise NotImplementedError("the real one asks the bank")


@durable.workflow
async def subscribe(ctx: durable.Context, customer: str) -> str:
    try:
        await ctx.receive("cancel", timeout=30 * 86_400)  # a free month
    except TimeoutError:
        return await ctx.call(charge, customer)
    return "cancelled"


@durable.workflow
async def audit(ctx: durable.Context) -> None:
    ctx.logger.info("the books are in order")


durable.schedule("audit", audit, cron="0 6 * * mon")
