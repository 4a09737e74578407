"""A shop with a bank that is sometimes away, and a clerk who approves large orders."""

import asyncio
from dataclasses import dataclass

import durable


@dataclass
class Order:
    item: str
    price: int
    card: str = "good"


class CardDeclined(Exception):
    pass


@durable.function
async def reserve(item: str) -> str:
    await asyncio.sleep(0.2)
    return f"shelf {len(item)}"


@durable.function(retry=durable.RetryPolicy(max_attempts=3, initial_delay=0.3, no_retry=(CardDeclined,)))
async def charge_card(card: str, price: int) -> str:
    await asyncio.sleep(0.3)
    if card == "empty":
        raise CardDeclined(f"insufficient funds for {price} EUR")
    if card == "unlucky" or (card == "slow" and durable.current_call().attempt == 1):
        raise ConnectionError("the bank does not answer")
    return f"paid {price} EUR"


@durable.workflow
async def sell(ctx: durable.Context, order: Order) -> str:
    await ctx.call(reserve, order.item)
    if order.price > 900 and not await ctx.receive("approval", bool, timeout=86_400):
        return "refused"
    return await ctx.call(charge_card, order.card, order.price)
