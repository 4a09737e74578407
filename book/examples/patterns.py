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


@durable.function(limit=durable.Limit(at_once=5))
async def has_arrived(parcel: str) -> bool:
    return parcel in PARCELS


@durable.workflow
async def track_politely(ctx: Context, parcel: str) -> None:
    while not await ctx.call(has_arrived, parcel):
        await ctx.sleep(600)


@durable.workflow
async def track_for(ctx: Context, seconds: float) -> str:
    try:
        async with asyncio.timeout(seconds):
            return await ctx.call(delivered, ctx.workflow_id)
    except TimeoutError:
        return "lost"


@durable.workflow
async def remind(ctx: Context, due_at: datetime) -> datetime:
    while True:
        moved = ctx.receive("move", datetime)
        match await ctx.first(moved=moved, due=ctx.sleep_until(due_at)):
            case ("moved", new_time) if new_time.tzinfo:
                due_at = new_time
            case ("due", _):
                return due_at


@durable.function
async def resize(photo: str) -> str:
    return f"small-{photo}"


@durable.workflow
async def album(ctx: Context, photos: list[str]) -> list[str]:
    semaphore = asyncio.Semaphore(3)

    async def resize_in_turn(photo: str) -> str:
        async with semaphore:
            return await ctx.call(resize, photo)

    return await asyncio.gather(*map(resize_in_turn, photos))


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
        try:
            question.reply(await ctx.call(resize, question.value))
        except Exception as error:  # it would end the whole group
            question.refuse(str(error))

    async with asyncio.TaskGroup() as handlers:  # leaving it waits for them
        while True:
            next_question = ctx.receive_question("resize", str)
            match await ctx.first(asked=next_question, close=ctx.receive("close")):
                case ("asked", question):
                    handlers.create_task(answer(question))
                case ("close", _):
                    break


@durable.workflow
async def slideshow(ctx: Context, photos: list[str]) -> None:
    for photo in photos:
        ctx.state["last"] = await ctx.call(resize, photo)


@durable.workflow
async def persist(ctx: Context, workflow: str) -> str:
    pauses = [0.1, 0.2, 0.4]
    while True:
        try:
            return str(await ctx.start(workflow))
        except durable.WorkflowFailed:
            if not pauses:
                raise
            await ctx.sleep(pauses.pop(0))


@durable.workflow
async def refund(ctx: Context, order_id: str) -> str:
    await ctx.cancel(order_id)
    try:
        return f"too late: {await ctx.result_of(order_id, str)}"
    except durable.WorkflowCancelled:
        return "stopped in time"


@durable.workflow
async def event(ctx: Context) -> str:
    return str(await ctx.receive("happened", str))


@durable.workflow
async def preorder(ctx: Context, event_id: str) -> str:
    return f"shipped on {await ctx.result_of(event_id, str)}"


@durable.workflow
async def broadcast(ctx: Context, news: tuple[list[str], str]) -> list[str]:
    recipients, text = news
    answers = await asyncio.gather(*(ctx.send(recipient, "happened", text) for recipient in recipients), return_exceptions=True)
    return [recipient for recipient, answer in zip(recipients, answers, strict=True) if isinstance(answer, durable.MailRefused)]


@durable.workflow
async def welcome(ctx: Context, user: str) -> str:
    return f"welcomed {user}"


@durable.workflow
async def free_month(ctx: Context, user: str) -> str:
    await ctx.sleep(30 * 86_400)
    return f"asked {user} to pay"


@durable.workflow
async def signed_up(ctx: Context, user: str) -> None:
    for reaction in (welcome, free_month):
        ctx.start(reaction, user, detached=True)


if __name__ == "__main__":
    with durable.open("memory:") as runtime:
        print("a parcel that never arrives is", runtime.submit(track_for, 0.3).result())
        print(runtime.submit(album, ["a.png", "b.png", "c.png", "d.png"]).result())
        launch = runtime.submit(event, workflow_id="launch")
        waiting = [runtime.submit(preorder, "launch") for _ in range(2)]
        launch.send("happened", "Friday")
        print([handle.result() for handle in waiting])
