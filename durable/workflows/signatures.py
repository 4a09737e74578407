"""Inspects a callable that is being registered: its name, its module, its parameters and their types."""

from __future__ import annotations

import inspect
import sys
import typing
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from types import SimpleNamespace
from typing import Any, NamedTuple

from durable.errors import EncodingError
from durable.workflows.operation import plain_str


class Signature:
    """The parameters of a callable, and their types. A type is resolved when its first value is read, so it may be defined below
    its use. The type of a context is never needed.
    """

    def __init__(self, body: Callable[..., Any], skipped_count: int, namespace: Mapping[str, Any]) -> None:
        try:
            self.shape = inspect.signature(body)
        except ValueError:  # some of Python's own functions have no signature
            self.shape = inspect.signature(lambda *args, **kwargs: None)
        self.parameters = list(self.shape.parameters.values())[skipped_count:]
        self.hints: dict[str, Any] = {}
        """The types that have been resolved so far, by parameter name or "return"."""
        self.namespace = namespace
        """The local names around the definition, which its annotations may use."""
        self._body = body

    def hint(self, name: str) -> Any:
        try:
            return self.hints[name]
        except KeyError:
            self.hints[name] = self._resolve(name)
            return self.hints[name]

    def _resolve(self, name: str) -> Any:
        is_result = name == "return"
        annotation = self.shape.return_annotation if is_result else self.shape.parameters[name].annotation
        if annotation is inspect.Parameter.empty or (is_result and isinstance(self._body, type)):
            return Any
        function = _innermost_function(self._body)
        type_parameters = getattr(function, "__type_params__", ())
        local_names = {**{type_parameter.__name__: type_parameter for type_parameter in type_parameters}, **self.namespace}
        annotation_holder: Any = SimpleNamespace(__annotations__={name: annotation})
        try:
            return typing.get_type_hints(annotation_holder, getattr(function, "__globals__", {}), local_names)[name]
        except NameError as error:
            raise EncodingError(
                f"{_display_name(self._body)} declares a type that cannot be found: {error}. Values could not be restored to "
                "what they were; define the type where the function is defined, and import it outside of `if TYPE_CHECKING`."
            ) from error

    def resolve_all(self) -> dict[str, Any]:
        """Return all types that can be found. They are for another process, which does not have the names around the function."""
        parameter_names = [parameter.name for parameter in self.parameters]
        for name in [*parameter_names, "return"]:
            with suppress(EncodingError):
                self.hint(name)
        return self.hints


class Recipe(NamedTuple):
    """A definition in a form that can be pickled, so that a notebook can hand it to a process that it starts."""

    body: Callable[..., Any]
    constructor_args: tuple[Any, ...]
    """The arguments of its class, after the body."""
    hints: dict[str, Any]
    """Its resolved types, since the other process lacks the names around the body."""
    attributes: dict[str, Any]
    """Set after it is made."""


def _innermost_function(body: Any) -> Any:
    """The function inside a partial, a method, a decorated function or a callable object."""
    while True:
        wrapped_callable = body.func if isinstance(body, partial) else getattr(body, "__wrapped__", getattr(body, "__func__", None))
        if wrapped_callable is None:
            break
        body = wrapped_callable
    if hasattr(body, "__globals__"):
        return body
    return getattr(body, "__init__", body) if isinstance(body, type) else type(body).__call__


def _display_name(body: Any) -> str:
    return str(getattr(body, "__qualname__", None) or repr(body))


def is_async(body: Callable[..., Any]) -> bool:
    """Whether calling it gives a coroutine: it is an ``async def``, a partial of one, or an object that is called like one."""
    return inspect.iscoroutinefunction(body) or inspect.iscoroutinefunction(type(body).__call__)


def names_at_decorator() -> tuple[Mapping[str, Any], Mapping[str, Any]]:
    """Return the local names at the place of a decorator, for annotations that name a local class; and the names of its module."""
    frame = sys._getframe(2)
    local_names = frame.f_locals if frame.f_code.co_name != "<module>" else {}
    return local_names, frame.f_globals


def resolve_name(body: Any, name: str) -> object:
    """Return the value that a name has around a function, in its closure or its module. None if it has no value yet."""
    if name not in body.__code__.co_freevars:
        return body.__globals__.get(name)
    cell = body.__closure__[body.__code__.co_freevars.index(name)]
    try:
        return cell.cell_contents
    except ValueError:  # not assigned yet
        return None


def module_of(body: Any, registered_by: Mapping[str, Any]) -> tuple[str, str]:
    """Return the module that a callable belongs to: the name that it runs under, and the name that it can be imported by.

    A callable belongs to the module that defines it. One that was made by a decorator, a factory or a partial belongs to the module
    that registers it.
    """
    function = inspect.unwrap(body)
    is_generated = "<locals>" in getattr(function, "__qualname__", "<locals>")
    module_globals = registered_by if is_generated else getattr(function, "__globals__", registered_by)
    running_name = str(module_globals.get("__name__", "__main__"))
    if running_name not in MAIN:
        return running_name, running_name
    from pathlib import PurePath  # imported here, because it takes time and only programs need it

    spec = module_globals.get("__spec__")
    file = module_globals.get("__file__")
    if spec is not None:
        return running_name, spec.name
    return running_name, PurePath(file).stem if file else "__main__"


MAIN = ("__main__", "__mp_main__")
"""The names of a module that is run as a program: in its own process, and in the children of `multiprocessing`."""


def registered_name(decorator_name: str, target: Any, body: Any) -> str:
    """Return the name that the decorator was given, or else the callable's own."""
    if not callable(body):
        raise TypeError(
            f"{body!r} cannot be called: @durable.{decorator_name} belongs above a function"
            + (", and below @classmethod" if isinstance(body, classmethod) else "")
        )
    name = target if isinstance(target, str) else getattr(body, "__name__", None)
    if name is None:
        raise TypeError(f'{body!r} has no name that a journal could hold: write durable.{decorator_name}("a-name")(…)')
    return plain_str("name", name)
