"""Chooses the states of a widget that are recorded. Only their count decides, so every machine chooses the same ones."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any, NamedTuple

from bookstitch.widgets.trees import MENUS, NUMBER_SLIDERS, SLIDERS, SWITCHES, Tree

State = tuple[int, ...]  # the position of each control
RECORDABLE = SLIDERS | MENUS | SWITCHES
GRID_POSITIONS_MIN = 5  # of a slider; with fewer, the sliders move one at a time
POSITIONS_MIN = 3  # both ends, and the author's value
POSITIONS_MAX = 2001  # more than any plan has


class Axis(NamedTuple):
    """The values that one control can take."""

    widget_id: str
    trait: str
    values: list[Any]
    authors_value: Any
    is_slider: bool

    @property
    def start(self) -> int:
        return self.values.index(self.authors_value)

    def thinned(self, count: int) -> Axis:
        """Return a slider with evenly spread values, which include both ends and the author's. A menu keeps all its entries."""
        if not self.is_slider:
            return self
        start = self.start
        positions = spread(len(self.values), count)
        if start not in positions:
            positions.remove(min(positions[1:-1], key=lambda position: abs(position - start)))
            positions.append(start)
        return self._replace(values=[self.values[position] for position in sorted(positions)])


class Plan(NamedTuple):
    axes: list[Axis]
    states: list[State]

    def values_at(self, state: State) -> list[Any]:
        return [axis.values[position] for axis, position in zip(self.axes, state, strict=True)]


def can_move(control: Tree) -> bool:
    """Whether a control has a list of several values."""
    try:
        return control["kind"] in RECORDABLE and len(axis_of(control).values) > 1
    except (ArithmeticError, TypeError, ValueError):  # a bound is infinite, or the step is negative
        return False


def axis_of(control: Tree) -> Axis:
    state = control["state"]
    trait = "index" if "index" in state else "value"
    values: list[Any] = [False, True]
    if control["kind"] in NUMBER_SLIDERS:
        values = numbers_of(state)
    elif trait == "index":
        values = [None] if state["index"] is None else []
        values += range(len(state["_options_labels"]))
    return Axis(control["id"], trait, values, state[trait], control["kind"] in SLIDERS)


def numbers_of(slider: dict[str, Any]) -> list[float]:
    span = slider["max"] - slider["min"]
    step = slider["step"] or span / 100 or 1
    step_count = int(span / step + 1e-9)
    digits = 10 - math.floor(math.log10(step))  # so that three steps of 0.1 make 0.3
    numbers = [round(slider["min"] + step * position, digits) + 0 for position in spread(step_count + 1, POSITIONS_MAX)]
    numbers = [min(max(number, slider["min"]), slider["max"]) for number in numbers]
    if slider["max"] - numbers[-1] > step * 1e-6:  # the last step is a short one
        numbers.append(slider["max"])
    if "base" in slider:
        numbers = [slider["base"] ** exponent for exponent in numbers]
    return sorted([slider["value"], *(number for number in numbers if not math.isclose(number, slider["value"], rel_tol=1e-12))])


def spread(length: int, count: int) -> list[int]:
    """Return at most ``count`` positions below ``length``.

    >>> spread(101, 5)
    [0, 25, 50, 75, 100]
    """
    if length <= count:
        return list(range(length))
    return [round(index * (length - 1) / (count - 1)) for index in range(count)]


def choose(axes: list[Axis], states_max: int) -> Plan | None:
    """Return the fullest plan that fits, or None.

    The best has all controls move together. The next lets one slider move with all the menus, since a menu often decides whether
    a slider matters. The last moves one control at a time.
    """
    everything = range(len(axes))
    menus = [index for index in everything if not axes[index].is_slider]
    schemes = (
        ([list(everything)], GRID_POSITIONS_MIN),
        ([[*menus, index] for index in everything if index not in menus] or [menus], POSITIONS_MIN),
        ([[index] for index in everything], POSITIONS_MIN),
    )
    for groups, positions_min in schemes:
        best_plan = None
        for count in range(positions_min, max(states_max, positions_min) + 1):
            thin_axes = [axis.thinned(count) for axis in axes]
            states = dict.fromkeys(state for group in groups for state in islice(grid(thin_axes, group), states_max + 1))
            if len(states) > states_max:
                break
            best_plan = Plan(thin_axes, list(states))
            if thin_axes == axes:
                break
        if best_plan:
            return best_plan
    return None


def grid(axes: list[Axis], moving: Sequence[int]) -> Iterator[State]:
    """Yield all states of the moving controls. Neighbours differ in one control, because each change calls the author's code."""
    if not moving:
        yield tuple(axis.start for axis in axes)
        return
    index = moving[-1]
    positions = list(range(len(axes[index].values)))
    for state in grid(axes, moving[:-1]):
        yield from ((*state[:index], position, *state[index + 1 :]) for position in positions)
        positions.reverse()
