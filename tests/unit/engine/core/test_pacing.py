"""A large ``gather`` leaves turns of the event loop to others, in its first run and in a replay, and keeps its order."""

import asyncio
from itertools import pairwise

import pytest
from support.memory_nodes import asynchronous, in_virtual_time, open_node, until

import durable
from durable import Context, NodeConfig, Status
from durable.engine.calls import calls
from durable.engine.core import execution, pacing, run_queue, time_slices, timer_driver
from durable.engine.core.pacing import BURST
from durable.engine.engine import Engine
from durable.journal import journal, keys
from durable.journal.entries import Command
from durable.storage import queries, syncer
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


@durable.workflow("paced-child")
async def child(ctx: Context, number: int) -> int:
    return await ctx.call(note, number)


@durable.workflow("paced-mixed")
async def mixed(ctx: Context, count: int) -> list[int]:
    """Every third operation is a call, a child or a timer."""
    makers = [lambda number: ctx.call(note, number), lambda number: ctx.start(child, number), lambda _: ctx.sleep(0.001)]
    return [each for each in await asyncio.gather(*(makers[number % 3](number) for number in range(count))) if each is not None]


@durable.workflow("paced-sleeps")
async def sleeps(ctx: Context, count: int) -> None:
    timers = [ctx.sleep(0.3) for _ in range(count)]
    for timer in timers:
        timer.add_done_callback(lambda _: HEARD.append(0))
    await asyncio.gather(*timers)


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
    assert begun <= BURST
    assert heard <= BURST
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
    assert sorted(BEGUN) == list(range(2 * CALLS))


@pytest.mark.parametrize("verb", ["pause", "cancel", "terminate"])
@asynchronous
async def test_an_operator_may_step_in_between_two_parts_of_a_replay(tmp_path, verb: str) -> None:
    await fanned_out(tmp_path)
    async with durable.open(tmp_path, NodeConfig(max_concurrent_workflows=1)) as runtime:
        handle = runtime.handle("fan")
        engine = runtime._engine
        async with asyncio.timeout(90):
            while engine.live["fan"].replay is None:
                await asyncio.sleep(0)
        await getattr(handle, verb)()
        await until(lambda: not engine.recovering_ids and not engine.scheduler.running_count)
        if verb == "pause":
            assert await handle.status() is Status.PAUSED
            await handle.resume()
            await handle.send("end")
            assert await handle.result(90) == sum(range(CALLS))
        else:
            with pytest.raises(durable.WorkflowCancelled):
                await handle.result(90)
    assert len(BEGUN) == CALLS


def noting(monkeypatch: pytest.MonkeyPatch, owner: object, name: str) -> list[int]:
    """Return a list that grows with each call of a function."""
    events = []
    function = getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *args: events.append(0) or function(*args))
    return events


def journal_of(runtime, workflow_id: str) -> list:
    storage = runtime._engine.storage
    return storage.rows(workflow_id, storage.status(workflow_id).incarnation, 0)


NOTED = [number for number in range(60) if number % 3 != 2]


@asynchronous
async def test_commands_are_recorded_a_part_at_a_time_and_before_any_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(execution, "BURST", 4)
    timers = noting(monkeypatch, execution.operations, "set_timer")
    async with durable.open("memory:") as runtime:
        watching = asyncio.create_task(most_in_a_turn(timers, 20))
        handle = await runtime.submit(mixed, 60, "mixed")
        assert await handle.result(90) == NOTED
        assert await watching <= 3, "the first turn records two parts"
        assert [type(row) is Command for row in journal_of(runtime, "mixed")[1:]] == [True] * 60 + [False] * 60


@pytest.mark.parametrize("verb", ["pause", "cancel", "terminate", "close"])
@asynchronous
async def test_an_operator_may_step_in_between_two_parts_of_the_commands(tmp_path, monkeypatch, verb: str) -> None:
    monkeypatch.setattr(execution, "BURST", 1)
    monkeypatch.setattr(syncer, "FAST_SYNC_S", 3_600)  # beside a slow sync in a thread, all parts would be recorded
    async with durable.open(tmp_path) as runtime:
        handle = await runtime.submit(mixed, 60, "mixed")
        if not BEGUN:  # from Python 3.12 on, the first call begins before `submit` returns
            await most_in_a_turn(BEGUN, 1)
        assert runtime._engine.live["mixed"].machine.commands
        if verb != "close":
            await getattr(handle, verb)()
    async with durable.open(tmp_path) as runtime:
        handle = runtime.handle("mixed")
        if verb == "pause":
            await handle.resume()
        if verb in ("pause", "close"):
            assert await handle.result(90) == sorted(BEGUN) == NOTED
        else:
            with pytest.raises(durable.WorkflowCancelled):
                await handle.result(90)
        await until(lambda: not runtime._engine.live)
        assert sum(type(row) is Command for row in journal_of(runtime, "mixed")) == 60
        assert not runtime._engine.storage.has_any(keys.table(keys.partition_of("mixed"), keys.TIMER))


@asynchronous
async def test_timers_fire_and_are_answered_a_part_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(timer_driver, "FIRED_MAX", BURST + 500)
    fired = noting(monkeypatch, Engine, "_fire")
    async with durable.open("memory:") as runtime:
        watching = asyncio.gather(most_in_a_turn(fired, 2 * BURST), most_in_a_turn(HEARD, 2 * BURST))
        await runtime.submit(sleeps, 2 * BURST)
        most_fired, most_heard = await watching
    assert most_fired <= BURST + 500
    assert most_heard <= BURST


@asynchronous
async def test_a_journal_is_read_a_page_at_a_time(tmp_path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(execution, "ROWS_AT_ONCE", 7)
    async with durable.open(tmp_path) as runtime:
        await runtime.submit(fan, 10, "fan")
        await until(lambda: len(HEARD) == 10)
    decoded = noting(monkeypatch, journal, "unpack_row")
    watching = asyncio.create_task(most_in_a_turn(decoded, 22))
    async with durable.open(tmp_path) as runtime:
        await runtime.handle("fan").send("end")
        assert await runtime.handle("fan").result(90) == 45
    assert await watching <= 7 + 2, "the start row is also read on its own"


@asynchronous
async def test_the_first_totals_count_one_table_of_one_partition_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time_slices, "SLICE_S", 0.0)
    async with durable.open("memory:") as runtime:
        await runtime.latest()
        scans = noting(monkeypatch, queries.NodeStorage, "scan")
        most, _ = await asyncio.gather(most_in_a_turn(scans, len(keys.BY_TIME) * keys.PARTITIONS), runtime.totals())
    assert most == 1


@in_virtual_time
async def test_once_calls_that_a_close_finds_in_the_backlog_run_after_the_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (calls, pacing):
        monkeypatch.setattr(module, "BURST", 2)
    async with await open_node(store := durable.InMemoryStore.open(), drain=1) as runtime:
        await runtime.submit(fan, 200, "fan")
        while not BEGUN:
            await asyncio.sleep(0)
    assert len(BEGUN) < 200
    async with await open_node(store) as runtime:
        await runtime.handle("fan").send("end")
        assert await runtime.handle("fan") == sum(range(200))
    assert sorted(BEGUN) == list(range(200))
