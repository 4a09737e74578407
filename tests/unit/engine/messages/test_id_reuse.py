"""Ids that are used again, labels and deadlines, where they meet crashes, cancels, retries and purges. In virtual time."""

from __future__ import annotations

import asyncio
from contextlib import nullcontext, suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import pytest
from support.delayed_log import DelayedLog
from support.memory_nodes import HeldLog, in_virtual_time, open_node, own_schedules

import durable
from durable import Context, Status, testing
from durable.journal import keys
from durable.runtime.offline import unattended
from durable.sim.trials.workloads import make_runner
from durable.sim.world import SimWorld
from durable.storage import InMemoryStore

DAY = 86_400
NOTED: dict[str, Any] = {}
"""What the calls were given, by their idempotency keys."""


@pytest.fixture(autouse=True)
def _nothing_noted() -> None:
    NOTED.clear()


@durable.function("reuse-note")
async def note(value: Any) -> None:
    NOTED[durable.current_call().idempotency_key] = value


@durable.workflow("reuse-one")
async def takes_one(ctx: Context, fails: bool = False) -> int:
    await ctx.call(note, message := await ctx.receive("in", int))
    await ctx.sleep(1)
    if fails:
        raise KeyError(message)
    return message


@durable.workflow("reuse-naps")
async def naps(ctx: Context, seconds: float) -> float:
    await ctx.sleep(seconds)
    await ctx.call(note, "woke")
    return seconds


@durable.workflow("reuse-for-ever")
async def for_ever(ctx: Context) -> None:
    await ctx.sleep(1)
    ctx.continue_as_new()


@durable.workflow("reuse-slow-to-stop")
async def slow_to_stop(ctx: Context) -> int:
    try:
        await ctx.receive("go")
    except asyncio.CancelledError:
        await ctx.sleep(10)
        raise
    return await ctx.receive("in", int)


@durable.workflow("reuse-rude")
async def never_replies(ctx: Context) -> None:
    await ctx.receive_question("q")
    await ctx.sleep(5)


@durable.workflow("reuse-parent")
async def parent(ctx: Context) -> float:
    return await ctx.start(naps, 1, workflow_id="child")


def poke(node: Any, number: int, **keywords: Any) -> Any:
    return node.submit(takes_one, keywords.pop("fails", False), "id", again=True, send=("in", number), key=str(number), **keywords)


def rows(store: InMemoryStore, table: bytes) -> int:
    return sum(key[2:3] == table for key, _ in store.scan(b"") if key < keys.NODE)


def test_no_crash_loses_or_doubles_a_message() -> None:
    async def play(node: Any) -> None:
        for number in range(4):
            handle = await poke(node, number)
            await asyncio.sleep(0.4 if number != 2 else 5)
        await handle

    async def record() -> list[Any]:
        (log := HeldLog(InMemoryStore.open())).holding = False
        async with await open_node(log=log) as node:
            await play(node)
        return log.durable

    async def recover(batches: list[Any]) -> None:
        (store := InMemoryStore.open()).write([write for batch in batches for write in batch])
        async with await open_node(store) as node:
            await play(node)  # the callers repeat everything
            assert (await node.handle("id").metadata()).run == 3
            assert await node.handle("id") == 3
            assert (await node.totals()).all == 1

    batches = testing.run(record())
    assert list(NOTED.values()) == [0, 1, 2, 3]
    for count in range(len(batches)):
        NOTED.clear()
        testing.run(recover(batches[:count]))
        assert list(NOTED.values()) == list(range(4 - len(NOTED), 4))


