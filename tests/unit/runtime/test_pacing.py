"""A large ``gather`` leaves turns of the event loop to others, in its first run and in a replay, and keeps its order."""

import asyncio
from itertools import pairwise

import pytest
from support.memory_nodes import asynchronous, until

import durable
from durable import Context, NodeConfig, Status
from durable.runtime import run_queue
from durable.runtime.pacing import BURST
from durable.workflows.replayer import ROWS_AT_ONCE

CALLS = 3 * BURST + 10
BEGUN: list[int] = []
HEARD: list[int] = []


@durable.function("paced-note", once=True)
async def note(number: int) -> int:
    BEGUN.append(number)
    return number


@durable.workflow("paced-fan")
async def fan(ctx: Context, count: int) -> int:
    calls = [ctx.call(note, number) for number in range(count)]
    for call in calls:
        call.add_done_callback(lambda done: done.cancelled() or HEARD.append(done.result()))
    total = sum(await asyncio.gather(*calls))
    await ctx.receive("end")
    return total


@pytest.fixture(autouse=True)
def one_drive_a_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run_queue, "TURN_MAX", 1)
    BEGUN.clear()
    HEARD.clear()


async def most_in_a_turn(events: list[int], count: int) -> int:
    """Wait for so many events."""
    counts = [len(events)]
    async with asyncio.timeout(90):
        while counts[-1] < count:
            await asyncio.sleep(0)
            counts.append(len(events))
    return max(after - before for before, after in pairwise(counts))


async def fanned_out(folder) -> list[int]:
    async with durable.open(folder) as runtime:
        watching = asyncio.gather(most_in_a_turn(BEGUN, CALLS), most_in_a_turn(HEARD, CALLS))
        await runtime.submit(fan, CALLS, "fan")
        return await watching


@asynchronous
async def test_calls_begin_and_are_answered_and_replayed_a_part_at_a_time(tmp_path) -> None:
    begun, heard = await fanned_out(tmp_path)
    assert begun <= BURST and heard <= BURST
    assert BEGUN == HEARD == list(range(CALLS))
    HEARD.clear()
    watching = asyncio.create_task(most_in_a_turn(HEARD, CALLS))
    async with durable.open(tmp_path) as runtime:
        await runtime.handle("fan").send("end")
        assert await runtime.handle("fan").result(90) == sum(range(CALLS))
    assert await watching <= ROWS_AT_ONCE
    assert BEGUN == HEARD == list(range(CALLS))


@asynchronous
async def test_calls_that_were_still_waiting_at_a_close_run_once_afterwards(tmp_path) -> None:
    async with durable.open(tmp_path) as runtime:
        await runtime.submit(fan, 2 * CALLS, "fan", send=("end", None))
        await most_in_a_turn(BEGUN, len(BEGUN) + 1)
    assert len(BEGUN) < 2 * CALLS
    async with durable.open(tmp_path) as runtime:
        assert await runtime.handle("fan").result(90) == sum(range(2 * CALLS))
    assert list(range(2 * CALLS)) == BEGUN


@pytest.mark.parametrize("verb", ["pause", "cancel", "terminate"])
@asynchronous
async def test_an_operator_may_step_in_between_two_parts_of_a_replay(tmp_path, verb: str) -> None:
    await fanned_out(tmp_path)
    async with durable.open(tmp_path, NodeConfig(max_concurrent_workflows=1)) as runtime:
        handle, engine = runtime.handle("fan"), runtime._engine
        async with asyncio.timeout(90):
            while engine.live["fan"].replay is None:
                await asyncio.sleep(0)
        await getattr(handle, verb)()
        await until(lambda: not engine.recovering and not engine.scheduler.running)
        if verb == "pause":
            assert await handle.status() is Status.PAUSED
            await handle.resume()
            await handle.send("end")
            assert await handle.result(90) == sum(range(CALLS))
        else:
            with pytest.raises(durable.WorkflowCancelled):
                await handle.result(90)
    assert len(BEGUN) == CALLS
