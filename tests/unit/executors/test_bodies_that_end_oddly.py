"""A body cannot start, outlives its attempt, or returns what cannot be recorded."""

import asyncio
import sys
import threading
from subprocess import CalledProcessError
from unittest.mock import Mock

import pytest
from support.memory_nodes import asynchronous, held, in_virtual_time, open_node, until

from durable import EncodingError, InMemoryStore, NodeConfig, RetryPolicy, Status, current_call, function, workflow
from durable.engine.calls.routing.server import CallServer
from durable.executors import django, processes
from durable.executors.emit_channel import WINDOW_BYTES
from durable.executors.exit_detection import DOUBTFUL_END_DELAY_S, mentions_closed_resource
from durable.journal import keys
from durable.os_compat import STOPPED_CODES

ONCE = RetryPolicy(max_attempts=1)


@workflow("oddly-calling")
async def calling(ctx, name: str) -> str:
    try:
        return repr(await ctx.call(f"oddly-{name}"))
    except Exception as error:
        return f"{type(error).__name__}: {error}"


@function("oddly-in-a-thread", retry=ONCE)
def in_a_thread() -> int:
    return 1


@function("oddly-in-a-process", executor="process", retry=ONCE)
def in_a_process() -> object:
    return object()


async def outcome_of(name):
    async with await open_node() as runtime:
        return await (await runtime.submit(calling, name))


@asynchronous
async def test_a_call_fails_if_no_thread_can_be_started(monkeypatch):
    def refuse(self):
        raise RuntimeError("can't start new thread")

    async with await open_node() as runtime:
        monkeypatch.setattr(threading.Thread, "start", refuse)
        assert await (await runtime.submit(calling, "in-a-thread")) == "RuntimeError: can't start new thread"
        monkeypatch.undo()
        assert await (await runtime.submit(calling, "in-a-thread")) == "1"


@asynchronous
async def test_a_call_fails_if_no_process_can_be_started(monkeypatch):
    async def refuse(*_, **__):
        raise BlockingIOError("no more processes")

    monkeypatch.setattr(processes, "start_python", refuse)
    assert await outcome_of("in-a-process") == "BlockingIOError: no more processes"


@pytest.mark.slow
@asynchronous
async def test_a_result_that_a_process_cannot_encode_fails_the_call():
    assert (await outcome_of("in-a-process")).startswith(f"{EncodingError.__name__}: oddly-in-a-process")


@asynchronous
async def test_a_process_function_of_a_script_says_that_it_needs_cloudpickle(monkeypatch):
    def body() -> None: ...

    monkeypatch.setattr(function("oddly-of-a-script", executor="process", retry=ONCE)(body), "__module__", "__main__")
    monkeypatch.setitem(sys.modules, "cloudpickle", None)
    assert "needs cloudpickle" in await outcome_of("of-a-script")


@asynchronous
async def test_a_thread_that_outlives_its_cancel_emits_nothing_and_starts_no_coroutine():
    began = threading.Event()
    may_end = threading.Event()
    ended = threading.Event()
    sent = []

    async def send() -> None:
        sent.append(1)

    @function("oddly-late")
    def late():
        current_call().emit("in time")
        began.set()
        may_end.wait()
        current_call().emit("too late")
        ended.set()
        return send()

    async with await open_node() as runtime:
        handle = await runtime.submit(calling, "late")
        await until(began.is_set)
        await handle.cancel()
        await until(lambda: not runtime._engine.calls.running_calls())
        may_end.set()
        await until(lambda: ended.is_set() and not runtime._engine.runner.threads.stuck_count)
        assert await handle.status() is Status.CANCELLED
        assert [item.value async for item in handle.stream()] == ["in time"]
        assert sent == []


@asynchronous
async def test_a_thread_with_a_loop_of_its_own_can_await_an_emit():
    @function("oddly-own-loop")
    def own_loop() -> None:
        async def talk() -> None:
            await current_call().emit("hello")

        asyncio.run(talk())

    async with await open_node() as runtime:
        assert [item.value async for item in (await runtime.submit(calling, "own-loop")).stream()] == ["hello"]


@in_virtual_time
async def test_no_timeout_replaces_a_failure_that_is_held_back_because_the_program_may_be_ending():
    @function("oddly-stopped-tool", retry=ONCE, timeout=DOUBTFUL_END_DELAY_S / 2, heartbeat_timeout=DOUBTFUL_END_DELAY_S / 2)
    async def stopped_tool() -> None:
        await asyncio.sleep(0.1)
        raise CalledProcessError(min(STOPPED_CODES), "convert")

    assert (await outcome_of("stopped-tool")).startswith("CalledProcessError")
    assert asyncio.get_running_loop().time() >= DOUBTFUL_END_DELAY_S


