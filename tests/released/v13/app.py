"""The code of the stored executions."""

import enum
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

import durable


class Verdict(enum.Enum):
    FRAUD = "fraud"


NOON = datetime(2030, 1, 2, 12, tzinfo=ZoneInfo("Europe/Zurich"))
ROW = {
    "pairs": [(), (1, (2,))],
    "times": [date(2030, 1, 2), time(9), timedelta(days=1, seconds=1), NOON.astimezone(UTC), NOON],
    "bytes": [b"", b"\xff"],
    "keys": [{7: 1}, {1.5: 1}, {date(2030, 1, 2): 1}, {NOON: 1}, {Decimal("0.19"): Decimal("12.50")}],
}
CALLS: list[str] = []
"""The functions that have run in this process."""


def define(hint: Any) -> tuple[Any, Any]:
    """``hint`` is the declared type of the verdicts."""

    @durable.function("load")
    def load():
        CALLS.append("load")
        return ROW, UUID(int=7)

    @durable.function("judge")
    def judge() -> hint:
        CALLS.append("judge")
        return {Verdict.FRAUD: Verdict.FRAUD}

    @durable.function("look-up")
    def look_up(row_id):
        CALLS.append("look-up")
        raise KeyError(row_id)

    @durable.workflow("order")
    async def order(ctx, row):
        ctx.state["row"], row_id = await ctx.call(load)
        try:
            await ctx.call(look_up, row_id)
        except KeyError as error:
            [row_id] = error.args
        message = await ctx.receive("row")
        await ctx.receive("go")
        return repr([row, ctx.state["row"], message, row_id == UUID(int=7)])

    @durable.workflow("review")
    async def review(ctx):
        return repr(await ctx.call(judge))

    return order, review
