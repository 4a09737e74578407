import durable
from durable import Context
from travel import book_flight, book_hotel, cancel_flight, cancel_hotel


@durable.workflow
async def book_trip(ctx: Context, traveller: str) -> None:
    async with ctx.saga() as saga:
        await saga.call(book_flight, traveller, undo=cancel_flight)
        await saga.call(book_hotel, traveller, undo=cancel_hotel)
