"""Workflows that fail, wait and reply, for the tests of finding, retrying and following. `OUTSIDE` is the world that they call."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from contextlib import suppress
from functools import partial
from typing import Any

import pytest

from durable import Context, WorkflowFailed, WorkflowHandle, current_call, function, workflow
from durable.client.base import Client


class Outside:
    def __init__(self) -> None:
        self.broken: set[str] = set()
        self.keys: defaultdict[str, list[str]] = defaultdict(list)
        """The idempotency key of each attempt of each step."""

    @property
    def runs(self) -> dict[str, int]:
        return {name: len(keys) for name, keys in self.keys.items()}


OUTSIDE = Outside()


@pytest.fixture
def fresh_outside() -> None:
    OUTSIDE.__init__()
    OUTSIDE.broken.add("ship")


async def _step(name: str) -> str:
    OUTSIDE.keys[name].append(current_call().idempotency_key)
    if name in OUTSIDE.broken:
        raise ConnectionError(f"{name} is down")
    return name


step = function("steered-step")(_step)
step_once = function("steered-step-once", once=True)(_step)


@workflow("steered-steps")
async def steps(ctx: Context, names: list[str]) -> list[str]:
    """Takes each step in turn. The step "wait" waits for the message "go"."""
    return [await (ctx.receive("go") if name == "wait" else ctx.call(step, name)) for name in names]


@workflow("steered-family")
async def family(ctx: Context, children: list[list[str]]) -> list[list[str]]:
    return await asyncio.gather(*(ctx.start(steps, names, f"{ctx.workflow_id}/{n}") for n, names in enumerate(children)))


@workflow("steered-saga")
async def saga(ctx: Context) -> str:
    async with ctx.saga() as order:
        await order.call(step, "charge", undo=partial(step, "refund"))
        return await ctx.call(step, "ship")


@workflow("steered-stubborn")
async def stubborn(ctx: Context) -> None:
    ctx.start(steps, ["wait"], f"{ctx.workflow_id}/0")
    try:
        while True:
            with suppress(asyncio.CancelledError):
                await ctx.sleep(3_600)
    finally:
        await ctx.call(step, "clean up")


@workflow("steered-stock")
async def stock(ctx: Context, left: int) -> None:
    """Begins a new run right after each reply, which deletes that reply from the journal."""
    ctx.state["left"] = left
    take = await ctx.receive_question("take", int)
    ctx.state["left"] = left = left - take.value
    take.reply(left)
    if left > 0:
        ctx.continue_as_new(left)


async def failed(client: Client, *submit: Any) -> WorkflowHandle[Any]:
    handle = await client.submit(*submit)
    with pytest.raises(WorkflowFailed):
        await handle
    return handle


async def pages(client: Client, limit: int, **filters: Any) -> list[str]:
    """The ids of all pages of a search."""
    ids = []
    before = None
    while True:
        page = await client.latest(limit, before=before, **filters)
        assert len(page) <= limit
        ids += [one.workflow_id for one in page]
        if (before := page.more) is None:
            return ids


async def totals(client: Client) -> tuple[int, int, int]:
    counted = await client.totals()
    return counted.all, counted.open, counted.failed
