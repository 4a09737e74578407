"""The workflows of the Temporal peers. A module of its own, because Temporal's sandbox imports it again for each workflow."""

from collections.abc import Callable
from datetime import timedelta
from typing import Any

from temporalio import activity, workflow

with workflow.unsafe.imports_passed_through():  # as Temporal's documentation advises for models and activities
    from bench import bodies
    from bench.orders import ORDER, Order, checked


@activity.defn
async def step(number: int) -> int:
    return bodies.body(str(activity.info().workflow_id), number)


@activity.defn
async def order_step(order: Order) -> Order:
    return order


async def _call(function: Callable[..., Any], argument: object, is_local: bool) -> Any:
    execute: Any = workflow.execute_local_activity if is_local else workflow.execute_activity
    return await execute(function, argument, start_to_close_timeout=timedelta(minutes=1))


@workflow.defn(name="steps")
class Steps:
    @workflow.run
    async def run(self, count: int, is_local: bool) -> int:
        for number in range(count):
            await _call(step, number, is_local)
        return count


@workflow.defn(name="orders")
class Orders:
    @workflow.run
    async def run(self, count: int, is_local: bool) -> int:
        order = ORDER
        for _ in range(count):
            order = await _call(order_step, order, is_local)
        return checked(order, count)
