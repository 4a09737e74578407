"""An execution that began before release 0.14 keeps its values until it ends, and so do its later runs, children and forks."""

import asyncio
import enum
from datetime import date
from decimal import Decimal

import pytest
from support.memory_nodes import in_virtual_time

import durable


class Verdict(enum.Enum):
    FRAUD = "fraud"


ROW = {7: (date(2030, 1, 2), Decimal("1.50"), Verdict.FRAUD)}
AS_IN_0_13 = repr({"7": ["2030-01-02", Decimal("1.50"), "fraud"]})


@durable.function("older-load")
def load():
    return ROW


@durable.workflow("older-child")
async def child(ctx, row):
    return [repr(row), repr(await ctx.call(load))]


@durable.workflow("older-order")
async def order(ctx, row):
    if "row" not in ctx.state:
        ctx.state["row"] = ROW
        ctx.continue_as_new(row)
    rows = [row, ctx.state["row"], await ctx.call(load), await ctx.receive("row")]
    return [*map(repr, rows), *await ctx.start(child, ROW)]


@pytest.mark.parametrize("workflow_id", ["order-7", "Bestellung für Zoë"])
@in_virtual_time
async def test_run_of_encoding_2_or_3_gets_text(workflow_id, monkeypatch):
    async with durable.open("memory:") as runtime:
        with monkeypatch.context() as earlier:
            earlier.setattr("durable.engine.executions.creation.ENCODING", 2 if workflow_id.isascii() else 3)
            handle = await runtime.submit(order, ROW, workflow_id)
        await asyncio.sleep(1)
        fork = await handle.fork(at=0, force=True)
        for each in handle, fork:
            await each.send("row", ROW)
            assert await each == [AS_IN_0_13] * 6
