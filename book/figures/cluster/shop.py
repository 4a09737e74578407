"""The workflows that run in the figures of chapter 5."""

import durable
from durable import Context
from durable.journal.keys import partition_of

ORDER = "order-7"
PARTITION = partition_of(ORDER)


@durable.workflow
async def order(ctx: Context) -> str:
    return await ctx.receive("approval", str)


@durable.workflow
async def paid_order(ctx: Context, warehouse_id: str) -> None:
    await ctx.send(warehouse_id, "pack", ctx.workflow_id)
    await ctx.receive("delivered")


@durable.workflow
async def warehouse(ctx: Context) -> list[str]:
    parcels = []
    while (parcel := await ctx.receive("pack", str)) != "closing time":
        parcels.append(parcel)
    return parcels
