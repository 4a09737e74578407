"""A workflow that keeps count of the violins in stock, and answers questions."""

import durable


@durable.workflow
async def stock(ctx: durable.Context, count: int) -> None:
    ctx.state["left"] = count
    while ctx.state["left"]:
        take = await ctx.receive_question("take", int)
        enough = 0 < take.value <= ctx.state["left"]
        if enough:
            ctx.state["left"] -= take.value
        take.reply(enough)


if __name__ == "__main__":
    with durable.open("orders.db") as runtime:
        violins = runtime.submit(stock, 3, "violins")
        print("may I have two?", violins.ask("take", 2, timeout=30))
        print(violins.state())
