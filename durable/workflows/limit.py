"""`Limit`: how many calls of a function may run at once, and how many may begin in a second or a minute."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from dataclasses import KW_ONLY, dataclass, field
from functools import wraps
from itertools import count
from typing import Any, TypeVar

from durable.workflows.operation import plain
from durable.workflows.signatures import is_async

T = TypeVar("T", bound=type)


def _explaining_rates(kind: T) -> T:
    """Replace Python's error for a rate such as ``per_hour`` with one that says what to do."""
    init = vars(kind)["__init__"]

    @wraps(init)
    def explain(*args: Any, **settings: Any) -> None:
        if unknown := [name for name in settings if name not in ("name", "at_once", "per_second", "per_minute", "key", "priority")]:
            raise TypeError(
                f"Limit has no setting {', '.join(map(repr, unknown))}: use at_once, per_second or per_minute. For a longer "
                "period, spread the calls with per_minute, or raise durable.TryAgain(after=…) when the quota is used up."
            )
        init(*args, **settings)

    kind.__init__ = explain  # type: ignore[misc]
    return kind


@_explaining_rates
@dataclass(frozen=True, eq=False)
class Limit:
    """A limit for ``@function(limit=…)``. A call that would exceed it waits for its turn; no call is dropped.

    A limit holds for a whole store, and counts every attempt. It needs a store in a folder or in memory.

    >>> Limit("stripe", at_once=5, per_minute=100).windows
    ((60.0, 100),)
    """

    name: str | None = None
    """Limits with the same name are one limit. By default it is named after the first function that uses it."""
    _: KW_ONLY
    at_once: int | None = None
    """How many calls may run at the same time."""
    per_second: int | None = None
    """How many calls may begin within any one second."""
    per_minute: int | None = None
    """How many calls may begin within any sixty seconds."""
    key: Callable[..., Hashable] | None = None
    """Takes the function's arguments. The limit applies separately to each value that it returns, such as a customer's id."""
    priority: Callable[..., float] | None = None
    """Takes the function's arguments. The waiting call with the highest number goes first; among equals, the oldest."""
    serial: int = field(default_factory=count().__next__, init=False, repr=False)
    """Grows with each definition. If two limits have the same name, the numbers of the later one apply."""

    def __post_init__(self) -> None:
        if self.name is not None:
            plain("the name of a Limit", self.name, "a str; numbers need a keyword, as in Limit(at_once=5)")
        for name in ("at_once", "per_second", "per_minute"):
            number = getattr(self, name)
            if number is not None and (type(number) is not int or number < 1):
                hint = " (for a lower rate, use per_minute)" if name == "per_second" else ""
                raise ValueError(f"Limit: {name} is {number!r}; it must be an int of at least 1{hint}")
        if self.at_once is None and not self.windows:
            raise ValueError("a Limit needs at_once, per_second or per_minute")
        for name in ("key", "priority"):
            given = getattr(self, name)
            if given is not None and (not callable(given) or is_async(given)):
                raise TypeError(f"Limit: {name} is {given!r}; it must be a plain function that takes the arguments of the call")

    @property
    def windows(self) -> tuple[tuple[float, int], ...]:
        """The rates, each as a length in seconds and the number of calls that may begin within it."""
        return tuple((length_s, most) for length_s, most in ((1.0, self.per_second), (60.0, self.per_minute)) if most)


def in_order(function: str, given: Limit | Sequence[Limit]) -> tuple[Limit, ...]:
    """Check and name the limits of a function, and return them in the order in which a call passes them.

    Limits with a key come first, so that one customer's backlog cannot fill a limit that all customers share. The order is the same
    for every function, so two calls never wait for each other's places.
    """
    limits: Sequence[Limit] = given if isinstance(given, Sequence) else [given]
    for index, limit in enumerate(limits):
        if not isinstance(limit, Limit):
            raise TypeError(f"function {function!r}: limit is {given!r}; it must be a Limit, such as Limit(at_once=5), or a list")
        if limit.name is None:
            object.__setattr__(limit, "name", f"{function}#{index + 1}")
    if len({limit.name for limit in limits}) < len(limits):
        raise ValueError(f"function {function!r} has two limits with the same name: give each its own")
    return tuple(sorted(limits, key=lambda limit: (limit.key is None, limit.name)))
