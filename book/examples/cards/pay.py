"""Pays with a card. If DURABLE_KEYS is set, the store is encrypted."""

import os

import durable


@durable.workflow
async def pay(ctx: durable.Context, card: str) -> str:
    return "paid"


keyring = durable.Keyring.from_env() if "DURABLE_KEYS" in os.environ else None
with durable.open("orders.db", durable.NodeConfig(keyring=keyring)) as runtime:
    print(runtime.submit(pay, "4929-1736-5508", "order-1").result())
