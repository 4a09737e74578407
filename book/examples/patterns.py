"""Patterns that other systems build in, each as a few lines of ordinary workflow code."""

import asyncio
from datetime import datetime

import durable
from durable import Context

PARCELS: dict[str, str] = {}


@durable.function
async def delivered(parcel: str) -> str:
    if parcel not in PARCELS:  # in real life, ask the carrier
        raise durable.TryAgain(after=0.1)
    return PARCELS[parcel]


@durable.workflow
async def track(ctx: Context, parcel: str) -> str:
    return await ctx.call(delivered, parcel)


@durable.workflow
async def track_for(ctx: Context, seconds: float) -> str:
    try:
        async with asyncio.timeout(seconds):
            return await ctx.call(delivered, ctx.workflow_id)
    except TimeoutError:
        return "lost"


@durable.workflow
async def remind(ctx: Context, at: datetime) -> datetime:
    while True:
        moved = ctx.receive("move", datetime)
        match await ctx.first(moved=moved, due=ctx.sleep_until(at)):
            case ("moved", later):
                at = later
            case ("due", _):
                return at


@durable.function
async def resize(photo: str) -> str:
    return f"small-{photo}"


@durable.workflow
async def album(ctx: Context, photos: list[str]) -> list[str]:
    places = asyncio.Semaphore(3)

    async def one(photo: str) -> str:
        async with places:
            return await ctx.call(resize, photo)

    return await asyncio.gather(*map(one, photos))


@durable.workflow
async def cart(ctx: Context) -> list[str]:
    await ctx.receive("checkout")
    items = []
    while True:
        try:
            items.append(await ctx.receive("add", str, timeout=0))
        except TimeoutError:
            return items


@durable.workflow
async def kiosk(ctx: Context) -> None:
    async def answer(question: durable.Question[str]) -> None:
        question.reply(await ctx.call(resize, question.value))

    async with asyncio.TaskGroup() as handlers:  # leaving it waits for them
        while True:
            asked = ctx.receive_question("resize", str)
            match await ctx.first(asked=asked, close=ctx.receive("close")):
                case ("asked", question):
                    handlers.create_task(answer(question))
                case ("close", _):
                    break


@durable.workflow
async def slideshow(ctx: Context, photos: list[str]) -> None:
    for photo in photos:
        ctx.state["last"] = await ctx.call(resize, photo)