@pytest.mark.parametrize("seed", range(6))
@in_virtual_time
async def test_each_message_is_read_once_whenever_it_comes(seed: int) -> None:
    random = Random(seed)
    store = InMemoryStore.open()
    async with await open_node(store, log=DelayedLog(store, seed=seed), park_after=random.choice([0, 5])) as node:

        async def caller(first: int) -> None:
            for number in range(first, 30, 3):
                await asyncio.sleep(random.choice([0, 1, 1, 2, 9]))
                for _ in range(random.choice([1, 2])):
                    await poke(node, number, fails=random.random() < 0.3)
                if random.random() < 0.3:
                    with suppress(durable.WorkflowError):
                        await node.handle("id").forget()

        await asyncio.gather(*map(caller, range(3)))
        await asyncio.sleep(60)
        assert sorted(NOTED.values()) == list(range(30))
        totals = await node.totals()
        assert (totals.all, totals.failed) == (len(await node.list()), len(await node.list(status="FAILED")))
        assert rows(store, keys.BORN) == totals.all
        assert rows(store, keys.JOURNAL) <= 7


@pytest.mark.slow
def test_rival_callers_lose_and_double_nothing_in_a_failover() -> None:
    async def caller(node: Any, first: int) -> None:
        for number in range(first, 24, 2):
            while True:
                with suppress(durable.OutcomeUnknown, durable.ClusterError):
                    await poke(node, number)
                    break
            await asyncio.sleep(1.7)

    with SimWorld(1, make_node=partial(make_runner, tuning={})) as world:
        world.start_converged(3)
        world.run(5.0)
        [owner] = [name for name in world.machines if world.node(name)._host.engine.owned.runs("id")]
        others = [name for name in world.machines if name != owner]

        async def begin(name: str, first: int) -> asyncio.Task[None]:
            return asyncio.create_task(caller(world.node(name), first))

        tasks = [world.call(name, begin(name, first)) for first, name in enumerate(others)]
        world.run(6.8)
        world.crash(owner)
        world.run(90.0)
        assert [task.result() for task in tasks] == [None, None]
        assert sorted(NOTED.values()) == list(range(24))


@pytest.mark.slow
def test_a_replica_that_lags_does_not_give_the_result_of_the_old_run() -> None:
    async def result(node: Any, seconds: float, **keywords: Any) -> float:
        return await (await node.submit(naps, seconds, "id", **keywords))

    with SimWorld(1, make_node=partial(make_runner, tuning={})) as world:
        world.start_converged(3)
        world.run(5.0)
        [owner] = [name for name in world.machines if world.node(name)._host.engine.owned.runs("id")]
        asker, cut_off = (name for name in world.machines if name != owner)
        assert world.call(asker, result(world.node(asker), 1)) == 1
        world.run(5.0)
        desk = world.node(asker)._host.desk
        desk._read_final_status = {"id": desk._read_final_status("id")}.get  # its replica stands still from here on
        assert world.call(asker, result(world.node(asker), 2, again=True)) == 2
        world.run(5.0)
        world.partition([[owner, asker], [cut_off]])
        assert world.call(owner, result(world.node(owner), 3, again=True)) == 3
        with pytest.raises(durable.ClusterError):
            world.call(cut_off, world.node(cut_off).handle("id").result(1))


@in_virtual_time
async def test_workflow_that_reads_no_message_runs_once_per_submit() -> None:
    async with await open_node(mailbox_max=3) as node:
        for _ in range(3):
            handle = await node.submit(naps, 1, "id", again=True, send=("poke", None))
        await handle
        assert len(NOTED) == 3
        with pytest.raises(durable.MailRefused, match="holds 3 unread"):
            await node.submit(naps, 1, "id", again=True, send=("poke", None))
        assert await handle.status() is Status.COMPLETED


@pytest.mark.parametrize("verb", ["cancel", "terminate"])
@in_virtual_time
async def test_stop_discards_earlier_messages_but_not_later_ones(verb: str) -> None:
    async with await open_node() as node:
        for number in (1, 2):
            handle = await node.submit(slow_to_stop, workflow_id="id", again=True, send=("in", number))
        await getattr(handle, verb)()
        with pytest.raises(durable.WorkflowCancelled):
            await handle
        await node.submit(slow_to_stop, workflow_id="id", again=True)
        await getattr(handle, verb)()
        await node.submit(slow_to_stop, workflow_id="id", again=True, send=("go", None))  # during the clean-up, if there is one
        assert await handle == 1


