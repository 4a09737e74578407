"""A long journal is not replayed after every pause. `peers.test_long_waits` has what other processes see meanwhile."""

import asyncio
from collections import Counter

import pytest
from support.memory_nodes import in_virtual_time, open_node

from durable import Limit, Overloaded, Status, function, workflow
from durable.storage import InMemoryStore

RUNS = Counter()
"""How often the code of each execution has begun: once, and again for each replay."""


@pytest.fixture(autouse=True)
def _no_runs():
    RUNS.clear()


@function("long-convert")
async def convert(duration_s: int) -> None:
    await asyncio.sleep(duration_s)


@workflow("long-page", limit=Limit(at_once=1))
async def page(ctx, duration_s: int) -> None:
    await ctx.call(convert, duration_s)


@workflow("long-batch")
async def batch(ctx, durations_s: list[int]) -> None:
    RUNS[ctx.workflow_id] += 1
    await asyncio.gather(*(ctx.start(page, duration_s) for duration_s in durations_s))


@workflow("long-polls")
async def polls(ctx, count: int) -> None:
    RUNS[ctx.workflow_id] += 1
    for _ in range(count):
        await ctx.sleep(3)
    await ctx.receive("end")


@pytest.mark.parametrize("duration_s", [3, 30])
@in_virtual_time
async def test_more_slow_children_cost_no_more_replays(duration_s):
    async with await open_node() as node:
        for count in 40, 200:
            await (await node.submit(batch, [duration_s] * count, f"of-{count}")).result()
    assert RUNS["of-200"] <= RUNS["of-40"] <= duration_s + 1


@in_virtual_time
async def test_loop_stops_being_replayed_and_is_parked_when_its_wait_is_long():
    async with await open_node() as node:
        await node.submit(polls, 400, "loop")
        await asyncio.sleep(3 * 400 + 10)
        assert RUNS["loop"] < 100
        assert not node._engine.live


@in_virtual_time
async def test_short_journal_is_parked_after_every_pause():
    async with await open_node() as node:
        await node.submit(polls, 20, "loop")
        await asyncio.sleep(3 * 20 + 1.5)
        assert RUNS["loop"] == 21
        assert not node._engine.live


async def submit_long_waits(node, count):
    """Return when that many long journals have been replayed, and have then waited for longer than ``park_after``."""
    await node.submit_many(polls, {f"loop-{number}": 40 for number in range(count)})
    await asyncio.sleep(3 * 40 + 1.5)


@in_virtual_time
async def test_long_journals_keep_to_the_limit_on_memory():
    async with await open_node(max_waiting_in_memory=2) as node:
        await submit_long_waits(node, 5)
        assert len(node._engine.live) == 2


@in_virtual_time
async def test_long_journals_that_wait_take_no_room_from_new_executions():
    async with await open_node(max_pending=3) as node:
        await submit_long_waits(node, 3)
        assert len(node._engine.live) == 3
        for _ in range(3):
            await node.submit(polls, 0)
        with pytest.raises(Overloaded):
            await node.submit(polls, 0)


@workflow("long-resumes")
async def resumes(ctx) -> None:
    await polls.run(ctx, 40)
    await ctx.call(convert, 5)


@pytest.mark.parametrize("is_woken", [False, True])
@in_virtual_time
async def test_restart_replays_a_long_journal_only_if_it_was_at_work(is_woken):
    store = InMemoryStore.open()
    async with await open_node(store) as node:
        handle = await node.submit(resumes, workflow_id="loop")
        await asyncio.sleep(3 * 40 + 1.5)
        if is_woken:
            await handle.send("end")
            await asyncio.sleep(0.1)
    RUNS.clear()
    async with await open_node(store) as node:
        await asyncio.sleep(60)
        assert await node.handle("loop").status() is (Status.COMPLETED if is_woken else Status.WAITING)
    assert RUNS["loop"] == is_woken