@in_virtual_time
async def test_a_failure_that_is_held_back_is_not_recorded_while_the_node_drains():
    attempts = []

    @function("oddly-stopped-once", once=True)
    async def stopped_once() -> None:
        attempts.append(1)
        raise CalledProcessError(min(STOPPED_CODES), "convert")

    @function("oddly-draining")
    async def draining() -> None:
        await asyncio.sleep(5)

    async with await open_node(store := InMemoryStore.open(), drain=10) as runtime:
        for name in ("stopped-once", "draining"):
            await runtime.submit(calling, name, name)
        await asyncio.sleep(DOUBTFUL_END_DELAY_S / 2)
    async with await open_node(store) as runtime:
        assert (await runtime.handle("stopped-once")).startswith("OutcomeUnknown")
    assert attempts == [1]


@in_virtual_time
async def test_a_predicate_that_raises_the_error_again_ends_the_call_with_that_error():
    def raises_again(error):
        raise error

    @function("oddly-judged", retry=RetryPolicy(retry_if=raises_again))
    async def judged() -> None:
        raise OSError("declined") from KeyError("card")

    async with await open_node() as runtime:
        handle = await runtime.submit(calling, "judged")
        assert await handle == "OSError: declined"
        assert (await handle.journal())[0].error.cause.qualname == "KeyError"


@in_virtual_time
async def test_a_body_that_the_store_holds_back_does_not_count_as_silent():
    @function("oddly-held-back", retry=ONCE, heartbeat_timeout=2)
    async def held_back() -> int:
        log.hold()
        asyncio.get_running_loop().call_later(60, log.release)
        await current_call().emit("x" * WINDOW_BYTES)
        return round(asyncio.get_running_loop().time())

    async with await open_node(log=(log := held())) as runtime:
        assert await (await runtime.submit(calling, "held-back")) == "60"


@asynchronous
async def test_a_call_that_is_cancelled_while_it_waits_for_a_thread_never_begins():
    may_end = threading.Event()
    begun = []

    @function("oddly-queued")
    def queued() -> None:
        begun.append(current_call().workflow_id)
        may_end.wait()

    async with await open_node(max_threads=1) as runtime:
        handles = [await runtime.submit(calling, "queued", name) for name in "abc"]
        await until(lambda: len(runtime._engine.calls.running_calls()) == 3)
        await handles[1].cancel()
        may_end.set()
        await handles[2]
    assert sorted(begun) == ["a", "c"]


@asynchronous
async def test_thread_reports_queued_just_before_a_terminate_are_dropped():
    began = threading.Event()
    may_report = threading.Event()
    has_reported = threading.Event()

    @function("oddly-overtaken")
    def overtaken() -> None:
        began.set()
        may_report.wait()
        current_call().heartbeat("too late")
        current_call().emit("too late")
        has_reported.set()

    async with await open_node(store := InMemoryStore.open()) as runtime:
        handle = await runtime.submit(calling, "overtaken")
        await until(began.is_set)
        may_report.set()
        has_reported.wait()  # this blocks the event loop, so both reports wait in its queue
        await handle.terminate()
        assert [item async for item in handle.stream()] == []
    assert not [key for key, _ in store.scan(b"") if key[2:3] == keys.HEARTBEAT]


@asynchronous
async def test_a_connection_of_django_that_cannot_be_closed_does_not_fail_the_call(monkeypatch, caplog):
    broken = Mock(**{"close_if_unusable_or_obsolete.side_effect": OSError("the socket is gone")})
    monkeypatch.setattr(django, "_django_connections", lambda: Mock(all=lambda initialized_only: [broken]))
    assert await outcome_of("in-a-thread") == "1"
    assert "a connection of Django could not be closed: OSError('the socket is gone')" in caplog.text


@function("oddly-in-a-servers-process", executor="process", on="gpu", retry=RetryPolicy(retry_if=lambda error: not error.is_final))
def in_a_servers_process() -> None:
    error = OSError("the card is broken")
    error.is_final = lambda: "this cannot leave the process"
    raise error


@pytest.mark.slow
@asynchronous
async def test_a_server_passes_on_what_its_process_has_decided_about_a_retry():
    async with await open_node() as runtime:
        server = CallServer(runtime._desk, NodeConfig(serves=["gpu"]), runtime._entropy)
        assert await (await runtime.submit(calling, "in-a-servers-process")) == "OSError: the card is broken"
        await server.close()


def test_only_the_broken_connections_of_async_functions_are_closed(monkeypatch):
    connections = [Mock(errors_occurred=is_broken) for is_broken in (False, True)]
    monkeypatch.setattr(django, "_django_connections", lambda: Mock(all=lambda initialized_only: connections))
    django.recycle_connections(only_failed=True)
    assert [each.close_if_unusable_or_obsolete.called for each in connections] == [False, True]


@pytest.mark.parametrize(("text", "is_closed"), [
    ("the client has been closed", True), ("ConnectionClosedError", True), ("is_closed", True), ("state: CLOSED", True),
    ("Expecting property name enclosed in double quotes", False), ("Unclosed array", False), ("ENCLOSED", False),
])  # fmt: skip
def test_only_the_whole_word_closed_suggests_a_shutdown(text, is_closed):
    assert mentions_closed_resource(ValueError(text)) is is_closed
