"""`Workflow`: a registered workflow, and how its input and result are recorded."""

from __future__ import annotations

import dis
import inspect
from collections.abc import Callable, Coroutine, Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from types import CodeType
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from durable.errors import EncodingError, WorkflowError
from durable.journal.codec import MISSING, VALUE_BYTES_MAX, ValueType, check_type, value_type
from durable.journal.entries import ENCODING
from durable.workflows import decimal_settings
from durable.workflows.signatures import (
    Recipe,
    Signature,
    module_of,
)

if TYPE_CHECKING:
    from durable.workflows.context import Context
    from durable.workflows.limit import Limit

I = TypeVar("I")  # noqa: E741
O = TypeVar("O")  # noqa: E741


class Workflow(Generic[I, O]):
    """A registered workflow. Made by `workflow`."""

    def __init__(
        self,
        run: Callable[..., Coroutine[Any, Any, O]],
        name: str,
        version: int,
        namespace: Mapping[str, Any],
        registered_by: Mapping[str, Any] = {},
    ) -> None:
        self.name = name
        self.version = version
        """Recorded with each execution, which stays on this version for as long as it is registered."""
        self.keep_s: float | None = None
        """How long its finished executions are kept. None leaves that to `NodeConfig.keep`."""
        self.limits: tuple[Limit, ...] = ()
        """Its limits, in the order in which an execution passes them."""
        self.body = run
        self.decimal_settings = decimal_settings.changed_here()
        self.__doc__ = run.__doc__
        self.__name__ = getattr(run, "__name__", name)
        self.__qualname__ = getattr(run, "__qualname__", name)
        self.__module__, self.module = module_of(run, registered_by)
        """The module that defines it: the name that it runs under, and the name that imports it."""
        self.__wrapped__ = run
        self.is_named = name != getattr(run, "__name__", None)
        """Whether its author chose a name other than the function's."""
        self.spells_name = self.is_named
        """Whether its decorator gives the name, even if that is the function's."""
        self._signature = Signature(run, 1, namespace)
        all_parameters = self._signature.shape.parameters.values()
        positional_parameters = [parameter for parameter in all_parameters if parameter.kind < parameter.KEYWORD_ONLY]
        begins_with_star_args = bool(positional_parameters) and positional_parameters[0].kind is inspect.Parameter.VAR_POSITIONAL
        # The first parameter gets the context; if it is ``*args``, it gets the input too.
        input_parameters = positional_parameters if begins_with_star_args else positional_parameters[1:]
        self._signature.parameters = input_parameters
        if len(input_parameters) > 1:
            raise TypeError(
                f"workflow {name!r} takes a context and at most one input; put several values into one dict, or into one dataclass "
                "that you give as the input's type hint"
            )
        try:
            self._signature.shape.bind(None, *input_parameters)
        except TypeError as error:
            raise TypeError(f"workflow {name!r} must take a context, and its input, by position: {error}") from error

    def __call__(self, ctx: Context, *args: Any) -> Coroutine[Any, Any, O]:
        """Run as part of another workflow: ``await validate(ctx, order)`` runs inline, in the caller's journal."""
        return self.body(ctx, *args)

    def __repr__(self) -> str:
        return f"<workflow {self.name} v{self.version}>"

    def recipe(self) -> Recipe:
        """Return what another process needs to make this workflow again."""
        attributes = {"module": self.module, "keep_s": self.keep_s, "limits": self.limits, "spells_name": self.spells_name}
        return Recipe(self.body, (self.name, self.version), self._signature.resolve_all(), attributes)

    @cached_property
    def takes_input(self) -> bool:
        return bool(self._signature.parameters)

    @property
    def has_default(self) -> bool:
        """Whether it can be started without an input."""
        return not self.takes_input or self._signature.parameters[0].default is not inspect.Parameter.empty

    @property
    def default_input(self) -> Any:
        """The input that it gets if none is given, provided that it `has_default`."""
        return self._signature.parameters[0].default if self.takes_input else None

    @cached_property
    def has_handlers(self) -> bool:
        """Whether it may react to a cancel: its code has a ``try`` or a ``with``, or names an async helper that has one."""
        return may_contain(self, lambda code: any(each.opname == "PUSH_EXC_INFO" for each in dis.get_instructions(code)))

    @cached_property
    def input_type(self) -> ValueType[I]:
        annotation = self._signature.hint(self._signature.parameters[0].name) if self.takes_input else type(None)
        return value_type(annotation)

    @cached_property
    def output_type(self) -> ValueType[O]:
        return value_type(self._signature.hint("return"))

    def encode_input(self, value: Any = MISSING, bytes_max: int = VALUE_BYTES_MAX, encoding: int = ENCODING) -> bytes:
        """Return an input as JSON. Raises `EncodingError` if it does not fit the declared type."""
        if value is MISSING or (value is None and not self.takes_input):
            if not self.has_default:
                raise WorkflowError(f"workflow {self.name!r} takes an input, and none was given. Nothing was started.")
            value = self.default_input
        elif not self.takes_input:
            raise self._takes_no_input_error()
        if encoding:
            check_type(self._signature.hint("return"), f"the result of {self.name}")
        return self.input_type.encode_checked(value, f"{self.name}: input", bytes_max, encoding)

    def checked_input(self, data: bytes | None, bytes_max: int) -> bytes:
        """Return the input of a caller that lacks this code; ``data`` is None if it gave none. Raises like `encode_input`."""
        if data is None and not self.has_default:
            with suppress(EncodingError):  # the type may allow None
                return self.encode_input(None)
        if data is None:
            return self.encode_input(MISSING, bytes_max)
        if not self.takes_input and data != b"null":
            raise self._takes_no_input_error()
        try:
            self.decode_input(data)
        except Exception as error:  # decoding runs the author's validators
            raise EncodingError(f"{error}. Nothing was started.") from error
        return data

    def _takes_no_input_error(self) -> WorkflowError:
        parameter_name = next(iter(self._signature.shape.parameters))
        hint = ""
        if parameter_name.strip("_") not in ("", "ctx", "context"):
            hint = f": its only parameter gets the context. Write `async def {self.__name__}(ctx, {parameter_name})`"
        return WorkflowError(f"workflow {self.name!r} takes no input, and one was given{hint}. Nothing was started.")

    def decode_input(self, data: bytes, *, is_recorded: bool = False) -> I:
        return self.input_type.decode(data, f"{self.name}: input", is_recorded)

    def run(self, context: Context, argument: Any) -> Coroutine[Any, Any, O]:
        return self.body(context, argument) if self.takes_input else self.body(context)

    def encode_output(self, value: Any, bytes_max: int = VALUE_BYTES_MAX, encoding: int = ENCODING) -> bytes:
        return self.output_type.encode_checked(value, f"{self.name}: result", bytes_max, encoding)


if TYPE_CHECKING:

    class WorkflowWithDefault(Workflow[I, O]):
        """What type checkers see if the input has a default, so that it may be left out."""


def may_contain(workflow: Workflow[Any, Any], is_match: Callable[[CodeType], bool]) -> bool:
    """Whether a workflow's code matches, or that of an async helper which it names. True if some of that code cannot be read."""
    functions: list[Any] = [workflow.body]
    for function in functions:  # the list grows meanwhile
        if not hasattr(function, "__code__") or any(map(is_match, _nested_codes(function.__code__))):
            return True
        functions += [helper for helper in _async_helpers(function) if helper not in functions]
    return False


def _nested_codes(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _nested_codes(constant)


def _async_helpers(function: Any) -> list[Any]:
    """Return the async functions and the bodies of the workflows that a function names."""
    named_values = [function.__globals__.get(name) for code in _nested_codes(function.__code__) for name in code.co_names]
    for cell in function.__closure__ or ():
        with suppress(ValueError):  # the variable has no value yet
            named_values.append(cell.cell_contents)
    bodies = [value.body if isinstance(value, Workflow) else value for value in named_values]
    return [body for body in bodies if inspect.isfunction(body) and inspect.iscoroutinefunction(body)]
