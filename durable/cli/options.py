"""Parsers for the values of the options of ``durable``. Each returns the value, or raises an error that says what is allowed.

>>> limit_of("20")
20
>>> limit_of("-1")
Traceback (most recent call last):
argparse.ArgumentTypeError: '-1' is not a limit; give a number from 0 to 9,223,372,036,854,775,807
"""

from __future__ import annotations

import contextlib
from argparse import Action, ArgumentError, ArgumentParser, ArgumentTypeError, Namespace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import msgspec

from durable.client.arguments import NUMBER_MAX, STATUS_GROUPS, checked_labels, label_of
from durable.errors import DurableError
from durable.journal.entries import Status
from durable.journal.retry import LONGEST_DELAY_S

if TYPE_CHECKING:
    from durable.address import NodeAddress

UNITS_S = {"s": 1, "m": 60, "h": 3_600, "d": 86_400, "w": 604_800}


class _AddLabel(Action):
    def __call__(self, parser: ArgumentParser, namespace: Namespace, values: Any, option_string: str | None = None) -> None:
        try:
            name, value = label_of(values)
            if (namespace.labels or {}).get(name, value) != value:
                raise ValueError(f"{name!r:.80} is given twice; a label has one value")
            namespace.labels = checked_labels({**(namespace.labels or {}), name: value})
        except (ValueError, DurableError) as error:
            raise ArgumentError(self, str(error)) from None


def add_labels(parser: ArgumentParser, what: str) -> None:
    """Add ``--label``. The option ``labels`` is then a dict, or None."""
    parser.add_argument("--label", dest="labels", action=_AddLabel, metavar="NAME=VALUE", help=f"{what}; may be repeated")


def store_of(text: str) -> str:
    """A path or a URL. An unset variable of the shell must not stand for the default store."""
    if not text:
        raise ArgumentTypeError("it is empty; name a store, or leave the option out")
    return text


def status_of(text: str) -> Status:
    """A status, in upper or lower case."""
    try:
        return Status(text.upper())
    except ValueError:
        if text.lower() in STATUS_GROUPS:
            raise ArgumentTypeError(
                f"{text!r} is not a status; for that group, run `durable latest --status {text.lower()}`"
            ) from None
        names = ", ".join(status.value for status in Status)
        raise ArgumentTypeError(f"{text!r:.80} is not a status; the statuses are {names}") from None


def seeds_of(text: str) -> list[NodeAddress]:
    """Addresses of nodes, separated by commas."""
    from durable.cluster.config import parse_seeds

    try:
        return parse_seeds(text)
    except ValueError as error:
        raise ArgumentTypeError(str(error)) from None


def some_seeds_of(text: str) -> list[NodeAddress]:
    """Like `seeds_of`. An unset variable of the shell must not stand for the default store."""
    if not (seeds := seeds_of(text)):
        raise ArgumentTypeError("it is empty; name a node, or leave the option out")
    return seeds


def duration_of(text: str) -> float:
    """A number of seconds, or a number with a unit.

    >>> duration_of("90"), duration_of("1.5h"), duration_of("3d")
    (90.0, 5400.0, 259200.0)
    """
    with contextlib.suppress(ValueError):
        seconds = float(text[:-1]) * UNITS_S[text[-1]] if text[-1:] in UNITS_S else float(text)
        if 0 <= seconds <= LONGEST_DELAY_S:
            return seconds
    raise ArgumentTypeError(f"{text[:40]!r} is not a duration between 0 and 100 years; give seconds, or one like 15m, 2h, 7d or 2w")


def moment_of(text: str) -> datetime:
    with contextlib.suppress(ValueError):
        if (moment := datetime.fromisoformat(text)).tzinfo is not None:
            return moment
    raise ArgumentTypeError(f"{text!r:.80} is not a time with an offset, such as 2030-01-31T06:00+01:00 or 2030-01-31T05:00Z")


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
        if (unit_s := UNITS_S.get(text[-1:])) is None:
            moment = datetime.fromisoformat(text)
            return moment if moment.tzinfo else moment.replace(tzinfo=UTC)
        if 0 < (ago_s := float(text[:-1]) * unit_s) < NUMBER_MAX:
            return ago_s
    raise ArgumentTypeError(f"{text[:40]!r} is not a time; give one like 90s, 15m, 2h, 7d or 2026-01-31T12:00")


def patience_of(text: str) -> float:
    """How long to wait: a duration above 0."""
    with contextlib.suppress(ArgumentTypeError):
        if seconds := duration_of(text):
            return seconds
    raise ArgumentTypeError(f"{text[:40]!r} is not a number of seconds above 0, or a duration like 90s or 15m")


def port_of(text: str) -> int:
    """A TCP port."""
    if not (text.isdecimal() and int(text) < 2**16):
        raise ArgumentTypeError(f"{text[:40]!r} is not a port; give a number from 0 to 65535")
    return int(text)


def json_of(text: str) -> Any:
    """A value in JSON. Its numbers keep all their digits, because the workflow may read them as decimals.

    >>> msgspec.json.encode(json_of("[0.5, 42.10, 1.123456789012345678]"))
    b'[0.5,42.10,1.123456789012345678]'
    """
    try:
        msgspec.json.decode(text)  # refuses a number that is out of range
        return msgspec.json.Decoder(float_hook=_number).decode(text)
    except (ValueError, RecursionError) as error:
        raise ArgumentTypeError(f"{text[:200]!r} is not JSON: {error}") from None


def _number(text: str) -> float | msgspec.Raw:
    return float(text) if repr(float(text)) == text else msgspec.Raw(text.encode())
