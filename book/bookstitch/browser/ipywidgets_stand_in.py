"""Stands in for `ipywidgets` in an editable cell, where no control can be shown. This module runs in the browser, under that name.

`interact` calls its function once, with the values at which its controls would start. Any name can be imported, so an unused import
does no harm. Making a widget that is not defined here raises an error, and so does showing a control.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from types import SimpleNamespace
from typing import Any, NoReturn

from bookstitch.browser import cell_runner

Layout = SimpleNamespace


class _Control:
    def __init__(self, value: Any, **_appearance: Any) -> None:
        self.value = value

    def __repr__(self) -> str:
        _refuse("a control outside interact")


def _slider(number_type: type, value: float = 0, min: float = 0, max: float = 100, *_step: float, **_appearance: Any) -> _Control:
    _, value_in_range, _ = sorted([min, value, max])
    return _Control(number_type(value_in_range))


def _menu(*, options: Iterable[Any] = (), value: Any = None, index: int = 0, **_appearance: Any) -> _Control:
    values = _option_values(options)
    return _Control(values[index] if value is None and values else value)


def _checkbox(value: bool = False, **_appearance: Any) -> _Control:
    return _Control(value)


fixed = _Control
IntSlider = BoundedIntText = partial(_slider, int)
FloatSlider = BoundedFloatText = partial(_slider, float)
Dropdown = RadioButtons = Select = SelectionSlider = ToggleButtons = _menu
Checkbox = ToggleButton = _checkbox


def interact(function: Callable[..., Any] | None = None, /, **controls: Any) -> Any:
    """Call a function, and show its result. Without a function, return a decorator that does so."""
    if function is None:
        return partial(interact, **controls)
    parameters = inspect.signature(function).parameters
    defaults = {name: parameter.default for name, parameter in parameters.items() if parameter.default is not parameter.empty}
    takes_any_name = any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values())
    arguments = {}
    for name, control in (defaults | controls).items():
        if name in parameters or takes_any_name:
            arguments[name] = _first_value(control, defaults.get(name, inspect.Parameter.empty))
    result = function(**arguments)
    cell_runner.show_plots()
    if result is not None:
        cell_runner.display(result)
    return function


def _first_value(control: Any, default: Any) -> Any:
    """Return the value at which a control starts. It may be abbreviated, as in `(0, 10)`. ``default`` is the parameter's."""
    if isinstance(control, _Control):
        return control.value
    if isinstance(control, tuple) and len(control) in (2, 3) and all(isinstance(item, int | float) for item in control):
        number_type = int if all(isinstance(item, int) for item in control) else float
        value = default if isinstance(default, int | float) else _middle(*control)
        return _slider(number_type, value, *control).value
    if isinstance(control, Iterable) and not isinstance(control, str):
        values = _option_values(control)
        return default if default is not control and default in values else values[0]
    return control


def _middle(low: float, high: float, step: float | None = None) -> float:
    width = high - low
    offset = width // 2 if isinstance(width, int) else width / 2
    return low + (int(offset / step) * step if step else offset)


def _option_values(options: Iterable[Any]) -> list[Any]:
    items = list(options.items() if isinstance(options, Mapping) else options)
    has_labels = all(isinstance(item, list | tuple) and len(item) == 2 for item in items)
    return [value for _label, value in items] if has_labels else items


def _refuse(name: str, /, *_arguments: Any, **_options: Any) -> NoReturn:
    raise NotImplementedError(f"ipywidgets: {name} does not work in an editable cell")


def __getattr__(name: str) -> Any:
    if name.startswith("_") or name == "widgets":  # Python then looks for the submodule
        raise AttributeError(name)
    return partial(_refuse, name)
