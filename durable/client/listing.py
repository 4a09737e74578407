"""Listings of executions, and how to merge them across partitions."""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, TypeAlias

import msgspec

from durable.errors import DurableError
from durable.journal import keys
from durable.journal.entries import Command, WorkflowMetadata
from durable.notebook_hooks import Displayed, DisplayedList

if TYPE_CHECKING:
    from durable.workflows.schedules import Schedule


class Executions(DisplayedList, list[WorkflowMetadata]):
    """The result of ``runtime.list``: a list that a notebook shows as a table.

    ``missing`` has an error for each partition that did not answer in time, and whose executions are therefore not in the
    list. It is always empty on a single node.
    """

    more: str | None = None
    """The id to pass as ``after=`` to ``runtime.list`` for the next page. None if this is the last page."""

    def __init__(self, found: Iterable[WorkflowMetadata] = (), missing: Mapping[int, DurableError] | None = None) -> None:
        super().__init__(found)
        self.missing = dict(missing or {})

    def __str__(self) -> str:
        return str(self._figure())


Mark: TypeAlias = tuple[int, str]
"""An execution's place in a listing by time: its time in milliseconds since 1970, and its id."""


class Found(msgspec.Struct):
    """The answer to a search, in the form that crosses the network. `Latest` explains the fields."""

    rows: list[WorkflowMetadata] = []
    doing: dict[str, Command] = {}
    stopped_at: Mark | None = None
    """The last execution that was looked at, if there are older ones."""
    missing: dict[int, Any] = {}
    """Set only by the caller's own desk, so its errors never travel."""
    waits_for_worker: dict[str, str] = {}


class Latest(Executions):
    """The result of ``runtime.latest``: executions, newest first."""

    def __init__(self, found: Found) -> None:
        super().__init__(found.rows, found.missing)
        self.doing = found.doing
        """The operation that each open execution is waiting for, by id, if the end of its journal shows it."""
        self.waits_for_worker = found.waits_for_worker
        """A dict from execution id to routing label, such as "gpu". It has each listed execution whose latest call is waiting for a
        worker that serves the label."""
        self.more = None if found.stopped_at is None else "{}:{}".format(*found.stopped_at)
        """The cursor to pass as ``before=`` to ``runtime.latest`` for older executions. None if there is nothing older to look
        at."""
        self.looked_until_ms = None if found.stopped_at is None else found.stopped_at[0]


def mark_of(more: str) -> Mark:
    """Parse `Latest.more`. Raises `ValueError`."""
    parts = re.fullmatch(r"([0-9]{1,18}):([^\0]+)", more)
    if parts is None:
        raise ValueError(f"before is {more[:40]!r}; it must be the `more` of an earlier answer")
    return int(parts[1]), parts[2]


class Totals(Displayed, msgspec.Struct, frozen=True):
    """The result of ``runtime.totals``: how many executions a store has."""

    all: int
    """How many executions the store has, in any status."""
    open: int
    """How many executions are pending, running, waiting or paused."""
    failed: int
    """How many executions have failed or diverged."""
    missing: dict[int, Any] = {}
    """An error for each partition of a cluster that did not answer in time, by partition number. Its executions are not counted."""


class Retried(DisplayedList, list[str]):
    """The result of ``runtime.retry``: the ids of the executions that run again, except children that their parents retry."""

    def __init__(self) -> None:
        super().__init__()
        self.refused: dict[str, DurableError] = {}
        """The error for each id that matched and could not be retried. After an `OutcomeUnknown`, the retry may still take
        effect."""
        self.missing: dict[int, DurableError] = {}
        """An error for each partition of a cluster that did not answer in time, by partition number. Its executions may not have
        been retried."""


class Cancelled(DisplayedList, list[str]):
    """The result of ``runtime.cancel``: the ids of the executions that were asked to stop. Some may have finished before that."""

    def __init__(self) -> None:
        super().__init__()
        self.refused: dict[str, DurableError] = {}
        """The error for each id that matched and was not cancelled. After an `OutcomeUnknown`, the cancel may still take effect."""
        self.missing: dict[int, DurableError] = {}
        """An error for each partition of a cluster that did not answer in time, by partition number. Its executions may not have
        been cancelled."""


class Purged(DisplayedList, list[str]):
    """The result of ``runtime.purge``: the ids of the deleted executions.

    ``missing`` has an error for each partition that did not answer in time; something may have been deleted there too.
    Another purge with the same ``request_id`` also returns the ids that this one deleted.
    """

    def __init__(self, ids: Iterable[str], request_id: str = "", missing: Mapping[int, DurableError] | None = None) -> None:
        super().__init__(ids)
        self.request_id = request_id
        self.missing = dict(missing or {})


class Schedules(DisplayedList, list["Schedule"]):
    """The result of ``runtime.schedules``: a list that a notebook shows as a table."""


def first_page(found: Iterable[WorkflowMetadata], limit: int) -> Executions:
    """Return at most ``limit`` executions, and note in ``more`` if there were others."""
    page = found if isinstance(found, Executions) else Executions(found)
    if len(page) > limit > 0:
        page.more = page[limit - 1].workflow_id
    del page[limit:]
    return page


def merge(listings: Sequence[Sequence[WorkflowMetadata]], limit: int) -> list[WorkflowMetadata]:
    """Merge the listings of several owners by partition and id, as a single node would list them.

    An owner that has reached ``limit`` may have more, so the result ends where the first such listing ends. It may be longer than
    ``limit``: a cut there would make each owner send most of its executions again for the next page.

    An execution whose partition has just moved may be in two listings. The higher epoch wins.
    """
    found: dict[str, WorkflowMetadata] = {}
    for listing in listings:
        for one in listing:
            known = found.get(one.workflow_id)
            if known is None or known.epoch < one.epoch:
                found[one.workflow_id] = one
    merged = sorted(found.values(), key=_position_of)
    ends = [_position_of(listing[-1]) for listing in listings if len(listing) >= limit > 0]
    return merged[: bisect_right(merged, min(ends), key=_position_of)] if ends else merged


def _position_of(metadata: WorkflowMetadata) -> tuple[int, bytes]:
    return keys.partition_of(metadata.workflow_id), metadata.workflow_id.encode()


def ranges(numbers: Iterable[int]) -> str:
    """Format numbers as ranges.

    >>> ranges([9, 3, 7, 8])
    '3, 7-9'
    """
    runs: list[list[int]] = []
    for number in sorted(numbers):
        if runs and runs[-1][1] == number - 1:
            runs[-1][1] = number
        else:
            runs.append([number, number])
    return ", ".join(str(first) if first == last else f"{first}-{last}" for first, last in runs)
