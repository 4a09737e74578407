"""Whether a clerk is reminded each day until he answers."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from types import ModuleType

import shop
from bookstitch.cell import Wrong

import durable
from durable import DurableError
from durable.testing import run

DAY_S = 86_400
ANSWER_S = 9.5 * DAY_S
PATIENCE_S = 3 * DAY_S


async def asked(code: ModuleType, answer: bool) -> object:
    """Let the clerk answer after nine and a half days, and return what the workflow makes of it."""
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(code.approval, "order-7")
        await asyncio.sleep(ANSWER_S)
        with suppress(DurableError):  # the workflow has ended without him
            await handle.send("answer", answer)
        return await handle.result(timeout=PATIENCE_S)


def check(code: ModuleType) -> str:
    for answer in (True, False):
        world = shop.begin()
        try:
            got = run(asked(code, answer))
        except TimeoutError as error:
            raise Wrong(f"On the tenth day the clerk answers `{answer}`. Three days later the workflow still waits.") from error
        if got is not answer:
            raise Wrong(f"On the tenth day the clerk answers `{answer}`, and the workflow returns `{got}`.")
        days = [round(at_s / DAY_S, 1) for at_s in world.reminders]
        if days not in ([*range(10)], [*range(1, 10)]):
            told = f"on day {', '.join(f'{day:g}' for day in days[:12])}" if days else "never"
            raise Wrong(f"The clerk answers after nine and a half days. Until then he was reminded {told}.")
    return f"{len(days)} reminders in ten days, and none after the answer. All that waited for him were rows on a disk."
