import durable

printer = {"has_ink": False}


@durable.function
def do(action: str) -> None:
    if action == "print the label" and not printer["has_ink"]:
        action = "print a blank label"
    print(f"{durable.current_call().workflow_id}: {action}")


@durable.workflow
async def sell(ctx: durable.Context) -> None:
    await ctx.call(do, "charge")  # entry 0
    await ctx.call(do, "print the label")  # entry 1


if __name__ == "__main__":
    with durable.open("orders.db") as runtime:
        handle = runtime.submit(sell, workflow_id="order-7")
        handle.result()
        printer["has_ink"] = True
        handle.fork(at=1, workflow_id="order-7b").result()
