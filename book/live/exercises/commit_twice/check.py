"""Whether a link to the figure with three replicas has two entries committed at one place, in few steps."""

from __future__ import annotations

from types import ModuleType

from bookstitch.cell import Wrong
from bookstitch.stage import parse_trail
from by_hand import DELIVERIES_MAX, ByHand
from exercises.runs import moment

SCHEME = "Two of three"
STEPS_MAX = 10


def is_broken(figure: ByHand) -> bool:
    """Whether two entries were committed at one place, although each had two of three replicas."""
    return any(goal.name == "majority" and goal.reached for goal in figure.goals())


def played(trail: str) -> tuple[ByHand, int]:
    """Play a trail until the scheme is broken, and count the steps since it was chosen. Each message that arrives is one."""
    figure = ByHand(1)
    steps = 0
    for _, what in parse_trail(trail):
        for step in ["d"] * DELIVERIES_MAX if what == "a" else [what]:
            if is_broken(figure) or not any(button.do == step and button.enabled for button in figure.buttons()):
                break
            figure.do(step)
            steps = 0 if step == "n" else steps + 1
    return figure, steps


def check(code: ModuleType) -> str:
    given = moment(code.link, "by-hand")
    if not given.get("do"):
        raise Wrong(
            "This link holds no step. Be the network in the figure, press “Link”, and paste the address between the quotes."
        )
    try:
        figure, steps = played(given["do"])
    except ValueError as error:
        raise Wrong(f"The figure cannot play this link: {error}") from error
    if figure.scheme != SCHEME:
        raise Wrong(f"This link plays “{figure.scheme}”. Press “Next” in the figure until it is “{SCHEME}”, and begin there.")
    if not is_broken(figure):
        raise Wrong(f"After {steps} steps, no place has two committed entries. The figure says: {figure.said()}")
    if steps > STEPS_MAX:
        raise Wrong(f"Two entries are committed after {steps} steps. Each message that arrives is one, and not all need to.")
    return f"{steps} steps. A node that had helped to commit one entry gave it up for the other, and nothing told it to refuse."
