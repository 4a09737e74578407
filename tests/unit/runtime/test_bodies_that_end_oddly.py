"""A body cannot start, outlives its attempt, or returns what cannot be recorded."""

import asyncio
import sys
import threading

import pytest
from support.memory_nodes import asynchronous, open_node, until

from durable import EncodingError, RetryPolicy, Status, current_call, function, workflow
from durable.runtime.executors import processes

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
    began, may_end, ended, sent = threading.Event(), threading.Event(), threading.Event(), []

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
        await until(lambda: not runtime._engine.calls.under_way())
        may_end.set()
        await until(lambda: ended.is_set() and not runtime._engine.runner.threads.stuck)
        assert await handle.status() is Status.CANCELLED
        assert ([item.value async for item in handle.stream()], sent) == (["in time"], [])


@asynchronous
async def test_a_thread_with_a_loop_of_its_own_can_await_an_emit():
    @function("oddly-own-loop")
    def own_loop() -> None:
        async def talk() -> None:
            await current_call().emit("hello")

        asyncio.run(talk())

    async with await open_node() as runtime:
        assert [item.value async for item in (await runtime.submit(calling, "own-loop")).stream()] == ["hello"]
