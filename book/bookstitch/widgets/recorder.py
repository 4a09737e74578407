"""Records what a widget shows in each state of a `plan`, or refuses if a page could then mislead its reader.

It moves the controls as a reader would, so `interact`, `interactive_output` and `observe` need no code of their own. The widget's
*skeleton* is its moving controls and the boxes around them, and must stay as it is. All else is a *part*, which may change.
"""

from __future__ import annotations

import json
import math
import re
import time
from collections.abc import Callable, Iterator
from typing import Any, Protocol

from bookstitch.caching.fingerprints import digest
from bookstitch.widgets import plan, trees
from bookstitch.widgets.plan import Axis, Plan, State
from bookstitch.widgets.trees import Models, Tree

WIDGET_S_MAX = 600
WIDGET_BYTES_MAX = 30_000_000
REVISITS_OF_PICTURES = 5  # states that are visited twice; without pictures, all are
PROGRESS_INTERVAL_S = 15
ELEMENT_ID = re.compile(r"""<\w[^<>]*?\bid=\\?["']([\w-]{6,})""")
ACCIDENTS = re.compile(r"<dc:date>[^<]*| at 0x[0-9a-fA-F]+(?=>|&gt;)|\"uid\": \"[^\"]*")  # they differ between two equal outputs


class CannotRecord(Exception):
    """The text tells the author why."""


class Kernel(Protocol):
    def ask(self, method: str, *arguments: object) -> Any:
        """Call a method of `in_kernel.Remote`. Raises `CannotRecord`."""

    def models(self) -> Models:
        """Return all widgets as they are now."""


def appearance(tree: Tree) -> str:
    """Return a hash that is equal for two trees that look the same."""
    text = ACCIDENTS.sub("", json.dumps([(part["kind"], part["state"], len(part["children"])) for part in trees.walk(tree)]))
    number_by_id = {element_id: str(number) for number, element_id in enumerate(ELEMENT_ID.findall(text))}
    if number_by_id:  # libraries draw the ids in their HTML and SVG at random
        text = re.sub(r"[\w-]{6,}", lambda word: number_by_id.get(word[0], word[0]), text)
    return digest(text)


def results_in(output_area: Tree) -> list[str]:
    return [appearance(child) for child in output_area["children"] if child["state"].get("name") != "stderr"]


