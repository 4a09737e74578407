"""Whether the bank keeps no money of a customer who gets no parcel, wherever the process dies."""

from __future__ import annotations

from types import ModuleType

import shop
from bookstitch.cell import Wrong
from exercises.runs import sagas_everywhere


def check(code: ModuleType) -> str:
    ending, worlds, problems = sagas_everywhere(code.process_order, "order-7", shop.begin)
    if any(world.balance() != shop.PRICE or not world.parcels for world in worlds):
        raise Wrong(f"Nothing stands in the way of `order-7`, and it is not both paid and shipped. It ends as {ending}")
    ending, worlds, more = sagas_everywhere(code.process_order, "order-13", shop.begin)
    if any(world.balance() > 0 for world in worlds):
        raise Wrong(f"The lorry has no room for `order-13`, and the bank keeps the customer's money. The order ends as {ending}")
    if any(world.balance() < 0 for world in worlds):
        raise Wrong("The customer of `order-13` gets back more than he has paid.")
    if problems or more:
        raise Wrong(f"The ledger is right, but a crash changes how an order ends. {(problems or more)[0]}")
    return f"Every customer without a parcel gets the money back, even in {len(worlds) - 1} runs with a crash."
