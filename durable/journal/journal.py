"""The journal of one run, as a reader sees it: rows put together into entries.

Every journal has these invariants:

1. Row 0 is the `Start`, and there is no other.
2. Rows are appended, and never changed or removed while the run lasts. A retry may rewrite a run that has ended, and the
   start is rewritten if a higher version continues the run, or if the classes in its input are settled.
3. Commands are numbered 0, 1, 2, … in the order of their rows.
4. A completion comes after the command that it answers, and a command has at most one.
5. An instant operation (state, patch, checkpoint, first) has no completion: its row says everything.

`entries` builds what people look at. Replay does not use it: replay reads the rows themselves (`durable.journal.replay`).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from durable.errors import JournalCorrupted
from durable.journal.codec import CorruptRow, unpack_row
from durable.journal.entries import (
    CANCEL,
    INSTANT,
    QUEUE_WAITS,
    Attempt,
    Command,
    Completion,
    EntryType,
    JournalEntry,
    Row,
    Start,
    wait_of_row,
)
from durable.journal.values.marks import public_json
from durable.notebook_hooks import DisplayedList


def decode_rows(workflow_id: str, raw: Iterable[bytes], earlier: list[Row] | None = None) -> list[Row]:
    """Rows from their bytes, in order, appended to ``earlier``. Raises `JournalCorrupted` naming the workflow and the row."""
    rows = [] if earlier is None else earlier
    for index, data in enumerate(raw, start=len(rows)):
        try:
            rows.append(unpack_row(data))
        except CorruptRow as error:
            commands = sum(type(row) is Command for row in rows)
            raise JournalCorrupted(
                f"row {index} of the journal of {workflow_id!r} (after entry {commands - 1}) cannot be read: {error}. Only "
                "this execution stops; all others go on. Restore the store from a backup, or fork the execution before "
                "that entry."
            ) from error
    if not rows or type(rows[0]) is not Start:
        raise JournalCorrupted(f"the journal of {workflow_id!r} has no start. Only this execution stops.")
    return rows


class Journal(DisplayedList, list[JournalEntry]):
    """The entries of a run: a list, which a notebook shows as a table. ``started_at`` is when the run began (ms since 1970)."""

    started_at: int | None = None

    def __str__(self) -> str:
        return str(self._figure())


def entries(rows: Sequence[Row], attempts: Sequence[Attempt] = ()) -> Journal:
    """The operations of a run in the order in which the code made them, with cancellation requests where they arrived.

    >>> from durable.journal.entries import EntryType
    >>> call = Command(EntryType.CALL, "charge", b"[7]", 1_000)
    >>> done = Completion(0, b'"ok"', 1_020)
    >>> [entry] = entries([call, done])
    >>> entry.name, entry.output_json, entry.completed, entry.completion_order
    ('charge', '"ok"', True, 0)
    """
    built = Journal()
    commands: list[Command] = []
    answers: dict[int, tuple[int, Completion]] = {}
    cancels: list[tuple[int, JournalEntry]] = []
    order = 0
    for row in rows:
        if type(row) is Start:
            built.started_at = row.timestamp
        elif type(row) is Command:
            commands.append(row)
        elif type(row) is Completion:
            if row.sequence_number == CANCEL:
                cancels.append((len(commands), cancel_entry(row, len(commands), order)))
            else:
                answers[row.sequence_number] = (order, row)
            order += 1
    tried: dict[int, list[Attempt]] = {}
    for attempt in attempts:
        tried.setdefault(attempt.sequence_number, []).append(attempt)
    for index, command in enumerate(commands):
        entry = entry_of(index, command, answers.get(index), tuple(tried.get(index, ())))
        built.append(_with_waits(entry, tried[QUEUE_WAITS + index]) if QUEUE_WAITS + index in tried else entry)
    for place, entry in reversed(cancels):
        built.insert(place, entry)
    return built


def entry_of(index: int, row: Command, answer: tuple[int, Completion] | None, attempts: tuple[Attempt, ...]) -> JournalEntry:
    instant = row.entry_type in INSTANT
    order, done = answer if answer else (None, None)
    return JournalEntry(
        sequence_number=index,
        entry_type=row.entry_type,
        name=row.name,
        input_json=public_json(row.input_json),
        output_json="null" if instant else public_json(done.output_json) if done and done.output_json is not None else None,
        timestamp=row.timestamp,
        completed=instant or done is not None,
        error=done.error if done else None,
        attempts=tuple(map(_without_notes, attempts)),
        completion_order=order,
        completed_at=row.timestamp if instant else done.timestamp if done else None,
        where=row.where,
    )


def _without_notes(attempt: Attempt) -> Attempt:
    return replace(attempt, message_json=public_json(attempt.message_json.encode()))


def _with_waits(entry: JournalEntry, rows: list[Attempt]) -> JournalEntry:
    """Leave out the waits of a call that a retry has replaced, and those whose end an earlier release has not recorded."""
    failed = entry.attempts[-1].attempt if entry.attempts else 0
    waits = [wait for wait in map(wait_of_row, rows) if wait.since >= entry.timestamp]
    known = [wait for wait in waits if wait.until is not None or not (entry.completed or wait.attempt <= failed)]
    return replace(entry, queue_waits=tuple(known)) if entry.entry_type is EntryType.CALL else entry


def cancel_entry(row: Completion, place: int, order: int) -> JournalEntry:
    """A cancellation request is not one of the code's operations, so it borrows the number of the next one."""
    return JournalEntry(
        sequence_number=place,
        entry_type=EntryType.CANCEL,
        name="cancel requested",
        input_json="null",
        output_json="null",
        timestamp=row.timestamp,
        completed=True,
        completion_order=order,
        completed_at=row.timestamp,
    )