@durable.workflow("reuse-stops")
async def stops(ctx: Context, workflow_id: str) -> None:
    await ctx.cancel(workflow_id)


@in_virtual_time
async def test_cancel_from_a_workflow_also_discards_earlier_messages() -> None:
    async with await open_node() as node:
        for number in (1, 2):
            handle = await node.submit(slow_to_stop, workflow_id="id", again=True, send=("in", number))
        await node.submit(stops, "id")
        with pytest.raises(durable.WorkflowCancelled):
            await handle


@in_virtual_time
async def test_a_question_that_the_old_run_took_is_refused() -> None:
    async with await open_node() as node:
        handle = await node.submit(never_replies, workflow_id="id", again=True)
        await node.submit(never_replies, workflow_id="id", again=True, send=("other", None))
        with pytest.raises(durable.WorkflowError, match="ended without replying"):
            await handle.ask("q")


@in_virtual_time
async def test_a_question_that_the_old_run_answered_keeps_its_reply() -> None:
    @durable.workflow("reuse-polite")
    async def doubles(ctx: Context) -> None:
        question = await ctx.receive_question("q", int)
        question.reply(2 * question.value)

    async with await open_node() as node:
        handle = await node.submit(doubles, workflow_id="id", again=True)
        assert await handle.ask("q", 1, key="first") == 2
        await handle
        await node.submit(doubles, workflow_id="id", again=True)
        assert [await handle.ask("q", 1, key="first"), await handle.ask("q", 2, key="second")] == [2, 4]


@in_virtual_time
async def test_keys_are_forgotten_after_a_week() -> None:
    async with await open_node(store := InMemoryStore.open()) as node:
        for number in range(130):
            await (await poke(node, number))
            await asyncio.sleep(DAY / 4)
        assert 28 <= rows(store, keys.REQUEST) < 35


@in_virtual_time
async def test_a_new_key_without_again_does_not_run_a_finished_id() -> None:
    async with await open_node() as node:
        for key in ("first", "second"):
            assert await (await node.submit(naps, 1, "id", key=key)) == 1
        assert len(NOTED) == 1


@in_virtual_time
async def test_refused_submit_starts_nothing() -> None:
    async with await open_node() as node:
        await (await node.submit(parent, workflow_id="parent"))
        with pytest.raises(durable.WorkflowAlreadyExists, match="child of 'parent'"):
            await node.submit(naps, 1, "child", again=True)
        bad: list[dict[str, Any]] = [{"again": "yes"}, {"send": "poke"}, {"send": (1, 2)}, {"send": ("in", object())}, {"key": 7}]
        bad += [{"timeout": each} for each in (0, -1, "1", float("nan"), float("inf"))]
        bad += [{"labels": each} for each in (["a"], {"a": 1}, {"": "b"}, {"a=": "b"}, {"a": "b" * 2_000}, {"a": "\ud800"})]
        for keywords in bad:
            with pytest.raises((TypeError, ValueError, durable.WorkflowError)):
                await node.submit(naps, 1, "new", **keywords)
        with pytest.raises(ValueError, match="again needs a workflow_id"):
            await node.submit(naps, 1, again=True)
        assert (await node.totals()).all == 2


# --- runs that end before they read, and runs that clean up


@durable.workflow("reuse-careless")
async def careless(ctx: Context, mood: str) -> int | None:
    await ctx.sleep(10)
    if mood == "fail":
        raise ConnectionError
    return None if mood == "return" else await ctx.receive("in", int)


