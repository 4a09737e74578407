"""A process of any release: ``upgrade_app.py open|connect|node WHERE [...]``. It evaluates each line, and prints JSON."""

import asyncio
import json
import os
import sys
import threading
from datetime import UTC, datetime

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


async def array(workflow_id):
    import numpy as np

    await client.submit(echo, np.arange(3), workflow_id=workflow_id)
    return await result(workflow_id)


async def result(workflow_id):
    return repr(await client.handle(workflow_id).result(timeout=120))


async def is_live(node_id):
    """Whether this node's replication still counts on a peer."""
    return client._host.core.shared.is_live(node_id)


async def owner(workflow_id):
    return (await client.handle(workflow_id).metadata()).owner


async def prepaid(ctx):
    await ctx.receive("paid")
    try:
        await ctx.receive("in stock")
    except asyncio.CancelledError:
        return "refunded"


if "--with-prepaid" in sys.argv:
    durable.workflow(prepaid)


async def pay_and_cancel(name):
    """Do that to an execution whose code no process has yet."""
    from durable.client.requests import Submit

    await client._desk.ask(Submit(name, 1, b"null", name))
    await client.handle(name).send("paid")
    await client.handle(name).cancel()


HOTEL_HAS_BEGUN = threading.Event()
HOTEL_MAY_END = threading.Event()
GIVEN_BACK = []


@durable.function("upgrade-book")
def book(item):
    if item == "hotel":
        HOTEL_HAS_BEGUN.set()
        HOTEL_MAY_END.wait()


@durable.function("upgrade-give-back")
async def give_back(item):
    GIVEN_BACK.append(item)
    if HOTEL_HAS_BEGUN.is_set():  # the process that has booked is killed here
        await asyncio.Event().wait()


@durable.workflow("upgrade-trip")
async def trip(ctx):
    async with ctx.saga() as saga:
        for item in "flight", "hotel":
            await ctx.call(book, item, timeout=60)
            saga.on_rollback(give_back, item)


async def cancel_in_last_step(workflow_id):
    """Return the patches that are in use when the rollback has begun."""
    handle = await client.submit(trip, workflow_id=workflow_id)
    await asyncio.to_thread(HOTEL_HAS_BEGUN.wait)
    await handle.cancel()
    HOTEL_MAY_END.set()
    while not GIVEN_BACK:
        await asyncio.sleep(0.02)
    [version] = await client.versions()
    return list(version.patches)


async def given_back(workflow_id):
    while not (await client.handle(workflow_id).status()).finished:
        await asyncio.sleep(0.02)
    return GIVEN_BACK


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


def opened(kind, where, *more):
    if kind == "node":
        from durable.cluster import ClusterConfig, ClusterNode

        config = ClusterConfig(more[0], more[1], seed_nodes=more[2:], gossip_interval=0.5, rpc_timeout=90)
        return ClusterNode(config, durable.NodeStorage.make(durable.storage.open_store(where)))
    if "DURABLE_KEYS" in os.environ:
        from durable.storage.keyring import Keyring

        return durable.open(where, durable.NodeConfig(keyring=Keyring.from_env()))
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
