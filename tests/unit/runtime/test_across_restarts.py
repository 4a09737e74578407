"""Things that must survive a restart or a new run, and that no other test looks at."""

from __future__ import annotations

import asyncio

from support.memory_nodes import held, in_virtual_time, open_node

from durable import Context, Limit, RetryPolicy, Status, current_call, function, workflow


@in_virtual_time
async def test_a_resume_holds_after_a_crash() -> None:
    @function("across-slow")
    async def slow() -> None:
        await asyncio.sleep(60)

    @workflow("across-resumed")
    async def resumed(ctx: Context) -> None:
        await ctx.call(slow)

    log = held()
    async with await open_node(log=log) as node:
        handle = await node.submit(resumed, workflow_id="resumed")
        await handle.pause()
        await handle.resume()
        left = log.survivors()
    async with await open_node(left) as node:
        assert await node.handle("resumed").status() is not Status.PAUSED
        await node.handle("resumed").result(600)


@in_virtual_time
async def test_each_run_counts_its_attempts_from_one() -> None:
    seen: list[int] = []

    @function("across-flaky", retry=RetryPolicy(max_attempts=2))
    async def flaky() -> None:
        seen.append(current_call().attempt)
        if len(seen) % 2:
            raise OSError("not yet")

    @workflow("across-runs")
    async def runs(ctx: Context, left: int) -> None:
        await ctx.call(flaky)
        if left:
            ctx.continue_as_new(left - 1)

    async with await open_node() as node:
        await (await node.submit(runs, 1)).result(600)
    assert seen == [1, 2, 1, 2]


@in_virtual_time
async def test_a_crash_in_the_first_line_of_a_body_uses_up_the_rate_of_an_earlier_limit() -> None:
    times, log, left = list[int](), held(), []

    @function("across-hourly", limit=[Limit(per_hour=1), Limit(at_once=1)])
    async def hourly() -> None:
        times.append(round(asyncio.get_running_loop().time()))
        left.append(log.survivors())

    @workflow("across-limited")
    async def limited(ctx: Context) -> None:
        await ctx.call(hourly)

    async with await open_node(log=log) as node:
        await (await node.submit(limited, workflow_id="limited")).result(600)
    async with await open_node(left[0]) as node:
        await node.handle("limited").result(7200)
    assert times[1] - times[0] >= 3600
