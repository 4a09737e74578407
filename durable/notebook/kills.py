"""`kill_everywhere`: a real SIGKILL before and inside each call. `durable.testing.crash_everywhere` simulates many more moments.

A worker advances from one change to the next, and stands still after each. So a kill's label is read off the worker's state at
the moment of the kill, and whatever would make that label ambiguous is refused as soon as it is in the journal.
"""

from __future__ import annotations

import inspect
import itertools
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import msgspec

from durable.errors import DurableError
from durable.formatting import label, shorten, wakes_at
from durable.journal.entries import INSTANT, EntryType, JournalEntry, Status
from durable.journal.journal import Journal
from durable.notebook.playground.breakpoints import Snapshot
from durable.notebook.playground.temp_folders import read_journal, remove_folder, temporary_folder
from durable.notebook.playground.worker import Worker, start_worker
from durable.notebook.progress import ProgressBar
from durable.workflows.workflow_definition import Workflow

CALLS_MAX = 15
"""Each call costs two kills, and so four processes."""
SLEEP_S_MAX = 3
"""The most that a workflow may sleep in all. Every run takes that long."""
CALLS = (EntryType.CALL, EntryType.SIDE_EFFECT)

_run_numbers = itertools.count(1)


@dataclass(frozen=True)
class KilledRun:
    """An execution whose first process was killed, and whose second process finished it. `kill_everywhere` returns these."""

    step: int
    """The sequence number of the call at which the kill came."""
    is_inside: bool
    """Whether that call's body had run. Either way, the journal had the call and no answer."""
    ran_before: list[int]
    """The sequence numbers of the bodies that ran before the kill."""
    ran_after: list[int]
    """The sequence numbers of the bodies that ran after it."""
    journal_at_kill: Journal
    """The journal that the kill left."""
    journal: Journal
    """The journal at the end."""
    world_at_kill: Any
    """What ``look`` returned after the kill."""
    world: Any
    """What ``look`` returned at the end."""
    result: Any
    """The workflow's result, as `Worker.result` returns it, or the error that asking for it raised."""

    @property
    def ran_twice(self) -> list[int]:
        """The sequence numbers of the bodies that ran in both processes."""
        return [step for step in self.ran_before if step in self.ran_after]


async def kill_everywhere(workflow: Workflow[Any, Any], *input: Any, look: Callable[[str], Any] | None = None) -> list[KilledRun]:
    """Run a workflow again and again, kill its process with SIGKILL at another call each time, and let a new process finish it.

    Each call gets two kills. One comes *before* its body. The other comes *inside* the call: the body has run, and its answer is
    not on the disk. A first run without a kill finds the calls. Every run has a store and a workflow id of its own, and its bodies
    really run. `kill_steps` draws the result. In a notebook::

        import durable
        from durable.notebook import kill_everywhere, kill_steps

        @durable.function
        def charge(item: str) -> str:
            return f"paid for {item}"

        @durable.workflow
        async def sell(ctx: durable.Context, item: str) -> str:
            return await ctx.call(charge, item)

        runs = await kill_everywhere(sell, "a teapot")
        print([run.result for run in runs])
        kill_steps(runs)

    The workflow may make 1 to 15 calls or side effects, one after another, which is 30 kills at most. It may keep state, and sleep
    for 3 seconds in all. Anything else raises `ValueError` as soon as it happens: a retry, a call that times out, calls side by
    side, a message, a child, or ``continue_as_new``. A step that takes more than 50 seconds raises `TimeoutError`. In a browser,
    which has no processes, the kills are simulated.

    Args:
        workflow: the workflow.
        *input: its input, if it takes one.
        look: takes a workflow id, and returns what the outside world holds for it. It is called after each kill, and at each end.
            It may be async.
    """
    if not isinstance(workflow, Workflow):
        raise TypeError(f"kill_everywhere takes a function that is decorated with @durable.workflow, not {workflow!r}")
    bar = ProgressBar(1, "runs without a kill")
    bar.draw()
    try:
        call_count = await _count_calls(workflow, input)
        bar.total = 2 * call_count
        bar.label = "kills"
        runs = []
        # "After a call" is not a third moment: its answer and the next call reach the disk in one write.
        for call_index, is_inside in itertools.product(range(call_count), (False, True)):
            bar.draw()
            runs.append(await _killed_run(workflow, input, call_index, is_inside, look))
            bar.count["done"] += 1
        bar.draw()
        return runs
    finally:
        bar.close()


async def _count_calls(workflow: Workflow[Any, Any], input: Sequence[Any]) -> int:
    async with _new_run() as run, run.process(workflow) as worker:
        await worker.submit(workflow, *input, workflow_id=run.workflow_id)
        snapshot = await run.advance(worker, until=_has_ended)
        if not _calls(snapshot):
            await worker.result(run.workflow_id)  # a failure says more than the refusal
            raise _refusal("it makes no call")
    return len(_calls(snapshot))


