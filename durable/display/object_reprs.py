"""The table of each thing that a runtime returns. `durable.notebook_hooks` calls `show`, which picks it by the object's class."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from enum import Enum
from typing import Any

import msgspec

from durable.client.listing import Cancelled, Executions, Latest, Purged, Retried, ranges
from durable.display.figure import Figure, chip, code, esc, html_table, tag, text_table
from durable.display.formatting import duration, failure, plain, shorten, value, versions_of, when
from durable.display.retry_chart import retry_delays
from durable.display.tables import ROWS_MAX, brief, journal_table, rest, with_notes
from durable.errors import OutcomeUnknown
from durable.journal.entries import Status, WorkflowMetadata
from durable.journal.failures import one_line

STATUS_KIND = {
    Status.PENDING: "",
    Status.RUNNING: "durable-run",
    Status.WAITING: "durable-wait",
    Status.PAUSED: "durable-talk",
    Status.COMPLETED: "durable-good",
    Status.FAILED: "durable-bad",
    Status.CANCELLED: "durable-bad",
    Status.DIVERGED: "durable-bad",
}
CARD_CHARS_MAX = 600
"""A card shows this much of a value. It shows an error whole."""


def show(shown: Any) -> Figure:
    """Return the figure of a `Displayed` object. A struct without a figure of its own is shown field by field."""
    return next((_SHOWN[kind.__name__] for kind in type(shown).__mro__ if kind.__name__ in _SHOWN), _fields)(shown)


# --- lists


def _listing(records: Sequence[dict[str, Any]], empty: str, *notes: str) -> tuple[str, str, list[str]]:
    """Return the HTML, the text and the notes for a plain table of records."""
    if not records:
        return tag("div", empty, class_="durable-muted"), empty, list(notes)
    head = [key.replace("_", " ") for key in records[0]]
    rows = [["" if cell is None else str(cell) for cell in record.values()] for record in records[:ROWS_MAX]]
    return html_table(head, [[esc(cell) for cell in row] for row in rows]), text_table(head, rows), [rest(records), *notes]


def _records(records: Sequence[dict[str, Any]], empty: str, *notes: str) -> Figure:
    return with_notes(*_listing(records, empty, *notes), records)


def _missing(answer: Any) -> str:
    return f"incomplete: partitions {ranges(answer.missing)} did not answer" if answer.missing else ""


def _executions(listed: Executions, head: tuple[str, str] | None = None) -> Figure:
    """A row for each execution. ``head`` is a line above the table, as HTML and as text."""
    titles = ["workflow id", "workflow", "status", "input", "result", "took"]
    numbers = frozenset({5})
    words = []
    cells = []
    for item in listed[:ROWS_MAX]:
        given = value(item.input_json)
        result = _result(item)
        words.append([item.workflow_id, item.workflow, item.status.value, shorten(given, 40), shorten(result), _took(item)])
        cells.append(
            [
                tag("span", code(item.workflow_id), class_="durable-what"),
                tag("span", esc(item.workflow), class_="durable-what"),
                chip(item.status.value, STATUS_KIND[item.status]),
                code(shorten(given, 40), given),
                brief(result, 60) if item.error or item.retrying else code(shorten(result), result),
                esc(_took(item)),
            ]
        )
    html = html_table(titles, cells, numbers)
    text = text_table(titles, words, numbers)
    if not listed:
        html, text, _ = _listing([], "no executions")
    if head is not None:
        html = _head_line(head[0]) + html
        text = f"{one_line(head[1])}\n{text}"
    ask = "there may be older ones: latest(before={!r})" if isinstance(listed, Latest) else "there are more: list(after={!r})"
    more = "" if listed.more is None else ask.format(listed.more)
    return with_notes(html, text, [rest(listed), more, _missing(listed)], map(_execution_record, listed))


def _result(item: WorkflowMetadata) -> str:
    if item.retrying:
        return f"retrying after {failure(item.retrying)}"
    return failure(item.error) if item.error else value(item.output_json)


def _took(item: WorkflowMetadata) -> str:
    return duration(item.updated_at - item.created_at) if item.status.finished else ""


def _execution_record(item: WorkflowMetadata) -> dict[str, Any]:
    return {
        "workflow_id": item.workflow_id,
        "workflow": item.workflow,
        "status": item.status.value,
        "input": plain(item.input_json),
        "output": plain(item.output_json),
        "error": failure(item.error) if item.error else None,
        "retrying": failure(item.retrying) if item.retrying else None,
        "created_at": item.created_at,
        "updated_at": item.updated_at,
        "took_s": (item.updated_at - item.created_at) / 1000 if item.status.finished else None,
    }


def _outcomes(done: Retried | Cancelled, verb: str) -> Figure:
    outcomes = dict.fromkeys(done, verb)
    for workflow_id, error in done.refused.items():
        verdict = "outcome unknown" if isinstance(error, OutcomeUnknown) else "refused"
        outcomes[workflow_id] = f"{verdict}: {error}"
    records = [{"workflow_id": each, "outcome": outcome} for each, outcome in outcomes.items()]
    return _records(records, f"nothing was {verb}", _missing(done))


def _purged(purged: Purged) -> Figure:
    return _records([{"workflow_id": each, "outcome": "deleted"} for each in purged], "nothing was deleted", _missing(purged))


def _versions(versions: Sequence[Any]) -> Figure:
    records = [
        {
            "workflow": one.workflow,
            "version": one.version,
            "executions": one.executions,
            "oldest": one.oldest,
            "since": f"{when(one.since)} UTC",
            "patches": ", ".join(f"{name} ({use.marked} with, {use.unmarked} without)" for name, use in one.patches.items()),
        }
        for one in versions
    ]
    return _records(records, "no unfinished executions")


def _limits(limits: Any) -> Figure:
    records = [
        {
            "limit": one.name,
            "counts": one.counts,
            "allows": one.allows,
            "waiting": one.waiting,
            "since": None if one.since is None else f"{when(one.since)} UTC",
            "held": one.held,
            "holders": shorten(", ".join(one.holders)),
        }
        for one in limits
    ]
    return _records(records, "no limit is in use", *limits.warnings, _missing(limits))


def _workers(workers: Any) -> Figure:
    records = [
        {"worker": one.name, "partitions": one.partitions, "workflows": versions_of(one.workflows), "serves": ", ".join(one.serves)}
        for one in workers
    ]
    return _records(records, "no workers", *workers.warnings, _missing(workers))


def _schedules(schedules: Sequence[Any]) -> Figure:
    records = [
        {
            "name": one.name,
            "workflow": one.target,
            "when": one.when,
            "status": one.status.value,
            "next": None if one.next_at is None else f"{when(one.next_at)} UTC",
        }
        for one in schedules
    ]
    return _records(records, "no schedules")


def _health(health: Any) -> Figure:
    records = [{"problem": one.text, "advice": one.advice} for one in health.problems]
    return _records(records, "no problems", f"the cluster is {health.status}", *health.notes)


def _view(view: Any) -> Figure:
    records = [
        {
            "node": one.node_id,
            "role": str(view.roles.get(one.node_id, "")),
            "address": str(one.address),
            "status": view.status_of(one),
        }
        for one in view.members
    ]
    return _records(records, "no members", f"as {view.node_id} sees it")


# --- single things


def _fields(struct: msgspec.Struct) -> Figure:
    record = {key: field.value if isinstance(field, Enum) else field for key, field in msgspec.structs.asdict(struct).items()}
    return _records([record], "", _missing(struct) if record.pop("missing", None) else "")


def _execution(item: WorkflowMetadata) -> Figure:
    """A summary of one execution: its input, status and result."""
    version = f"{item.workflow} v{item.version}"
    head = (
        code(item.workflow_id).replace("durable-code", "durable-code durable-title")
        + tag("span", esc(version), class_="durable-muted")
        + chip(item.status.value, STATUS_KIND[item.status])
    )
    values = {"input": value(item.input_json), "result": value(item.output_json)}
    remarks = {
        "error": failure(item.error) if item.error else "",
        "retrying": failure(item.retrying) if item.retrying else "",
        "begins": f"{when(item.begins_at)} UTC" if item.begins_at else "",
        "timeout": f"{when(item.times_out_at)} UTC" if item.times_out_at else "",
        "labels": ", ".join(f"{name}={given}" for name, given in item.labels.items()),
        "run": str(item.run + 1) if item.run else "",
        "took": _took(item),
    }
    facts = [(key, shorten(given, CARD_CHARS_MAX), code(shorten(given, CARD_CHARS_MAX), given)) for key, given in values.items()]
    facts += [(key, given, esc(given).replace("\n", "<br/>")) for key, given in remarks.items()]
    html = _head_line(head) + html_table([], [[key, cell] for key, given, cell in facts if given])
    lines = [f"{item.workflow_id}  {version}  {item.status.value}"]
    lines += [f"  {key:<{8 if item.retrying else 7}} {given}" for key, given, _ in facts if given]
    return Figure(html, "\n".join(map(one_line, lines)), [_execution_record(item)])


def _handle(handle: Any) -> Figure:
    """A handle's execution, as the store knows it now."""
    found = handle._client._metadata_for_repr(handle.workflow_id)
    if isinstance(found, WorkflowMetadata):
        return _execution(found)
    head = code(handle.workflow_id) + tag("span", esc(found), class_="durable-muted")
    return Figure(_head_line(head), one_line(f"{handle.workflow_id}  ({found})"))


