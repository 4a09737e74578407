"""Pays with a card. If DURABLE_KEYS is set, the store is encrypted."""

import durable


@durable.workflow
async def pay(ctx: durable.Context, card: str) -> str:
    return "paid"


with durable.open("orders.db") as runtime:
    print(runtime.submit(pay, "4929-1736-5508", "order-1").result())
