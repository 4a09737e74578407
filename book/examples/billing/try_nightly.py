import asyncio
import logging
from datetime import UTC, datetime

import bank
import nightly  # noqa: F401

import durable.testing

logging.disable()  # the outage would fill the page


async def show_ledger(event: str) -> None:
    await asyncio.sleep(7200)
    print(f"{event}:", sorted(charge.payment for charge in bank.ledger))


async def main() -> None:
    async with durable.open("memory:") as runtime:
        bank.world["bank_is_up"] = False
        await asyncio.sleep(6 * 3600)
        await show_ledger("after a night without the bank")

        bank.world["bank_is_up"] = True
        await runtime.retry(workflow="collect", detached=True)
        await show_ledger("after the retry")

        await runtime.purge(0)
        await show_ledger("after a purge")
        night = datetime(2025, 1, 1, 2, 30, tzinfo=UTC)
        print("a backfill starts:", await runtime.backfill("billing", since=night))
        await runtime.trigger("billing", at=night)
        await show_ledger("after the night has run again")


if __name__ == "__main__":
    durable.testing.run(main())  # in virtual time, from 1 January 2025
