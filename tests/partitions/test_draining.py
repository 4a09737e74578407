"""The drain of one partition, to the second. `simulation.test_planned_changes` has whole clusters."""

import asyncio
import threading
from contextlib import asynccontextmanager
from functools import partial

import pytest
from support import skip_marks
from support.memory_nodes import PATIENCE_S, asynchronous, in_virtual_time, open_node, until
from support.shared_store_nodes import SharedStoreCluster

from durable import Limit, RetryPolicy, current_call, function, workflow
from durable.journal import keys

pytestmark = pytest.mark.usefixtures("own_registrations")
PARTITION = keys.partition_of("order")
EXPIRY_S = 3
STARTS = []
"""The name, the second and the epoch of each body that has begun."""


async def work(name: str, duration_s: float = 0, clean_up_s: float = 0) -> None:
    STARTS.append((name, round(asyncio.get_running_loop().time()), current_call().epoch))
    try:
        await asyncio.sleep(duration_s)
    finally:
        await asyncio.sleep(clean_up_s)


plain = function("draining-plain")(work)
once = function("draining-once", once=True)(work)
limited = function("draining-limited", once=True, limit=Limit("draining", at_once=1))(work)


@asynccontextmanager
async def running(block, **config):
    """Run ``block(ctx)`` on node "a". The caller's block begins just after its first calls, and the execution must complete."""

    @workflow("draining-order")
    async def order(ctx) -> None:
        await block(ctx)

    STARTS.clear()
    cluster = SharedStoreCluster(drain=5, **config)
    cluster.give("a")
    handle = await cluster.client.submit(order, workflow_id="order")
    await asyncio.sleep(0.1)
    yield cluster
    await handle.result(100)
    await cluster.close()


def ask_to_move(cluster):
    return cluster.nodes["a"].engine.calls.drains.try_hand_over(PARTITION, EXPIRY_S)


async def move(cluster):
    while not ask_to_move(cluster):
        await asyncio.sleep(1)
    await cluster.nodes["a"].engine.batches.drain()
    cluster.move(PARTITION, "b")


def beside_a_long_call(duration_s, step):
    async def block(ctx):
        long_call = ctx.call(plain, "long", duration_s)
        await ctx.sleep(1)
        await ctx.call(step, "next")
        await long_call

    return block


@pytest.mark.parametrize("step", [plain, once, limited])
@in_virtual_time
async def test_running_function_ends_and_the_next_begins_with_the_new_owner(step):
    async with running(beside_a_long_call(4, step)) as cluster:
        await move(cluster)
    assert STARTS == [("long", 0, 1), ("next", 4, 2)]


@in_virtual_time
async def test_only_a_function_that_outlasts_drain_runs_again():
    async with running(beside_a_long_call(20, once)) as cluster:
        await move(cluster)
    assert STARTS == [("long", 0, 1), ("long", 5, 2), ("next", 5, 2)]


@pytest.mark.parametrize("step", [plain, once, limited])
@in_virtual_time
async def test_calls_go_on_if_the_move_is_called_off(step):
    async with running(beside_a_long_call(20, step)) as cluster:
        ask_to_move(cluster)
    assert STARTS == [("long", 0, 1), ("next", EXPIRY_S, 1)]


@in_virtual_time
async def test_second_move_gets_the_whole_of_drain():
    async with running(lambda ctx: ctx.call(once, "long", 14)) as cluster:
        ask_to_move(cluster)
        await asyncio.sleep(10)
        await move(cluster)
    assert STARTS == [("long", 0, 1)]


@in_virtual_time
async def test_no_call_begins_during_a_slow_hand_over():
    async with running(beside_a_long_call(2, once)) as cluster:
        while not ask_to_move(cluster):
            await asyncio.sleep(1)
        await asyncio.sleep(10)
        cluster.move(PARTITION, "b")
    assert STARTS == [("long", 0, 1), ("next", 12, 2)]


