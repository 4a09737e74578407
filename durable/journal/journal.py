"""The journal of one run, as a reader sees it: rows put together into entries.

Every journal has these invariants:

1. Row 0 is the `Start`, and there is no other.
2. Rows are appended, and never changed or removed while the run lasts. A retry may rewrite a run that has ended, and the
   start is rewritten if its version, or the classes in its input, are settled when the code begins.
3. Commands are numbered 0, 1, 2, … in the order of their rows.
4. A completion comes after the command that it answers, and a command has at most one. Only a compensation that a retry has
   reopened gets a second: see `Start.reopened_compensations`.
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
    refusal_in,
    wait_of_row,
)
from durable.journal.values.marks import public_json
from durable.notebook_hooks import DisplayedList


def decode_rows(workflow_id: str, raw_rows: Iterable[bytes], earlier_rows: list[Row] | None = None) -> list[Row]:
    """Rows from their bytes, in order, appended to ``earlier_rows``. Raises `JournalCorrupted` naming the workflow and the row."""
    rows = [] if earlier_rows is None else earlier_rows
    for row_number, raw_row in enumerate(raw_rows, start=len(rows)):
        try:
            rows.append(unpack_row(raw_row))
        except CorruptRow as error:
            command_count = sum(type(row) is Command for row in rows)
            raise JournalCorrupted(
                f"row {row_number} of the journal of {workflow_id!r} (after entry {command_count - 1}) cannot be read: {error}. "
                "Only this execution stops; all others go on. Restore the store from a backup, or fork the execution before "
                "that entry."
            ) from error
    if not rows or type(rows[0]) is not Start:
        raise JournalCorrupted(f"the journal of {workflow_id!r} has no start. Only this execution stops.")
    return rows


class Journal(DisplayedList, list[JournalEntry]):
    """The entries of a run: a list, which a notebook shows as a table. ``started_at`` is when the run began (ms since 1970)."""

    started_at: int | None = None
    """When the run that this journal records began, in milliseconds since 1970. None if that is not known."""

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
    journal = Journal()
    commands: list[Command] = []
    answers: dict[int, tuple[int, Completion]] = {}
    cancel_entries: list[tuple[int, JournalEntry]] = []
    completion_order = 0
    reopened_numbers = set[int]()
    for row in rows:
        if type(row) is Start:
            journal.started_at = row.timestamp
            reopened_numbers = set(row.reopened_compensations)
        elif type(row) is Command:
            commands.append(row)
        elif type(row) is Completion:
            if row.sequence_number == CANCEL:
                cancel_entries.append((len(commands), cancel_entry(row, len(commands), completion_order)))
            elif row.sequence_number in reopened_numbers and row.error is not None:
                reopened_numbers.remove(row.sequence_number)  # the retry has recorded this failure as an attempt
            else:
                answers[row.sequence_number] = (completion_order, row)
            completion_order += 1
    attempts_by_number: dict[int, list[Attempt]] = {}
    for attempt in attempts:
        attempts_by_number.setdefault(attempt.sequence_number, []).append(attempt)
    for sequence_number, command in enumerate(commands):
        entry = entry_of(sequence_number, command, answers.get(sequence_number), tuple(attempts_by_number.get(sequence_number, ())))
        if wait_rows := attempts_by_number.get(QUEUE_WAITS + sequence_number):
            entry = _with_waits(entry, wait_rows)
        journal.append(entry)
    for position, entry in reversed(cancel_entries):
        journal.insert(position, entry)
    return journal


def entry_of(
    sequence_number: int, command: Command, answer: tuple[int, Completion] | None, attempts: tuple[Attempt, ...]
) -> JournalEntry:
    is_instant = command.entry_type in INSTANT
    completion_order, completion = answer if answer else (None, None)
    output_json = None
    completed_at = None
    refusal = refusal_in(command)
    if is_instant:
        output_json = "null" if refusal is None else None
        completed_at = command.timestamp
    elif completion is not None:
        output_json = None if completion.output_json is None else public_json(completion.output_json)
        completed_at = completion.timestamp
    return JournalEntry(
        sequence_number=sequence_number,
        entry_type=command.entry_type,
        name=command.name,
        input_json=public_json(command.input_json) if refusal is None else "null",
        output_json=output_json,
        timestamp=command.timestamp,
        completed=is_instant or completion is not None,
        error=completion.error if completion else refusal,
        attempts=tuple(map(_without_notes, attempts)),
        completion_order=completion_order,
        completed_at=completed_at,
        where=command.where,
    )


def _without_notes(attempt: Attempt) -> Attempt:
    return replace(attempt, message_json=public_json(attempt.message_json.encode()))


def _with_waits(entry: JournalEntry, wait_rows: list[Attempt]) -> JournalEntry:
    """Leave out the waits of a call that a retry has replaced, and those whose end an earlier release has not recorded."""
    last_failed_attempt = entry.attempts[-1].attempt if entry.attempts else 0
    waits = []
    for wait in map(wait_of_row, wait_rows):
        is_of_replaced_call = wait.since < entry.timestamp
        has_unrecorded_end = wait.until is None and (entry.completed or wait.attempt <= last_failed_attempt)
        if not is_of_replaced_call and not has_unrecorded_end:
            waits.append(wait)
    return replace(entry, queue_waits=tuple(waits)) if entry.entry_type is EntryType.CALL else entry


def cancel_entry(completion: Completion, next_sequence_number: int, completion_order: int) -> JournalEntry:
    """A cancellation request is not one of the code's operations, so it borrows the number of the next one."""
    return JournalEntry(
        sequence_number=next_sequence_number,
        entry_type=EntryType.CANCEL,
        name="cancel requested",
        input_json="null",
        output_json="null",
        timestamp=completion.timestamp,
        completed=True,
        completion_order=completion_order,
        completed_at=completion.timestamp,
    )
