"""The code of the stored executions."""

import durable

BROKEN: set[str] = set()
CALLS: list[tuple[str, int]] = []
"""The functions that have run in this process, each with the sequence number in its idempotency key."""


def step(name: str):
    @durable.function(name, retry=durable.RetryPolicy(max_attempts=1))
    def act() -> None:
        CALLS.append((name, int(durable.current_call().idempotency_key.rsplit(":", 1)[1])))
        if name in BROKEN:
            raise ConnectionError(f"no answer to {name}")

    return act


charge, mark_failed, ship, refund = map(step, ["charge", "mark_failed", "ship", "refund"])


@durable.workflow("order")
async def order(ctx: durable.Context) -> str:
    try:
        await ctx.call(charge)
    except ConnectionError:
        ctx.state["status"] = "failed"
        await ctx.call(mark_failed)
        raise
    await ctx.receive("go")
    await ctx.call(ship)
    return "shipped"


@durable.workflow("sale")
async def sale(ctx: durable.Context) -> str:
    try:
        async with ctx.saga() as saga:
            await saga.call(charge, undo=refund)
    except Exception:
        return "not available"
    return "sold"
