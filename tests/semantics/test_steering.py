"""Retrying, terminating and forgetting an execution."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Any

import pytest
from support.memory_nodes import Gate, asynchronous, open_node, reached, until
from support.steering_workflows import OUTSIDE, failed, family, fresh_outside, pages, saga, step, step_once, steps, stubborn, totals

import durable
from durable import (
    Context,
    Status,
    WorkflowCancelled,
    WorkflowError,
    WorkflowFailed,
    WorkflowNotFound,
    workflow,
)
from durable.journal import keys

pytestmark = pytest.mark.usefixtures(fresh_outside.__name__)


@workflow("steering-shapes")
async def shapes(ctx: Context, shape: str) -> None:
    if shape == "once":
        await ctx.call(step_once, "charge")
        await ctx.call(step_once, "ship")
    elif shape == "a result after the failure":
        shipped, _ = await asyncio.gather(ctx.call(step, "ship"), ctx.call(step, "charge"), return_exceptions=True)
        ctx.state["shipped"] = shipped == "ship"
        if isinstance(shipped, Exception):
            raise shipped
    else:
        await ctx.call(step, "charge")
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(ctx.call(step, "ship"))
        except ExceptionGroup:
            raise RuntimeError("no delivery")  # noqa: B904


@workflow("steering-buggy")
async def buggy(ctx: Context) -> list[str]:
    child = ctx.start(steps, ["wait"], "child")
    with suppress(ConnectionError):
        await ctx.call(step, "ship")
    if "code" in OUTSIDE.broken:
        raise KeyError("a bug")
    return await child


@workflow("steering-impatient")
async def impatient(ctx: Context) -> str:
    child = ctx.start(steps, ["wait"], "unwanted")
    await ctx.receive("go")
    child.cancel()
    if "code" in OUTSIDE.broken:
        raise KeyError("a bug")
    return "done"


@asynchronous
async def test_a_failed_call_gets_one_more_attempt_with_its_key_and_earlier_results_stay() -> None:
    async with await open_node() as node:
        handle = await failed(node, steps, ["charge", "ship", "thank"])
        for _ in range(2):
            await handle.retry(request_id="asked twice")
            with pytest.raises(WorkflowFailed, match="ship is down"):
                await handle
        OUTSIDE.broken.clear()
        await handle.retry()
        assert await handle == ["charge", "ship", "thank"]
        assert OUTSIDE.runs == {"charge": 1, "ship": 3, "thank": 1}
        assert len(set(OUTSIDE.keys["ship"])) == 1
        assert [attempt.attempt for attempt in (await handle.journal())[1].attempts] == [1, 2]
        assert (await handle.metadata()).error is None
        with pytest.raises(WorkflowError, match="is COMPLETED"):
            await handle.retry()
        with pytest.raises(WorkflowNotFound):
            await node.handle("nobody").retry()


@pytest.mark.parametrize("shape", ["once", "a result after the failure", "wrapped twice"])
@asynchronous
async def test_only_the_call_that_failed_runs_again(shape: str) -> None:
    async with await open_node() as node:
        handle = await failed(node, shapes, shape)
        OUTSIDE.broken.clear()
        both = await asyncio.gather(handle.retry(), handle.retry(), return_exceptions=True)
        assert {type(each) for each in both} == {type(None), WorkflowError}
        await handle
        assert OUTSIDE.runs == {"charge": 1, "ship": 2}


@pytest.mark.parametrize("child_first", [False, True])
@asynchronous
async def test_a_failed_child_is_retried_and_so_is_the_sibling_that_was_cancelled(child_first: bool) -> None:
    async with await open_node() as node:
        handle = await failed(node, family, [["charge", "ship"], ["wait"]], "f")
        assert (await node.handle("f/0").metadata()).parent == "f"
        OUTSIDE.broken.clear()
        if child_first:
            await node.handle("f/0").retry()
            await node.handle("f/0")
            assert await handle.status() is Status.FAILED, "a parent that has finished keeps its answer"
        assert await node.retry() == ["f"]
        await revived(node.handle("f/1"))
        await node.handle("f/1").send("go", "went")
        assert await handle == [["charge", "ship"], ["went"]]
        assert OUTSIDE.runs == {"charge": 1, "ship": 2}


async def revived(handle: durable.WorkflowHandle[Any]) -> None:
    recorded = await handle.rows_after()
    while recorded.status.finished:
        recorded = await handle.rows_after(recorded.position)


@asynchronous
async def test_a_parent_whose_failed_child_is_gone_is_refused_unless_it_is_forced() -> None:
    async with await open_node() as node:
        handle = await failed(node, family, [["ship"]], "f")
        await node.handle("f/0").forget()
        with pytest.raises(WorkflowError, match="'f/0' was purged"):
            await handle.retry()
        await handle.retry(force=True)
        with pytest.raises(WorkflowFailed, match="'f/0' was purged"):
            await handle


@asynchronous
async def test_mended_code_runs_on_and_a_failure_that_it_had_handled_stays() -> None:
    OUTSIDE.broken.add("code")
    async with await open_node() as node:
        handle = await failed(node, buggy)
        OUTSIDE.broken.clear()
        await handle.retry()
        await revived(node.handle("child"))
        await node.handle("child").send("go", "went")
        assert await handle == ["went"]
        assert OUTSIDE.runs == {"ship": 1}


@asynchronous
async def test_a_child_that_the_code_itself_cancelled_is_not_revived() -> None:
    OUTSIDE.broken.add("code")
    async with await open_node() as node:
        handle = await node.submit(impatient)
        await handle.send("go")
        with pytest.raises(WorkflowFailed):
            await handle
        before = await node.handle("unwanted").rows_after()
        OUTSIDE.broken.clear()
        await handle.retry()
        assert await handle == "done"
        assert await node.handle("unwanted").rows_after() == before


@pytest.mark.parametrize("stop", ["cancel", "terminate"])
@asynchronous
async def test_retry_resumes_a_stopped_execution_where_it_was(stop: str) -> None:
    async with await open_node() as node:
        handle = await node.submit(steps, ["charge", "wait"])
        await reached(handle, Status.WAITING)
        for refused in (handle.retry, handle.forget):
            with pytest.raises(WorkflowError, match="is WAITING"):
                await refused()
        await getattr(handle, stop)()
        with pytest.raises(WorkflowCancelled):
            await handle
        await handle.retry()
        await handle.send("go", "went")
        assert await handle == ["charge", "went"]
        assert OUTSIDE.runs == {"charge": 1}


@asynchronous
async def test_a_saga_that_has_rolled_back_is_refused_and_can_begin_again_with_new_keys() -> None:
    async with await open_node() as node:
        handle = await failed(node, saga, None, "saga")
        other = await failed(node, steps, ["ship"], "other")
        journal = await handle.journal()
        OUTSIDE.broken.clear()
        retried = await node.retry(text="connectionerror")
        assert retried == ["other"]
        assert await other == ["ship"]
        assert "did more after the failure (steered-step)" in str(retried.refused["saga"])
        assert await handle.journal() == journal
        await handle.retry(from_start=True)
        assert await handle == "ship"
        assert len(set(OUTSIDE.keys["charge"])) == 2
        await handle.forget()
        assert node._engine.storage.all_keys("saga") == []
        assert await pages(node, 5) == ["other"]


@pytest.mark.parametrize("where", ["in memory", "parked", "being paused"])
@asynchronous
async def test_terminate_ends_a_stubborn_workflow_and_its_children_without_running_code(where: str) -> None:
    async with await open_node(park_after=0 if where == "parked" else 600) as node:
        handle = await node.submit(stubborn, None, "s")
        await handle.cancel()
        await until(lambda: node._engine.storage.exists("s/0") and (where != "parked" or "s" not in node._engine.live))
        await asyncio.gather(*([handle.pause()] if where == "being paused" else []), handle.terminate("it hangs"))
        await handle.terminate("once more")
        with pytest.raises(WorkflowCancelled, match="it hangs"):
            await handle
        with pytest.raises(WorkflowCancelled):
            await node.handle("s/0")
        assert not OUTSIDE.runs
        assert await totals(node) == (2, 0, 0)
        assert not list(node._engine.storage.timers(keys.partition_of("s"), 0, 2**62))


@asynchronous
async def test_terminate_frees_the_slot_of_a_running_function_and_a_queued_execution_never_runs() -> None:
    gate = Gate()

    @workflow("steering-hangs")
    async def hangs(ctx: Context) -> None:
        await ctx.side_effect("hang", gate.wait)

    async with await open_node(max_concurrent_workflows=1) as node:
        running = await node.submit(hangs)
        await gate.entered()
        queued = await node.submit(steps, ["never"])
        last = await node.submit(steps, ["last"])
        await queued.terminate()
        await running.terminate()
        assert await last == ["last"]
        assert OUTSIDE.runs == {"last": 1}
