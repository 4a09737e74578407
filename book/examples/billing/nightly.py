from datetime import date

from payments import charge

import durable


@durable.function
def customers() -> list[str]:
    return ["ada", "bob"]


@durable.workflow(limit=durable.Limit(at_once=10))
async def collect(ctx: durable.Context, invoice: str) -> None:
    await ctx.call(charge, invoice, 900)


@durable.workflow
async def bill(ctx: durable.Context, day: date) -> None:
    for customer in await ctx.call(customers):
        invoice = f"{customer}-{day}"
        ctx.start(collect, invoice, workflow_id=invoice, detached=True)


durable.schedule("billing", bill, cron="30 2 * * *")
