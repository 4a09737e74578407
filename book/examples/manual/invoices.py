import enum
import logging
from datetime import date
from decimal import Decimal
from typing import TypedDict

import durable


class Plan(enum.Enum):
    PRO = "pro"


class Invoice(TypedDict):
    due: date
    plan: Plan


@durable.function
def dated_invoice():
    return {"due": date(2030, 5, 17), "prices": {7: Decimal("9.90")}}


@durable.function
def loose_invoice():
    return {"due": date(2030, 5, 17), "plan": Plan.PRO}


@durable.function
def typed_invoice() -> Invoice:
    return {"due": date(2030, 5, 17), "plan": Plan.PRO}


@durable.workflow
async def read(ctx: durable.Context, function: str) -> str:
    return repr(await ctx.call(function))


if __name__ == "__main__":
    logging.disable()  # the log would repeat the error
    with durable.open("memory:") as runtime:
        for function in "dated_invoice", "loose_invoice", "typed_invoice":
            try:
                print(runtime.submit(read, function).result())
            except durable.ReplayError as error:
                print(error)
