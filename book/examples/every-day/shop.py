"""A shop whose courier is down if you start it with --outage."""

import logging
import sys

import durable


@durable.function
def charge(order: int) -> None:
    print("bank: charged order", order)


@durable.function
def ship(order: int) -> None:
    if "--outage" in sys.argv:
        raise ConnectionError("no courier")
    print("courier: shipped order", order)


@durable.function
def mark_failed(order: int) -> None:
    print("shop: marked order", order, "as failed")


@durable.workflow
async def sell(ctx: durable.Context, order: int) -> None:
    await ctx.call(charge, order)
    try:
        await ctx.call(ship, order)
    except ConnectionError:
        await ctx.call(mark_failed, order)
        raise


if __name__ == "__main__":
    logging.disable(logging.ERROR)  # each failure would be logged with its traceback
    with durable.open("orders.db", durable.NodeConfig(max_concurrent_workflows=1)) as runtime:
        for order in (1, 2):
            try:
                runtime.submit(sell, order, f"order-{order}").result()
            except durable.WorkflowFailed as error:
                print(error)
