"""Whatever goes wrong while an answer is handled becomes the call's error: the workflow gets it at the line of the call."""

from __future__ import annotations

import json
import traceback
from subprocess import CalledProcessError
from typing import Any

import pytest
from support.memory_nodes import asynchronous, open_node

import durable
from durable import Context, RetryPolicy, WorkflowFailed, function, workflow


class Over(StopIteration):
    """Of a class of its own, asyncio takes it for a return."""


class Unasked(type):
    def __instancecheck__(cls, instance: object) -> bool:
        raise ZeroDivisionError("who is it?")


class Picky(Exception, metaclass=Unasked):
    pass


class Speechless(RuntimeError):
    def __str__(self) -> str:
        raise AttributeError("code")


class Bare(CalledProcessError):
    def __init__(self) -> None:
        """Without the attributes of its base."""


class Unencodable(dict[str, int]):
    """Encoding it runs the author's code, which may raise anything."""

    def __init__(self, error: BaseException) -> None:
        self.error = error

    def items(self) -> Any:
        raise self.error


@workflow("answers-catch")
async def catch(ctx: Context, name: str) -> list[str]:
    try:
        return [str(await ctx.call(name))]
    except Exception as error:
        return [type(error).__name__, type(error.__cause__).__name__]


AGAIN = RetryPolicy(initial_delay=0.01, max_attempts=3)
BODIES: dict[str, tuple[Any, RetryPolicy | None, list[str]]] = {
    "StopIteration": (lambda: next(iter([])), None, ["RuntimeError", "StopIteration"]),
    "a subclass of it": (lambda: raises(Over(3)), None, ["RuntimeError", "Over"]),
    "StopAsyncIteration": (lambda: raises(StopAsyncIteration()), None, ["StopAsyncIteration", "NoneType"]),
    "a message that raises": (lambda: raises(Speechless()), None, ["Speechless", "NoneType"]),
    "an attribute that is missing": (lambda: raises(Bare()), None, ["Bare", "NoneType"]),
    "GeneratorExit": (lambda: raises(GeneratorExit()), None, ["FunctionFailed", "NoneType"]),
    "a policy that raises": (lambda: raises(OSError("x")), RetryPolicy(no_retry=(Picky,)), ["ZeroDivisionError", "OSError"]),
    "a result that raises": (lambda: Unencodable(ArithmeticError()), AGAIN, ["EncodingError", "ArithmeticError"]),
    "a result that exits": (lambda: Unencodable(SystemExit(3)), AGAIN, ["EncodingError", "FunctionFailed"]),
    "a result without an end": (lambda: endless(), AGAIN, ["EncodingError", "RecursionError"]),
}


def raises(error: BaseException) -> None:
    raise error


def endless() -> list[Any]:
    found: list[Any] = []
    found.append(found)
    return found


@pytest.mark.parametrize("where", ["loop", "thread"])
@pytest.mark.parametrize("name", BODIES)
@asynchronous
async def test_every_call_is_answered(name: str, where: str) -> None:
    body, retry, expected = BODIES[name]
    if where == "loop":

        @function("answers-odd", retry=retry)
        async def on_the_loop() -> Any:
            return body()
    else:
        function("answers-odd", retry=retry)(lambda: body())
    async with await open_node() as runtime:
        handle = await runtime.submit(catch, "answers-odd")
        assert await handle.result(timeout=5) == expected
        assert (await handle.journal())[0].attempts == ()


@pytest.mark.parametrize("error", [ArithmeticError("x"), SystemExit(3)], ids=repr)
@asynchronous
async def test_a_workflow_whose_result_raises_has_failed(error: BaseException) -> None:
    @workflow("answers-returns-it")
    async def returns_it(ctx: Context) -> Any:
        return Unencodable(error)

    async with await open_node() as runtime:
        with pytest.raises(WorkflowFailed, match=type(error).__name__):
            await (await runtime.submit(returns_it)).result(timeout=5)


@pytest.mark.parametrize("retry", [3, True, 0.5, "3", {"max_attempts": 3}])
def test_a_retry_that_is_not_a_policy_is_refused_where_it_is_written(retry: Any) -> None:
    with pytest.raises(TypeError, match=r"RetryPolicy\(max_attempts=3\)"):

        @function("answers-number", retry=retry)
        def never() -> None: ...


@pytest.mark.parametrize("retry", [None, 0, False])
@asynchronous
async def test_without_a_policy_there_is_one_attempt(retry: Any) -> None:
    attempts: list[int] = []

    @function("answers-single", retry=retry)
    async def fails() -> None:
        attempts.append(1)
        raise KeyError("x")

    async with await open_node() as runtime:
        assert await (await runtime.submit(catch, "answers-single")).result(timeout=5) == ["KeyError", "NoneType"]
    assert attempts == [1]


@asynchronous
async def test_call_with_an_invalid_retry_records_only_its_refusal() -> None:
    @workflow("answers-overrides")
    async def overrides(ctx: Context) -> str:
        try:
            await ctx.call("answers-fine", retry=3)  # type: ignore[call-overload]
        except TypeError as error:
            return str(error)
        return "called"

    function("answers-fine")(lambda: None)
    async with await open_node() as runtime:
        handle = await runtime.submit(overrides)
        assert "retry is 3" in await handle.result(timeout=5)
        assert [entry.name for entry in await handle.journal()] == ["(refused) call answers-fine"]


@function("answers-parses")
def parses(text: str) -> Any:
    return json.loads(text)


@workflow("answers-fails")
async def fails_in_a_function(ctx: Context) -> None:
    await ctx.call(parses, "{")


@workflow("answers-parent")
async def parent(ctx: Context) -> None:
    await ctx.start(fails_in_a_function)


@pytest.mark.parametrize("failing", [fails_in_a_function, parent], ids=["itself", "its child"])
@asynchronous
async def test_a_result_shows_the_authors_line_that_failed(failing: durable.Workflow[None, None]) -> None:
    async with await open_node() as runtime:
        with pytest.raises(WorkflowFailed) as caught:
            await (await runtime.submit(failing)).result(timeout=5)
    shown = "".join(traceback.format_exception(caught.value))
    line = parses.body.__code__.co_firstlineno + 2
    assert f'File "{__file__}", line {line}, in parses\n    return json.loads(text)\n' in shown
    assert "    await ctx.call(parses, " in shown


@function("answers-after-its-client", timeout=0.1)
async def after_its_client() -> None:
    raise ConnectionError("the client has been closed")


@asynchronous
async def test_a_failure_that_is_held_back_is_not_taken_for_a_timeout() -> None:
    async with await open_node() as runtime:
        handle = await runtime.submit(catch, "answers-after-its-client")
        assert await handle.result(timeout=5) == ["ConnectionError", "NoneType"]
