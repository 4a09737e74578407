"""A nightly report, in virtual time: the clocks change, and then the program is down for a week."""

import asyncio
from datetime import UTC, datetime

import durable.testing

DAY = 86_400


@durable.workflow
async def report(ctx: durable.Context, night: datetime) -> None:
    await ctx.side_effect("send", lambda: print("report for", night))


durable.schedule("nightly", report, cron="30 2 * * *", zone="Europe/Berlin")


async def main() -> None:
    async with durable.open("reports.db"):
        await asyncio.sleep(3 * DAY)
    print("(a week without a process)")
    await asyncio.sleep(7 * DAY)
    async with durable.open("reports.db"):
        await asyncio.sleep(DAY)


durable.testing.run(main(), start=datetime(2026, 3, 27, 12, tzinfo=UTC))
