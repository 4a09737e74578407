"""Any event loop will do: uvloop, eager tasks, asyncio's debug mode, anyio inside a workflow; but one runtime has one loop."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable
from typing import Any

import anyio
import pytest
from support.memory_nodes import asynchronous, open_node

import durable
from durable import Context, FunctionTimeout, NodeRuntime, NotAllowedHere, function, workflow
from durable.storage import InMemoryStore


@function("loops-loop")
async def on_loop() -> str:
    await asyncio.sleep(0.001)
    return "loop"


@function("loops-eager")
async def at_once() -> str:
    return "at once"


@function("loops-thread")
def in_thread() -> str:
    return "thread"


@function("loops-process", executor="process")
def in_process() -> str:
    return "process"


@function("loops-late", timeout=0.05, retry=durable.RetryPolicy(max_attempts=1))
async def late() -> None:
    await asyncio.sleep(60)


@workflow("loops-child")
async def child(ctx: Context, number: int) -> int:
    return number * number


@workflow("loops-everything")
async def everything(ctx: Context) -> list[Any]:
    told = [await ctx.call(body) for body in (on_loop, at_once, in_thread, in_process)]
    try:
        await ctx.call(late)
    except FunctionTimeout:
        told.append("late")
    told.append(sum(await asyncio.gather(*(ctx.start(child, number) for number in range(4)))))
    await ctx.sleep(0.01)
    told.append(await ctx.receive("word", str))
    return told


async def run_everything() -> Any:
    store = InMemoryStore.open()
    async with await open_node(store, park_after=0.0) as runtime:
        handle = await runtime.submit(everything, workflow_id="everything")
        while len(await handle.journal()) < 11:  # it waits for the word
            await asyncio.sleep(0.01)
    async with await open_node(store) as runtime:
        await runtime.handle("everything").send("word", "hi")
        return await runtime.handle("everything").result(timeout=15)


def on_uvloop() -> asyncio.AbstractEventLoop:
    loop: asyncio.AbstractEventLoop = pytest.importorskip("uvloop").new_event_loop()
    return loop


def with_eager_tasks() -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    if sys.version_info < (3, 12):
        loop.close()
        pytest.skip("eager tasks came with Python 3.12")
    loop.set_task_factory(asyncio.eager_task_factory)
    return loop


def in_debug_mode() -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    loop.set_debug(True)
    return loop


@pytest.mark.parametrize("make_loop", [asyncio.new_event_loop, on_uvloop, with_eager_tasks, in_debug_mode])
@pytest.mark.slow
def test_everything_works_on_every_loop(make_loop: Callable[[], asyncio.AbstractEventLoop]) -> None:
    with asyncio.Runner(loop_factory=make_loop) as loop:
        told = loop.run(run_everything())
    assert told == ["loop", "at once", "thread", "process", "late", 14, "hi"]


@asynchronous
async def test_use_from_another_event_loop_is_refused_and_changes_nothing() -> None:
    async with await open_node() as runtime:
        handle = await runtime.submit(child, 3)
        asks: list[Callable[[], Any]] = [
            lambda: runtime.submit(child, 4), lambda: runtime.list(), lambda: runtime.purge(0), lambda: runtime.close(),
            handle.result, handle.status, handle.cancel, handle.pause, lambda: handle.send("word"),
        ]  # fmt: skip
        for ask in asks:
            with pytest.raises(NotAllowedHere, match="another event loop"):
                await asyncio.to_thread(lambda ask=ask: asyncio.run(ask()))
        handed = await asyncio.to_thread(hand_over, runtime, asyncio.get_running_loop())
        assert handed == 25
        assert await handle.result() == 9


def hand_over(runtime: NodeRuntime, loop: asyncio.AbstractEventLoop) -> int:
    """What the error says to write."""
    handle = asyncio.run_coroutine_threadsafe(runtime.submit(child, 5), loop).result()
    return asyncio.run_coroutine_threadsafe(handle.result(), loop).result()


def test_a_runtime_that_outlived_its_loop_lets_go_of_its_folder(tmp_path: Any) -> None:
    async def begin() -> NodeRuntime:
        runtime = await durable.open(tmp_path / "store")
        await runtime.submit(child, 6, workflow_id="six")
        return runtime

    async def finish() -> int:
        async with durable.open(tmp_path / "store") as runtime:
            result: int = await runtime.handle("six").result(timeout=10)
            return result

    asyncio.run(asyncio.run(begin()).close())
    assert asyncio.run(finish()) == 36


@function("loops-slow")
async def slow(seconds: float) -> str:
    await asyncio.sleep(seconds)
    return "came"


@workflow("loops-anyio")
async def structured(ctx: Context) -> list[str]:
    told: list[str] = []
    with anyio.move_on_after(0.02):
        await ctx.call(slow, 60.0)
        told.append("too early")

    async def part(seconds: float) -> None:
        told.append(await ctx.call(slow, seconds))

    async with anyio.create_task_group() as group:
        group.start_soon(part, 0.02)
        group.start_soon(part, 0.001)
    with anyio.CancelScope() as scope:
        scope.cancel()
        try:
            await anyio.sleep(60)
        finally:
            with anyio.CancelScope(shield=True):
                told.append(f"shielded {await ctx.call(slow, 0.001)}")
    with anyio.move_on_after(0.02):
        async with ctx.saga() as saga:  # anyio cancels it again and again, and it goes on undoing
            await saga.call(slow, 0.02, undo=slow)
            await ctx.call(slow, 60.0)
    return told


@pytest.mark.parametrize("park_after", [0.0, 60.0])
@asynchronous
async def test_task_groups_and_cancel_scopes_of_anyio_work_in_a_workflow(park_after: float) -> None:
    async with await open_node(park_after=park_after) as runtime:
        handle = await runtime.submit(structured)
        assert await handle.result(timeout=15) == ["came", "came", "shielded came"]
        assert [entry.name for entry in await handle.journal() if entry.completed][-1] == "loops-slow"


@pytest.mark.slow
def test_a_notebook_may_run_loops_inside_loops() -> None:
    """nest_asyncio puts asyncio's tasks in Python in place of those in C; it cannot be taken back, so it has its own process."""
    pytest.importorskip("nest_asyncio2")
    program = (
        "import asyncio, nest_asyncio2 as nest, durable, test_loops\n"
        "async def main():\n"
        "    async with durable.open('memory:') as runtime:\n"
        "        handle = await runtime.submit(test_loops.structured)\n"
        "        return asyncio.get_running_loop().run_until_complete(handle.result(timeout=15))\n"
        "nest.apply()\n"
        "print(asyncio.run(main()))\n"
    )
    import subprocess

    path = os.pathsep.join([os.path.dirname(__file__), *sys.path])  # noqa: PTH120
    ran = subprocess.run([sys.executable, "-c", program], env={**os.environ, "PYTHONPATH": path}, capture_output=True, text=True)
    assert ran.stdout == "['came', 'came', 'shielded came']\n", ran.stderr
