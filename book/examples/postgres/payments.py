from psycopg import AsyncConnection

import durable


@durable.transaction
async def transfer(db: AsyncConnection, payer: str, payee: str, amount: int) -> None:
    change = "update accounts set balance = balance + %s where name = %s"
    await db.execute(change, [-amount, payer])
    await db.execute(change, [amount, payee])


@durable.workflow
async def pay(ctx: durable.Context, amount: int) -> str:
    await ctx.call(transfer, "customer", "shop", amount)
    return f"paid {amount}"
