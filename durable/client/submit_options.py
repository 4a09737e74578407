"""The keywords of ``submit``: checks them, and puts them into its request.

>>> request = Submit("sync", 1, b"7", "sync-user-7")
>>> with_options(request, True, 1_000) is request
True
>>> with_options(request, True, 1_000, again=True, send=("poke", [1])).options.message
('poke', b'[1]')
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import datetime, timedelta
from typing import Any, TypeAlias, TypedDict, TypeVar

from msgspec.structs import replace

from durable.client.arguments import check_name, checked_labels, checked_seconds
from durable.client.requests import Options, Submit
from durable.journal.codec import ValueType, encode_value
from durable.journal.retry import LONGEST_DELAY_S

I = TypeVar("I")  # noqa: E741
Inputs: TypeAlias = Mapping[str, I] | Iterable[tuple[str, I]]
"""The input for each workflow id."""
SUBMITTED_AT_ONCE = 500
"""How many submits of ``submit_many`` are under way together."""
SUBMITTED_BYTES = 8 << 20
"""Fewer are under way together if their encoded inputs and messages reach this size."""
Submission: TypeAlias = tuple[Submit, ValueType[Any]]
"""A request, and the type of its execution's result."""


class SubmitKeywords(TypedDict, total=False):
    """`durable.client.base.Client.submit` explains them."""

    delay: float | timedelta | None
    at: datetime | None
    timeout: float | timedelta | None
    labels: Mapping[str, str] | None
    again: bool
    send: tuple[str, Any] | None
    key: str | None


def portions(inputs: Inputs[I], encode: Callable[[I, str], Submission]) -> Iterator[list[Submission]]:
    """Read and encode the pairs of ``submit_many``, a bounded portion at a time.

    Raises `TypeError` for anything but an id and an input. An error of ``encode`` is raised after the pairs before it were yielded.
    """
    portion: list[Submission] = []
    portion_bytes = 0
    for pair in inputs.items() if isinstance(inputs, Mapping) else inputs:
        if not (isinstance(pair, tuple | list) and len(pair) == 2 and isinstance(pair[0], str)):
            raise TypeError(f'submit_many needs a workflow id for each input, as in {{"order-1": order}}, but got {pair!r:.80}')
        workflow_id, input = pair
        try:
            request, result_type = encode(input, workflow_id)
        except Exception as error:
            yield portion
            note_stop(error, workflow_id)
            raise
        portion.append((request, result_type))
        portion_bytes += len(request.input_json)
        if request.options is not None and request.options.message is not None:
            _, message_json = request.options.message
            portion_bytes += len(message_json)
        if len(portion) >= SUBMITTED_AT_ONCE or portion_bytes >= SUBMITTED_BYTES:
            yield portion
            portion = []
            portion_bytes = 0
    if portion:
        yield portion


def note_stop(error: BaseException, workflow_id: str) -> None:
    """Add to an error how far ``submit_many`` has come."""
    error.add_note(f"submit_many stopped at {workflow_id!r:.80}. All before it were accepted, maybe others.")


def with_options(
    request: Submit,
    is_id_given: bool,
    value_bytes_max: int,
    delay: float | timedelta | None = None,
    at: datetime | None = None,
    timeout: float | timedelta | None = None,
    labels: Mapping[str, str] | None = None,
    again: bool = False,
    send: tuple[str, Any] | None = None,
    key: str | None = None,
) -> Submit:
    """Raises `TypeError` or `ValueError` for a bad keyword, and `EncodingError` for a message that cannot be recorded."""
    if delay is not None or at is not None:
        request = _delayed(request, delay, at)
    if timeout is None and labels is None and again is False and send is None and key is None:
        return request
    if not isinstance(again, bool):
        raise TypeError(f"again is {again!r:.80}; it must be True or False")
    check_name("key", key, or_none=True)
    if (again or key is not None) and not is_id_given:
        raise ValueError(f"{'again' if again else 'key'} needs a workflow_id: without one, every submit starts a new execution")
    message = None if send is None else _message(request.workflow_id, send, value_bytes_max)
    return replace(request, options=Options(checked_labels(labels), _timeout_ms(timeout), again, message, key))


def _delayed(request: Submit, delay: float | timedelta | None, at: datetime | None) -> Submit:
    """A time in the past means at once."""
    if delay is not None:
        if at is not None:
            raise ValueError("give either delay or at, not both")
        if (delay_s := checked_seconds(delay)) > LONGEST_DELAY_S:
            raise ValueError(f"delay is {delay!r:.80}; it must be at most 100 years")
        return replace(request, delay_ms=round(max(0, delay_s) * 1000))
    if not isinstance(at, datetime) or at.utcoffset() is None:
        raise ValueError(f"at is {at!r:.80}; it must be a datetime with a time zone")
    return replace(request, at_ms=max(0, round(at.timestamp() * 1000)))


def _timeout_ms(timeout: float | timedelta | None) -> int:
    if timeout is None:
        return 0
    if not 0 < (timeout_s := checked_seconds(timeout)) <= LONGEST_DELAY_S:
        raise ValueError(f"timeout is {timeout!r:.80}; it must be above 0, and at most 100 years")
    return math.ceil(timeout_s * 1000)


def _message(workflow_id: str, send: object, value_bytes_max: int) -> tuple[str, bytes]:
    if not isinstance(send, tuple | list) or len(send) != 2:
        raise TypeError(f'send is {send!r:.80}; it must be a channel and a value, such as ("poke", None)')
    channel, value = send
    check_name("the channel of send", channel)
    return channel, encode_value(value, f"message to {workflow_id}/{channel}", value_bytes_max)
