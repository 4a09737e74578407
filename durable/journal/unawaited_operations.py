"""Finds the operations that a workflow no longer waits for.

A journal does not record that: the timeout of a `receive` that got its message has no answer, just like a timer that still runs.
The order and the source lines of the entries tell them apart.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise

import msgspec

from durable.journal.entries import SAGA_WAITS, Command, EntryType, JournalEntry

TIMEOUT = "timeout"
"""The name that `entries_for_display` gives to the timer of a receive."""


def timeout_timers(journal: Sequence[JournalEntry]) -> dict[int, JournalEntry]:
    """Return the timer of each ``receive(timeout=...)``, by the sequence number of the receive."""
    return {
        receive.sequence_number: timer
        for receive, timer in pairwise(journal)
        if (receive.entry_type, timer.entry_type) == (EntryType.RECEIVE, EntryType.SLEEP)
        and timer.name != "until_ms"  # `sleep_until` holds a moment, and a timeout never does
        and (receive.timestamp, receive.where) == (timer.timestamp, timer.where)
    }


def detached_child_id(entry: JournalEntry) -> str | None:
    """Return the id of the child that an entry has started with ``detached=True``. Such a child runs even if nobody awaits it."""
    if entry.entry_type is not EntryType.CHILD:
        return None
    child_id, _input, is_detached, *_ = msgspec.json.decode(entry.input_json, type=list[msgspec.Raw])
    return msgspec.json.decode(child_id, type=str) if msgspec.json.decode(is_detached) else None


def is_saga_timer(entry: Command | JournalEntry) -> bool:
    """Whether this is the sleep during which a saga lets a call end."""
    return entry.entry_type is EntryType.SLEEP and entry.name.startswith(SAGA_WAITS)


def dropped_at(journal: Sequence[JournalEntry]) -> dict[int, int]:
    """Return when the workflow stopped waiting, by sequence number, for a wait and its timer, and for the losers of a race."""
    timers_by_receive = timeout_timers(journal)
    timers_by_call = {int(timer.name.rpartition("#")[2]): timer for timer in journal if is_saga_timer(timer)}
    timers_by_type = {EntryType.RECEIVE: timers_by_receive, EntryType.CALL: timers_by_call}
    dropped_ms_by_number = dict[int, int]()
    for wait in journal:
        timer = timers_by_type.get(wait.entry_type, {}).get(wait.sequence_number)
        if timer is None:
            continue
        ended_ms = wait.completed_at or timer.completed_at
        if ended_ms:
            dropped_ms_by_number |= dict.fromkeys((wait.sequence_number, timer.sequence_number), ended_ms)
    timer_numbers = {timer.sequence_number for timer in timers_by_receive.values()}
    steps_without_timers = [step for step in journal if step.sequence_number not in timer_numbers]
    for loser, ended_ms in _losers(steps_without_timers):
        for step in loser, timers_by_receive.get(loser.sequence_number, loser):
            dropped_ms_by_number.setdefault(step.sequence_number, ended_ms)
    return dropped_ms_by_number


def entries_for_display(journal: Sequence[JournalEntry], finished_ms: int | None = None) -> list[JournalEntry]:
    """Return the entries as a figure shows them: one that was dropped has a ``completed_at`` without being ``completed``.

    ``finished_ms`` is when the execution finished, which drops all that was still open.
    """
    dropped_ms_by_number = dropped_at(journal)
    timer_numbers = {timer.sequence_number for timer in timeout_timers(journal).values()}
    return [
        msgspec.structs.replace(
            entry,
            name=TIMEOUT if entry.entry_type is EntryType.SLEEP and entry.sequence_number in timer_numbers else entry.name,
            completed_at=entry.completed_at if entry.completed else dropped_ms_by_number.get(entry.sequence_number, finished_ms),
        )
        for entry in journal
    ]


def _losers(steps: list[JournalEntry]) -> Iterator[tuple[JournalEntry, int]]:
    """Yield the steps that lost a ``ctx.first``, each with the time at which it lost.

    The entry of a race does not say which steps took part. They are recognised if they come right before it, and are written
    inside the call: on its line, or on one line each below it.
    """
    for position, race in enumerate(steps):
        if race.entry_type is EntryType.FIRST and race.where:
            racer_count = len(msgspec.json.decode(race.input_json))
            file, _, line = race.where.rpartition(":")
            lines_of_race = {f"{file}:{int(line) + offset}" for offset in range(racer_count + 1)}
            preceding_steps = steps[max(0, position - racer_count) : position]
            if any(step.completed for step in preceding_steps):  # otherwise they belong to another task's race
                yield from (
                    (step, race.timestamp) for step in preceding_steps if step.where in lines_of_race and not step.completed
                )
