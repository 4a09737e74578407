"""Whether a workflow never has more than three calls under way, and lets none wait without need."""

from __future__ import annotations

from types import ModuleType

import warehouse
from bookstitch.cell import Wrong
from exercises.runs import everywhere

ORDERS = [f"order-{number}" for number in range(1, 10)]
LEAVES_S = 6 * 60


def check(code: ModuleType) -> str:
    ending, worlds, problems = everywhere(code.load_all, ORDERS, warehouse.begin)
    for world in worlds:
        if world.too_many:
            *others, last = world.too_many
            crash = "" if world is worlds[0] else "After a crash, "
            raise Wrong(f"{crash}`{last}` comes to the gates while {', '.join(others)} are still there.")
    loaded = worlds[0].loaded
    if missing := [order for order in ORDERS if order not in loaded]:
        raise Wrong(f"`{missing[0]}` is not loaded. The workflow ends as {ending}")
    if max(loaded.values()) > LEAVES_S:
        minutes = round(max(loaded.values()) / 60)
        raise Wrong(f"Loading takes {minutes} minutes. Nobody is in the way, but a gate stands empty while orders wait.")
    if problems and "different event loop" in problems[0]:
        raise Wrong("An object outside the workflow belongs to one process, and the next one cannot use it. Make it inside.")
    if problems:
        raise Wrong(f"The gates are used well, but a crash changes how the workflow ends. {problems[0]}")
    return f"Never more than three, also in {len(worlds) - 1} runs with a crash: what is loaded again waits for a gate again."