@in_virtual_time
async def test_postponed_call_with_once_runs_after_a_crash():
    async with running(beside_a_long_call(20, once)) as cluster:
        ask_to_move(cluster)
        await asyncio.sleep(2)
        cluster.move(PARTITION, "b")
    assert ("next", 2, 2) in STARTS


@in_virtual_time
async def test_call_with_once_that_is_recorded_as_its_partition_leaves_runs_on_the_new_owner():
    async def block(ctx):
        await ctx.sleep(1)
        await ctx.call(once, "next")

    async with running(block) as cluster:
        cluster.hold("order")
        await asyncio.sleep(2)
        assert ask_to_move(cluster)
        cluster.move(PARTITION, "b", committed=100)
    assert STARTS == [("next", 2, 2)]


@pytest.mark.parametrize("delay_s", [0.5, 2])
@in_virtual_time
async def test_retry_waits_for_the_new_owner(delay_s):
    def block(ctx):
        flaky_call = ctx.call(plain, "flaky", 9, timeout=1, retry=RetryPolicy(max_attempts=2, initial_delay=delay_s, jitter=0))
        return asyncio.gather(ctx.call(plain, "long", 4), flaky_call, return_exceptions=True)

    async with running(block) as cluster:
        await move(cluster)
    assert STARTS[2:] == [("flaky", 4, 2)]


@in_virtual_time
async def test_postponed_call_leaves_its_place_in_a_limit_to_another_partition():
    @workflow("draining-other")
    async def other(ctx) -> None:
        await ctx.call(limited, "other")

    def block(ctx):
        return asyncio.gather(ctx.call(plain, "long", 4), ctx.call(limited, "first", 1), ctx.call(limited, "second"))

    async with running(block) as cluster:
        await cluster.client.submit(other, workflow_id="other")
        await move(cluster)
    assert STARTS[2:] == [("other", 1, 1), ("second", 4, 2)]


@in_virtual_time
async def test_new_owner_does_not_undo_a_step_that_still_works_on_the_old_one():
    async def pay(ctx):
        async with ctx.saga() as saga:
            await saga.call(plain, "charge", 20, clean_up_s=3, timeout=1, undo=partial(once, "refund", 0, 0))

    async with running(lambda ctx: asyncio.gather(pay(ctx), return_exceptions=True)) as cluster:
        await move(cluster)
    assert STARTS == [("charge", 0, 1), ("refund", 4, 2)]


@in_virtual_time
async def test_routed_call_leaves_its_queue_until_the_move_is_called_off():
    routed = function("draining-routed", on="gpu", once=True)(work)
    async with running(lambda ctx: ctx.first(long=ctx.call(plain, "long", 9), routed=ctx.call(routed, "routed"))) as cluster:
        calls = cluster.nodes["a"].engine.calls
        ask_to_move(cluster)
        assert not list(calls.labels([PARTITION]))  # servers see only the head of a queue, so it would hold up other partitions
        await asyncio.sleep(EXPIRY_S + 1)
        assert list(calls.labels([PARTITION]))


@skip_marks.threads
@asynchronous
async def test_call_that_waits_for_a_thread_does_not_begin_until_the_move_is_called_off():
    may_end = threading.Event()
    begun_numbers = []

    @function("draining-thread", once=True)
    def in_thread(number: int) -> None:
        begun_numbers.append(number)
        may_end.wait(PATIENCE_S)

    @workflow("draining-threads")
    async def order(ctx) -> None:
        await asyncio.gather(ctx.call(in_thread, 1), ctx.call(in_thread, 2))

    async with await open_node(max_threads=1) as node:
        drains = node._engine.calls.drains
        handle = await node.submit(order, workflow_id="order")
        await until(lambda: begun_numbers)
        drains.begin([PARTITION])
        assert "order" not in node._engine.runner.stragglers  # the move must not wait for a body that never began
        may_end.set()
        await until(lambda: not drains.is_working(PARTITION))
        assert begun_numbers == [1]
        drains._call_off(PARTITION)
        await handle
    assert begun_numbers == [1, 2]
