r"""Values of classes that say themselves how they are written: `register_type`.

Such a value is written with the name of its type, as ``{"\u0024durable.type":"shop.money","value":…}``, so it comes back even
where no type is declared. A name in a journal never causes an import, except for those in `_BUILT_IN` and `_DEFAULTS`.

NaN and the infinities, which JSON lacks, are written in the same way. A release that does not know a name refuses the value.
"""

from __future__ import annotations

import math
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from importlib import import_module
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from durable.journal.values import built_ins, marks
from durable.journal.values.type_introspection import cached_per_type, short_name

if TYPE_CHECKING:
    from durable.journal.values.sizes import Meter

HookOutputs = dict[int, tuple[Any, Any]]
"""Values by their `id`, each with what its hook has returned."""
_REUSED_HOOK_OUTPUTS: ContextVar[HookOutputs | None] = ContextVar("durable_written_ahead", default=None)
_BUILT_IN = {
    "numpy.ndarray": "numpy_values",
    "pandas.DataFrame": "pandas_values",
    "pandas.Series": "pandas_values",
    "polars.DataFrame": "polars_values",
    "polars.Series": "polars_values",
}
"""The module beside this one that registers each of these types. It is imported when the first such value is met."""
_DEFAULTS = {
    "numpy.MaskedArray": "numpy_values",
    **{f"pandas.{name}": "pandas_values" for name in ("Index", "ExtensionArray", "Period", "Interval", "NAType", "NaTType")},
}
"""Like `_BUILT_IN`, but a program's own hook for one of these types takes precedence."""
DEFAULT_PREFIX = "durable."
"""Begins the recorded name of each of the `_DEFAULTS`, because a program may use the plain name for its own hook."""
_BYTES_NAME = "bytes"
_WRITTEN_UNCHANGED = frozenset({str, int, bool, type(None)})


class Hook(NamedTuple):
    """How the values of one class are recorded."""

    kind: type
    name: str
    write: Callable[[Any], Any]
    read: Callable[[Any], Any]
    measure: Callable[[Any, Meter], None] | None = None
    """Adds a lower bound for the length of a value's JSON to a meter, without writing it."""
    summary: Callable[[Any], str] | None = None
    """Returns what people are shown instead of a value."""


class MissingType(LookupError):
    """A recorded value has a type that this process lacks. It is no `ValueError`, so no reader takes it for a value that does not
    fit, and tries another form."""


_hooks_by_class: dict[type, Hook] = {}
_hooks_by_name: dict[str, Hook] = {}
listeners: weakref.WeakSet[Any] = weakref.WeakSet()
"""One for each node in this process. `durable.register_type` calls their ``type_registered``."""


def add(hook: Hook) -> None:
    """Raises `ValueError` if the name belongs to another class. A class that is defined again, as in a notebook, keeps its name."""
    new_class = hook.kind
    name = hook.name
    owner_class = _hooks_by_name.get(name, hook).kind
    is_same_class = (owner_class.__module__, owner_class.__qualname__) == (new_class.__module__, new_class.__qualname__)
    is_reserved = name in (_BYTES_NAME, marks.NON_FINITE) or (name in _BUILT_IN and name != short_name(new_class))
    if not is_same_class or is_reserved:
        raise ValueError(f"the name {name!r} belongs to another type")
    _hooks_by_class[new_class] = hook
    _hooks_by_name[name] = hook


def add_default(hook: Hook) -> None:
    """Register one of the `_DEFAULTS`. It writes only if the program has no hook of its own for that class."""
    _hooks_by_class.setdefault(hook.kind, hook)
    _hooks_by_name[hook.name] = hook


def describe(name: str) -> str:
    """Return what an error calls a value that has this recorded name."""
    return "a NaN or an infinity" if name == marks.NON_FINITE else f"a {name.removeprefix(DEFAULT_PREFIX)}"


def user_hooks() -> list[Hook]:
    """The hooks that `register_type` has added, oldest first."""
    return [hook for hook in _hooks_by_name.values() if _module_of(hook.name) is None]


@cached_per_type
def is_built_in(cls: Any) -> bool:
    return isinstance(cls, type) and short_name(cls) in _BUILT_IN


def hook_of(cls: Any) -> Hook | None:
    """Return the hook of a class, or else that of its nearest registered base.

    Raises `TypeError` if a package is missing that the hook of a built-in type needs.
    """
    if cls in _hooks_by_class:
        return _hooks_by_class[cls]
    for base, built_in_name in _bases_with_hooks(cls):
        if base not in _hooks_by_class and built_in_name:
            _import_hook_module(built_in_name)
        if base in _hooks_by_class:
            return _hooks_by_class[base]
    return None


@cached_per_type
def _bases_with_hooks(cls: Any) -> list[tuple[type, str]]:
    """Return the classes whose hooks could write a class, nearest first, each with the name of its built-in hook if it has one.

    The hooks of arrays and frames are left out for subclasses, such as a matrix, which they cannot make.
    """
    if is_built_in(cls):
        return [(cls, short_name(cls))]
    bases = [base for base in getattr(cls, "__mro__", ()) if base is not object and not is_built_in(base)]
    return [(base, DEFAULT_PREFIX + short_name(base) if short_name(base) in _DEFAULTS else "") for base in bases]


