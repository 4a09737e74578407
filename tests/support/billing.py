"""A shop whose workflows react to their failures in the usual ways, and the services that it calls."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field

import durable
from durable import Context, RetryPolicy


@dataclass
class Services:
    """As any service does, they act once for each idempotency key. A broken action takes effect, and then loses its answer."""

    broken: set[str] = field(default_factory=set)
    by_key: dict[str, tuple[str, str]] = field(default_factory=dict)
    requests: list[str] = field(default_factory=list)

    def act(self, action: str) -> None:
        call = durable.current_call()
        self.requests.append(action)
        _, earlier_action = self.by_key.setdefault(call.idempotency_key, (call.workflow_id, action))
        assert earlier_action == action, "two steps have the same key"
        if action in self.broken:
            raise ConnectionError(f"no answer to {action}")

    def done(self, prefix: str = "") -> list[str]:
        return [action for workflow_id, action in self.by_key.values() if workflow_id.startswith(prefix)]


SERVICES = Services()


def step(action: str):
    async def act() -> None:
        SERVICES.act(action)

    return durable.function(f"billing-{action}", retry=RetryPolicy(max_attempts=1))(act)


charge, ship, refund, alert, unlock, pack = map(step, ["charge", "ship", "refund", "alert", "unlock", "pack"])
ALERT = alert.name


def check_for_bug() -> None:
    if "code" in SERVICES.broken:
        raise KeyError("a bug")


@durable.workflow("billing-invoice")
async def invoice(ctx: Context, way: str = "") -> str:
    try:
        await ctx.call(charge)
        check_for_bug()
        if way == "waits":
            await ctx.receive("approval", timeout=60)
        await ctx.call(ship)
        return "shipped"
    except Exception:
        ctx.state["status"] = "failed"
        if way == "refunds":
            await ctx.call(refund)
        if way == "tells":
            await ctx.send("support", "a-private-channel", 1)
        if way == "starts":
            await ctx.start(notify)
        await ctx.call(alert)
        if way == "hides":
            raise LookupError("no sale") from None
        raise
    finally:
        if way == "locks":
            await ctx.call(unlock)


@durable.workflow("billing-notify")
async def notify(ctx: Context) -> None:
    await ctx.call(pack)


@durable.workflow("billing-sale")
async def sale(ctx: Context, way: str = "") -> str:
    try:
        async with ctx.saga() as saga:
            await saga.call(charge, undo=refund)
            check_for_bug()
            if way in ("waits", "swallows the cancel"):
                await ctx.receive("approval")
            await ctx.call(ship)
        return "shipped"
    except Exception:
        if way in ("", "waits"):
            raise
    await ctx.call(alert)
    if way == "raises later":
        raise LookupError("no sale")
    if way == "continues":
        ctx.continue_as_new("waits")
    if way == "swallows the cancel":
        raise asyncio.CancelledError
    return "changed" if "result" in SERVICES.broken else "not available"


@durable.workflow("billing-family")
async def family(ctx: Context, children: list) -> list:
    """Each child is a workflow's name and its input."""
    started = [ctx.start(f"billing-{name}", way, f"{ctx.workflow_id}/{number}") for number, (name, way) in enumerate(children)]
    ended = []
    for child in started:
        child.add_done_callback(ended.append)
    results = await asyncio.gather(*started, return_exceptions=True)
    for child in ended:  # the first failure is raised, so that a retry reopens all of them
        await child
    return results


@durable.workflow("billing-wary")
async def wary(ctx: Context, way: str) -> None:
    try:
        await ctx.start(invoice, "", f"{ctx.workflow_id}/0")
    except durable.WorkflowFailed:
        await ctx.call(unlock)
        if way == "raises":
            raise


@durable.workflow("billing-busy")
async def busy(ctx: Context) -> None:
    """One branch goes on after the other has failed."""

    async def prepare() -> None:
        await ctx.sleep(10)
        await ctx.call(pack)

    charging = ctx.call(charge)
    with suppress(ConnectionError):
        await asyncio.gather(charging, prepare(), return_exceptions=True)
    if (error := charging.exception()) is not None:
        await ctx.call(alert)
        raise error
