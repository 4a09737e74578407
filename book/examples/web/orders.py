import durable

retry = durable.RetryPolicy(max_attempts=5, initial_delay=1)  # for 15 s


@durable.function(retry=retry, timeout=30)
async def charge(order: str) -> str:
    # A real one asks the bank first, so that no repeat charges twice:
    # see "Charging a customer once" in the manual.
    await durable.current_call().emit("charging")
    return f"payment-of-{order}"


@durable.function
async def refund(order: str) -> None:
    await durable.current_call().emit("refunding whatever was paid")


@durable.function(timeout=30)
async def ship(order: str) -> str:
    await durable.current_call().emit("shipping")
    return f"parcel-of-{order}"


@durable.function
async def recall(order: str) -> None:
    await durable.current_call().emit("recalling any parcel")


@durable.workflow
async def process_order(ctx: durable.Context, order: str) -> str:
    try:
        async with ctx.saga() as saga:  # any exception undoes its steps
            payment = await saga.call(charge, order, undo=refund)
            if not await ctx.receive("approval", bool, timeout=86_400):
                raise PermissionError("the clerk has refused the order")
            parcel = await saga.call(ship, order, undo=recall)
    except (PermissionError, TimeoutError):  # or no answer within a day
        return "refunded"
    await ctx.sleep(14 * 86_400)  # no thread or process has to wait
    await ctx.side_effect("ask", lambda: print(f"How was it, {order}?"))
    return f"{payment}, {parcel}"
