"""Workflows that get into the kinds of trouble that the web UI repairs. They pay at the bank of `ui_tabs`."""

from __future__ import annotations

from contextlib import suppress

import durable
from durable import Context
from support.ui_shop import HOSTILE
from support.ui_tabs import BANK, LEDGER, charge, note, sell


@durable.function("incidents-mark-failed")
async def mark_failed() -> None:
    pass


@durable.function(f"incidents-{HOSTILE}")
async def oddly_named() -> None:
    pass


@durable.function("incidents-refund", retry=durable.RetryPolicy(max_attempts=1))
async def refund() -> None:
    if not BANK["is_up"]:
        raise ConnectionError("no refund")
    LEDGER.append("refund")


@durable.function("incidents-charge", retry=durable.RetryPolicy(max_attempts=10_000, initial_delay=0.5, max_delay=0.5))
async def patient_charge(error: str) -> None:
    if not BANK["is_up"]:
        raise ConnectionError(error)


@durable.workflow("incidents-patient")
async def patient(ctx: Context, error: str = "the bank is down") -> None:
    await ctx.call(patient_charge, error)


@durable.workflow("incidents-invoice")
async def invoice(ctx: Context, also: str = "") -> None:
    try:
        await ctx.call(charge, ctx.workflow_id)
    except ConnectionError:
        await ctx.call(mark_failed)
        if also == "refunds":
            await ctx.call(note, "refund")
        if also == "is odd":
            await ctx.call(oddly_named)
        raise


@durable.workflow("incidents-saga")
async def saga_order(ctx: Context, way: str = "waits") -> None:
    with suppress(*[Exception] * (way == "completes")):
        async with ctx.saga() as saga:
            await saga.call(note, "charge", undo=refund)
            if way == "waits":
                await ctx.receive("address")
            raise LookupError("no stock")


@durable.workflow("incidents-saga-parent")
async def saga_parent(ctx: Context, way: str) -> None:
    await ctx.start(saga_order, way, workflow_id=f"{ctx.workflow_id}-child")


@durable.workflow("incidents-parent")
async def parent(ctx: Context) -> None:
    try:
        await ctx.start(sell, ctx.workflow_id, workflow_id=f"{ctx.workflow_id}-child")
    except durable.WorkflowFailed as error:
        raise LookupError("the child has failed") from error


@durable.workflow("incidents-night")
async def night(ctx: Context) -> None:
    for number in range(3):
        ctx.start(late_sale, workflow_id=f"child-{number}", detached=True)


@durable.workflow("incidents-late-sale")
async def late_sale(ctx: Context) -> None:
    await ctx.receive("go")
    await ctx.call(charge, ctx.workflow_id)
