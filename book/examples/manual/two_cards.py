import logging
from contextlib import suppress

import durable

payments: dict[str, list[str]] = {}  # the bank's books: each order's cards


@durable.function(timeout=30)
async def charge(order: str, card: str) -> None:
    if card not in payments.setdefault(order, []):
        payments[order].append(card)
        print("bank: charged the", card)
    if card == "debit card":
        raise ConnectionError("the bank's answer is lost")


@durable.function
async def refund(order: str) -> None:
    for card in payments.pop(order, []):
        print("bank: refunded the", card)


@durable.function(timeout=30)
async def ship(order: str) -> None:
    raise LookupError("no lorry has room")


@durable.function
async def recall(order: str) -> None:
    print("lorry: recalled any parcel")


@durable.workflow
async def pay(ctx: durable.Context, order: str) -> str:
    for card in ("debit card", "credit card"):
        with suppress(ConnectionError, durable.FunctionTimeout):
            async with ctx.saga() as saga:
                await saga.call(charge, order, card, undo=refund)
            return card
    raise PermissionError("no card has paid")


@durable.workflow
async def buy(ctx: durable.Context, order: str) -> None:
    async with ctx.saga() as saga:
        await saga.start(pay, order, undo=refund)
        await saga.call(ship, order, undo=recall)


if __name__ == "__main__":
    logging.disable()  # the failures would be logged with their tracebacks
    with durable.open("memory:") as runtime, suppress(durable.WorkflowFailed):
        runtime.submit(buy, "order-7").result()