@pytest.mark.slow
@pytest.mark.parametrize("end", ["fail", "return", "timeout", "cancel", "terminate"])
@pytest.mark.parametrize("keep", [None, 60])
@in_virtual_time
async def test_a_message_that_its_run_left_unread_does_not_shift_later_answers(end: str, keep: float | None) -> None:
    async with await open_node(keep=keep) as node:
        for number in (1, 2):
            timeout = 1 if end == "timeout" else None
            handle = await node.submit(careless, end, "id", again=True, send=("in", number), timeout=timeout)
            if end in ("cancel", "terminate"):
                await getattr(handle, end)()
            await asyncio.sleep(80)
        for number in (3, 4):
            assert await (await node.submit(careless, "read", "id", again=True, send=("in", number))) == number
        assert (await handle.metadata()).run == (1 if keep and end == "return" else 5)  # each message has had a run that read it
        await asyncio.sleep(80)
        assert (await node.totals()).all == (keep is None)


@durable.function("reuse-prepare")
async def prepare() -> None:
    pass


@durable.function("reuse-undo", retry=durable.RetryPolicy(max_attempts=2, initial_delay=60, jitter=0))
async def undo() -> None:
    if durable.current_call().attempt == 1:
        raise ConnectionError


@durable.workflow("reuse-build")
async def build(ctx: Context, commit: str) -> str:
    async with ctx.saga() as saga:
        await saga.call(prepare, undo=undo)
        await ctx.sleep(10)
        if commit == "broken":
            raise ValueError(commit)
    await ctx.call(note, commit)
    return commit


@pytest.mark.parametrize("why", ["cancel", "timeout", "broken"])
@pytest.mark.parametrize("where", ["in memory", "parked", "paused", "restarted"])
@in_virtual_time
async def test_a_submit_during_a_clean_up_starts_a_run_after_it(why: str, where: str) -> None:
    node = await open_node(store := InMemoryStore.open(), park_after=1e6 if where == "in memory" else 0)
    handle = await node.submit(build, why, "id", again=True, timeout=5 if why == "timeout" else None)
    await node.submit(build, "joins", "id", again=True)
    if why == "cancel":
        await handle.cancel()
    await asyncio.sleep(20)
    if where == "paused":
        await handle.pause()
    for commit in ("next", "joins the next"):
        await node.submit(build, commit, "id", again=True)
    await handle.resume()
    if where == "restarted":
        await node.close()
        node = await open_node(store)
    async with node:
        assert await node.handle("id") == "next"
        assert list(NOTED.values()) == ["next"]
        assert rows(store, keys.MAIL) == 0


@durable.workflow("reuse-tidy")
async def tidy(ctx: Context, commit: str) -> str:
    try:
        await ctx.sleep(10)
        if commit in ("broken", "mended", "continued"):
            raise ValueError(commit)
        if commit == "fails later":
            await ctx.sleep(100)
            raise ValueError(commit)
    except ValueError:
        if commit not in ("mended", "continued"):
            raise
        await ctx.sleep(100)
        if commit == "continued":
            ctx.continue_as_new("broken")
    finally:
        await asyncio.gather(ctx.sleep(100), ctx.sleep(1))
    return commit


@pytest.mark.parametrize(("first", "last"), [("broken", "next"), ("mended", "mended"), ("continued", None), ("fails later", None)])
@pytest.mark.parametrize("where", ["in memory", "parked", "restarted"])
@in_virtual_time
async def test_a_submit_that_finds_an_exception_being_handled_runs_if_that_run_fails(first: str, last: Any, where: str) -> None:
    node = await open_node(store := InMemoryStore.open(), park_after=1e6 if where == "in memory" else 0)
    await node.submit(tidy, first, "id", again=True)
    await asyncio.sleep(20)
    for commit in ("next", "joins the next"):
        await node.submit(tidy, commit, "id", again=True)
    if where == "restarted":
        await node.close()
        node = await open_node(store)
    async with node:
        with nullcontext() if last else pytest.raises(durable.WorkflowFailed):
            assert await node.handle("id") == last
        assert rows(store, keys.MAIL) == 0


def test_an_exception_outside_of_the_workflow_does_not_count() -> None:
    try:
        raise KeyError
    except KeyError:
        test_a_submit_that_finds_an_exception_being_handled_runs_if_that_run_fails("fails later", None, "in memory")