async def _killed_run(
    workflow: Workflow[Any, Any], input: Sequence[Any], call_index: int, is_inside: bool, look: Callable[[str], Any] | None
) -> KilledRun:
    def is_the_moment(snapshot: Snapshot) -> bool:
        calls = _calls(snapshot)
        if len(calls) != call_index + 1 or calls[-1].completed:
            return False
        step = calls[-1].sequence_number
        return step in snapshot.ended_steps if is_inside else step not in snapshot.begun_steps

    async with _new_run() as run:
        async with run.process(workflow) as first:
            await first.submit(workflow, *input, workflow_id=run.workflow_id)
            at_kill = await run.advance(first, until=is_the_moment)
            if not is_the_moment(at_kill):
                ending = shorten(repr(await run.result(first)), 200)
                advice = "All runs must make the same calls, so keep what they change apart by ctx.workflow_id"
                raise _refusal(f"a later run has ended before call {call_index + 1}, with {ending}. {advice}")
        journal_at_kill = read_journal(run.folder, run.workflow_id)
        world_at_kill = await run.world(look)

        async with run.process(workflow) as second:
            at_end = await run.advance(second, until=_has_ended)
            result = await run.result(second)
        return KilledRun(
            step=_calls(at_kill)[-1].sequence_number,
            is_inside=is_inside,
            ran_before=at_kill.begun_steps,
            ran_after=at_end.begun_steps,
            journal_at_kill=journal_at_kill,
            journal=read_journal(run.folder, run.workflow_id),
            world_at_kill=world_at_kill,
            world=await run.world(look),
            result=result,
        )


# --- one run


@dataclass(frozen=True)
class _Run:
    folder: str
    workflow_id: str

    @asynccontextmanager
    async def process(self, workflow: Workflow[Any, Any]) -> AsyncIterator[Worker]:
        """Start a worker, and kill it at the end of the block."""
        worker = await start_worker(self.folder, workflow, quiet=True)
        try:
            yield worker
        finally:
            await worker.kill()

    async def advance(self, worker: Worker, until: Callable[[Snapshot], bool]) -> Snapshot:
        """Let the worker run until a condition holds, or the execution has ended."""
        while True:
            reply = await worker._request("advance", self.workflow_id, awaited="finish a step")
            snapshot = msgspec.convert(reply, Snapshot)
            if obstacle := _obstacle(snapshot):
                raise _refusal(obstacle)
            if until(snapshot) or _has_ended(snapshot):
                return snapshot

    async def result(self, worker: Worker) -> Any:
        try:
            return await worker.result(self.workflow_id)
        except DurableError as error:
            return error

    async def world(self, look: Callable[[str], Any] | None) -> Any:
        seen = None if look is None else look(self.workflow_id)
        return await seen if inspect.isawaitable(seen) else seen


@asynccontextmanager
async def _new_run() -> AsyncIterator[_Run]:
    folder = temporary_folder()
    try:
        yield _Run(folder, f"run-{next(_run_numbers)}")
    finally:
        remove_folder(folder)


def _has_ended(snapshot: Snapshot) -> bool:
    return snapshot.status.finished or snapshot.status is Status.DIVERGED


def _calls(snapshot: Snapshot) -> list[JournalEntry]:
    return [entry for entry in snapshot.journal if entry.entry_type in CALLS]


# --- what has no place for a kill


def _obstacle(snapshot: Snapshot) -> str:
    """Return why the kills of this execution could not be labelled, or would take too long. Empty if nothing is in the way."""
    if snapshot.run > 0:
        return "it continues as new"
    for entry in snapshot.journal:
        if entry.entry_type is EntryType.RECEIVE:
            return f"it waits for a message on {entry.name!r}, and nobody would send one"
        if entry.entry_type not in (*CALLS, EntryType.SLEEP, *INSTANT):
            return f"it involves another execution, in {_named(entry)}"
        if any(attempt.has_begun for attempt in entry.attempts):  # a wait for a limit is not a failure
            return f"{_named(entry)} has to be tried again"
        if entry.sequence_number in snapshot.abandoned_steps:
            return f"it stops waiting for {_named(entry)}"
    calls = _calls(snapshot)
    open_calls = [call for call in calls if not call.completed]
    if len(open_calls) > 1:
        return f"{_named(open_calls[0])} and {_named(open_calls[1])} run side by side"
    if open_calls and snapshot.status.finished:
        return f"it ends without waiting for {_named(open_calls[0])}, which may lack its `await`"
    if len(calls) > CALLS_MAX:
        return f"it makes more than {CALLS_MAX} calls"
    if _slept_ms(snapshot.journal, is_asleep=not open_calls and not _has_ended(snapshot)) > SLEEP_S_MAX * 1000:
        return f"it sleeps for more than {SLEEP_S_MAX} seconds"
    return ""


def _slept_ms(journal: Sequence[JournalEntry], is_asleep: bool) -> int:
    """Count the sleeps that have ended, and the one under way. The timer of a timeout is in the journal too, and never fires."""
    timers = [entry for entry in journal if entry.entry_type is EntryType.SLEEP]
    sleeps = [timer for timer in timers if timer.completed]
    racing_timers = [timer for timer in timers if not timer.completed and timer.timestamp == timers[-1].timestamp]
    if is_asleep and racing_timers:
        sleeps.append(min(racing_timers, key=wakes_at))
    return sum(max(0, wakes_at(sleep) - sleep.timestamp) for sleep in sleeps)


def _named(entry: JournalEntry) -> str:
    return shorten(label(entry), 60)


def _refusal(reason: str) -> ValueError:
    return ValueError(
        f"kill_everywhere cannot place kills in this workflow, because {reason}. Place a kill yourself with start_worker, or "
        "simulate every crash with durable.testing.crash_everywhere."
    )
