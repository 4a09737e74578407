"""The options of a call: the keywords that ``ctx.call`` and ``saga.call`` keep for themselves, and do not pass to the function.

An option overrides a setting of the function's decorator for one call. If the function has a parameter of that name, the value
goes to the function instead. `CALL_OPTIONS` declares them, and ``CONTRIBUTING.md`` says how to add one.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

import msgspec

from durable.errors import WorkflowError
from durable.journal.retry import RetryPolicy, checked_policy, for_errors_of, repeats_any_error
from durable.journal.values import marks
from durable.workflows.function_definition import Function
from durable.workflows.operation import seconds

if TYPE_CHECKING:
    from durable.workflows.machine import WorkflowMachine

log = logging.getLogger("durable")


class CallOption(msgspec.Struct, frozen=True):
    field: str
    """The field of `CallWork` that it sets."""
    read: Callable[[Function[..., Any], Any], Any]
    """Checks the value that the author gave, and converts it for that field. It never gets None, which keeps the decorator's."""


def _read_policy(function: Function[..., Any], value: Any) -> RetryPolicy:
    policy = checked_policy(f"call of {function.name!r}", value) or function.retry
    if function.once and repeats_any_error(policy):  # the lint could not see it, and a refusal now may come after a charge
        return for_errors_of(function.retry, policy)
    return policy


def _read_seconds(function: Function[..., Any], value: Any) -> float:
    return seconds(value)


CALL_OPTIONS = {
    "retry": CallOption("retry", _read_policy),
    "timeout": CallOption("timeout_s", _read_seconds),
}


def pop_options(kwargs: dict[str, Any]) -> dict[str, Any]:
    """Remove the keywords that have the name of an option, and return them."""
    options = {}
    for name in CALL_OPTIONS:
        if name in kwargs:
            options[name] = kwargs.pop(name)
    return options


def split_options(
    machine: WorkflowMachine, function: Function[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any], options: dict[str, Any]
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return all keywords for the function, and the fields of `CallWork` that the other ``options`` set."""
    options_for_function = {name: value for name, value in options.items() if function.takes_option(name, value, len(args))}
    if options_for_function and _is_recorded_without_options(machine, function, args, kwargs):
        options_for_function = {}
    if function.takes_any and options.keys() - options_for_function.keys():
        function.takes_any = False  # the log says it once
        log.warning(
            "ctx.call(%s, …) has %s, which is for the call: the function does not get it. To pass it to the function, write "
            "ctx.call(functools.partial(%s, %s=…), …).",
            function.__name__,
            " and ".join(f"{name}=" for name in options),
            function.__name__,
            next(iter(options)),
        )
    work_fields = {}
    for name, value in options.items():
        if value is not None and name not in options_for_function:
            option = CALL_OPTIONS[name]
            work_fields[option.field] = option.read(function, value)
    return {**kwargs, **options_for_function}, work_fields


def _is_recorded_without_options(
    machine: WorkflowMachine, function: Function[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]
) -> bool:
    """Whether the journal has this call from an earlier version, which kept every option for the call. It is replayed that way."""
    recorded_command = machine.cursor.peek()
    if recorded_command is not None:
        with suppress(WorkflowError):  # the function may not be callable without them
            json_without_options = function.encode_arguments(args, kwargs, machine.value_bytes_max, machine.start.encoding)
            return marks.are_same(recorded_command.input_json, json_without_options)
    return False
