import asyncio

import durable
from durable.testing import run

payments: dict[str, int] = {}  # the bank's books, by idempotency key
void_keys: set[str] = set()


def bank_charges(key: str, cents: int) -> None:
    if key in void_keys:
        print("bank: refused a charge whose key is void")
    else:
        payments.setdefault(key, cents)


def bank_refunds(key: str) -> None:
    void_keys.add(key)  # even if no such charge has arrived yet
    print("bank: refunded", payments.pop(key, 0), "cents")


@durable.function(timeout=30)
async def charge(key: str, cents: int) -> None:
    # The request is stuck in a proxy for a minute.
    asyncio.get_running_loop().call_later(60, bank_charges, key, cents)
    await asyncio.sleep(60)


@durable.function
async def refund(key: str) -> None:
    bank_refunds(key)


@durable.workflow
async def pay(ctx: durable.Context, cents: int) -> None:
    try:
        async with ctx.saga() as saga:
            await saga.call(charge, str(ctx.uuid4()), cents, undo=refund)
    except durable.FunctionTimeout:
        pass


async def main() -> None:
    async with durable.open("memory:") as runtime:
        await runtime.submit(pay, 4200, workflow_id="order-7")
        await asyncio.sleep(120)
    print("the customer has paid", sum(payments.values()), "cents")


if __name__ == "__main__":
    run(main())  # in virtual time
