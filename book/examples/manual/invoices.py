from datetime import date
from decimal import Decimal
from typing import TypedDict

import durable


class Invoice(TypedDict):
    total: Decimal
    due: date


@durable.function
def loose_invoice() -> dict:
    return {"total": Decimal("9.90"), "due": date(2030, 5, 17)}


@durable.function
def typed_invoice() -> Invoice:
    return {"total": Decimal("9.90"), "due": date(2030, 5, 17)}


@durable.workflow
async def compare(ctx: durable.Context) -> str:
    loose = await ctx.call(loose_invoice)
    typed = await ctx.call(typed_invoice)
    return f"loose: {loose}\ntyped: {typed}"


if __name__ == "__main__":
    with durable.open("memory:") as runtime:
        print(runtime.submit(compare).result())
