import durable
from durable import Context
from travel import book_car, book_flight, book_hotel, cancel_car, cancel_flight, cancel_hotel, pay, repay


@durable.workflow
async def book_trip(ctx: Context, traveller: str) -> None:
    async with ctx.saga() as saga:
        await saga.call(book_flight, traveller, undo=cancel_flight)
        await saga.call(book_hotel, traveller, undo=cancel_hotel)
        await saga.call(pay, traveller, undo=repay)
