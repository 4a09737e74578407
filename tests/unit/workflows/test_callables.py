"""Any callable can be a function, however it was made; what cannot be one is refused where it is registered, with what to write."""

from __future__ import annotations

import asyncio
import functools
import math
import sys
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Any

import pytest
from support.memory_nodes import asynchronous, open_node

import durable
from durable import NotRegistered, WorkflowFailed, function, workflow
from durable.errors import EncodingError

if TYPE_CHECKING:
    from collections import OrderedDict

    from durable import Context


@dataclass
class Order:
    cents: int


async def charge(currency: str, order: Order) -> str:
    return f"{order.cents} {currency}"


def logged(body: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(body)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        return body(*args, **kwargs)

    return wrapper


def careless(body: Callable[..., Any]) -> Callable[..., Any]:
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        return body(*args, **kwargs)

    return wrapper


class Teller:
    """An object that is called; its method is one as well."""

    def __init__(self, currency: str) -> None:
        self.currency = currency

    async def __call__(self, order: Order) -> str:
        return await charge(self.currency, order)

    @function("callables-method")
    async def charge(self, order: Order) -> str:
        return await charge(self.currency, order)

    @function("callables-static")
    @staticmethod
    async def static(order: Order) -> str:
        return await charge("static", order)

    @staticmethod
    @function("callables-below-static")
    async def below_static(order: Order) -> str:
        return await charge("static", order)

    @classmethod
    @function("callables-below-class")
    async def below_class(cls, order: Order) -> str:
        return await charge(cls.__name__, order)

    @function("callables-namespace")
    async def in_a_namespace(order: Order) -> str:  # noqa: N805
        return await charge("space", order)


FUNCTIONS: dict[str, tuple[Any, str]] = {
    "partial": (function("callables-partial")(functools.partial(charge, "EUR")), "7 EUR"),
    "partial of a function": (functools.partial(function("callables-charge")(charge), "USD"), "7 USD"),
    "object": (function("callables-object")(Teller("GBP")), "7 GBP"),
    "bound method of an object": (function("callables-bound")(Teller("DKK").__call__), "7 DKK"),
    "method": (Teller("CHF").charge, "7 CHF"),
    "static method": (Teller("").static, "7 static"),
    "below a static method": (Teller("").below_static, "7 static"),
    "class method": (Teller.below_class, "7 Teller"),
    "class method of an object": (Teller("").below_class, "7 Teller"),
    "a class as a namespace": (Teller("").in_a_namespace, "7 space"),
    "decorated below": (function("callables-logged")(logged(functools.partial(charge, "SEK"))), "7 SEK"),
    "lambda": (function("callables-lambda")(lambda order: f"{order['cents']} λ"), "7 λ"),
}


@workflow("callables-buys")
async def buys(ctx: Context, how: str) -> Any:
    f = FUNCTIONS[how][0]
    if isinstance(f, functools.partial):
        return await ctx.call(f, Order(7))
    by_name = await ctx.call(f, order=Order(7))
    assert by_name == await ctx.call(f, Order(7))
    return by_name


@pytest.mark.parametrize("how", FUNCTIONS)
@asynchronous
async def test_every_kind_of_callable_receives_arguments_of_its_declared_types(how: str) -> None:
    async with await open_node() as runtime:
        assert await (await runtime.submit(buys, how)).result(timeout=5) == FUNCTIONS[how][1]


@asynchronous
async def test_decorator_may_supply_arguments_that_the_call_omits() -> None:
    def with_session(body: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(body)
        async def wrapper(*args: Any, **kwargs: Any) -> Any:
            return await body(*args, session=object(), **kwargs)

        return wrapper

    @function("callables-session")
    @with_session
    async def saves(order: Order, *, note: str = "", session: object) -> str:
        return f"{order.cents} {note}"

    @workflow("callables-saves")
    async def calls_it(ctx: Context) -> list[str]:
        by_place = [await ctx.call(saves, Order(7)), await ctx.call(saves, Order(7), note="paid")]
        return [*by_place, await ctx.call(saves, order=Order(8))]

    async with await open_node() as runtime:
        assert await (await runtime.submit(calls_it)).result(timeout=5) == ["7 ", "7 paid", "8 "]


@asynchronous
async def test_builtins_can_be_registered_as_functions() -> None:
    root = function("callables-sqrt")(math.sqrt)
    most = function("callables-max")(max)

    @workflow("callables-computes")
    async def computes(ctx: Context) -> list[float]:
        return [await ctx.call(root, 9), await ctx.call(most, 1, 3, 2), await ctx.call(most, [1, 2], key=None)]

    async with await open_node() as runtime:
        assert await (await runtime.submit(computes)).result(timeout=5) == [3, 3, 2]


@pytest.mark.parametrize("wrong", [functools.partial(charge, "EUR"), Teller("EUR")])
def test_callable_without_a_name_must_be_given_one(wrong: Any) -> None:
    with pytest.raises(TypeError, match=r'has no name.*write durable\.function\("a-name"\)'):
        function(wrong)


def test_non_callable_is_refused() -> None:
    with pytest.raises(TypeError, match=r"7 cannot be called: @durable\.function belongs above a function$"):
        function(7)  # type: ignore[call-overload]
    with pytest.raises(TypeError, match="and below @classmethod"):

        class _Shop:
            @function  # type: ignore[arg-type]
            @classmethod
            def sells(cls) -> None: ...


def test_a_method_cannot_be_a_workflow() -> None:
    with pytest.raises(TypeError, match="'sells' is a method, and its object would be gone after a crash"):

        class _Shop:
            @workflow
            async def sells(self, ctx: Context) -> None: ...


async def sells(ctx: Context, order: Order, *, discount: int = 0, **more: Any) -> int:
    return order.cents - discount


WORKFLOWS: dict[str, tuple[Any, int]] = {
    "more by name": (workflow("callables-sells")(sells), 7),
    "partial by name": (workflow("callables-discount")(functools.partial(sells, discount=2)), 5),
}


@pytest.mark.parametrize("how", WORKFLOWS)
@asynchronous
async def test_workflow_with_keyword_only_parameters_can_be_submitted(how: str) -> None:
    async with await open_node() as runtime:
        assert await (await runtime.submit(WORKFLOWS[how][0], Order(7))).result(timeout=5) == WORKFLOWS[how][1]


def test_a_workflow_that_could_never_run_is_refused() -> None:
    async def needs_a_name(ctx: Context, *, order: Order) -> None: ...

    async def without_a_context() -> None: ...

    for body in (needs_a_name, without_a_context):
        with pytest.raises(TypeError, match="must take a context, and its input, by position"):
            workflow(body)  # type: ignore[call-overload]


@asynchronous
async def test_error_explains_a_decorator_placed_above_the_durable_decorator() -> None:
    above = logged(function("callables-below")(charge))

    @workflow("callables-above")
    async def calls_above(ctx: Context) -> None:
        await ctx.call(above, "EUR", Order(7))

    async with await open_node() as runtime:
        with pytest.raises(WorkflowFailed, match=r"put @durable\.function above that decorator"):
            await (await runtime.submit(calls_above)).result(timeout=5)
        with pytest.raises(NotRegistered, match=r"put @durable\.workflow above that decorator"):
            await runtime.submit(logged(calls_above))  # type: ignore[call-overload]


@asynchronous
async def test_a_method_is_not_carried_into_another_process() -> None:
    class Shop:
        @function("callables-apart", executor="process")
        def sells(self) -> None: ...

    shop = Shop()

    @workflow("callables-sells-apart")
    async def sells_apart(ctx: Context) -> None:
        await ctx.call(shop.sells)

    async with await open_node() as runtime:
        with pytest.raises(WorkflowFailed, match="callables-apart is a method, and its object cannot be sent to another process"):
            await (await runtime.submit(sells_apart)).result(timeout=5)


async def in_currency(currency: str, ctx: Context, order: Order) -> str:
    await ctx.sleep(0.001)
    return f"{order.cents} {currency}"


@logged
async def seen(ctx: Context, order: Order) -> str:
    return f"{order.cents} seen"


@asynchronous
async def test_a_workflow_may_be_a_partial_or_decorated() -> None:
    in_euro = workflow("callables-workflow-partial")(functools.partial(in_currency, "EUR"))

    @workflow
    @functools.wraps(seen)
    async def wrapped(ctx: Context, order: Order) -> str:
        return str(await seen(ctx, order))

    async with await open_node() as runtime:
        assert await (await runtime.submit(in_euro, Order(7))).result(timeout=5) == "7 EUR"
        assert await (await runtime.submit(wrapped, Order(7))).result(timeout=5) == "7 seen"
        with pytest.raises(TypeError, match=r"a workflow is an `async def`.*`await` each step"):
            workflow(seen)


@asynchronous
async def test_only_the_types_of_values_that_are_read_are_needed() -> None:
    @function("callables-typed")
    async def typed(order: Later, cache: OrderedDict[str, int] | None = None) -> Annotated[Later, "noted"]:
        return Later(order.cents + 1)

    @dataclass
    class Later:
        cents: int

    typed._signature.namespace = {"Later": Later}  # Python 3.11 has only what stood above the decorator

    @workflow("callables-typed-buys")
    async def typed_buys(ctx: Context, cents: int) -> int:
        return (await ctx.call(typed, Later(cents))).cents

    @workflow("callables-untyped")
    async def untyped(ctx: Context, given: OrderedDict[str, int]) -> None: ...

    async with await open_node() as runtime:
        assert await (await runtime.submit(typed_buys, 7)).result(timeout=5) == 8
        with pytest.raises(EncodingError, match=r"untyped declares a type that cannot be found: name 'OrderedDict'.*TYPE_CHECKING"):
            await runtime.submit(untyped, {})  # type: ignore[arg-type]


@pytest.mark.skipif(sys.version_info < (3, 12), reason="its syntax is that of Python 3.12")
def test_generic_function_in_python_312_syntax_round_trips_its_values() -> None:
    names: dict[str, Any] = {"durable": durable, "asyncio": asyncio}
    exec(
        "from __future__ import annotations\n"
        "@durable.function('callables-generic')\n"
        "def first[T](items: list[T]) -> T: return items[0]\n",
        names,
    )
    first = names["first"]
    assert first.decode_arguments(first.encode_arguments(([1, 2],), {})) == (([1, 2],), {})
    assert first.result_type.decode(b"1") == 1
