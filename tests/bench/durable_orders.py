"""The workflow of W2O for `durable`. It is apart from the others, so that only this workload pays for importing pydantic."""

import durable
from bench.orders import ORDER, Order, checked


@durable.function("order-step")
async def order_step(order: Order) -> Order:
    return order


@durable.workflow("orders")
async def orders(ctx: durable.Context, count: int) -> int:
    order = ORDER
    for _ in range(count):
        order = await ctx.call(order_step, order)
    return checked(order, count)
