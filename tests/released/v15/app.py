"""The code of the stored executions."""

import durable

KEYRINGS = {"postgres": None, "postgres-encrypted": durable.Keyring({1: b"k" * 32})}
"""The keys of each dump, by its name."""
BANK = {"is_down": False}


@durable.function("refund", retry=durable.RetryPolicy(initial_delay=3, jitter=0))
async def refund() -> str:
    if BANK["is_down"]:
        raise ConnectionError("certificate expired")
    return "refunded"


@durable.workflow("order")
async def order(ctx: durable.Context, is_returned: bool) -> str:
    return await (ctx.call(refund) if is_returned else ctx.receive("archive"))