@pytest.mark.parametrize("last", [None, "third"])
@in_virtual_time
async def test_a_cancel_withdraws_a_submit_that_waits_for_a_clean_up(last: str | None) -> None:
    async with await open_node(store := InMemoryStore.open()) as node:
        for commit in ("first", "second"):
            await (await node.submit(build, commit, "id", again=True)).cancel()
        if last:
            await node.submit(build, last, "id", again=True)
        await asyncio.sleep(DAY)
        assert list(NOTED.values()) == [last] * bool(last)
        assert rows(store, keys.MAIL) == 0


@in_virtual_time
async def test_a_folder_without_a_host_takes_a_cancel_and_a_new_submit(tmp_path: Path) -> None:
    async with durable.open(tmp_path) as node:
        await node.submit(build, "old", "id", again=True)
    async with unattended(tmp_path) as client:
        await client.handle("id").cancel()
    async with unattended(tmp_path) as client:
        await client.submit(build, "new", "id", again=True)
    async with durable.open(tmp_path) as node:
        assert await node.handle("id") == "new"
        assert list(NOTED.values()) == ["new"]


@durable.function("reuse-stubborn")
async def stubborn(is_first: bool) -> float:
    began = asyncio.get_running_loop().time()
    try:
        await asyncio.sleep(5 * is_first)
    finally:
        await asyncio.sleep(100 * is_first)
    return began


@durable.workflow("reuse-imports", limit=durable.Limit(at_once=1, key=lambda job: job[0]))
async def imports(ctx: Context, job: tuple[str, bool, float | None]) -> float:
    return await ctx.call(stubborn, job[1], timeout=job[2])


@pytest.mark.parametrize("end", ["cancel", "terminate", "timeout", "call's timeout"])
@pytest.mark.parametrize("following", ["another id", "again", "retry"])
@in_virtual_time
async def test_permit_and_next_run_wait_for_the_last_running_body(
    end: str, following: str, caplog: pytest.LogCaptureFixture
) -> None:
    async with await open_node() as node:
        job = "acme", True, 1 if end == "call's timeout" else None
        handle = await node.submit(imports, job, "id", timeout=1 if end == "timeout" else None)
        await asyncio.sleep(0.5)
        if end in ("cancel", "terminate"):
            await getattr(handle, end)()
        with pytest.raises(durable.WorkflowError):
            await handle.result(1)
        if following == "retry":
            await handle.retry()
        else:
            job = "acme" if following == "another id" else "another key", False, None
            handle = await node.submit(imports, job, "id" if following == "again" else None, again=following == "again")
        await asyncio.sleep(0.4 if (end, following) == ("timeout", "retry") else 90)
        assert await handle.status() is Status.PENDING
        await asyncio.sleep(300)
        assert (await handle.status()).finished
        assert "one of its functions is still running" in caplog.text
        await (await node.submit(imports, ("acme", False, None))).result(1)


@durable.workflow("reuse-delegate")
async def delegate(ctx: Context, job: tuple[int, float | None]) -> float:
    depth, timeout = job
    return await (ctx.start(delegate, (depth - 1, timeout)) if depth else ctx.call(stubborn, True, timeout=timeout))


@durable.workflow("reuse-delegates", limit=durable.Limit(at_once=1, key=lambda job: job[0]))
async def delegates(ctx: Context, job: tuple[str, int, float | None]) -> float:
    _, depth, timeout = job
    return await (ctx.start(delegate, (depth - 1, timeout)) if depth else ctx.call(stubborn, False))


@pytest.mark.parametrize("end", ["cancel", "timeout", "call's timeout"])
@pytest.mark.parametrize("following", ["another id", "again"])
@pytest.mark.parametrize("depth", [1, 2])
@in_virtual_time
async def test_permit_and_next_run_wait_for_the_bodies_of_children(end: str, following: str, depth: int) -> None:
    async with await open_node(park_after=0) as node:
        began = asyncio.get_running_loop().time()
        job = ("acme", depth, 1 if end == "call's timeout" else None)
        handle = await node.submit(delegates, job, "id", timeout=1 if end == "timeout" else None)
        await asyncio.sleep(0.5)
        if end == "cancel":
            await handle.cancel()
        with pytest.raises(durable.WorkflowError):
            await handle.result(1)
        job = "acme" if following == "another id" else "another key", 0, None
        handle = await node.submit(delegates, job, "id" if following == "again" else None, again=following == "again")
        assert 100 < await handle.result(DAY) - began < 102


