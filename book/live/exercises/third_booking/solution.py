import durable
from durable import Context
from travel import book_car, book_flight, book_hotel, cancel_car, cancel_flight, cancel_hotel, pay, repay


@durable.function
async def give_back_car(result: str | None = None) -> None:
    # Without a number, a booking may still exist. A careful compensation would
    # find it by its traveller, but this company cancels only by number.
    if result is not None:
        await cancel_car(result)


@durable.workflow
async def book_trip(ctx: Context, traveller: str) -> None:
    async with ctx.saga() as saga:
        await saga.call(book_flight, traveller, undo=cancel_flight)
        await saga.call(book_hotel, traveller, undo=cancel_hotel)
        await saga.call(book_car, traveller, undo=give_back_car)
        await saga.call(pay, traveller, undo=repay)
