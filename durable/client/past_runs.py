"""The ids of a schedule's past runs, from which a backfill tells whether it repeats work."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import datetime

import msgspec

from durable.journal.entries import Start

LABEL_PATTERN = r"\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d)?[+-]\d\d:\d\d"
"""The time in the id of a run, for Python and for PostgreSQL. The ids of its children, and of a trigger without a time, go on."""
_RUN_AT_WHOLE_MINUTE = re.compile(r"/(\d{4}-\d\d-\d\d)T\d\d:\d\d[+-]\d\d:\d\d$")


class PastRuns(msgspec.Struct):
    """The ids of runs, in no order."""

    kept: list[str] = []
    purged: list[str] = []
    """The store remembers a purged id for at least a week, and for ever if it `is_worth_remembering`. An id may appear twice."""
    first_completed: list[str] = []
    """The earliest completed run that is kept, among others. It may lie outside the span that was asked for."""
    is_complete: bool = True
    """Whether every partition has answered."""


def is_worth_remembering(workflow_id: str, start: Start) -> bool:
    """Whether an execution is a scheduled run that got its date or time, and so did the work of that period.

    Other runs are forgotten, so that a schedule that polls every minute, or every few seconds, does not fill the store.
    """
    label = _RUN_AT_WHOLE_MINUTE.search(workflow_id)
    if label is None:
        return False
    has_lost_its_input = start.run > 0  # it has continued as new
    return has_lost_its_input or start.input_json.startswith(f'"{label[1]}'.encode())


def time_of_run(name: str, workflow_id: str) -> int | None:
    """Return the scheduled time in the id of a run, in seconds since 1970, or None for any other id.

    >>> time_of_run("nightly", "nightly/1970-01-01T02:30+01:00")
    5400
    """
    label = workflow_id.removeprefix(f"{name}/")
    if re.fullmatch(LABEL_PATTERN, label):
        with suppress(ValueError):  # anybody may choose an id such as this
            return int(datetime.fromisoformat(label).timestamp())
    return None
