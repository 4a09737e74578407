"""A user's program, for type checkers only. They must flag exactly the lines that end in ``# wrong``."""

from dataclasses import dataclass
from functools import partial
from typing import Any, Literal, assert_type

import durable
from durable import Context, Question, StreamItem, WorkflowHandle


@dataclass
class Order:
    sku: str


@durable.workflow
async def ship(ctx: Context, order: Order) -> int:
    return 1


@durable.workflow("pack", version=2)
async def pack(ctx: Context, order: Order) -> bytes:
    return b""


@durable.workflow
async def report(ctx: Context) -> str:
    return ""


@durable.workflow(keep=60)
async def tidy(ctx: Context) -> None: ...


@durable.workflow
async def count(ctx: Context, start: int = 0) -> float:
    return 0.5


@durable.workflow(version=2)
async def greet(ctx: Context, name: str = "world") -> str:
    return name


async def values(ctx: Context, only_known_later: Any) -> None:
    assert_type(await ctx.receive("address", str), str)
    assert_type(await ctx.receive("orders", type=list[Order], timeout=5), list[Order])
    assert_type(await ctx.receive("order", Order | None), Order | None)
    assert_type(await ctx.receive("answer", Literal["yes", "no"]), Literal["yes", "no"])
    assert_type(await ctx.receive("anything", timeout=5), Any)
    await ctx.receive("anything", only_known_later)
    assert_type(await ctx.receive_question("price", Order), Question[Order])
    assert_type(await ctx.side_effect("roll", lambda: 4, int), int)
    assert_type(await ctx.side_effect("pair", lambda: (1, 2)), Any)  # it comes back as a list
    assert_type(await ctx.result_of("order-7", Order), Order)
    assert_type(await ctx.result_of("order-7"), Any)
    assert_type(ctx.state.get("order", type=Order), Order | None)
    assert_type(ctx.state.get("order", None, Order), Order | None)
    assert_type(ctx.state.get("order", Order("tea"), type=Order), Order)
    assert_type(ctx.state.get("order"), Any)
    assert_type(ctx.last_checkpoint(int), int | None)
    print((await ctx.receive("order", Order)).skew)  # wrong


async def children(ctx: Context) -> None:
    assert_type(await ctx.start(ship, Order("tea")), int)
    assert_type(await ctx.start(pack, Order("tea"), "pack-7", detached=True), bytes)
    assert_type(await ctx.start(report), str)
    assert_type(await ctx.start(tidy, workflow_id="tidy"), None)
    assert_type(await ctx.start(count), float)
    assert_type(await ctx.start(greet, "you"), str)
    assert_type(await ctx.start("ship", {"sku": "tea"}), Any)
    ctx.start(ship, "tea")  # wrong
    ctx.start(pack, "tea")  # wrong
    ctx.start(ship)  # wrong
    ctx.start(report, 7)  # wrong
    ctx.start(count, "seven")  # wrong


async def async_client() -> None:
    async with durable.open("orders") as runtime:
        assert_type(handle := await runtime.submit(ship, Order("tea")), WorkflowHandle[int])
        assert_type(await runtime.submit(report, None, "report-7"), WorkflowHandle[str])
        assert_type(await runtime.submit(greet, workflow_id="hello", delay=5), WorkflowHandle[str])
        assert_type(await runtime.submit("ship"), WorkflowHandle[Any])
        assert_type(await handle.ask("price", "tea", type=float), float)
        assert_type(await handle.ask("price"), Any)
        async for item in handle.stream(type=Order):
            assert_type(item.value, Order)
        async for plain in handle.stream():
            show(plain)
        assert_type((await runtime.submit_many(ship, {"order-1": Order("tea")}, delay=5))[0], WorkflowHandle[int])
        await runtime.submit_many(ship, {"order-1": "tea"})  # wrong
        await runtime.submit(ship, "tea")  # wrong
        await runtime.submit(pack, "tea")  # wrong
        await runtime.submit(pack)  # wrong
        await runtime.submit(greet, 7)  # wrong


def blocking_client() -> None:
    with durable.open("orders") as runtime:
        handle = runtime.submit(pack, Order("tea"))
        assert_type(handle.result(), bytes)
        assert_type(runtime.submit(tidy).result(), None)
        assert_type(runtime.submit(count).result(), float)
        assert_type(handle.ask("price", type=list[int]), list[int])
        assert_type(next(handle.stream(type=str)).value, str)
        assert_type(runtime.submit_many(ship, ((item, Order(item)) for item in ("tea", "rye")))[0].result(), int)
        runtime.submit_many(ship, [Order("tea")])  # wrong
        runtime.submit(ship, "tea")  # wrong
        runtime.submit(ship)  # wrong


def show(item: StreamItem) -> None:
    assert_type(item.value, Any)


def packages_need_no_import() -> None:
    assert_type(durable.testing.run(report(Context.__new__(Context))), str)
    print(durable.postgres.__name__, durable.cluster.ClusterNode, durable.notebook.table)


@durable.function
def weigh(order: Order, unit: str = "kg") -> float:
    return 0.5


@durable.function
async def reserve(order: Order) -> int:
    return 13


async def sagas(ctx: Context, order: Order) -> None:
    async with ctx.saga() as saga:
        assert_type(await saga.call(reserve, order, undo=weigh, timeout=5), int)
        assert_type(await saga.call(weigh, order, undo="release"), float)
        assert_type(await saga.call(weigh, order, unit="g", undo=reserve), float)
        assert_type(await saga.call(partial(reserve, order=order), undo=partial(weigh, unit="g")), int)
        assert_type(await saga.call("weigh", order, undo=reserve), Any)
        assert_type(await saga.start(ship, order, undo=reserve), int)
        assert_type(saga.start(report, undo=reserve).workflow_id, str)
        await saga.call(reserve, "tea", undo=weigh)  # wrong
        await saga.call(reserve, order)  # wrong
        await saga.start(ship, "tea", undo=reserve)  # wrong
