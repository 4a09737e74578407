"""A worker records each request, whatever its other executions are writing at that moment."""

from __future__ import annotations

import pytest
from support.memory_nodes import asynchronous, turns

from durable import Context, Limit, workflow
from durable.notebook.playground.breakpoints import SteppedNode
from durable.storage import InMemoryStore


@pytest.mark.usefixtures("own_registrations")
@pytest.mark.parametrize("request_kind", ["submit", "send"])
@asynchronous
async def test_a_request_is_answered_although_another_partition_writes_first(request_kind):
    @workflow("breakpoints-listens", limit=Limit(at_once=1))
    async def listens(ctx: Context) -> str:
        return await ctx.receive("end", str)

    node = SteppedNode(InMemoryStore.open)
    await node.submit(listens.name, listens.version, (), "first")
    runtime, _ = await node._open()
    while not runtime._engine.batches.open_partitions():  # until the limit's partition is about to record its grant
        await turns(1)
    if request_kind == "submit":
        await node.submit(listens.name, listens.version, (), "second")
    await node.send("first", "end", "done")
    assert await node.result("first") == '"done"'
    await node.stop()
