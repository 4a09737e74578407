"""An order that waits for its approval: ``python order.py FOLDER``. It prints a line when the order waits, and then the result."""

import asyncio
import sys
from pathlib import Path

import durable


def note(what: str) -> None:
    with Path("effects.txt").open("a") as effects:
        effects.write(f"{what}\n")


@durable.function
def charge(order: str) -> str:
    note("charge")
    return f"支払い for {order}"


@durable.function
async def ship(order: str) -> None:
    note("ship")


@durable.workflow
async def process_order(ctx: durable.Context, order: str) -> str:
    await ctx.call(charge, order)
    if await ctx.receive("approval", bool, timeout=86_400):
        await ctx.call(ship, order)
    await ctx.sleep(0.1)
    return "done"


async def main() -> None:
    async with durable.open(sys.argv[1]) as runtime:
        handle = await runtime.submit(process_order, "order-7", workflow_id="order-7")
        while await handle.status() is not durable.Status.WAITING:
            await asyncio.sleep(0.05)
        print("waiting", flush=True)
        print(await handle.result(), flush=True)


if __name__ == "__main__":
    asyncio.run(main())
