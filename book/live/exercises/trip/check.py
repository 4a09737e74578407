"""Whether a traveller has flight and hotel, or neither, whatever fails."""

from __future__ import annotations

from types import ModuleType

import travel
from bookstitch.cell import Wrong
from exercises.runs import sagas_everywhere

TRAVELLERS = {
    "Ada": "nothing fails",
    "Ben": "the hotel is full",
    "Cleo": "the hotel books a room, and its answer is lost",
    "Dan": "the airline books a seat, and its answer is lost",
    "Gus": "the request reaches the hotel after the workflow has ended",
}


def check(code: ModuleType) -> str:
    for traveller, what in TRAVELLERS.items():
        ending, worlds, problems = sagas_everywhere(code.book_trip, traveller, travel.begin)
        for booked in worlds:
            if booked.has_late_request:
                booked.take_room()
            if len(booked) == 1:
                raise Wrong(f"{traveller}: {what}. In the end there is a {min(booked)} alone. The workflow ends as {ending}")
            if traveller == "Ada" and not booked:
                raise Wrong(f"Ada: {what}, and she has neither flight nor hotel. The workflow ends as {ending}")
        if problems:
            raise Wrong(f"{traveller}: {what}, and a crash changes how the workflow ends. {problems[0]}")
    return "Flight and hotel, or neither: even if a company books late or without saying so, and wherever the process dies."