# --- timeouts and labels


async def timed_out_after(handle: Any) -> float:
    with pytest.raises(durable.WorkflowFailed, match="timed out"):
        await handle
    one = await handle.metadata()
    return (one.updated_at - one.created_at) / 1000


@in_virtual_time
async def test_a_timeout_covers_every_run_and_a_pause_but_not_the_delay() -> None:
    async with await open_node(store := InMemoryStore.open()) as node:
        endless = await node.submit(for_ever, timeout=10.5, labels={"a": "b"})
        delayed = await node.submit(naps, 60, delay=100, timeout=20)
        paused = await node.submit(naps, 1, timeout=DAY)
        await paused.pause()
        assert await (await node.submit(naps, 1, timeout=365 * DAY)) == 1
        assert [await timed_out_after(each) for each in (endless, delayed, paused)] == [10.5, 120, DAY]
        assert (await endless.metadata()).labels == {"a": "b"}
        assert len(NOTED) == 1
        assert rows(store, keys.TIMER) == 0
        assert (await node.totals()).failed == 3


@pytest.mark.parametrize("park_after", [0, 100])
@in_virtual_time
async def test_no_function_begins_after_a_deadline_that_passed_in_an_outage(park_after: float) -> None:
    async with await open_node(store := InMemoryStore.open(), park_after=park_after) as node:
        await node.submit(naps, 10, "id", timeout=20)
        await asyncio.sleep(1)
    await asyncio.sleep(DAY)
    async with await open_node(store) as node:
        await timed_out_after(node.handle("id"))
    assert not NOTED


@in_virtual_time
async def test_an_execution_without_its_code_times_out_too() -> None:
    from durable.client.requests import Options, Submit

    async with await open_node() as node:
        await node._desk.ask(Submit("reuse-not-deployed", 1, b"null", "id", options=Options(timeout_ms=5_000)))
        assert await timed_out_after(node.handle("id")) == 5


@in_virtual_time
async def test_a_retry_and_a_fork_get_the_whole_timeout_and_keep_the_labels() -> None:
    async with await open_node() as node:
        handle = await node.submit(naps, 25, timeout=10, labels={"a": "b"})
        await timed_out_after(handle)
        assert await timed_out_after(await handle.fork(0)) == 10
        await handle.retry()
        assert await handle == 25
        assert len(await node.list(labels={"a": "b"})) == 2
        assert len(await node.retry(labels={"a": "c"})) == 0
        assert len(await node.retry(labels={"a": "b"}, from_start=True)) == 1


@in_virtual_time
async def test_a_new_run_has_its_own_timeout_and_follows_one_that_timed_out() -> None:
    async with await open_node() as node:
        await (await node.submit(naps, 1, "id", timeout=3))
        assert await (await node.submit(naps, 5, "id", again=True)) == 5
        handle = await node.submit(naps, DAY, "id", again=True, timeout=3)
        await node.submit(naps, 7, "id", again=True, send=("poke", None))
        assert await handle == 7


@in_virtual_time
async def test_a_retry_before_a_delayed_start_counts_its_timeout_from_that_start() -> None:
    async with await open_node() as node:
        handle = await node.submit(naps, 60, delay=100, timeout=20)
        await handle.cancel()
        await asyncio.sleep(1)
        await handle.retry()
        assert await timed_out_after(handle) == 120


@in_virtual_time
async def test_a_run_that_follows_another_has_the_timeout_and_the_labels_of_its_submit() -> None:
    async with await open_node() as node:
        await node.submit(naps, 1, "id", again=True)
        handle = await node.submit(naps, 60, "id", again=True, send=("poke", None), timeout=5, labels={"a": "b"})
        assert await timed_out_after(handle) == 5
        assert (await handle.metadata()).labels == {"a": "b"}


