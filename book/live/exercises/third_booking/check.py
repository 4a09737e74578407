"""Whether a traveller has flight, hotel and car, or nothing, wherever the process dies."""

from __future__ import annotations

from types import ModuleType

import travel
from bookstitch.cell import Wrong
from exercises.runs import sagas_everywhere

ALL = {"flight", "hotel", "car", "payment"}
TRAVELLERS = {
    "Ada": "nothing fails",
    "Ben": "the hotel is full",
    "Eve": "there is no car left",
    "Finn": "the bank declines his card",
}


def check(code: ModuleType) -> str:
    crashes = 0
    for traveller, what in TRAVELLERS.items():
        ending, worlds, problems = sagas_everywhere(code.book_trip, traveller, travel.begin)
        crashes += len(worlds) - 1
        if "SagaRollbackFailed" in ending and "(cancel_car)" not in ending:
            raise Wrong(f"{traveller}: {what}. Then a compensation fails. Does it cope when there is nothing to undo? {ending}")
        if "(cancel_car)" in ending:
            raise Wrong(f"{traveller}: {what}. Then `cancel_car` is called, but not with the number of a booking.")
        for booked in worlds:
            if booked != (ALL if traveller == "Ada" else set()):
                left = ", ".join(sorted(booked)) or "nothing"
                why = f" The workflow ends as {ending}" if ending.startswith("FAILED") else ""
                raise Wrong(f"{traveller}: {what}. What is booked in the end: {left}.{why}")
        if problems:
            raise Wrong(f"{traveller}: {what}, and a crash changes how the workflow ends. {problems[0]}")
    return f"All or nothing, also in {crashes} runs with a crash. The journal has the car's number, so any process can cancel it."
