"""The workflows that the figures of chapters 1 to 3 record. Their lines appear in the pictures, so they are short and plain."""

import asyncio
import random
import warnings

from recording import request

import durable

warnings.filterwarnings("ignore", message=".*random")  # `careless` breaks the rule on purpose

MONTH = 30 * 86_400
ANSWER_S = 1  # how long the world takes to answer


class LorryFull(Exception):
    pass


async def ask(name: str, answer: str, seconds: float = ANSWER_S) -> str:
    """The world gets a request at once, and takes a while to answer."""
    request(name, durable.current_call().idempotency_key)
    await asyncio.sleep(seconds)
    return answer


@durable.function
async def charge(order: str = "") -> str:
    return await ask("charge", "paid €42")


@durable.function
async def pack(order: str) -> str:
    return await ask("pack", "box 7")


@durable.function
async def ship(what: str = "shelf 13", street: str = "") -> str:
    sent = await ask("ship", "on its way")
    if what == "shelf 13":
        raise LorryFull
    return sent


@durable.function
async def reserve() -> str:
    return await ask("reserve", "shelf 13")


@durable.function
async def release() -> str:
    return await ask("release", "shelf free")


@durable.function
async def refund() -> str:
    return await ask("refund", "€42 back")


@durable.function
async def recall() -> str:
    return await ask("recall", "no parcel")


@durable.function
async def voucher(order: str) -> str:
    return await ask("voucher", "sent")


@durable.function
async def flowers(order: str) -> str:
    return await ask("flowers", "sent")


GIFTS = [flowers, voucher]

# ruff: noqa: F841


@durable.workflow
async def checkout(ctx, order):
    receipt = await ctx.call(charge, order)
    box = await ctx.call(pack, order)
    street = await ctx.receive("address")
    post = await ctx.call(ship, box, street)


@durable.workflow
async def process_order(ctx, order):
    payment = await ctx.call(charge, order)
    await ctx.sleep(3)
    parcel = await ctx.call(ship, order)


@durable.workflow
async def pay(ctx, order):
    payment = await ctx.call(charge, order)


@durable.workflow
async def pay_and_ship(ctx, order):
    payment = await ctx.call(charge, order)
    parcel = await ctx.call(ship, order)


@durable.workflow
async def subscription(ctx, order):
    first = await ctx.call(charge, order)
    await ctx.sleep(MONTH)
    second = await ctx.call(charge, order)


@durable.workflow
async def careless(ctx, order):
    gift = random.choice(GIFTS)
    sent = await ctx.call(gift, order)
    street = await ctx.receive("address")


@durable.workflow
async def careful(ctx, order):
    gift = ctx.random.choice(GIFTS)
    sent = await ctx.call(gift, order)
    street = await ctx.receive("address")


@durable.workflow
async def careful_order(ctx, order):
    async with ctx.saga() as saga:
        await saga.call(reserve, undo=release)
        await saga.call(charge, undo=refund)
        await saga.call(ship, undo=recall)
