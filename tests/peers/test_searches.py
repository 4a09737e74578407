"""Listings, searches and totals give the same answers through their indexes as reading every execution would."""

import asyncio
import itertools
from contextlib import suppress

import pytest
from support.deployments import PATIENCE_S

import durable
from durable import Context, NodeConfig, Status
from durable.journal import keys

IDS = [each for n in range(20_000) if keys.partition_of(each := f"n{n}") < 2][:110]
"""They crowd two partitions, so that some filters have many candidates in each, and some few."""
ENDS = {"done": Status.COMPLETED, "fail": Status.FAILED, "wait": Status.WAITING, "cancel": Status.CANCELLED, "pause": Status.PAUSED}


async def body(ctx: Context, end: str) -> None:
    if end == "fail":
        raise ValueError("as planned")
    if end != "done":
        await ctx.receive("go")


@durable.workflow("searches-common")
async def common(ctx: Context, end: str) -> None:
    await body(ctx, end)


@durable.workflow("searches-rare")
async def rare(ctx: Context, end: str) -> None:
    await body(ctx, end)


async def brought_to(client, number, end, **options):
    labels = {"tenant": "big" if number % 5 else "small", "n": str(number), **options.pop("labels", {})}
    handle = await client.submit(common if number % 9 else rare, end, IDS[number], labels=labels, **options)
    if end == "cancel":
        await handle.cancel()
    elif end == "pause":
        await handle.pause()
    while await handle.status() is not ENDS[end]:
        await asyncio.sleep(0.02)


async def paged(read, cursor, **filters):
    found = []
    more = None
    while True:
        page = await read(limit=25, **{cursor: more}, **filters)
        found += [one.workflow_id for one in page]
        if (more := page.more) is None:
            return found


async def compare(client):
    everything = await client.list(limit=1_000)
    labels = [{}, {"tenant": "big"}, {"tenant": "small"}, {"tenant": "big", "n": "7"}, {"tenantb": "ig"}]
    statuses = [None, Status.COMPLETED, Status.WAITING, Status.FAILED, Status.CANCELLED]
    cases = [*itertools.product(statuses, [None, rare.name, common.name], labels)][::4]
    for status, workflow, label in [*cases, (Status.PAUSED, None, {}), (Status.RUNNING, None, {}), (None, "nobody", {})]:
        due = [
            one for one in everything if status in (None, one.status) and workflow in (None, one.workflow) and one.has_labels(label)
        ]
        filters = {"status": status, "workflow": workflow, "labels": label}
        assert await paged(client.list, "after", **filters) == [one.workflow_id for one in due], filters
        due.sort(key=lambda one: (one.updated_at if status is Status.FAILED else one.created_at, one.workflow_id), reverse=True)
        assert await paged(client.latest, "before", **filters) == [one.workflow_id for one in due], filters
    totals = await client.totals()
    ends = [one.status for one in everything]
    assert totals.all == len(ends)
    assert totals.failed == ends.count(Status.FAILED)
    assert totals.open == ends.count(Status.WAITING) + ends.count(Status.PAUSED)


@pytest.mark.slow
@pytest.mark.parametrize("keyring", [None, durable.Keyring({1: b"k" * 32})], ids=["plain", "encrypted"])
def test_every_filter_finds_what_a_full_listing_has(deploy, keyring):
    async def scenario(client):
        ends = ["done"] * 9 + [*ENDS]
        await asyncio.gather(*(brought_to(client, number, ends[number % len(ends)]) for number in range(len(IDS))))
        assert [one.input_json for one in await client.latest(labels={"n": "7"})] == ['"done"']
        await brought_to(client, 0, "done", again=True, labels={"tenant": "big"})
        await client.handle(IDS[1]).forget()
        await (woken := client.handle(IDS[11])).send("go")
        await woken.result(PATIENCE_S)
        await (retried := client.handle(IDS[10])).retry(from_start=True)
        with suppress(durable.WorkflowFailed):
            await retried.result(PATIENCE_S)
        await compare(client)
        assert len(await client.purge(0)) > 80
        assert {one.status for one in await client.list(labels={"tenant": "big"})} == {Status.WAITING, Status.PAUSED}
        assert (totals := await client.totals()).all == totals.open

    deploy(NodeConfig(keyring=keyring, park_after=0)).run(scenario)
