import random
import time

import durable
from durable import Context
from shop import mail


@durable.workflow
async def question(ctx: Context, customer: str) -> None:
    number = random.randrange(1_000_000)
    asked = time.time()
    await ctx.call(mail, customer, f"Your question has the number {number}.")
    await ctx.sleep(3600)
    await ctx.call(mail, customer, f"Our answer to {number}, asked at {asked}.")
