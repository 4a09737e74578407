"""Code that catches everything and tries again: it may misbehave, and the node goes on with all others."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import subprocess
import sys
from collections.abc import Awaitable, Callable

import pytest
from support.memory_nodes import asynchronous, open_node, reached, until
from support.ports import refusing_port

from durable import Context, Status, WorkflowCancelled, workflow


@workflow("swallow-other")
async def other(ctx: Context) -> str:
    return "done"


async def bare(ctx: Context) -> None:
    while True:
        try:
            await ctx.receive("orders")
        except:  # noqa: E722
            continue


async def nested(ctx: Context) -> None:
    while True:
        try:
            await bare(ctx)
        except BaseException:
            continue


async def suppressed(ctx: Context) -> None:
    while True:
        with contextlib.suppress(BaseException):
            ctx.state["seen"] = ctx.now().isoformat()
            await ctx.receive("orders")


async def in_tasks(ctx: Context) -> None:
    while True:
        with contextlib.suppress(BaseException):
            await asyncio.create_task(bare(ctx))


async def in_a_generator(ctx: Context) -> None:
    async def orders():  # type: ignore[no-untyped-def]
        while True:
            try:
                yield await ctx.receive("orders")
            except:  # noqa: E722
                continue

    async for _ in orders():
        pass


async def asleep(ctx: Context) -> None:
    while True:
        with contextlib.suppress(BaseException):
            await asyncio.sleep(3600)


async def left_behind(ctx: Context) -> None:
    left = asyncio.create_task(bare(ctx))
    await ctx.sleep(0.001)
    assert not left.done()


Flow = Callable[[Context], Awaitable[None]]


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")  # Python's own complaint
@pytest.mark.parametrize("flow", [bare, nested, suppressed, in_tasks, in_a_generator, asleep, left_behind])
@asynchronous
async def test_an_execution_that_swallows_its_eviction_holds_up_no_other(flow: Flow) -> None:
    @workflow("swallow-listener")
    async def listener(ctx: Context) -> None:
        await flow(ctx)

    async with await open_node(park_after=0.0) as runtime:
        handle = await runtime.submit(listener)
        for order in range(2):
            await until(lambda: not runtime._engine.live, "parking")
            assert await (await runtime.submit(other)).result(timeout=5) == "done"
            await handle.send("orders", order)
        await handle.cancel()
        assert await (await runtime.submit(other)).result(timeout=5) == "done"


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
@asynchronous
async def test_an_execution_that_swallows_its_divergence_stops_alone() -> None:
    variant = ["orders"]

    @workflow("swallow-diverges")
    async def flow(ctx: Context) -> None:
        while True:
            with contextlib.suppress(BaseException):
                await ctx.receive(variant[0])

    async with await open_node(park_after=0.0) as runtime:
        handle = await runtime.submit(flow)
        await until(lambda: not runtime._engine.live, "parking")
        variant[0] = "others"
        await handle.send("orders")
        await reached(handle, Status.DIVERGED)
        assert await (await runtime.submit(other)).result(timeout=5) == "done"


@asynchronous
async def test_workflow_that_keeps_swallowing_refusals_is_suspended_and_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    port = refusing_port()

    @workflow("swallow-refused")
    async def connects(ctx: Context) -> None:
        while True:
            try:
                await asyncio.open_connection("127.0.0.1", port)
            except Exception:
                continue

    async with await open_node(park_after=60.0) as runtime:
        with caplog.at_level(logging.ERROR, "durable"):
            await runtime.submit(connects, workflow_id="swallow-1")
            assert await (await runtime.submit(other)).result(timeout=5) == "done"
    told = [record.getMessage() for record in caplog.records]
    assert len(told) == 1
    assert "swallow-1" in told[0]
    assert "test_swallowing.py:" in told[0]


SLEEPER = """
import asyncio
import durable

async def limited(jobs):
    async with asyncio.timeout(60):
        await jobs.get()

@durable.workflow
async def polls(ctx: durable.Context) -> None:
    jobs = asyncio.Queue()
    while True:
        try:
            await {waits}
        except:
            pass

async def main() -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(polls)
        await asyncio.sleep(0.05)

asyncio.run(main())
"""


@pytest.mark.parametrize("waits", ["asyncio.sleep(60)", "jobs.get()", "limited(jobs)"])
def test_a_program_ends_although_a_workflow_swallows_everything_around_a_wait_of_asyncio(waits: str) -> None:
    subprocess.run([sys.executable, "-c", SLEEPER.format(waits=waits)], check=True, timeout=15, capture_output=True)


MISTAKES: dict[str, Callable[[Context], Awaitable[object]]] = {
    "a name that nobody has": lambda ctx: ctx.call("swallow-misspelt"),
    "an argument that cannot be recorded": lambda ctx: ctx.send("somebody", "orders", asyncio),
    "a workflow that nobody has": lambda ctx: ctx.start("swallow-misspelt"),
    "not a duration": lambda ctx: ctx.sleep(float("nan")),
}


@pytest.mark.parametrize("mistake", MISTAKES)
@asynchronous
async def test_a_mistake_that_is_made_again_and_again_without_waiting_holds_up_no_other(mistake: str, monkeypatch) -> None:
    monkeypatch.setattr("durable.workflows.context.MISTAKES_MAX", 1_000)  # each is recorded

    @workflow("swallow-mistaken")
    async def mistaken(ctx: Context) -> None:
        while True:
            with contextlib.suppress(Exception):
                await MISTAKES[mistake](ctx)
                return

    async with await open_node() as runtime:
        handle = await runtime.submit(mistaken)
        assert await (await runtime.submit(other)).result(timeout=10) == "done"
        await handle.cancel()
        with pytest.raises(WorkflowCancelled):
            await handle.result(timeout=10)


@asynchronous
async def test_a_loop_over_many_bad_values_ends() -> None:
    @workflow("swallow-counts")
    async def counts(ctx: Context) -> int:
        bad = 0
        for _ in range(5_000):
            try:
                await ctx.call("swallow-misspelt")
            except Exception:
                bad += 1
        return bad

    async with await open_node() as runtime:
        assert await (await runtime.submit(counts)).result(timeout=10) == 5_000
