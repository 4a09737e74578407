"""Parsers for the values of the options of ``durable``. Each returns the value, or raises an error that says what is allowed.

>>> limit_of("20")
20
>>> limit_of("-1")
Traceback (most recent call last):
argparse.ArgumentTypeError: '-1' is not a limit; give a number from 0 to 9,223,372,036,854,775,807

Read next: `durable.cli.output`.
"""

from __future__ import annotations

import contextlib
from argparse import ArgumentTypeError
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import msgspec

from durable.desk.arguments import NUMBER_MAX
from durable.journal.entries import Status
from durable.journal.retry import LONGEST_DELAY_S

if TYPE_CHECKING:
    from durable.membership.member import NodeAddress


def status_of(text: str) -> Status:
    """A status, in upper or lower case."""
    try:
        return Status(text.upper())
    except ValueError:
        names = ", ".join(status.value for status in Status)
        raise ArgumentTypeError(f"{text!r} is not a status; the statuses are {names}") from None


def seeds_of(text: str) -> list[NodeAddress]:
    """Addresses of nodes, separated by commas."""
    from durable.cluster.config import parse_seeds

    try:
        return parse_seeds(text)
    except ValueError as error:
        raise ArgumentTypeError(str(error)) from None


def delay_of(text: str) -> float:
    with contextlib.suppress(ValueError):
        if 0 <= (delay_s := float(text)) <= LONGEST_DELAY_S:
            return delay_s
    raise ArgumentTypeError(f"{text!r} is not a number of seconds between 0 and 100 years")


def moment_of(text: str) -> datetime:
    with contextlib.suppress(ValueError):
        if (moment := datetime.fromisoformat(text)).tzinfo is not None:
            return moment
    raise ArgumentTypeError(f"{text!r} is not a time with an offset, such as 2030-01-31T06:00+01:00 or 2030-01-31T05:00Z")


def limit_of(text: str) -> int:
    """The maximum number of executions to list."""
    with contextlib.suppress(ValueError):
        if 0 <= (limit := int(text)) <= NUMBER_MAX:
            return limit
    raise ArgumentTypeError(f"{text[:40]!r} is not a limit; give a number from 0 to {NUMBER_MAX:,}")


def since_of(text: str) -> float | datetime:
    """Seconds ago, or a moment. A moment without a zone is in UTC, like the times that the commands print.

    >>> since_of("2h")
    7200.0
    """
    with contextlib.suppress(ValueError):
        if (unit_s := {"s": 1, "m": 60, "h": 3_600, "d": 86_400}.get(text[-1:])) is None:
            moment = datetime.fromisoformat(text)
            return moment if moment.tzinfo else moment.replace(tzinfo=UTC)
        if 0 < (ago_s := float(text[:-1]) * unit_s) < NUMBER_MAX:
            return ago_s
    raise ArgumentTypeError(f"{text[:40]!r} is not a time; give one like 90s, 15m, 2h, 7d or 2026-01-31T12:00")


def patience_of(text: str) -> float:
    """How long to wait, in seconds."""
    with contextlib.suppress(ValueError):
        if 0 < (seconds := float(text)) < float("inf"):
            return seconds
    raise ArgumentTypeError(f"{text[:40]!r} is not a number of seconds above 0")


def port_of(text: str) -> int:
    """A TCP port."""
    if not (text.isdecimal() and int(text) < 2**16):
        raise ArgumentTypeError(f"{text[:40]!r} is not a port; give a number from 0 to 65535")
    return int(text)


def json_of(text: str) -> Any:
    """A value in JSON."""
    try:
        return msgspec.json.decode(text)
    except msgspec.DecodeError as error:
        raise ArgumentTypeError(f"{text!r} is not JSON: {error}") from None