def _runtime(runtime: Any) -> Figure:
    """Whether a runtime is open, its first executions, and their counts by status."""
    title, state, listed = runtime._overview(ROWS_MAX)
    head = tag("span", esc(title), class_="durable-title") + chip(state, "" if listed is None else "durable-good")
    if listed is None:
        return Figure(_head_line(head), one_line(f"{title}: {state}"))
    counts = Counter(item.status for item in listed if listed.more is None)  # the counts of a part would mislead
    head += "".join(chip(f"{counts[status]} {status.value}", STATUS_KIND[status]) for status in Status if counts[status])
    return _executions(listed, (head, f"{title}: {state}"))


_SHOWN: dict[str, Callable[[Any], Figure]] = {
    "Journal": journal_table,
    "JournalEntry": lambda entry: journal_table([entry]),
    "Executions": _executions,
    "Retried": lambda retried: _outcomes(retried, "retried"),
    "Cancelled": lambda cancelled: _outcomes(cancelled, "asked to stop"),
    "Purged": _purged,
    "Versions": _versions,
    "LimitQueues": _limits,
    "Workers": _workers,
    "Schedules": _schedules,
    "Schedule": lambda schedule: _schedules([schedule]),
    "Health": _health,
    "NodeView": _view,
    "WorkflowMetadata": _execution,
    "WorkflowHandle": _handle,
    "BlockingHandle": _handle,
    "NodeRuntime": _runtime,
    "Opening": _runtime,
    "RetryPolicy": retry_delays,
}


def _head_line(parts_html: str) -> str:
    """Put spaces between the parts, because an untrusted notebook has no style sheet to keep them apart."""
    return tag("div", parts_html.replace("><span", "> <span"), class_="durable-head")
