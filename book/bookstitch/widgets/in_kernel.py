"""The kernel's part in recording widgets: it moves controls, among the variables that their cell left behind.

`kernel_launcher` runs this file, in any Python from 3.8 on and without bookstitch. `client` calls the methods of `Remote`.
"""

from __future__ import annotations

import gc
import json
import os
import random
import sys
import warnings
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from types import CellType, CodeType, FunctionType, SimpleNamespace
from typing import Any

COPY_BYTES_MAX = 20_000_000  # a larger array, table or list is not copied
COPY_DEPTH_MAX = 3  # of lists in lists


def names_in(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from names_in(constant)


def copy_of_data(value: Any, copies: dict[int, Any], depth: int = 0) -> Any:
    """Copy containers, arrays and tables, but no other object: a callback must still reach the real widget or figure."""
    kind = type(value)
    is_data = kind in (list, dict, set) or kind.__name__ in ("ndarray", "DataFrame", "Series")
    if not (is_data and hasattr(value, "copy")) or depth > COPY_DEPTH_MAX:
        return value
    if id(value) not in copies and max(getattr(value, "nbytes", 0), sys.getsizeof(value)) <= COPY_BYTES_MAX:
        copies[id(value)] = value.copy()
        if kind in (list, dict):
            for key, item in list(value.items() if kind is dict else enumerate(value)):
                copies[id(value)][key] = copy_of_data(item, copies, depth + 1)
    return copies.get(id(value), value)


def random_state(generator: Any) -> Any:
    if hasattr(generator, "getstate"):
        return generator.getstate()
    return generator.get_state() if hasattr(generator, "get_state") else generator.bit_generator.state


def set_random_state(generator: Any, state: Any) -> None:
    if hasattr(generator, "setstate"):
        generator.setstate(state)
    elif hasattr(generator, "set_state"):
        generator.set_state(state)
    else:
        generator.bit_generator.state = state


class Moment:
    """The things that callbacks depend on, and that later cells may change."""

    def __init__(self, variables: dict[str, Any]) -> None:
        self.variables = variables
        self.attributes: list[tuple[dict[str, Any], dict[str, Any]]] = []  # each of the `attribute_tables`, and its copy
        self.closure_values: list[tuple[CellType, Any]] = []
        self.folder = Path.cwd()
        self.plot_style = dict(dict.items(getattr(sys.modules.get("matplotlib"), "rcParams", {})))
        self.plot_style.pop("backend", None)
        generators: list[Any] = [random]
        generator_types = [random.Random]
        if numpy_random := sys.modules.get("numpy.random"):
            generators.append(numpy_random)
            generator_types += [numpy_random.RandomState, numpy_random.Generator]
        generators += [value for value in variables.values() if type(value) in generator_types]
        self.random_states = [(generator, random_state(generator)) for generator in generators]

    def restore(self, namespace: dict[str, Any]) -> None:
        namespace.update(self.variables)
        os.chdir(self.folder)
        if self.plot_style:
            dict.update(sys.modules["matplotlib"].rcParams, self.plot_style)
        self.rewind_generators()

    def rewind_generators(self) -> None:
        for generator, state in self.random_states:
            set_random_state(generator, state)


def live_widgets() -> Any:
    module = sys.modules["ipywidgets.widgets.widget"]
    return module._instances if hasattr(module, "_instances") else module.Widget.widgets  # the latter in version 7


def attribute_tables(values: list[Any]) -> list[dict[str, Any]]:
    """Return the attributes of the author's own objects among these values, and those of each `fixed` argument."""
    from ipywidgets import Widget, fixed

    arguments = [argument for widget in list(live_widgets().values()) for argument in getattr(widget, "kwargs_widgets", ())]
    tables = [argument._trait_values for argument in arguments if isinstance(argument, fixed)]
    for value in [*values, *(table.get("value") for table in tables)]:
        is_authors = type(value) is SimpleNamespace or type(value).__module__ == "__main__"
        if is_authors and hasattr(value, "__dict__") and not isinstance(value, (type, Widget)):
            tables.append(vars(value))
    return tables


def closure_values(functions: list[FunctionType]) -> Iterator[tuple[CellType, Any]]:
    """Yield each variable that these functions have from an enclosing function, and its value."""
    for function in functions:
        for variable in function.__closure__ or ():
            with suppress(ValueError):  # it has no value yet
                yield variable, variable.cell_contents


def calls_python(widget: Any) -> bool:
    """Whether anything but the widget's own class observes it."""
    from traitlets import All, ObserveHandler

    traits = ("value", "index", "label", "selected_index", All)
    observers = [observer for trait in traits for observer in widget._trait_notifiers.get(trait, {}).get("change", ())]
    return any(not isinstance(observer, ObserveHandler) for observer in observers)


class Remote:
    """The requests that the build can make. Arguments and answers are JSON."""

    def __init__(self, shell: Any) -> None:
        self.shell = shell
        self.namespace: dict[str, Any] = shell.user_ns
        self.moment_by_cell: dict[int, Moment] = {}
        self.way_back = ExitStack()

    def __call__(self, request: str) -> str:
        method, *arguments = json.loads(request)
        return json.dumps(getattr(self, method)(*arguments))

    def remember(self, cell_index: int) -> None:
        """Keep the variables that the notebook's functions use."""
        functions = [referrer for referrer in gc.get_referrers(self.namespace) if type(referrer) is FunctionType]
        names = {name for function in functions for name in names_in(function.__code__)} & self.namespace.keys()
        copies: dict[int, Any] = {}
        moment = Moment({name: copy_of_data(self.namespace[name], copies) for name in names})
        moment.attributes = [(table, copy_of_data(table, copies)) for table in attribute_tables(list(moment.variables.values()))]
        moment.closure_values = [(variable, copy_of_data(value, copies)) for variable, value in closure_values(functions)]
        self.moment_by_cell[cell_index] = moment

    def observed_ids(self) -> list[str]:
        return [widget_id for widget_id, widget in list(live_widgets().items()) if calls_python(widget)]

    def figure(self, widget_id: str) -> Any:
        """Return a `FigureWidget` as it is now. Plotly sends its changes as commands, which leave its state behind."""
        return json.loads(live_widgets()[widget_id].to_json())

    def go_back_to(self, cell_index: int) -> None:
        self.way_back.callback(Moment(dict(self.namespace)).restore, self.namespace)
        self.way_back.enter_context(warnings.catch_warnings())
        warnings.simplefilter("ignore")  # Python shows each only once, so it would belong to an arbitrary state
        self.moment = self.moment_by_cell[cell_index]
        self.moment.restore(self.namespace)
        for table, old_attributes in self.moment.attributes:
            self.way_back.callback(table.update, dict(table))
            table.update(old_attributes)
        for variable, old_value in self.moment.closure_values:
            self.way_back.callback(setattr, variable, "cell_contents", variable.cell_contents)
            variable.cell_contents = old_value
        if "matplotlib" in sys.modules:
            sys.modules["matplotlib"].rcParams["svg.hashsalt"] = "bookstitch"  # or an SVG gets random ids

    def pause_sharp_plots(self) -> bool:
        """Draw plain plots until `return_to_present`, and return whether that is a change (see `kernel_plots`)."""
        were_sharp = getattr(self.shell, "bookstitch_sharp_plots", False)
        self.way_back.callback(setattr, self.shell, "bookstitch_sharp_plots", were_sharp)
        self.shell.bookstitch_sharp_plots = False
        return were_sharp

    def return_to_present(self) -> None:
        self.way_back.close()

    def move(self, changes: list[tuple[str, str, Any]], button_ids: list[str]) -> None:
        """Set traits, then press buttons. Each callback draws the same random numbers, so that only the setting differs."""
        for widget_id, trait, value in changes:
            widget = live_widgets()[widget_id]
            if getattr(widget, trait) != value:
                self.moment.rewind_generators()
                setattr(widget, trait, value)
        for button_id in button_ids:
            self.moment.rewind_generators()
            live_widgets()[button_id].click()

    def drew_random_numbers(self) -> bool:
        return any(repr(random_state(generator)) != repr(state) for generator, state in self.moment.random_states)
