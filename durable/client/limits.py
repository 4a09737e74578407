"""The queues at the limits of a store: the answer of ``runtime.limits``."""

from __future__ import annotations

from typing import Any

import msgspec

from durable.notebook_hooks import DisplayedList

HOLDERS_MAX = 20


class LimitQueue(msgspec.Struct, frozen=True, kw_only=True):
    """A limit that has work running under it, or waiting for it. If `Limit.key` divides the work into groups, the counts are sums
    over all groups."""

    name: str
    """The limit's name: `Limit.name`, or by default that of the first function or workflow that uses the limit."""
    counts: str
    """The kind of work that the limit counts: "calls" of functions, or "executions" of workflows."""
    at_once: int | None
    """How many calls or executions the limit allows at the same time; None if it sets no such bound."""
    per_second: int | None
    """How many calls or executions the limit allows to begin within any second; None if it sets no such bound."""
    per_minute: int | None
    """How many calls or executions the limit allows to begin within any minute; None if it sets no such bound."""
    per_hour: int | None
    """How many calls or executions the limit allows to begin within any hour; None if it sets no such bound."""
    waiting: int
    """How many calls or executions wait in this limit's queue."""
    oldest: str | None
    """The id of the execution that has waited longest for this limit, or None if none waits."""
    since: int | None
    """When the longest current wait for this limit began, in milliseconds since 1970. None if nothing waits."""
    held: int
    """How many calls or executions currently run under this limit."""
    holders: list[str]
    """The ids of the executions that currently run under this limit, or have a call that does, oldest first; at most 20."""
    deadlocked: list[str] = []
    """The ids of the executions that use up this limit and can never end, because they wait for work that is queued for the same
    limit. Cancel one of them, or raise the limit."""

    @property
    def allows(self) -> str:
        """The limit's settings in words, such as "5 at once, 100 per minute"."""
        numbers = {name: getattr(self, name) for name in ("at_once", "per_second", "per_minute", "per_hour")}
        return ", ".join(f"{number:,} {name.replace('_', ' ')}" for name, number in numbers.items() if number)


class LimitQueues(DisplayedList, list[LimitQueue]):
    """The result of ``runtime.limits``: a list with a `LimitQueue` for each limit in use, sorted by name."""

    def __init__(self, queues: list[LimitQueue], missing: dict[int, Any]) -> None:
        super().__init__(queues)
        self.missing = missing
        """An error for each partition of a cluster that did not answer. The limits whose queues those partitions keep are not in
        the list."""

    @property
    def warnings(self) -> list[str]:
        """A warning for each deadlocked limit: the executions that fill it wait for calls or children that are queued behind that
        same limit."""
        return [deadlock_warning(each.name, each.deadlocked) for each in self if each.deadlocked]


class FullLane(msgspec.Struct, frozen=True):
    """One key of a limit on executions whose permits are all taken, while more executions wait."""

    limit: str
    since: int
    holders: list[str]
    waiters: list[str]
    """Only those of the waiting executions that the request has asked about."""


class LimitReport(msgspec.Struct, frozen=True):
    """The answer of the limits' owners, in the form that crosses the network."""

    queues: list[LimitQueue] = []
    full: list[FullLane] = []
    """Of each limit: the lanes with the longest waits, or else those in which the executions that were asked about wait."""
    missing: dict[int, Any] = {}
    """Set only by the caller's own desk, so its errors never travel."""


def some_of(ids: list[str]) -> str:
    """
    >>> some_of(["a", "b", "c", "d", "e"])
    "'a', 'b', 'c' and 2 more"
    """
    return ", ".join(map(repr, ids[:3])) + (f" and {len(ids) - 3:,} more" if len(ids) > 3 else "")


def deadlock_warning(limit: str, holders: list[str]) -> str:
    return (
        f"the limit {limit!r} is deadlocked: its permits are held by {some_of(holders)}, waiting for executions that cannot begin "
        "until a permit is free. Cancel a holder, or raise at_once. Give parents and children separate limits, or separate keys."
    )
