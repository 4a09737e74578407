"""Formats durations, values and operations as text, for notebooks, the web UI and the command line.

Everything is rounded to a useful precision, and is relative to the start: neither the date nor the last millisecond of a
run is worth a line, and two runs should read alike.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from os.path import commonprefix
from typing import Any

from durable.journal.entries import Command, EntryType, Failure, JournalEntry, QueueWait
from durable.journal.failures import full_message
from durable.journal.unawaited_operations import TIMEOUT, detached_child_id, is_saga_timer
from durable.journal.values.summaries import summarized
from durable.os_compat import utc_datetime

KIND = {
    EntryType.CALL: "durable-run",
    EntryType.SIDE_EFFECT: "durable-run",
    EntryType.SLEEP: "durable-wait",
    EntryType.RECEIVE: "durable-wait",
    EntryType.SEND: "durable-talk",
    EntryType.REPLY: "durable-talk",
    EntryType.CHILD: "durable-talk",
    EntryType.AWAIT: "durable-wait",
    EntryType.STOP: "durable-talk",
    EntryType.CANCEL: "durable-bad",
}
"""The colour class of an operation: it runs, it waits, it talks to another workflow. The others only note something."""
ARGUMENT_CHARACTERS_MIN = 4
"""How much of a shortened label is left to the arguments."""


def duration(ms: float) -> str:
    """A duration, rounded.

    >>> [duration(ms) for ms in (3, 87, 412, 2_040, 95_000, 86_400_000)]
    ['<10 ms', '90 ms', '0.41 s', '2.0 s', '1 min 35 s', '1 d']
    """
    if ms < 10:
        return "<10 ms"
    if ms < 95:
        return f"{round(ms, -1):.0f} ms"
    if ms < 950:
        return f"{ms / 1000:.2f} s"
    if ms < 59_950:
        return f"{ms / 1000:.1f} s"
    units = [("d", 86_400), ("h", 3_600), ("min", 60), ("s", 1)]
    left = round(min(ms, 2**63) / 1000)  # no timer is longer
    parts = []
    for unit, size in units:
        if left >= size:
            parts.append(f"{left // size} {unit}")
            left %= size
    return " ".join(parts[:2])


def unbroken(words: str) -> str:
    """Keep each duration in a text on one line with its unit.

    >>> unbroken("down for 8.2 s")
    'down for 8.2\\xa0s'
    """
    return re.sub(r"(?<=\d) (?=(ms|s|min|h|d)\b)", "\N{NO-BREAK SPACE}", words)


def offset(ms: float) -> str:
    """A moment after the start: ``+0.41 s``."""
    return "0" if ms < 10 else f"+{duration(ms)}"


def shorten(value: object, characters: int = 60) -> str:
    """One line, of at most that many characters."""
    words = " ".join(str(value).split())
    return words if len(words) <= characters else words[: characters - 1] + "…"


def arguments(entry: JournalEntry) -> str:
    """An operation's arguments, as its author would write them."""
    try:
        given = json.loads(summarized(entry.input_json)) if entry.input_json else None
    except ValueError:
        return entry.input_json
    return _ARGUMENTS.get(entry.entry_type, _plain)(entry, given)


def _plain(entry: JournalEntry, given: Any) -> str:
    return _json(given)


def _call(entry: JournalEntry, given: Any) -> str:
    if isinstance(given, dict):
        return ", ".join(f"{name}={_json(value)}" for name, value in given.items())
    return ", ".join(map(_json, given))


def _sleep(entry: JournalEntry, given: Any) -> str:
    if is_saga_timer(entry):
        return "to end"
    if entry.name == "until_ms":
        return duration(given - entry.timestamp)
    return f"{given / 1000:g} s" if given < 60_000 else duration(given)  # as the author wrote it


def _send(entry: JournalEntry, given: Any) -> str:
    return f"{_json(given[1])} to {given[0]}"


def _child(entry: JournalEntry, given: Any) -> str:
    return f"{_json(given[1])}{' (detached)' if given[2] else ''}"


_ARGUMENTS: dict[EntryType, Callable[[JournalEntry, Any], str]] = {
    EntryType.CALL: _call,
    EntryType.SLEEP: _sleep,
    EntryType.SEND: _send,
    EntryType.CHILD: _child,
    EntryType.STATE: lambda entry, given: _json(given) if entry.input_json else "deleted",
    EntryType.RECEIVE: lambda entry, given: "",
    EntryType.SIDE_EFFECT: lambda entry, given: "",
    EntryType.FIRST: lambda entry, given: f"of {', '.join(given)}",
    EntryType.REPLY: lambda entry, given: given.get("refusal") or _json(given["value"]),
    EntryType.PATCH: lambda entry, given: "",
    EntryType.AWAIT: lambda entry, given: "",
    EntryType.STOP: lambda entry, given: "",
    EntryType.CANCEL: lambda entry, given: "",
}


def _json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)


def name(entry: JournalEntry) -> str:
    """The name of an operation, where it has one."""
    return "" if entry.entry_type is EntryType.SLEEP and entry.name != TIMEOUT and not is_saga_timer(entry) else entry.name


def label(entry: JournalEntry) -> str:
    """The operation in one phrase: ``charge("order-1", 40)``, ``sleep 2.0 s``, ``receive approval``."""
    if entry.entry_type in (EntryType.CALL, EntryType.SIDE_EFFECT, EntryType.CHILD):
        return f"{entry.name}({arguments(entry)})"
    if entry.entry_type is EntryType.STATE:
        return f"{entry.name} = {arguments(entry)}"
    is_refusal = entry.entry_type is EntryType.PATCH and entry.error is not None
    if entry.entry_type is EntryType.CANCEL or is_refusal:
        return entry.name
    word = "" if entry.entry_type is EntryType.SLEEP and name(entry) else entry.entry_type.value.lower()
    return " ".join(part for part in (word, name(entry), arguments(entry)) if part)


