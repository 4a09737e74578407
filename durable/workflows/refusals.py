"""Makes a refusal the same at every replay.

An operation raises at once if it cannot take its arguments, such as a value that is too large, and the workflow may catch that. But
limits, registered types and this library change. So the journal has the last word:

================================= ============================== ==================================================================
the journal has at this position  the operation now              then
================================= ============================== ==================================================================
nothing                           is refused                     the exception is recorded, without the value
a refusal of this operation       is refused, or does not match  the recorded exception is raised
this operation                    is too large                   it is made: the limit was lowered since
another operation                 is refused                     it is refused: releases before 0.6.0 recorded no refusals
another operation                 has a value that 0.3.0 refused the same
================================= ============================== ==================================================================
"""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial, wraps
from typing import TYPE_CHECKING, Any, TypeVar, cast

import msgspec
from msgspec.structs import replace

from durable.errors import EncodingError, ReplayError, ValueTooLarge
from durable.journal import failures
from durable.journal.codec import VALUE_BYTES_MAX
from durable.journal.entries import REFUSED, Command, EntryType, Failure, refusal_in
from durable.journal.values import digests, marks
from durable.workflows.event_loop import Diverged

if TYPE_CHECKING:
    from durable.workflows.machine import WorkflowMachine

Method = TypeVar("Method", bound=Callable[..., object])
_FORMS_SINCE_0_5 = re.compile(
    rb'durable\.type":"durable\.'  # NaN, infinity, a masked array, and an index, array or scalar of pandas
    rb'|"(?:objects|ordinals|dense|arrow)":'  # an array of objects; a column of periods, a sparse one, or one of Arrow
    rb'|"dtype":\["(?:List|Array|Struct)"'  # a nested column of polars
)
"""The values that encoding 2 has accepted only since release 0.5.0."""


def recording(operation_name: str) -> Callable[[Method], Method]:
    """Decorate a method that makes one operation or refuses it. Its object must have a ``_machine``."""

    def decorate(method: Method) -> Method:
        @wraps(method)
        def call_method(self: Any, *args: object, **kwargs: object) -> object:
            try:
                return method(self, *args, **kwargs)
            except (Exception, Diverged) as problem:
                return settle(self._machine, operation_name, problem, partial(method, self, *args, **kwargs))

        return cast(Method, call_method)

    return decorate


def settle(machine: WorkflowMachine, operation_name: str, problem: Exception | Diverged, make_again: Callable[[], Any]) -> Any:
    """Deal with an operation that has raised ``problem``: raise what the workflow is to get, or return the operation after all."""
    if isinstance(problem, Diverged):
        if problem.attempted_json is None:  # the code had diverged before
            raise problem
        divergence, machine.divergence = machine.divergence, None
        raise_if_recorded(machine, operation_name)
        has_new_form = marks.has_marks(problem.attempted_json) and _FORMS_SINCE_0_5.search(problem.attempted_json)
        if has_new_form and machine.start.encoding == 2:
            machine.cursor.excused_mismatch = machine.cursor.commands_made, str(divergence)
            raise _refusal_of_0_3(machine, operation_name, make_again) from None
        machine.divergence = divergence
        raise problem
    if not machine.can_make_commands:
        raise problem
    raise_if_recorded(machine, operation_name)
    recorded_command = machine.cursor.peek()
    if recorded_command is None:
        raise _record(machine, operation_name, problem)
    if isinstance(problem, ValueTooLarge) and operation_name != "continue_as_new":  # which has no command to compare
        return _make_despite_limit(machine, recorded_command, problem, make_again)
    raise problem


def raise_if_recorded(machine: WorkflowMachine, operation_name: str) -> None:
    """Raise the refusal of this operation, if that is what the journal has next."""
    command = machine.cursor.peek()
    if command is not None and command.name == REFUSED + operation_name and (failure := refusal_in(command)) is not None:
        raise _make_refusal(machine, command.name, command.input_json, failure)


def _record(machine: WorkflowMachine, operation_name: str, error: Exception) -> Exception:
    """Record a refusal, and return the exception that a replay raises for it."""
    # Its own traceback has only the library's frames. That of its cause may lead into the author's validator.
    failure = replace(failures.record(error.with_traceback(None)), traceback="")
    return _make_refusal(machine, REFUSED + operation_name, msgspec.json.encode(failure), failure)


def _make_refusal(machine: WorkflowMachine, entry_name: str, failure_json: bytes, failure: Failure) -> Exception:
    """Make the command that stands for a refusal, and return its exception."""
    sequence_number = machine.cursor.commands_made
    machine.make_instant(EntryType.PATCH, entry_name, failure_json)
    try:
        error = failures.rebuild(failure)
    except ReplayError as problem:
        machine.divergence = problem
        raise Diverged from problem
    failures.add_note(error, failures.origin_note(sequence_number, EntryType.PATCH, entry_name))
    return error


def _make_despite_limit(machine: WorkflowMachine, command: Command, refusal: ValueTooLarge, make_again: Callable[[], Any]) -> Any:
    """Return the operation if it is the recorded one, and otherwise raise ``refusal``."""
    bytes_max = machine.value_bytes_max
    recorded_bytes = digests.unabridged_length_max(command.input_json)
    if bytes_max < recorded_bytes:
        machine.value_bytes_max = recorded_bytes + VALUE_BYTES_MAX  # room for notes, which a digest does not count
        try:
            return make_again()
        except (Exception, Diverged):
            machine.divergence = None
        finally:
            machine.value_bytes_max = bytes_max
    raise refusal


def _refusal_of_0_3(machine: WorkflowMachine, operation_name: str, make_again: Callable[[], Any]) -> EncodingError:
    """The workflow may have passed the text on. Encoding 1 still refuses a NaN in the words of release 0.3.0."""
    start = machine.start
    machine.start = replace(start, encoding=1)
    try:
        with suppress(Diverged):
            make_again()
    except EncodingError as refusal:
        return refusal
    finally:
        machine.start = start
        machine.divergence = None
    return EncodingError(f"the value of this {operation_name} cannot be recorded. Nothing was recorded.")
