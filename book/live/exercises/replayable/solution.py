import durable
from durable import Context
from shop import mail


@durable.workflow
async def question(ctx: Context, customer: str) -> None:
    number = ctx.random.randrange(1_000_000)
    asked = ctx.now()
    await ctx.call(mail, customer, f"Your question has the number {number}.")
    await ctx.sleep(3600)
    await ctx.call(mail, customer, f"Our answer to {number}, asked at {asked}.")
