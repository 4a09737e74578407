"""What a node has acknowledged or counted holds after a power cut, a restart, a new run or a repeated request."""

from __future__ import annotations

import asyncio
from itertools import cycle
from unittest.mock import Mock

import pytest
from msgspec.structs import replace
from support.memory_nodes import held, in_virtual_time, open_node

from durable import Context, InMemoryStore, Limit, NodeConfig, NodeStorage, RetryPolicy, Status, current_call, function, workflow
from durable.client.requests import ReportCall
from durable.engine.calls.routing.server import CallServer
from durable.engine.core.mailbox import CACHED_UNREAD_MIN
from durable.engine.core.time_slices import Slices
from durable.errors import NotOwner, WorkflowFailed
from durable.journal import keys
from durable.journal.entries import Address, Envelope, EnvelopeKind
from durable.storage.log import LocalLog
from durable.storage.syncer import Syncer


class SlowSyncer(Syncer):
    """Each fsync takes a tenth of a second, during which the node goes on."""

    def start(self, done) -> None:
        def finish() -> None:
            self._store.sync()
            self.busy = False
            done(None)

        self.busy = True
        asyncio.get_running_loop().call_later(0.1, finish)


def with_power_cuts(monkeypatch: pytest.MonkeyPatch):
    """Return a store, and a function that returns what a power cut would leave of it."""
    store = InMemoryStore.open()
    written = []
    synced = []
    write = store.write
    monkeypatch.setattr(store, "write", lambda batch: (written.extend(batch), write(batch)))
    monkeypatch.setattr(store, "sync", lambda: synced.extend(written[len(synced) :]))

    def cut() -> InMemoryStore:
        left = InMemoryStore.open()
        left.write(synced)
        return left

    return store, cut


@workflow("across-letters")
async def letters(ctx: Context) -> list[str]:
    return [await ctx.receive("letters", str), await ctx.receive("letters", str)]


@pytest.mark.parametrize("request_", ["submit", "send", "result"])
@in_virtual_time
async def test_submit_send_and_result_wait_for_the_fsync(request_: str, monkeypatch: pytest.MonkeyPatch) -> None:
    store, cut = with_power_cuts(monkeypatch)
    async with await open_node(log=LocalLog(store, syncer=SlowSyncer(store)), store=store) as node:
        handle = await node.submit(letters, workflow_id="letters")
        left = {"submit": cut()}
        await handle.send("letters", "a")
        left["send"] = cut()
        sent = asyncio.create_task(handle.send("letters", "b"))
        await handle
        left["result"] = cut()
        await sent
    if request_ == "result":  # no code runs, so the result must come from the store
        assert NodeStorage.make(left["result"]).status("letters").output_json == b'["a","b"]'
        return
    async with await open_node(left[request_]) as node:
        for letter in "xy" if request_ == "submit" else "y":
            await node.handle("letters").send("letters", letter)
        assert await node.handle("letters").result(5) == ["x" if request_ == "submit" else "a", "y"]


@in_virtual_time
async def test_a_repeated_send_waits_for_its_message_although_an_earlier_one_has_become_durable() -> None:
    async with await open_node(log=(log := held())) as node:
        handle = await node.submit(letters)
        log.hold()
        sent = []
        for letter in "ab":
            sent.append(asyncio.create_task(handle.send("unread", letter, key=letter)))
            await asyncio.sleep(0.1)
        log.step()
        await sent[0]
        repeated = asyncio.create_task(handle.send("unread", "b", key="b"))
        await asyncio.sleep(0.1)
        was_answered = repeated.done()
        log.release()
        await asyncio.gather(*sent, repeated)
        assert not was_answered


@in_virtual_time
async def test_a_received_message_is_not_received_again_after_a_restart() -> None:
    store = InMemoryStore.open()
    async with await open_node(store) as node:
        await (await node.submit(letters, workflow_id="letters")).send("letters", "a")
        await asyncio.sleep(1)
    async with await open_node(store) as node:
        await node.handle("letters").send("letters", "b")
        assert await node.handle("letters").result(5) == ["a", "b"]


@in_virtual_time
async def test_an_envelope_that_arrives_again_is_received_once() -> None:
    def letter(number: int, text: bytes) -> Envelope:
        return Envelope(EnvelopeKind.SEND, Address("writer", b"12345678", 0, number), "letters", number, "letters", body_json=text)

    async with await open_node() as node:
        handle = await node.submit(letters, workflow_id="letters")
        for envelope in (letter(1, b'"a"'), letter(1, b'"a"'), letter(2, b'"b"')):
            assert await node._desk.post(envelope) is None
        assert await handle == ["a", "b"]


