"""Flights, hotels and cars for the exercises. `booked` is what stands in the books of all companies."""

from __future__ import annotations

import durable


class Books(set[str]):
    """What is booked, and what the hotel knows besides."""

    has_hotel_cancellation = False
    has_late_request = False
    """Whether a request for a room is still on the network."""

    def take_room(self) -> None:
        if not self.has_hotel_cancellation:  # a cancellation may have overtaken its booking
            self.add("hotel")


booked = Books()


class NoRoom(Exception):
    """The hotel is full, or all cars are taken."""


def begin() -> Books:
    """Begin anew: nothing is booked."""
    global booked
    booked = Books()
    return booked


@durable.function
async def book_flight(traveller: str) -> None:
    booked.add("flight")
    if traveller == "Dan":
        raise TimeoutError("the airline has not answered")  # and has booked all the same


@durable.function
async def cancel_flight(traveller: str) -> None:
    booked.discard("flight")  # to cancel what is not booked does no harm


@durable.function
async def book_hotel(traveller: str) -> None:
    if traveller == "Ben":
        raise NoRoom("the hotel is full")
    if traveller == "Gus":
        booked.has_late_request = True
        raise TimeoutError("the hotel has not answered")  # and has yet to get the request
    booked.take_room()
    if traveller == "Cleo":
        raise TimeoutError("the hotel has not answered")  # and has booked all the same


@durable.function
async def cancel_hotel(traveller: str) -> None:
    booked.has_hotel_cancellation = True
    booked.discard("hotel")


@durable.function
async def book_car(traveller: str) -> str:
    """Return the number of the booking."""
    if traveller == "Eve":
        raise NoRoom("there is no car left")
    booked.add("car")
    return f"car-of-{traveller}"


@durable.function
async def cancel_car(number: str) -> None:
    if not number.startswith("car-of-"):
        raise LookupError(f"no car was booked under the number {number!r}")
    booked.discard("car")


@durable.function
async def pay(traveller: str) -> None:
    if traveller == "Finn":
        raise PermissionError("the bank declines the card")
    booked.add("payment")


@durable.function
async def repay(traveller: str) -> None:
    booked.discard("payment")
