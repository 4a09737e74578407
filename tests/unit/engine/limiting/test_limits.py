"""Limits and `TryAgain` on a node, in virtual time unless threads or processes are the point."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from math import inf
from random import Random
from typing import Any

import pytest
from support.memory_nodes import asynchronous, held, in_virtual_time, open_node, until

from durable import Context, Limit, NodeRuntime, RetryPolicy, TryAgain, WorkflowFailed, current_call, function, workflow
from durable.errors import StoreError
from durable.journal import keys
from durable.journal.codec import pack
from durable.prometheus import exposition
from durable.storage import InMemoryStore

PARKING = pytest.mark.parametrize("config", [{"park_after": 1e6}, {"park_after": 0.0}, {"max_waiting_in_memory": 0}], ids=str)
ONCE = pytest.mark.parametrize("once", [False, True])
KEPT = pytest.mark.parametrize("rate", [{}, {"per_hour": 1000}], ids=["in memory", "as tickets"])


@workflow("limits-calls")
async def calls(ctx: Context, n: int) -> Any:
    return await ctx.call("limits-body", n=n)


class Service:
    """Registers the function that `calls` calls, and notes when it runs."""

    def __init__(self, takes_s: float = 0.0, raises: dict[int, Exception] | None = None, **settings: Any) -> None:
        self.times: list[float] = []
        self.order: list[int] = []
        self.running = self.peak = 0

        @function("limits-body", **settings)
        async def body(n: int) -> int:
            self.times.append(round(asyncio.get_running_loop().time(), 2))
            self.order.append(n)
            if raises and len(self.order) in raises:
                raise raises[len(self.order)]
            self.running += 1
            self.peak = max(self.peak, self.running)
            try:
                await asyncio.sleep(takes_s)
            finally:
                self.running -= 1
            return current_call().attempt


async def submit(node: NodeRuntime, count: int) -> list[Any]:
    return [await node.submit(calls, n, f"call-{n}") for n in range(count)]


async def results(count: int, store: Any = None, **config: Any) -> list[Any]:
    async with await open_node(store, **config) as node:
        return await asyncio.gather(*await submit(node, count))


@ONCE
@PARKING
@in_virtual_time
async def test_calls_begin_in_order_as_soon_as_every_bound_allows(config: dict[str, Any], once: bool) -> None:
    service = Service(5, limit=Limit(at_once=3, per_second=2, per_minute=5), once=once, timeout=6)
    assert await results(8, **config) == [1] * 8
    assert service.times == [0, 0, 1, 5, 5, 60, 60, 61]
    assert [service.order[n] for n in (2, 7)] == [2, 7]


@ONCE
@in_virtual_time
async def test_a_call_whose_turn_has_come_waits_for_the_disk_only_if_it_must_run_once(once: bool) -> None:
    service = Service(10, limit=Limit(at_once=1), once=once)
    log = held()
    async with await open_node(log=log, park_after=1e6) as node:
        handles = await submit(node, 2)
        await asyncio.sleep(5)
        log.hold()
        await asyncio.sleep(10)  # the first body ends
        began = list(service.order)
        log.release()
        await asyncio.gather(*handles)
    assert began == ([0] if once else [0, 1])


@function("limits-sleeps")
async def sleeps(seconds: float) -> None:
    await asyncio.sleep(seconds)


@workflow("limits-sleeps-in-a-function")
async def sleeps_in_a_function(ctx: Context, seconds: float) -> None:
    await ctx.call(sleeps, seconds)


@in_virtual_time
async def test_a_call_whose_turn_has_come_still_needs_a_free_slot() -> None:
    @workflow("limits-two")
    async def two(ctx: Context) -> None:
        await ctx.call("limits-body", n=0)
        await ctx.call(sleeps, 100)

    service = Service(10, limit=Limit(at_once=1))
    async with await open_node(max_concurrent_workflows=2, park_after=1e6) as node:
        await asyncio.gather(await node.submit(two), *await submit(node, 1), await node.submit(sleeps_in_a_function, 50))
    assert service.times == [0, 50]


@in_virtual_time
async def test_a_call_whose_turn_has_come_does_not_take_back_a_slot_that_was_lent() -> None:
    service = Service(15, limit=Limit(at_once=1))

    @function("limits-lends")
    async def lends() -> None:
        await (await node.submit(sleeps_in_a_function, 0, delay=100)).result()

    @workflow("limits-lender")
    async def lender(ctx: Context) -> None:
        await asyncio.gather(ctx.call(lends), ctx.call("limits-body", n=1))

    async with await open_node(park_after=1e6) as node:
        await submit(node, 1)
        await node.submit(lender)
        await asyncio.sleep(20)
        assert service.times == [0, 15]
        assert node._engine.scheduler.running_count == 0


@in_virtual_time
async def test_a_rate_holds_across_a_crash_that_follows_a_long_wait_in_memory() -> None:
    service = Service(30, limit=Limit(per_minute=1))
    log = held()
    async with await open_node(log=log, park_after=1e6) as node:
        await submit(node, 2)
        await asyncio.sleep(61)
        left = log.survivors()
    await results(2, left)
    assert service.times == [0, 60, 121]


@in_virtual_time
async def test_a_rate_that_is_added_to_a_limit_counts_from_the_beginning_of_each_later_call() -> None:
    Service(100, limit=Limit(at_once=3))
    async with await open_node() as node:
        await submit(node, 1)
        await asyncio.sleep(5)
        service = Service(100, limit=Limit(at_once=3, per_second=1))
        await asyncio.gather(*await submit(node, 3))
    assert service.times == [5, 6]


@pytest.mark.parametrize("waits_for", ["its turn", "a retry"])
@in_virtual_time
async def test_a_store_that_cannot_be_read_before_a_call_stops_the_node(waits_for: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def unreadable(*_: object) -> None:
        raise StoreError("the disk is gone")

    retry = RetryPolicy(initial_delay=0.1)
    Service(10, {1: OSError()} if waits_for == "a retry" else {}, limit=Limit(at_once=1), retry=retry)
    async with await open_node(park_after=1e6) as node:
        handles = await submit(node, 1 if waits_for == "a retry" else 2)
        await asyncio.sleep(0.01)
        for execution in node._engine.live.values():
            execution.has_heartbeats = True
        monkeypatch.setattr(type(node._engine.storage), "heartbeat", unreadable)
        with pytest.raises(StoreError, match="the disk is gone"):
            await handles[-1].result(timeout=100)


@ONCE
@in_virtual_time
async def test_a_waiting_call_holds_no_slot_and_is_parked(once: bool) -> None:
    Service(100, limit=Limit(at_once=1), once=once)
    async with await open_node(max_concurrent_workflows=2) as node:
        await submit(node, 10)
        await asyncio.sleep(5)
        assert [node.counts[name] for name in ("in_memory", "running", "queued", "limited")] == [1, 1, 0, 9]
        assert b"durable_limit_wait_seconds 5.0" in await exposition(node)


@pytest.mark.parametrize("verb", ["pause", "cancel", "terminate"])
@in_virtual_time
async def test_a_caller_that_is_stopped_leaves_the_queue(verb: str) -> None:
    service = Service(10, limit=Limit(at_once=1))
    async with await open_node() as node:
        _, stopped, last = await submit(node, 3)
        await asyncio.sleep(5)
        await getattr(stopped, verb)()
        assert node.counts["limited"] == 1
        await last
    assert service.order == [0, 2]
    assert service.times == [0, 10]


@in_virtual_time
async def test_one_customers_backlog_does_not_fill_a_shared_limit() -> None:
    service = Service(1, limit=[Limit("all", at_once=2), Limit("each", at_once=1, key=lambda number: number < 4)])
    await results(6)
    assert dict(zip(service.order, service.times, strict=True)) == {0: 0, 1: 1, 2: 2, 3: 3, 4: 0, 5: 1}


@in_virtual_time
async def test_urgent_calls_go_first() -> None:
    service = Service(1, limit=Limit(at_once=1, priority=lambda n: n % 3 == 0))
    await results(7)
    assert service.order == [0, 3, 6, 1, 2, 4, 5]


@ONCE
@pytest.mark.parametrize(("crash", "down_s", "then"), [(False, 0, 60), (True, 0, 65), (True, 500, 510)])
@in_virtual_time
async def test_a_rate_holds_across_a_restart(crash: bool, down_s: int, then: int, once: bool) -> None:
    service = Service(limit=Limit(per_minute=2, key=lambda n: ("ann", 7)), once=once)
    log = held()
    async with await open_node(log=log, park_after=0.0) as node:
        await submit(node, 5)
        await asyncio.sleep(10)
        left = log.survivors() if crash else log.store
    await asyncio.sleep(down_s)
    assert await results(5, left) == [1] * 5
    assert service.times == [0, 0, then, then, then + 60]


@ONCE
@PARKING
@in_virtual_time
async def test_no_permit_is_lost_whatever_happens_to_the_callers(config: dict[str, Any], once: bool) -> None:
    limits = [Limit(at_once=2, per_second=3), Limit(at_once=1, key=lambda n: n % 3)]
    raises = {n: OSError() if n % 2 else TryAgain(n % 3) for n in range(3, 60, 5)}
    service = Service(0.5, raises, limit=limits, once=once, retry=RetryPolicy(retry_if=lambda _: True))
    random = Random(1)

    @workflow("limits-impatient")
    async def impatient(ctx: Context, n: int) -> None:
        await ctx.first(call=ctx.call("limits-body", n), late=ctx.sleep(n % 4))
        await asyncio.gather(ctx.call("limits-body", n), ctx.call("limits-body", n + 1))
        ctx.continue_as_new(n + 100) if n < 100 else await ctx.receive("end")

    async with await open_node(max_concurrent_workflows=3, **config) as node:
        handles = [await node.submit(impatient, n) for n in range(14)]
        for step in range(100):
            await asyncio.sleep(random.choice([0, 0.25, 0.5]))
            handle = random.choice(handles)
            await (random.choice([handle.pause, handle.resume, handle.resume]) if step % 20 else handles.pop().cancel)()
        for handle in handles:
            await handle.resume()
            await handle.send("end", None)
        await asyncio.gather(*handles)
        await asyncio.sleep(5)
        assert not node._engine.awaiting_admission
        assert not any(each.lanes for each in node._engine.calls.admission.limits._limiters.values())
    assert service.peak == 2
    assert all(later - earlier > 0.98 for earlier, later in zip(service.times, service.times[3:], strict=False))


@pytest.mark.parametrize("limit", [lambda: None, lambda: Limit(at_once=9)])
@in_virtual_time
async def test_a_function_can_be_redefined_while_its_calls_wait(limit: Callable[[], Limit | None]) -> None:
    Service(10, limit=Limit(at_once=1))
    async with await open_node() as node:
        await submit(node, 4)
        await asyncio.sleep(5)
        service = Service(10, limit=limit())
        await asyncio.gather(*await submit(node, 7))
    assert service.peak >= 3


@asynchronous
async def test_thread_keeps_its_permit_until_it_has_really_ended() -> None:
    begun = list[int]()
    release = threading.Event()

    @function("limits-body", limit=Limit(at_once=1))
    def body(n: int) -> None:
        begun.append(n)
        release.wait(20)

    async with await open_node() as node:
        first, second = await submit(node, 2)
        await until(lambda: begun and node.counts["limited"])
        await first.cancel()
        await until(lambda: node.counts["stuck_threads"])
        assert node.counts["limited"] == 1
        release.set()
        await second


@ONCE
@in_virtual_time
async def test_try_again_holds_back_the_calls_with_the_same_key_even_across_a_restart(once: bool) -> None:
    service = Service(0, {1: TryAgain(30)}, limit=Limit(at_once=1, key=lambda n: n % 2), once=once)
    store = InMemoryStore.open()
    async with await open_node(store) as node:
        await submit(node, 1)
        await until(lambda: service.order)
        await submit(node, 4)
        await asyncio.sleep(5)
    assert await results(4, store) == [1] * 4
    assert sorted(zip(service.times, service.order, strict=True)) == [(0, 0), (0, 1), (0, 3), (30, 0), (30, 2)]


def charge_under(limit: Limit) -> Any:
    """Return a workflow that calls a second function under this limit, and returns when that function ran."""

    @function("limits-charge", limit=limit)
    async def charge() -> int:
        return round(asyncio.get_running_loop().time())

    @workflow("limits-checkout")
    async def checkout(ctx: Context) -> int:
        return await ctx.call(charge)

    return checkout


@KEPT
@pytest.mark.parametrize("restarts", [False, True])
@in_virtual_time
async def test_try_again_holds_back_only_its_own_function(rate: dict[str, int], restarts: bool) -> None:
    limit = Limit("limits-bank", at_once=1, **rate)
    service = Service(0, {1: TryAgain(600)}, limit=limit)
    checkout = charge_under(limit)
    store = InMemoryStore.open()
    node = await open_node(store)
    await submit(node, 2)
    await asyncio.sleep(5)
    if restarts:
        await node.close()
        node = await open_node(store)
    async with node:
        assert await (await node.submit(checkout)) == 5
        await asyncio.gather(*await submit(node, 2))
    assert [round(began_at) for began_at in service.times] == [0, 600, 600]


@KEPT
@in_virtual_time
async def test_a_poll_that_is_never_ready_does_not_take_every_opening(rate: dict[str, int]) -> None:
    service = Service(0, {n: TryAgain(60) for n in range(99)}, limit=Limit(at_once=1, **rate))
    async with await open_node() as node:
        await submit(node, 3)
        await asyncio.sleep(330)
    assert service.order == [0, 1, 2, 0, 1, 2]


@in_virtual_time
async def test_a_lane_that_release_0_13_has_closed_is_closed_to_every_function() -> None:
    checkout = charge_under(Limit("limits-bank", at_once=1))
    store = InMemoryStore.open()
    async with await open_node(store) as node:
        reopens_at = node._engine.clock.now_ms() / 1000 + 30
    store.write([(keys.LIMIT + b"limits-bank", pack([-inf, {b"": [reopens_at, []]}]))])
    async with await open_node(store) as node:
        assert await (await node.submit(checkout)) == 30


@in_virtual_time
async def test_try_again_ends_at_the_deadline() -> None:
    service = Service(0, {n: TryAgain(30) for n in range(9)}, retry=RetryPolicy(deadline=70))
    with pytest.raises(WorkflowFailed, match="TryAgain: try again in 30 s"):
        await results(1)
    assert service.times == [0, 30, 60]


@pytest.mark.parametrize("mistake", [{"key": lambda: 1}, {"key": lambda n: object()}, {"priority": lambda n: "high"}])
@in_virtual_time
async def test_error_in_a_limits_key_or_priority_fails_the_call(mistake: dict[str, Any]) -> None:
    Service(limit=Limit(at_once=1, **mistake))
    with pytest.raises(WorkflowFailed, match="did not run, because the key or the priority"):
        await results(1)


@in_virtual_time
async def test_the_key_of_a_method_is_told_that_it_gets_no_self() -> None:
    class Bank:
        @function("limits-method", limit=Limit(at_once=1, key=lambda self, n: n))
        async def charge(self, n: int) -> None: ...

    @workflow("limits-calls-method")
    async def pay(ctx: Context) -> None:
        await ctx.call(Bank().charge, 1)

    async with await open_node() as node:
        with pytest.raises(WorkflowFailed, match="without a method's self"):
            await (await node.submit(pay))


@pytest.mark.parametrize(
    ("mistake", "words"),
    [
        (lambda: Limit(5), "numbers need a keyword"),
        (lambda: Limit("stripe"), "needs at_once"),
        (lambda: Limit(at_once=0), "at least 1"),
        (lambda: Limit(per_second=0.5), "use per_minute"),
        (lambda: Limit(at_once=1, key="customer"), "must be a plain function"),
        (lambda: Service(limit=5), "must be a Limit"),
        (lambda: Service(limit=[Limit(at_once=1)] * 2), "same name"),
        (lambda: TryAgain("30"), "number of seconds"),
        (lambda: TryAgain(float("nan")), "number of seconds"),
    ],
)
def test_a_mistake_is_refused_where_it_is_written(mistake: Callable[[], object], words: str) -> None:
    with pytest.raises((TypeError, ValueError), match=words):
        mistake()


@ONCE
@pytest.mark.parametrize("newest_first", [False, True])
@in_virtual_time
async def test_the_queue_keeps_its_order_across_a_restart_with_more_calls_than_slots(newest_first: bool, once: bool) -> None:
    service = Service(60, limit=Limit(at_once=1, priority=lambda n: n * newest_first), once=once)
    store = InMemoryStore.open()
    async with await open_node(store, max_concurrent_workflows=3, drain=100) as node:
        for n in range(30):
            await node.submit(calls, n, f"call-{n}")
            await asyncio.sleep(0.01 * newest_first)  # otherwise all within one millisecond
        await asyncio.sleep(5)
    async with await open_node(store, max_concurrent_workflows=3) as node:
        await asyncio.gather(*(node.handle(f"call-{n}") for n in range(30)))
    assert service.order == [0, *sorted(range(1, 30), reverse=newest_first)]


@in_virtual_time
async def test_executions_that_waited_for_a_slot_keep_their_order_across_a_restart() -> None:
    service = Service(60)
    store = InMemoryStore.open()
    async with await open_node(store, max_concurrent_workflows=1) as node:
        for n in range(10):
            await node.submit(calls, n, f"call-{n}")
            await asyncio.sleep(0.01)
    async with await open_node(store, max_concurrent_workflows=1) as node:
        await asyncio.gather(*(node.handle(f"call-{n}") for n in range(10)))
    assert service.order == [0, *range(10)]


@pytest.mark.parametrize("together", [True, False])
@pytest.mark.parametrize("park_after", [0.0, 1.0])
@in_virtual_time
async def test_many_calls_at_a_rate_are_not_replayed_for_every_window(together: bool, park_after: float) -> None:
    replays = []

    @workflow("limits-newsletter")
    async def newsletter(ctx: Context) -> None:
        replays.append(ctx.workflow_id)
        made = (ctx.call("limits-body", n=n) for n in range(200))
        await asyncio.gather(*made) if together else [await call for call in made]

    Service(limit=Limit(per_minute=10))
    async with await open_node(park_after=park_after) as node:
        await (await node.submit(newsletter))
    assert len(replays) <= 3  # only while its journal is short


@in_virtual_time
async def test_a_rate_that_is_raised_in_a_running_process_wakes_the_waiting_calls_earlier() -> None:
    async with await open_node() as node:
        Service(limit=Limit("raised", per_minute=1))
        await submit(node, 2)
        await asyncio.sleep(0.5)
        service = Service(limit=Limit("raised", per_second=1))
        await asyncio.gather(*await submit(node, 3))
    assert service.times == [1, 2]