@in_virtual_time
async def test_an_envelope_that_arrives_again_while_the_end_of_its_receiver_is_not_durable_is_acknowledged() -> None:
    def letter(number: int) -> Envelope:
        return Envelope(
            EnvelopeKind.SEND, Address("writer", b"12345678", 0, number), "letters", number, "letters", body_json=b'"a"'
        )

    async with await open_node(log=(log := held())) as node:
        handle = await node.submit(letters, workflow_id="letters")
        log.hold()
        first = [asyncio.create_task(node._desk.post(letter(number))) for number in (1, 2)]
        await asyncio.sleep(1)
        node._engine.post._pending_answers.clear()  # as if they had come from a sender on this node
        again, late = (asyncio.create_task(node._desk.post(letter(number))) for number in (2, 3))
        await asyncio.sleep(1)
        log.release()
        assert await asyncio.gather(*first, again) == [None] * 3
        assert await handle == ["a", "a"]
        assert "has finished" in (await late).message


@in_virtual_time
async def test_a_child_is_not_created_before_its_parents_step_is_durable() -> None:
    @workflow("across-parent")
    async def parent(ctx: Context) -> None:
        await ctx.start(letters, workflow_id="child")

    log = held()
    async with await open_node(log=log) as node:
        log.hold()
        submitted = asyncio.create_task(node.submit(parent, workflow_id="parent"))
        await asyncio.sleep(1)
        while_held = set(node._engine.live)
        log.release()
        await submitted
        await asyncio.sleep(0.1)
        assert while_held == {"parent"}
        assert await node.handle("child").status() == Status.WAITING


@in_virtual_time
async def test_a_report_that_arrives_twice_is_applied_once() -> None:
    @function("across-speak", on="gpu")
    async def speak() -> None:
        for word in ("one", "two"):
            current_call().emit(word)
            await asyncio.sleep(0.1)

    @workflow("across-speech")
    async def speech(ctx: Context) -> None:
        await ctx.call(speak)

    class Stammering:
        async def ask(self, request):
            if isinstance(request, ReportCall):  # as if the first answer had been lost
                await node._desk.ask(request)
            return await node._desk.ask(request)

    async with await open_node() as node:
        server = CallServer(Stammering(), NodeConfig(serves=["gpu"]), node._entropy)
        handle = await node.submit(speech)
        assert [item.value async for item in handle.stream()] == ["one", "two"]
        await server.close()


@in_virtual_time
async def test_a_routed_call_with_once_is_not_repeated_if_its_owner_crashes_as_it_begins() -> None:
    log = held()
    left = []

    @function("across-print", on="gpu", once=True)
    async def print_once() -> None:
        left.append(log.survivors())

    @workflow("across-printing")
    async def printing(ctx: Context) -> None:
        await ctx.call(print_once)

    async with await open_node(log=log) as node:
        handle = await node.submit(printing, workflow_id="printing")
        await asyncio.sleep(0.1)
        log.hold()
        server = CallServer(node._desk, NodeConfig(serves=["gpu"]), node._entropy)
        await asyncio.sleep(1)
        log.release()
        await handle
        await server.close()
    async with await open_node(left[0], serves=["gpu"]) as node:
        with pytest.raises(WorkflowFailed, match="OutcomeUnknown"):
            await node.handle("printing")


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
    times = list[int]()
    log = held()
    left = []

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


@in_virtual_time
async def test_a_cancel_that_waits_behind_the_last_message_of_a_run_ends_the_next_run() -> None:
    @workflow("across-endless")
    async def endless(ctx: Context) -> None:
        await ctx.receive("tick")
        ctx.continue_as_new()

    async with await open_node() as node:
        handle = await node.submit(endless)
        await asyncio.sleep(0.1)
        node._engine.scheduler.hold()  # both arrive before the code runs again
        await handle.send("tick")
        await asyncio.sleep(0.1)
        cancelled = asyncio.create_task(handle.cancel())
        await asyncio.sleep(0.1)
        node._engine.scheduler.end_hold()
        await asyncio.sleep(1)
        assert await handle.status() == Status.CANCELLED
        assert cancelled.done() is True


@in_virtual_time
async def test_a_function_does_not_begin_while_a_cancel_waits_for_its_turn() -> None:
    @function("across-unwanted")
    async def unwanted() -> None:
        pass

    @workflow("across-hasty")
    async def hasty(ctx: Context) -> None:
        await ctx.call(unwanted)

    async with await open_node(log=(log := held())) as node:
        node._engine.runner.start = start = Mock(wraps=node._engine.runner.start)  # a body in a thread could not be stopped
        log.hold()
        submitted = asyncio.create_task(node.submit(hasty, workflow_id="hasty"))
        await asyncio.sleep(0.1)
        log.release()  # the node hears of that in the next turn, before the code hears of the cancel
        await node.handle("hasty").cancel()
        assert await (await submitted).status() == Status.CANCELLED
        assert start.called is False