def short_label(entry: JournalEntry, characters: int, names: Collection[str] = ()) -> str:
    """`label`, shortened. Its name is cut as by `short_name`."""
    words = label(entry)
    room = characters - ARGUMENT_CHARACTERS_MIN
    if len(words) > characters and len(entry.name) > room:
        words = words.replace(entry.name, short_name(entry.name, room, names), 1)
    return shorten(words, characters)


def short_name(name: str, characters: int, names: Collection[str]) -> str:
    """Cut a long name in the middle, and keep the part that tells it from the other ``names``.

    >>> short_name("sync_customer_orders_to_the_warehouse", 20, [])
    'sync_c…the_warehouse'
    >>> short_name("sync_customer_orders_to_the_warehouse", 20, ["sync_customer_refunds_to_the_warehouse"])
    'sync_c…orders_to_th…'
    """
    if len(name) <= characters:
        return shorten(name, characters)
    head_length = characters // 3
    tail_length = characters - head_length - 1
    shared_starts = [commonprefix([name, other]) for other in names if other != name]  # noqa: RUF071  (these are not paths)
    shared_length = max(map(len, shared_starts), default=0)
    tail_start = len(name) - tail_length
    if shared_length >= head_length:
        tail_start = min(tail_start, shared_length)
    if tail_start <= head_length + 1:
        return shorten(name, characters)
    return f"{name[:head_length]}…{shorten(name[tail_start:], tail_length)}"


def failure(error: Failure) -> str:
    """``PaymentDeclined: card is empty``, without the module, which in a notebook is only noise. A group lists its members."""
    kind = error.qualname.rpartition(".")[2]
    message = re.sub(r"unhandled errors in a TaskGroup \(\d+ sub-exceptions?\): ", "", full_message(error))  # room is short
    return f"{kind}: {message}" if message else kind


def outcome(entry: JournalEntry) -> tuple[str, str]:
    """A mark and the operation's result: ``("✓", "42")``, ``("✗", "ValueError: no")``, ``("…", "under way")``."""
    if entry.error is not None:
        return "✗", failure(entry.error)
    if entry.queued is not None:
        return "…", f"queued for {queue(entry.queued)}" + (", and there is none" if entry.unserved else "")
    if not entry.completed and entry.completed_at is not None and detached_child_id(entry):
        return "·", "on its own"
    if not entry.completed:
        return ("…", "under way") if entry.completed_at is None else ("·", "not needed" if entry.name == TIMEOUT else "given up")
    return "✓", value(entry.output_json)


def value(recorded: str | None) -> str:
    """A recorded value with spaces after its commas, so that it can wrap in a narrow column. Empty for null."""
    return "" if recorded in (None, "null") else _json(json.loads(summarized(str(recorded))))


def plain(recorded: str | None) -> Any:
    """A recorded value as lists, dicts and scalars; None if there is none."""
    return json.loads(summarized(recorded)) if recorded else None


def when(ms: int) -> str:
    """A moment, in UTC."""
    return f"{utc_datetime(ms):%Y-%m-%d %H:%M:%S}"


def attempt(entry: JournalEntry) -> int:
    """The number of the operation's last attempt. A call that was only put off has not failed, nor has a RECEIVE."""
    return 1 if entry.set_aside else 1 + max((each.attempt for each in entry.attempts), default=0)


def wakes_at(sleep: Command | JournalEntry) -> int:
    """When a sleep is due, in milliseconds since 1970."""
    return min(int(sleep.input_json) + (0 if sleep.name == "until_ms" else sleep.timestamp), 2**63)  # as its timer is cut off


def took_ms(entry: JournalEntry) -> int | None:
    """How long the operation took without its time in queues, or None while it is under way."""
    return None if entry.completed_at is None else max(0, entry.completed_at - entry.timestamp - queued_ms(entry))


def queued_ms(entry: JournalEntry) -> int:
    """How long a call was queued. A wait that goes on does not count yet."""
    return sum(wait.earlier_ms + max(0, (wait.until or entry.completed_at or 0) - wait.since) for wait in entry.queue_waits)


def queue(wait: QueueWait) -> str:
    """What a call waits for, or has waited for: ``the limit mailer``, ``a worker that serves gpu``."""
    limits = f"the limit{'s' * (len(wait.limits) > 1)} {', '.join(wait.limits)}"
    if wait.label is None:
        return limits
    return f"{limits} and a worker that serves {wait.label}" if wait.limits and wait.until else f"a worker that serves {wait.label}"


def was_queued(entry: JournalEntry) -> str:
    """``queued 53.0 s for the limit mailer``, or nothing if the call has not waited or still does."""
    if entry.queued is not None or not entry.queue_waits:
        return ""
    return f"queued {duration(queued_ms(entry))} for {queue(entry.queue_waits[-1])}"


def versions_of(workflows: Mapping[str, Sequence[int]]) -> str:
    """
    >>> versions_of({"order": [1, 2], "refund": [1], "report": []})
    'order (v1, v2), refund (v1), report'
    """
    versions = {name: ", ".join(f"v{number}" for number in numbers) for name, numbers in workflows.items()}
    return ", ".join(f"{name} ({numbers})" if numbers else name for name, numbers in versions.items())


def origin_ms(entries: Sequence[JournalEntry]) -> int:
    """The moment from which times are counted: when the run began, or its first entry."""
    started = getattr(entries, "started_at", None)
    return int(started) if started is not None else min((entry.timestamp for entry in entries), default=0)
