from datetime import date

from payments import charge

import durable


@durable.function
def customers(day: date) -> list[str]:
    return ["ada", "bob"]  # those who were customers on that day


@durable.workflow(limit=durable.Limit(at_once=10))
async def collect(ctx: durable.Context, invoice: str) -> None:
    await ctx.call(charge, invoice, 900)


@durable.workflow
async def bill(ctx: durable.Context, day: date) -> None:
    for customer in await ctx.call(customers, day):
        invoice = f"{customer}-{day}"
        ctx.start(collect, invoice, workflow_id=invoice, detached=True)


durable.schedule("billing", bill, cron="30 2 * * *", missed="all")
