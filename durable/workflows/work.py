"""Defines the payload of each kind of operation, and checks names and durations.

The context makes the payloads, and the runtime does what they say.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from typing import Any

import msgspec

from durable.errors import EncodingError, WorkflowError
from durable.journal.retry import RetryPolicy


class CallWork(msgspec.Struct, frozen=True, gc=False):
    """Run a function. ``retry`` and ``timeout_s`` are those of this call, or the function's own."""

    function: Any
    retry: RetryPolicy
    timeout_s: float | None
    positional: int | None = None
    """How many arguments were given by position, if that is known. It saves reading their JSON twice."""
    limits: tuple[Any, ...] = ()
    """The limits of the function."""


class SideEffectWork(msgspec.Struct, frozen=True, gc=False):
    """Run a callable that is not registered: the workflow's code supplies it again on replay."""

    body: Callable[[], Any]
    limits: tuple[()] = ()
    """Always empty. It lets the runtime treat calls and side effects alike."""


class SendWork(msgspec.Struct, frozen=True, gc=False):
    """Put a message into a channel of another execution."""

    workflow_id: str
    channel: str
    value_json: bytes


class ReceiveWork(msgspec.Struct, frozen=True, gc=False):
    """Wait for a message in a channel. With ``only_look``, do not wait, and raise `TimeoutError` if there is none."""

    channel: str
    only_look: bool


class ChildWork(msgspec.Struct, frozen=True, gc=False):
    """Start another workflow, and wait for its result. A detached child outlives its parent."""

    workflow: str
    version: int
    workflow_id: str
    input_json: bytes
    detached: bool
    module: str


class SleepUntil(msgspec.Struct, frozen=True, gc=False):
    """Wait until a time, in milliseconds since 1970."""

    fire_at_ms: int


def seconds(duration: float | timedelta) -> float:
    """Return a duration in seconds. Raises `WorkflowError` if it is not a duration."""
    value = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if not isinstance(value, int | float) or value != value or value in (float("inf"), float("-inf")):
        raise WorkflowError(f"{duration!r} is not a duration: give seconds or a timedelta")
    return value


def plain(what: str, name: object, wanted: str = "a str") -> str:
    """Return a name as the plain `str` that a journal can hold. For a member of an enum, that is its value.

    Raises `TypeError` if it is not a `str`, and `EncodingError` if it cannot be encoded as UTF-8 (half of a surrogate pair).

    >>> plain("channel", 7)
    Traceback (most recent call last):
    TypeError: channel is 7; it must be a str
    """
    if type(name) is str and name.isascii():
        return name
    if not isinstance(name, str):
        raise TypeError(f"{what} is {name!r}; it must be {wanted}")
    try:
        name.encode()
    except UnicodeEncodeError as error:
        raise EncodingError(f"{what} is {name[:40]!r}, which is not UTF-8: {error.reason}. Nothing was done") from error
    return str.__str__(name)