@durable.workflow("reuse-echoes-a-timeout")
async def echoes_a_timeout(ctx: Context) -> None:
    with suppress(asyncio.CancelledError):
        await ctx.receive("go")
    await ctx.call(note, "cleaned up")
    raise TimeoutError("the execution timed out: its timeout is 5 s")


@in_virtual_time
async def test_an_error_that_only_reads_like_a_timeout_counts_as_a_failure() -> None:
    async with await open_node() as node:
        handle = await node.submit(echoes_a_timeout, timeout=5)
        await timed_out_after(handle)
        with pytest.raises(durable.WorkflowError, match="would fail again at once"):  # a real timeout would name the clean-up
            await handle.retry()
        assert len(NOTED) == 1


@durable.workflow("reuse-limited", limit=durable.Limit(at_once=1))
async def limited(ctx: Context, seconds: float) -> None:
    await ctx.call(note, [ctx.workflow_id, await ctx.receive("in", int)])
    await ctx.sleep(seconds)


@in_virtual_time
async def test_each_run_queues_at_its_workflows_limit_and_may_time_out_there() -> None:
    async with await open_node() as node:
        for name, number, timeout in (("a", 1, None), ("a", 2, None), ("b", 3, None), ("c", 4, 5)):
            handle = await node.submit(limited, 10, name, again=True, send=("in", number), timeout=timeout)
            await asyncio.sleep(1)
        assert await timed_out_after(handle) == 5
        await node.handle("a")
        assert list(NOTED.values()) == [["a", 1], ["b", 3], ["a", 2]]


# --- schedules


@durable.workflow("reuse-tick")
async def tick(ctx: Context, at: datetime) -> None:
    await ctx.call(note, at.isoformat())
    await ctx.sleep(3 * 3_600)


def test_schedule_made_by_a_client_survives_a_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    own_schedules(monkeypatch)
    start = datetime(2030, 1, 1, 0, 30, tzinfo=UTC)

    async def main() -> None:
        async with await open_node(store := InMemoryStore.open()) as node:
            await node.schedule("s", tick, every=3_600)
        async with await open_node(store) as node:
            await asyncio.sleep(3_600)
            await node.schedule("s", tick, cron="0 12 * * *")  # while the run of one o'clock is going
            [listed] = await node.schedules()
            assert listed.declared is True
            assert listed.when == "0 12 * * * (UTC)"
            assert len(await node.backfill("s", start - timedelta(days=1), start)) == 1
            assert await node.backfill("s", start + timedelta(minutes=45), start + timedelta(days=9)) == []
            await node.trigger("s")
            with pytest.raises(durable.WorkflowError, match="over 10,000"):
                await node.schedule("often", tick, every=1)
                await node.backfill("often", start - timedelta(days=1))
            await node.schedule("often", None)
            await asyncio.sleep(DAY)
            assert {each.name: each.declared for each in await node.schedules()} == {"often": False, "s": True}

    testing.run(main(), start=start)
    assert [each[5:16] for each in NOTED.values()] == ["01-01T01:00", "12-31T12:00", "01-01T01:30", "01-01T12:00"]


@in_virtual_time
async def test_folder_without_a_host_accepts_schedules_and_reused_ids(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    own_schedules(monkeypatch)
    async with durable.open(tmp_path) as node:
        await (await poke(node, 1))
        await node.schedule("s", tick, every=DAY)
    async with unattended(tmp_path) as client:
        for number in (2, 3):
            await poke(client, number)
        await client.schedule("s", None)
        await client.schedule("s", tick, every=7 * DAY)
    async with durable.open(tmp_path) as node:
        assert await node.handle("id") == 3
        assert list(NOTED.values()) == [1, 2, 3]
        assert [(each.when, each.status.finished) for each in await node.schedules()] == [("every 7 days, 0:00:00", False)]
