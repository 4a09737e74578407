"""A program that takes an order and ends before it is done; or, told to ``finish``, the one that is started after it.

python tests/support/ending_program.py FOLDER WAY       prints "begun" when both functions are under way, and waits for its end
python tests/support/ending_program.py FOLDER finish    prints what became of the order
"""

from __future__ import annotations

import asyncio
import signal
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from typing import Any

import durable
from durable import Context, NodeConfig, OutcomeUnknown

FOLDER, WAY = sys.argv[1:3] if len(sys.argv) == 3 else ("", "")
FINISHES = WAY == "finish"


async def for_ever() -> None:
    await asyncio.Event().wait()


def sleep_in_child(seconds: float) -> None:
    print("begun", flush=True)
    time.sleep(seconds)


@durable.function(once=True)
async def pay(order: str) -> str:
    await for_ever()
    return "paid"


@durable.function
async def bake(order: str) -> str:
    if FINISHES:
        return f"{order} is baked"
    if WAY == "a process pool":
        pool = ProcessPoolExecutor(1, initializer=signal.signal, initargs=(signal.SIGINT, signal.SIG_DFL))
        await asyncio.get_running_loop().run_in_executor(pool, sleep_in_child, 600)
    print("begun", flush=True)
    if WAY in ("an exit in a handler", "an interrupted body"):
        while True:
            time.sleep(0.1)  # the signal comes while this code runs; one long sleep may begin just behind it, and not end
    if WAY == "a body that answers when it is cancelled":
        try:
            await for_ever()
        except asyncio.CancelledError:
            return "stopped"
    if WAY == "a body that fails when it is cancelled":
        try:
            await for_ever()
        except asyncio.CancelledError:
            raise ValueError("stopped") from None
    await for_ever()
    return "never"


@durable.function
async def refund(order: str) -> None:
    print(f"refunds {order}", flush=True)


@durable.workflow
async def cake(ctx: Context, order: str) -> list[str]:
    async with ctx.saga() as saga:
        return list(await asyncio.gather(payment(ctx, order), saga.call(bake, order, undo=refund)))


async def payment(ctx: Context, order: str) -> str:
    try:
        return await ctx.call(pay, order)
    except OutcomeUnknown:
        return "payment unknown"
    except Exception as error:
        return f"payment declined: {error!r}"


async def take(runtime: durable.NodeRuntime) -> None:
    handle = await runtime.submit(cake, "order-7", workflow_id="order-7")
    print(*await handle.result(timeout=20 if FINISHES else None), sep=", ", flush=True)


def take_without_async_code(orders: durable.Opening) -> None:
    orders.submit(cake, "order-7", workflow_id="order-7").result()


async def without_close() -> None:
    await take(await durable.open(FOLDER))


async def with_close() -> None:
    async with durable.open(FOLDER, NodeConfig(drain=0.05)) as runtime:
        await take(runtime)


async def in_a_group() -> None:
    async with asyncio.TaskGroup() as group:
        runtime = await durable.open(FOLDER)
        group.create_task(take(runtime))


async def every_task_is_cancelled() -> None:
    def stop() -> None:
        for task in asyncio.all_tasks():
            task.cancel()

    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop)
    await with_close()


def without_async_code() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    orders = durable.open(FOLDER, NodeConfig(drain=0.05))
    if WAY == "a block without async code":
        with orders:
            take_without_async_code(orders)
    take_without_async_code(orders)


def main() -> None:
    if WAY.endswith("without async code"):
        without_async_code()
        return
    mains: dict[str, Any] = {
        "a block around the runtime": with_close,
        "a task group": in_a_group,
        "every task is cancelled": every_task_is_cancelled,
    }
    work = mains.get(WAY, without_close)
    if WAY == "uvloop":
        import uvloop

        uvloop.run(work())
    elif WAY == "a runner":
        with asyncio.Runner() as runner:
            runner.run(work())
    elif WAY in ("an interrupted body", "an exit in a handler"):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
        loop = asyncio.new_event_loop()
        try:
            loop.run_until_complete(work())
        finally:
            tasks = asyncio.all_tasks(loop)
            for task in tasks:
                task.cancel()
            loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
    else:
        asyncio.run(work())


if __name__ == "__main__":
    main()
