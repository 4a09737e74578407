import bank

import durable

UNPAID = ("declined", "refunded")  # a pending charge counts as paid
for_an_hour = durable.RetryPolicy(deadline=3600, no_retry=(bank.Declined,))
for_a_day = durable.RetryPolicy(deadline=86_400)


@durable.function(retry=for_an_hour, timeout=30)
async def charge(payment: str, cents: int) -> None:
    earlier = await bank.charges_for(payment)
    if all(each.status in UNPAID for each in earlier):
        # Each earlier charge has used up a key.
        await bank.charge(payment, cents, key=f"{payment}/{len(earlier)}")


@durable.function(retry=for_a_day, timeout=30)
async def refund(payment: str) -> None:
    for each in await bank.charges_for(payment):
        if each.status not in UNPAID:
            await bank.refund(each.id)


@durable.workflow
async def order(ctx: durable.Context, number: int) -> None:
    async with ctx.saga() as saga:
        await saga.call(charge, f"order-{number}", 4200, undo=refund)
        await ctx.receive("delivered", timeout=14 * 86_400)
