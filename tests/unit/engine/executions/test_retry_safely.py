"""Where a retry meets ``once``, limits, children and ``keep``: nothing is paid twice, and nothing is given up without need."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import AsyncMock

import pytest
from support.memory_nodes import held, in_virtual_time, open_node, own_schedules
from support.steering_workflows import OUTSIDE, failed, family, fresh_outside, step, steps

from durable import (
    Context,
    Limit,
    MailRefused,
    Status,
    TryAgain,
    Unreachable,
    ValueTooLarge,
    WorkflowError,
    WorkflowFailed,
    function,
    schedule,
    workflow,
)

pytestmark = pytest.mark.usefixtures(fresh_outside.__name__)


@function("safely-pay", once=True, timeout=60, limit=Limit(at_once=1))
async def pay(name: str) -> str:
    await step.body(name)
    await asyncio.sleep(100 if name == "slow" else 10)
    if name == "busy" and OUTSIDE.runs[name] == 1:
        raise TryAgain(after=30)
    return name


@workflow("safely-payroll")
async def payroll(ctx: Context, names: list[str]) -> list[str]:
    return await asyncio.gather(*(ctx.call(pay, name) for name in names))


@workflow("safely-fallback")
async def fallback(ctx: Context) -> None:
    try:
        await ctx.start(steps, ["ship"], "first choice")
    except WorkflowFailed:
        await ctx.call(step, "another courier")


@in_virtual_time
async def test_a_once_call_that_may_have_happened_is_retried_only_by_force() -> None:
    async with await open_node() as node:
        handle = await failed(node, payroll, ["slow"], "p")
        retried = await node.retry()
        await asyncio.sleep(200)
        assert OUTSIDE.runs == {"slow": 1}
        assert "safely-pay (entry 0)" in str(retried.refused["p"])
        await handle.retry(force=True)
        await asyncio.sleep(200)
        assert OUTSIDE.runs == {"slow": 2}


@in_virtual_time
async def test_once_calls_that_were_queued_behind_the_failure_run_after_a_retry() -> None:
    async with await open_node() as node:
        handle = await failed(node, payroll, names := ["ann", "ship", "bob", "cy"])
        OUTSIDE.broken.clear()
        await handle.retry()
        assert await handle == names
        assert OUTSIDE.runs == {"ann": 1, "ship": 2, "bob": 1, "cy": 1}


@pytest.mark.parametrize("park_after", [0, 600])
@pytest.mark.parametrize("verbs", ["cancel", "terminate", "pause cancel", "pause terminate"])
@in_virtual_time
async def test_a_stopped_once_call_runs_after_a_retry_only_if_it_had_not_begun(verbs: str, park_after: int) -> None:
    async with await open_node(park_after=park_after) as node:
        await node.submit(payroll, ["ann"])
        await asyncio.sleep(1)
        handle = await node.submit(payroll, ["bob"])
        for runs in (0, 1):
            await asyncio.sleep(5)
            for verb in verbs.split():
                await getattr(handle, verb)()
            await asyncio.sleep(100)
            assert len(OUTSIDE.keys["bob"]) == runs
            await handle.retry()
        with pytest.raises(WorkflowFailed, match="It may have happened"):
            await handle
        with pytest.raises(WorkflowError, match="once=True"):
            await handle.retry()
        assert OUTSIDE.runs["bob"] == 1


@pytest.mark.parametrize("paused_s", [10, 100])
@in_virtual_time
async def test_a_once_call_that_is_turned_away_during_a_pause_runs_afterwards(paused_s: int) -> None:
    async with await open_node() as node:
        handle = await node.submit(payroll, ["busy"])
        await asyncio.sleep(5)
        await handle.pause()
        await asyncio.sleep(paused_s)
        await handle.resume()
        assert await handle == ["busy"]
        assert OUTSIDE.runs == {"busy": 2}


@in_virtual_time
async def test_retrying_all_takes_scheduled_runs_but_no_child_without_its_parent(monkeypatch: pytest.MonkeyPatch) -> None:
    own_schedules(monkeypatch)
    schedule("hourly", steps, ["ship"], every=3_600)
    async with await open_node() as node:
        await (await node.submit(fallback, None, "order"))
        await asyncio.sleep(4_000)
        OUTSIDE.broken.clear()
        retried = await node.retry()
        assert retried == ["hourly/2025-01-01T01:00+00:00"]
        assert "'order'" in str(retried.refused["first choice"])
        assert await node.handle("first choice").status() is Status.FAILED


@in_virtual_time
async def test_a_child_that_a_failure_has_cancelled_is_kept_as_long_as_that_failure() -> None:
    async with await open_node(keep=100, keep_failed=1_000) as node:
        handle = await failed(node, family, [["ship"], ["wait"]], "f")
        await asyncio.sleep(130)
        OUTSIDE.broken.clear()
        await handle.retry()
        await asyncio.sleep(1)
        await node.handle("f/1").send("go", "went")
        assert await handle == [["ship"], ["went"]]


@in_virtual_time
async def test_a_cancelled_execution_without_a_parent_is_not_kept_as_long_as_a_failure() -> None:
    async with await open_node(keep=100, keep_failed=1_000) as node:
        await failed(node, steps, ["ship"], "failed")
        await (await node.submit(steps, ["wait"], "cancelled")).cancel()
        await asyncio.sleep(130)
        assert [each.workflow_id for each in await node.list()] == ["failed"]


@in_virtual_time
async def test_retention_keeps_a_child_whose_result_a_terminated_parent_never_got() -> None:
    async with await open_node(keep=100) as node:
        handle = await node.submit(family, [["wait"]], "f")
        await asyncio.sleep(1)
        await handle.pause()
        await node.handle("f/0").send("go", "went")
        await asyncio.sleep(60)
        await handle.terminate()
        await asyncio.sleep(70)
        await handle.retry()
        assert await handle == [["went"]]


@in_virtual_time
async def test_retention_keeps_a_child_while_its_parent_cannot_be_asked(monkeypatch: pytest.MonkeyPatch) -> None:
    async with await open_node(keep=100) as node:
        monkeypatch.setattr(node._engine.retention, "_ask_metadata", AsyncMock(side_effect=Unreachable("its owner is down")))
        await (await node.submit(family, [["pack"]], "f"))
        await asyncio.sleep(130)
        assert [each.workflow_id for each in await node.list()] == ["f/0"]
        monkeypatch.undo()
        await asyncio.sleep(30)
        assert not await node.list()


@workflow("safely-waits-for-objections")
async def waits_for_objections(ctx: Context) -> Any:
    done = ctx.start(steps, ["pack"], "packing")
    delivery = ctx.start(family, [["ship"]], "delivery")
    await ctx.sleep(12 * 3_600)
    return await done, await delivery


@in_virtual_time
async def test_retention_keeps_failed_descendants_while_their_parent_may_be_retried_and_no_longer() -> None:
    async with await open_node(keep=10 * 3_600) as node:
        handle = await failed(node, waits_for_objections, None, "order")
        assert {each.workflow_id for each in await node.list()} == {"order", "delivery", "delivery/0"}
        await handle.retry()
        with pytest.raises(WorkflowFailed, match="ship is down"):
            await handle
        await asyncio.sleep(14 * 3_600)
        assert not await node.list()


@workflow("safely-branches")
async def branches(ctx: Context, alerts: bool) -> Any:
    async def branch(*names: str) -> list[str]:
        await ctx.sleep(1 if names[0] in ("ship", "mail") else 2)
        return [await ctx.call(step, name) for name in names]

    results = await asyncio.gather(branch("ship", "track"), branch("mail"), branch("bill", "book"), return_exceptions=True)
    for error in (each for each in results if isinstance(each, Exception)):
        if alerts:
            await ctx.call(step, "alert")
        raise error
    return results


@in_virtual_time
async def test_a_retry_keeps_what_other_branches_did_after_the_failure_but_not_a_reaction_to_it() -> None:
    OUTSIDE.broken.add("mail")
    async with await open_node() as node:
        handle = await failed(node, branches, False)
        OUTSIDE.broken.clear()
        await handle.retry()
        assert await handle == [["ship", "track"], ["mail"], ["bill", "book"]]
        assert OUTSIDE.runs == {"ship": 2, "mail": 2, "track": 1, "bill": 1, "book": 1}
        assert len({key for keys in OUTSIDE.keys.values() for key in keys}) == 5
        OUTSIDE.broken.add("ship")
        with pytest.raises(WorkflowError, match="--despite steered-step"):
            await (await failed(node, branches, True)).retry()


@workflow("safely-escalates")
async def escalates(ctx: Context) -> str:
    try:
        return await ctx.call(step, "ship")
    except ConnectionError:
        await ctx.receive("decision")
        raise


@in_virtual_time
async def test_a_retry_that_would_forget_a_received_message_is_refused() -> None:
    async with await open_node() as node:
        handle = await node.submit(escalates)
        await handle.send("decision", "give up")
        with pytest.raises(WorkflowFailed):
            await handle
        with pytest.raises(WorkflowError, match=r"did more after the failure \(decision\)"):
            await handle.retry()


@in_virtual_time
async def test_a_retry_that_does_not_fit_into_one_batch_is_refused_and_can_begin_again() -> None:
    async with await open_node(log=(log := held())) as node:
        handle = await failed(node, payroll, names := ["ship"])
        log.batch_bytes_max = 500  # less than the failure, which becomes a failed attempt
        OUTSIDE.broken.clear()
        with pytest.raises(ValueTooLarge, match="Retry it from the start"):
            await handle.retry()
        assert await handle.status() is Status.FAILED
        await handle.retry(from_start=True)
        assert await handle == names


@in_virtual_time
async def test_a_retry_waits_until_the_end_that_overtook_it_is_durable() -> None:
    async with await open_node(log=(log := held())) as node:
        handle = await node.submit(steps, ["wait"])
        await asyncio.sleep(1)
        log.hold()
        requests = []
        for request in (handle.send("another channel"), handle.retry(), handle.terminate()):
            requests.append(asyncio.create_task(request))
            await asyncio.sleep(0.1)
        for _ in range(log.waiting - 1):  # the retry goes on, and finds an end that is only in memory
            log.step()
        await asyncio.sleep(0.1)
        assert log.waiting
        assert node._engine.live[handle.workflow_id].status is Status.CANCELLED
        log.release()
        await asyncio.gather(*requests)
        await handle.send("go", "went")
        assert await handle.result(60) == ["went"]


@in_virtual_time
async def test_a_message_that_is_repeated_for_a_run_from_the_start_is_refused_once_that_has_ended() -> None:
    async with await open_node() as node:
        handle = await node.submit(steps, ["wait", "wait"])
        await handle.send("go", "went", key="first")
        await asyncio.sleep(1)
        await handle.terminate()
        await handle.retry(from_start=True)
        await handle.terminate()
        with pytest.raises(MailRefused, match="has finished"):
            await handle.send("go", "went", key="first")