@in_virtual_time
async def test_results_that_arrive_out_of_order_are_applied_in_the_order_in_which_they_happened() -> None:
    @workflow("across-race")
    async def race(ctx: Context) -> list[str]:
        return await next(asyncio.as_completed([ctx.start(letters, workflow_id=name) for name in ("late", "early")]))

    async with await open_node(park_after=0) as node:
        handle = await node.submit(race, workflow_id="race")
        await asyncio.sleep(10)
        incarnation = bytes.fromhex((await handle.metadata()).incarnation)
        now_ms = node._engine.clock.now_ms()
        node._engine.scheduler.hold()
        posted = []
        for number, (name, ago_ms) in enumerate((("late", 1_000), ("early", 2_000))):
            sender = Address(name, b"12345678", 0, 0)
            target = Address("race", incarnation, 0, number)
            body_json = b'["%s"]' % name.encode()
            result = Envelope(EnvelopeKind.RESULT, sender, "race", 0, "COMPLETED", target=target, body_json=body_json)
            posted.append(asyncio.create_task(node._desk.post(replace(result, at_ms=now_ms - ago_ms))))
        await asyncio.sleep(0.1)
        node._engine.scheduler.end_hold()
        assert await handle == ["early"]
        await asyncio.gather(*posted)


@in_virtual_time
async def test_a_retried_execution_times_out_again() -> None:
    async with await open_node() as node:
        handle = await node.submit(letters, timeout=60)
        await asyncio.sleep(61)
        await handle.retry()
        await asyncio.sleep(59)
        assert await handle.status() is Status.WAITING
        await asyncio.sleep(2)
        assert await handle.status() is Status.FAILED


@in_virtual_time
async def test_a_long_mailbox_is_read_afresh_after_another_node_has_owned_it() -> None:
    @workflow("across-backlog")
    async def backlog(ctx: Context) -> int:
        await ctx.receive("go")
        count = 0
        while await ctx.receive("letters") != "end":
            count += 1
        return count

    async def send(node, letters) -> None:
        for letter in letters:
            await node.handle("backlog").send("letters", letter)
        await asyncio.sleep(10)

    store = InMemoryStore.open()
    partition = keys.partition_of("backlog")
    async with await open_node(store) as first:
        await first.submit(backlog, workflow_id="backlog")
        await send(first, range(CACHED_UNREAD_MIN))
        first._engine.drop(partition, NotOwner(partition))
        async with await open_node(store) as second:
            await send(second, range(3))
        first._engine.adopt(partition, 2)
        await send(first, ["end"])
        await first.handle("backlog").send("go")
        assert await first.handle("backlog").result(60) == CACHED_UNREAD_MIN + 3


@in_virtual_time
async def test_envelopes_that_take_many_slices_of_time_arrive_in_order(monkeypatch: pytest.MonkeyPatch) -> None:
    @workflow("across-writer")
    async def writer(ctx: Context) -> None:
        await asyncio.gather(*(ctx.send("reader", "numbers", number) for number in range(10)))

    @workflow("across-reader")
    async def reader(ctx: Context) -> list[int]:
        return [await ctx.receive("numbers", int) for _ in range(10)]

    async with await open_node() as node:
        handle = await node.submit(reader, workflow_id="reader")
        every_other_time = cycle([False, True])
        monkeypatch.setattr(Slices, "is_used_up", property(lambda _: next(every_other_time)))
        await (await node.submit(writer))
        assert await handle == list(range(10))


@in_virtual_time
async def test_oldest_cached_mailbox_is_evicted_and_read_again(monkeypatch: pytest.MonkeyPatch) -> None:
    @workflow("across-hoard")
    async def hoard(ctx: Context) -> list[int]:
        await ctx.receive("go")
        return [await ctx.receive("numbers", int) for _ in range(CACHED_UNREAD_MIN)]

    monkeypatch.setattr("durable.engine.core.mailbox.CACHED_UNREAD_MAX", CACHED_UNREAD_MIN)
    async with await open_node(park_after=0) as node:
        handles = [await node.submit(hoard, workflow_id=name) for name in ("old", "new")]
        for handle in handles:
            for number in range(CACHED_UNREAD_MIN):
                await handle.send("numbers", number)
            await asyncio.sleep(10)
        assert list(node._engine.mailboxes._cached_mailboxes) == ["new"]
        for handle in handles:
            await handle.send("go")
            assert await handle == list(range(CACHED_UNREAD_MIN))