class Recorder:
    """Records one widget. ``widget`` is a box around all the outputs that belong to it, as the notebook left them."""

    def __init__(self, kernel: Kernel, widget: Tree, controls: list[Tree], button_ids: list[str]) -> None:
        self.kernel = kernel
        self.widget = widget
        self.button_ids = button_ids  # of the buttons that are pressed in each state
        self.axes = list({control["id"]: plan.axis_of(control) for control in controls}.values())
        self.axis_index_by_id = {axis.widget_id: index for index, axis in enumerate(self.axes)}
        self.links = trees.browser_links(kernel.models())
        self.variants: dict[str, Tree] = {}  # of all parts, by their `appearance`
        self.byte_count = 0  # of the variants
        self.ends_at = time.monotonic() + WIDGET_S_MAX

    def record(self, states_max: int, say: Callable[[str], None]) -> list[dict[str, Any]]:
        """Return the `tree` and the `record` for each output of the widget. Raises `CannotRecord`."""
        printed_frame = self.reproduce_first_frame()
        # Only the first frame is printed. Sharp plots in the others would more than double the page's bytes.
        first_frame = self.redraw_first_frame() if self.kernel.ask("pause_sharp_plots") else printed_frame
        frame_bytes = sum(len(json.dumps(self.variants[key])) for key in first_frame)
        while states_max * frame_bytes > WIDGET_BYTES_MAX / 2:  # other frames may be larger
            states_max //= 2
        chosen_plan = plan.choose(self.axes, states_max)
        if not chosen_plan:
            raise CannotRecord(f"it needs more than {states_max} states (bookstitch_widget_states, and the limit of its size)")
        frames = self.visit_all(chosen_plan, say)
        start = tuple(axis.start for axis in chosen_plan.axes)
        if all(frame == first_frame for frame in frames.values()):
            raise CannotRecord("its controls change nothing in this cell")
        if frames[start] != first_frame or not self.is_repeatable(chosen_plan, frames):
            raise CannotRecord("its result depends on earlier moves, on the time, or on a generator without a seed")
        record = {
            "states": [list(state) for state in frames],
            "start": list(frames).index(start),
            "is_thinned": chosen_plan.axes != self.axes,
            "is_grid": len(frames) == math.prod(len(axis.values) for axis in chosen_plan.axes),
            "widget_ids": [child["id"] for child in self.widget["children"]],
        }
        self.variants |= {key: self.variants[printed_key] for key, printed_key in zip(first_frame, printed_frame, strict=True)}
        tree = self.with_variants(self.widget, chosen_plan.axes, zip(*frames.values(), strict=True))
        return [{"tree": child, "record": record} for child in tree["children"]]

    def redraw_first_frame(self) -> list[str]:
        """Move each control away and back, so that all callbacks have run."""
        self.move([axis.values[axis.start - 1 if axis.start else 1] for axis in self.axes])
        return self.visit([axis.authors_value for axis in self.axes])

    def reproduce_first_frame(self) -> list[str]:
        """Redraw the first frame, which must be the one that the cell showed."""
        frame = self.redraw_first_frame()
        authors_values = [axis.authors_value for axis in self.axes]
        if None in authors_values and frame != list(map(appearance, self.parts(self.widget, self.widget, authors_values))):
            raise CannotRecord("a menu starts with nothing chosen beside other controls; give it a value, or a cell of its own")
        if self.kernel.ask("drew_random_numbers"):
            return frame
        for output_area in trees.find(self.widget, "Output"):
            old_results = results_in(output_area)
            new_results = results_in(trees.of_model(output_area["id"], self.kernel.models()))
            # A first call may show more, for example while it loads a library.
            if old_results and not set(new_results) <= set(old_results):
                raise CannotRecord("its result depends on earlier moves, on later cells, or on a generator without a seed")
        return frame

    def visit_all(self, chosen_plan: Plan, say: Callable[[str], None]) -> dict[State, list[str]]:
        frames = {}
        next_report_at = 0.0
        for number, state in enumerate(chosen_plan.states, 1):
            if time.monotonic() >= next_report_at:
                say(f"recording a widget, state {number} of {len(chosen_plan.states)}")
                next_report_at = time.monotonic() + PROGRESS_INTERVAL_S
            frames[state] = self.visit(chosen_plan.values_at(state))
        return frames

    def is_repeatable(self, chosen_plan: Plan, frames: dict[State, list[str]]) -> bool:
        """Whether states look the same when they are reached from the other side."""
        outputs = (part["state"] for variant in self.variants.values() for part in trees.find(variant, "Shown"))
        has_pictures = any(mime_type.startswith("image/") for output in outputs for mime_type in output.get("data", ()))
        states = chosen_plan.states[-2::-1]
        if has_pictures:
            states = [states[position] for position in plan.spread(len(states), REVISITS_OF_PICTURES)]
        return all(self.visit(chosen_plan.values_at(state)) == frames[state] for state in states)

    def move(self, values: list[Any]) -> None:
        value_by_trait = {(axis.widget_id, axis.trait): value for axis, value in zip(self.axes, values, strict=True)}
        for _ in self.links:  # a browser would follow them, along chains too
            value_by_trait |= {target: value_by_trait[source] for source, target in self.links if source in value_by_trait}
        self.kernel.ask("move", [(*trait, value) for trait, value in value_by_trait.items()], self.button_ids)

    def reset(self) -> None:
        self.move([axis.authors_value for axis in self.axes])

    def visit(self, values: list[Any]) -> list[str]:
        """Return the frame for these values: the `appearance` of each part."""
        self.move(values)
        models = self.kernel.models()
        widget = {**self.widget, "children": [trees.of_model(child["id"], models) for child in self.widget["children"]]}
        if values == [None]:  # in Jupyter no reader can take a choice back, so the callback would treat that as a wrong answer
            widget = self.widget
        if trees.find(widget, "Scripted", "Missing"):
            raise CannotRecord("it shows a widget of another library")
        for error in trees.errors_in(widget):
            error["traceback"] = []  # a reader needs only the message
        frame = []
        for part in self.parts(self.widget, widget, values):
            key = appearance(part)
            frame.append(key)
            if key not in self.variants:
                self.variants[key] = part
                self.byte_count += len(json.dumps(part))
        if self.byte_count > WIDGET_BYTES_MAX:
            raise CannotRecord(f"its states take more than {WIDGET_BYTES_MAX // 1_000_000} MB; lower bookstitch_widget_states")
        if time.monotonic() > self.ends_at:
            raise CannotRecord(f"its states take more than {WIDGET_S_MAX} s; lower bookstitch_widget_states")
        return frame

    def is_skeleton(self, tree: Tree) -> bool:
        """Tabs belong to it too, so that a move does not close the one that the reader has opened."""
        has_controls = not trees.ids_in(tree).isdisjoint([*self.axis_index_by_id, *self.button_ids])
        return has_controls or (tree["kind"] != "Output" and bool(trees.find(tree, *trees.FOLDERS)))

    def parts(self, original: Tree, tree: Tree, values: list[Any]) -> Iterator[Tree]:
        """Yield the parts of a tree, whose skeleton must be the original's with these values."""
        if not self.is_skeleton(original):
            yield tree
            return
        expected_state = dict(original["state"])
        if (index := self.axis_index_by_id.get(original.get("id", ""))) is not None:
            expected_state[self.axes[index].trait] = values[index]
        is_same_widget = tree.get("id") == original.get("id") and len(tree["children"]) == len(original["children"])
        if not is_same_widget or tree["state"] != expected_state:
            raise CannotRecord("one of its controls changes another, or their layout")
        for original_child, child in zip(original["children"], tree["children"], strict=True):
            yield from self.parts(original_child, child, values)

    def with_variants(self, tree: Tree, axes: list[Axis], histories: Iterator[tuple[str, ...]]) -> Tree:
        """Return the tree for a page. ``histories`` has each part's `appearance` in all states."""
        if not self.is_skeleton(tree):
            history = next(histories)
            keys = list(dict.fromkeys(history))
            variants = [self.variants[key] for key in keys]
            recorded_part = trees.node("Recorded", {"variant_by_state": list(map(keys.index, history))}, variants)
            return recorded_part if len(variants) > 1 else variants[0]
        if tree.get("id") in self.button_ids:
            return trees.node("Box")  # the page answers without it
        if (index := self.axis_index_by_id.get(tree.get("id", ""))) is not None:
            return {**tree, "axis": index, "values": axes[index].values}
        return {**tree, "children": [self.with_variants(child, axes, histories) for child in tree["children"]]}