def _module_of(name: str) -> str | None:
    """Return the module beside this one that registers a name, or None for a name of the user's."""
    if name.startswith(DEFAULT_PREFIX):
        return _DEFAULTS.get(name.removeprefix(DEFAULT_PREFIX))
    return _BUILT_IN.get(name)


def _import_hook_module(name: str) -> None:
    try:
        import_module(f"{__package__}.{_module_of(name)}")
    except ImportError as error:
        raise TypeError(f"a {name} needs a package that this process lacks ({error})") from error


def to_json_form(value: Any) -> Any:
    """Return what msgspec writes for a value of a registered type, or for a part of what its hook has returned."""
    value_class = type(value)
    if value_class in _WRITTEN_UNCHANGED:
        return value
    if value_class is float:  # the text is in a list, so that no reader can take this object for a `dict[str, str]`
        return value if math.isfinite(value) else {marks.TYPE: marks.NON_FINITE, "value": [str(value)]}
    if value_class is built_ins.IdText:
        return str(value)
    if value_class is bytes:
        return {marks.TYPE: _BYTES_NAME, "value": value}
    if value_class is list or value_class is tuple:
        return value if set(map(type, value)) <= _WRITTEN_UNCHANGED else [to_json_form(item) for item in value]
    if value_class is dict and all(type(key) is str for key in value):
        return {key: to_json_form(item) for key, item in value.items()}
    if (hook := hook_of(value_class)) is None:
        description = "a dict whose keys are not text" if value_class is dict else f"a {value_class.__qualname__}"
        raise TypeError(f"its write function returns {description}, which would not come back")
    hook_output = _run_write_hook(hook, value, _REUSED_HOOK_OUTPUTS.get() or {})
    summary_note = {marks.SUMMARY: [marks.to_note_word(hook.summary(value))]} if hook.summary else {}
    json_form = {marks.TYPE: hook.name, **summary_note, "value": to_json_form(hook_output)}
    if value_class is not hook.kind:
        _check_subclass_survives(value_class, json_form)
    return json_form


def _check_subclass_survives(subclass: type, json_form: dict[str, Any]) -> None:
    """The hook of a base class may know nothing of a subclass, and would then lose a part of the value in silence."""
    class_read = type(read(json_form))
    if class_read is not subclass:
        raise TypeError(
            f"it would come back as a {class_read.__qualname__}; call durable.register_type for {subclass.__qualname__}"
        )


def _run_write_hook(hook: Hook, value: Any, outputs: HookOutputs) -> Any:
    if id(value) in outputs:
        _, output = outputs[id(value)]
        return output
    try:
        return hook.write(value)
    except (TypeError, RecursionError):
        raise
    except Exception as error:  # it runs the author's code
        raise TypeError(f"its write function raises {error!r}") from error


def write_ahead(hook: Hook, value: Any, outputs: HookOutputs) -> Any:
    """Return what a hook writes for a value, and add that to ``outputs``."""
    output = _run_write_hook(hook, value, outputs)
    outputs[id(value)] = value, output  # the value must live on, or another could get its id
    return output


@contextmanager
def reusing_hook_outputs(outputs: HookOutputs) -> Iterator[None]:
    """Let `to_json_form` use these outputs. A hook may be slow, or may consume a stream, so it should run only once."""
    token = _REUSED_HOOK_OUTPUTS.set(outputs)
    try:
        yield
    finally:
        _REUSED_HOOK_OUTPUTS.reset(token)


def read(json_value: Any) -> Any:
    """Return decoded JSON with the values that `to_json_form` wrote in their places. Raises `MissingType`, or `ValueError` if a
    hook cannot make its value."""
    json_class = type(json_value)
    if json_class is list:
        return json_value if set(map(type, json_value)) <= _WRITTEN_UNCHANGED else [read(item) for item in json_value]
    if json_class is not dict:
        return json_value
    if (type_name := json_value.get(marks.TYPE)) is None:
        return {key: read(item) for key, item in json_value.items()}
    if type_name == _BYTES_NAME:
        return msgspec.convert(json_value.get("value"), bytes)
    if type_name == marks.NON_FINITE:
        [text] = json_value["value"]
        return float(text)
    hook = _hook_by_name(type_name)
    hook_output = read(json_value.get("value"))
    try:
        return hook.read(hook_output)
    except MissingType:
        raise
    except Exception as error:  # it runs the author's code
        raise ValueError(f"a {type_name} cannot be read: {error!r}") from error


def _hook_by_name(name: str) -> Hook:
    if name not in _hooks_by_name and _module_of(name) is not None:
        try:
            _import_hook_module(name)
        except TypeError as error:
            raise MissingType(str(error)) from error
    if name not in _hooks_by_name:
        raise MissingType(f"it holds a {name!r}, and this process has not called durable.register_type for that name")
    return _hooks_by_name[name]
