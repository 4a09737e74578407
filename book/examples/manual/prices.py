from decimal import Decimal

import durable


@durable.function
def loose_offer() -> dict:
    return {"price": Decimal("9.90")}


@durable.function
def typed_offer() -> dict[str, Decimal]:
    return {"price": Decimal("9.90")}


@durable.workflow
async def three_teas(ctx: durable.Context) -> str:
    loose = await ctx.call(loose_offer)
    typed = await ctx.call(typed_offer)
    return f"loose: {loose['price'] * 3}, typed: {typed['price'] * 3}"


if __name__ == "__main__":
    with durable.open("memory:") as runtime:
        print(runtime.submit(three_teas).result())
