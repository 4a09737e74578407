"""Ids that are used again: a job that never overlaps with itself, debouncing, a keyed object, and a start that can be moved."""

import asyncio
from contextlib import suppress
from datetime import datetime

import durable.testing
from durable import Context

DONE: list[str] = []


@durable.function
async def work(description: str) -> None:
    await asyncio.sleep(0.1)
    DONE.append(description)


@durable.workflow
async def sync_user(ctx: Context, user: int) -> None:
    with suppress(TimeoutError):
        while True:  # one sync serves all the pokes that have come so far
            await ctx.receive("poke", timeout=0)
    await ctx.call(work, f"synced user {user}")


@durable.workflow
async def reindex(ctx: Context, quiet_s: float) -> None:
    text = await ctx.receive("edit", str)
    with suppress(TimeoutError):
        while True:
            text = await ctx.receive("edit", str, timeout=quiet_s)
    await ctx.call(work, f"indexed {text!r}")


@durable.workflow
async def account(ctx: Context, balance: int = 0) -> None:
    for _ in range(100):
        change = await ctx.receive_question("add", int)
        balance = ctx.state["balance"] = balance + change.value
        change.reply(balance)
    ctx.continue_as_new(balance)


@durable.workflow
async def publish(ctx: Context, post: str) -> None:
    due_at = await ctx.receive("at", datetime)
    while not due_at.tzinfo:
        due_at = await ctx.receive("at", datetime)
    while True:
        winner = await ctx.first(moved=ctx.receive("at", datetime), due=ctx.sleep_until(due_at))
        if winner.name == "due":
            break
        if winner.value.tzinfo:
            due_at = winner.value
    await ctx.call(work, f"published {post}")


async def main() -> None:
    async with durable.open("memory:") as runtime:
        for _ in range(5):
            sync = await runtime.submit(sync_user, 7, "sync-user-7", again=True, send=("poke", None))
            await asyncio.sleep(0.01)
        await sync.result()

        for text in ("H", "Hel", "Hello"):
            page = await runtime.submit(reindex, 5, "reindex-page-1", again=True, send=("edit", text))
            await asyncio.sleep(2)
        await page.result()

        ada = await runtime.submit(account, workflow_id="account-ada", again=True, send=("add", 30), key="payment-1")
        print(*DONE, f"balance: {await ada.ask('add', 12)}", sep="\n")


if __name__ == "__main__":
    durable.testing.run(main())
