"""The ids of a schedule's past runs, from which a backfill tells whether it repeats work."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import datetime

import msgspec

LABEL_PATTERN = r"\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d)?[+-]\d\d:\d\d"
"""The time in the id of a run, for Python and for PostgreSQL. The ids of its children, and of a trigger without a time, go on."""


class PastRuns(msgspec.Struct):
    """The ids of runs, in no order."""

    kept: list[str] = []
    purged: list[str] = []
    """The store remembers a purged id for at least a week."""
    first_completed: list[str] = []
    """The earliest completed run that is kept, among others. It may lie outside the span that was asked for."""
    is_complete: bool = True
    """Whether every partition has answered."""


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
