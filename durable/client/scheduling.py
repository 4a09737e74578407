"""The caller's side of schedules: lists them, and starts their runs out of turn.

A run that is started here is an ordinary submit. For a time of the timetable, it has the id that the schedule itself would give it,
so that time does not run again while the store has its run. `durable.client.backfill_repeats` looks after the other times.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial
from itertools import islice, takewhile

from msgspec.structs import replace

from durable.client.arguments import check_text, checked_moment
from durable.client.backfill_repeats import id_for_time, without_repeats
from durable.client.bulk import in_batches
from durable.client.desk import Desk
from durable.client.listing import Schedules
from durable.client.past_runs import LABEL_PATTERN
from durable.client.requests import Metadata, ReplyTo, Submit
from durable.client.versions import VersionInUse
from durable.errors import WorkflowAlreadyExists, WorkflowError, WorkflowNotFound
from durable.journal.entries import WorkflowMetadata
from durable.ports import Entropy
from durable.workflows.registry import REGISTRY, SCHEDULE_ID, SCHEDULE_WORKFLOW
from durable.workflows.schedules import LATEST_PLAN_KEY, Bookmark, Declaration, Schedule, Timetable
from durable.world import loop_clock_ms

AT_ONCE = 100
"""How many requests are under way at a time."""
BACKFILL_MAX = 10_000
"""The most runs in one backfill."""
_YEAR_3000_S = 32_503_680_000
"""Windows cannot convert a later time into a time zone."""


async def described(desk: Desk, executions: Sequence[WorkflowMetadata]) -> Schedules:
    return Schedules(sorted(map(Schedule.of, executions, await _latest_plans(desk, executions)), key=lambda each: each.name))


async def versions_needed(desk: Desk, executions: Sequence[WorkflowMetadata]) -> list[VersionInUse]:
    """Return the version that the next run of each schedule would take, with the code that this process has.

    Without that code, it is the version that the schedule was made with.
    """
    found = []
    executions = [one for one in executions if not one.status.finished]
    for one, latest_json in zip(executions, await _latest_plans(desk, executions), strict=True):
        plan = Bookmark.of(one, latest_json).plan
        input_json = plan.input_at(Timetable().label(one.updated_at // 1000), "UTC")  # any time fits if this one does
        _, version, _ = REGISTRY.for_new_run(plan.workflow, plan.module, plan.version, input_json)
        found.append(VersionInUse(plan.workflow, version, 1, one.workflow_id, one.created_at))
    return found


async def trigger(desk: Desk, entropy: Entropy, name: str, at: datetime | None) -> str:
    """Start one run, and return its id."""
    at_s = (loop_clock_ms() if at is None else checked_moment("at", at)) // 1000
    if at is not None and not 0 <= at.timestamp() < _YEAR_3000_S:
        raise ValueError(f"at is {at}; a schedule has no times before 1970 or after 2999")
    _, bookmark = await _schedule_named(desk, name)
    request = _run_of(bookmark.plan, at_s)
    run_id = f"{request.workflow_id}/{entropy.random_bytes(4).hex()}" if at is None else await id_for_time(desk, bookmark, at_s)
    request = replace(request, workflow_id=run_id)
    if not await _start(desk, request):
        raise WorkflowAlreadyExists(f"{request.workflow_id!r} has run, and was purged less than an hour ago. Nothing was started.")
    return request.workflow_id


async def backfill(desk: Desk, name: str, since: datetime, until: datetime | None) -> list[str]:
    """Start a run for each time in the span that has had none. Return their ids, and those of the runs that the store has."""
    since_ms = checked_moment("since", since)
    until_ms = loop_clock_ms()
    if until is not None:
        if (given_ms := checked_moment("until", until)) < since_ms:
            raise ValueError(f"until is {until}; it must not be before since, which is {since}")
        until_ms = min(until_ms, given_ms)
    execution, bookmark = await _schedule_named(desk, name)
    plan = bookmark.plan
    if since_ms > until_ms:
        return []
    times = list(islice(takewhile(lambda at: at * 1000 <= until_ms, plan.times.after((since_ms - 1) // 1000)), BACKFILL_MAX + 1))
    if len(times) > BACKFILL_MAX:
        raise WorkflowError(f"the schedule {name!r} has over {BACKFILL_MAX:,} times in that span. Nothing was started; split it.")
    requests = {at: _run_of(plan, at) for at in times}
    run_ids = {at: request.workflow_id for at, request in requests.items()}
    span_s = range(since_ms // 1000, until_ms // 1000 + 1)
    times = await without_repeats(desk, bookmark, execution.created_at, run_ids, span_s)
    return [run_ids[at] for at in times if await _start(desk, requests[at])]


async def plan_of(desk: Desk, name: str) -> Declaration | None:
    """Return the latest declaration of a schedule, or None if there is no such schedule, or it has ended."""
    with suppress(WorkflowNotFound):
        one = await desk.ask(Metadata(SCHEDULE_ID + name))
        if one.workflow == SCHEDULE_WORKFLOW and not one.status.finished:
            return Bookmark.of(one, await _latest_plan(desk, one)).plan
    return None


def is_run_of(name: str, workflow_id: str) -> bool:
    """Whether a schedule or its trigger has chosen this id.

    >>> is_run_of("bill", "bill/2030-01-31T06:00+01:00"), is_run_of("bill", "bill/eu/2030-01-31T06:00+01:00")
    (True, False)
    """
    return re.fullmatch(f"{re.escape(name)}/{LABEL_PATTERN}(/[0-9a-f]{{8}})?", workflow_id) is not None


async def _latest_plans(desk: Desk, executions: Sequence[WorkflowMetadata]) -> list[bytes | None]:
    return await in_batches(partial(_latest_plan, desk), executions, AT_ONCE)


async def _latest_plan(desk: Desk, one: WorkflowMetadata) -> bytes | None:
    with suppress(WorkflowError):  # it has stopped, and was never changed
        return await desk.ask(ReplyTo(one.workflow_id, 0.0, LATEST_PLAN_KEY))
    return None


async def _schedule_named(desk: Desk, name: str) -> tuple[WorkflowMetadata, Bookmark]:
    check_text("name", name)
    with suppress(WorkflowNotFound):
        if (one := await desk.ask(Metadata(SCHEDULE_ID + name))).workflow == SCHEDULE_WORKFLOW:
            if one.status.finished:
                raise WorkflowError(f"the schedule {name!r} has ended. Nothing was started.")
            return one, Bookmark.of(one, await _latest_plan(desk, one))
    raise WorkflowNotFound(f"there is no schedule named {name!r}. Nothing was started.")


def _run_of(plan: Declaration, at: int) -> Submit:
    """The owner checks the input and chooses the version, because the plan may be older than the code."""
    label = plan.times.label(at)
    input_json = plan.input_at(label, plan.times.zone)
    return Submit(plan.workflow, None, input_json, f"{plan.name}/{label}", plan.module, planned_version=plan.version)


async def _start(desk: Desk, request: Submit) -> bool:
    """Returns False if that time has had its run, and the run was purged."""
    try:
        await desk.ask(request)
    except WorkflowAlreadyExists:  # an earlier plan may have given it another input
        try:
            await desk.ask(Metadata(request.workflow_id))
        except WorkflowNotFound:
            return False
    return True
