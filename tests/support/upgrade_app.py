"""A process of any release: ``upgrade_app.py open|connect|node WHERE [...]``. It evaluates each line, and prints JSON."""

import asyncio
import json
import sys
from datetime import UTC, date, datetime
from decimal import Decimal

import msgspec
import pydantic

import durable
from durable.journal.entries import Start


class Change(pydantic.BaseModel, extra="forbid"):
    name: str | None = None
    email: str | None = None


@durable.function("upgrade-apply")
async def apply(change: Change, padding: str) -> Change:
    return change


@durable.function("upgrade-look")
async def look(change):
    return sorted(change)


@durable.workflow("upgrade-edit")
async def edit(ctx: durable.Context, change: Change) -> tuple[Change, Change, list[str]]:
    first = await ctx.call(apply, change, "x" * 70_000)
    second = await ctx.receive("more", Change)
    return first, second, await ctx.call(look, second)


@durable.workflow("upgrade-echo")
async def echo(ctx, value):
    return value


async def begin(workflow_id):
    """Start an execution, and return its encoding once its first call is recorded."""
    handle = await client.submit(edit, Change(name="a"), workflow_id=workflow_id)
    while len(await handle.journal()) < 2:
        await asyncio.sleep(0.02)
    return msgspec.json.decode((await client.export(workflow_id)).split("\n")[1], type=Start).encoding


async def finish(workflow_id):
    """Return the fields that are set in the input and in a message, after their journey."""
    handle = await client.submit(edit, Change(name="a"), workflow_id=workflow_id)
    await handle.send("more", Change(email="b"))
    first, second, keys = await handle.result(timeout=120)
    assert keys == ["email", "name"]
    return [sorted(first.model_fields_set), sorted(second.model_fields_set)]


async def status(workflow_id):
    return (await client.handle(workflow_id).status()).name


async def owner(workflow_id):
    return (await client.handle(workflow_id).metadata()).owner


async def workers():
    """Return the workflows of each worker, and the reason why it is stalled."""
    return [[sorted(worker.workflows), worker.stalled] for worker in await client.workers()]


async def host():
    """Return the pid of a folder's host, and the release that it has announced."""
    return client.host and [client.host.pid, getattr(client.host, "release", None)]


@durable.workflow("upgrade-night", limit=durable.Limit(at_once=2))
async def night(ctx):
    ctx.start(echo, None, detached=True)
    await ctx.receive("never")


async def backfill_and_cancel(name):
    """Return how many of twenty nights end as cancelled, and how many have begun."""
    await client.schedule(name, night, cron="0 0 1 1 *")
    handles = await client.backfill(name, datetime(2001, 1, 1, tzinfo=UTC), datetime(2020, 1, 1, tzinfo=UTC))
    while len(await client.list(workflow=echo.name, status="COMPLETED")) < 2:
        await asyncio.sleep(0.02)
    cancelled = await client.cancel(workflow=night.name)
    await asyncio.gather(*handles, return_exceptions=True)
    assert len(cancelled) == len(await client.list(workflow=night.name, status="CANCELLED"))
    return len(cancelled), len(await client.list(workflow=echo.name))


async def quote():
    return {"price": Decimal(12)}


async def buy(ctx, runs_left):
    """Return the price as the code has got it, in each run and from a child."""
    ctx.state["prices"] = [*ctx.state.get("prices", []), (await ctx.call("quote"))["price"], Decimal(12)]
    if runs_left == 2:
        await ctx.receive("go")
        ctx.continue_as_new(1)
    from_child = await ctx.start("buy", 0) if runs_left else []
    return [*map(repr, ctx.state["prices"]), *from_child]


if "--with-shop" in sys.argv:
    durable.function(quote)
    durable.workflow(buy)


async def submit(name, workflow_id, entry_count):
    """Start an execution of the shop, and wait until its journal has so many entries."""
    handle = await client.submit(name, 2, workflow_id=workflow_id)
    while len(await handle.journal()) < int(entry_count):
        await asyncio.sleep(0.02)


async def go(workflow_id):
    await client.handle(workflow_id).send("go")
    return await client.handle(workflow_id).result(timeout=120)


@durable.workflow("upgrade-bill")
async def bill(ctx, day: date):
    pass


async def schedule_new_year(name, hour):
    """Make or move a dated schedule, and wait until it has replayed and taken that plan. Return its status."""
    cron = f"0 {hour} 1 1 *"
    await client.schedule(name, bill, cron=cron, missed="all")
    handle = client.handle(f"schedule:{name}")
    while True:
        execution = await handle.metadata()
        if execution.status.name == "DIVERGED" or execution.status.finished:
            return execution.status.name
        if execution.status.name == "WAITING" and json.loads(execution.input_json)["plan"]["times"]["cron"] == cron:
            return execution.status.name
        await asyncio.sleep(0.02)


async def refund():
    raise ConnectionError("certificate expired")


async def take_back(ctx, is_returned):
    await (ctx.call("refund") if is_returned else ctx.receive("never"))


if "--with-refunds" in sys.argv:
    durable.function(retry=durable.RetryPolicy(initial_delay=3600, max_delay=3600))(refund)
    durable.workflow(take_back)


async def begin_refund():
    """Start an order that only waits, and one whose refund fails. Return when both are parked."""
    handles = [await client.submit("take_back", name == "returned", workflow_id=name) for name in ("kept", "returned")]
    while [(await handle.status()).name for handle in handles] != ["WAITING", "WAITING"]:
        await asyncio.sleep(0.02)


async def pause(workflow_id):
    await client.handle(workflow_id).pause()


async def replay_refund():
    """Make the owner load the order whose refund has failed, and wait until that shows."""
    await client.handle("returned").pause()
    await client.handle("returned").resume()
    while not await retrying_ids():
        await asyncio.sleep(0.02)


async def has_retrying_gauge():
    from durable.prometheus import exposition

    metrics = await exposition(client)
    assert b"durable_up 1" in metrics
    return b"durable_retrying_executions" in metrics


async def retrying_ids():
    return [execution.workflow_id for execution in await client.latest(status="retrying")]


async def cancel_retrying():
    return await client.cancel(workflow="take_back", status="retrying")


def opened(kind, where, *more):
    if kind == "node":
        from durable.cluster import ClusterConfig, ClusterNode

        config = ClusterConfig(more[0], more[1], seed_nodes=more[2:], gossip_interval=0.5, rpc_timeout=90)
        return ClusterNode(config, durable.NodeStorage.make(durable.storage.open_store(where)))
    return getattr(durable, kind)(where)


async def main():
    global client
    async with opened(*sys.argv[1:]) as client:
        print(json.dumps("ready"), flush=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            try:
                print(json.dumps(await eval(line)), flush=True)
            except Exception as error:
                print(json.dumps(f"{type(error).__name__}: {error}"), flush=True)


if __name__ == "__main__":
    try:
        asyncio.run(main())
    except durable.DurableError as error:
        print(json.dumps(f"{type(error).__name__}: {error}"), flush=True)
