"""Stands in for your payment service. It honours idempotency keys."""

import asyncio
from dataclasses import dataclass


class Declined(Exception):
    pass


@dataclass
class Charge:
    id: int
    payment: str
    cents: int
    status: str  # "paid", "declined" or "refunded"


ledger: list[Charge] = []
charges_by_key: dict[str, Charge] = {}
world = {"bank_is_up": True, "card_works": True}


async def connect() -> None:
    await asyncio.sleep(0.1)
    if not world["bank_is_up"]:
        raise ConnectionError("the bank does not answer")


async def charges_for(payment: str) -> list[Charge]:
    await connect()
    return [charge for charge in ledger if charge.payment == payment]


async def charge(payment: str, cents: int, key: str) -> None:
    await connect()
    if key not in charges_by_key:
        status = "paid" if world["card_works"] else "declined"
        charges_by_key[key] = Charge(len(ledger), payment, cents, status)
        ledger.append(charges_by_key[key])
    if charges_by_key[key].status == "declined":
        raise Declined(payment)


async def refund(charge_id: int) -> None:
    await connect()
    ledger[charge_id].status = "refunded"  # a second refund changes nothing
