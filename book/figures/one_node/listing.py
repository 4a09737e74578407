"""Turns a moment of a recording into the lines that `durable.notebook.replay_picture` draws."""

from __future__ import annotations

import inspect
import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from recording import Moment, Row

from durable import Workflow
from durable.notebook.replay_picture import NO_ANSWER, Action, Line, Value

VERBS = {
    "charge": "charged",
    "refund": "refunded",
    "pack": "packed",
    "reserve": "reserved",
    "release": "released",
    "ship": "asked",
    "recall": "asked",
    "voucher": "sent",
}
"""What the world does for each function."""


def source(workflow: Workflow[Any, Any]) -> list[str]:
    """Return a workflow's lines, without its decorator."""
    return inspect.getsource(workflow.body).splitlines()[1:]


def lines(code: Sequence[str], parties: Sequence[str], now: Moment, at: int | None = None, action: Action = "") -> list[Line]:
    """Describe each line of code at a moment, with the ``action`` on line ``at``.

    ``parties`` says whom each operation deals with. The lines with an ``await`` make the operations, in their order.
    """
    made = []
    numbers = iter(range(len(parties)))
    for index, text in enumerate(code):
        variable = found[1] if (found := re.match(r"\s*(\w+) = ", text)) else ""
        line = Line(text, action if index == at else "", is_short="await" not in text and not variable)
        if variable in now.variables:
            line = replace(line, value=Value(now.variables[variable]))
        if "await" in text:
            number = next(numbers)
            line = _operation(replace(line, party=parties[number]), now, number, is_passed=index < now.line)
        made.append(line)
    return made


def _operation(line: Line, now: Moment, number: int, *, is_passed: bool) -> Line:
    """Add what the journal and the world have for the operation with this sequence number."""
    rows = {row.kind: row for row in now.rows_in("durable") if row.number == number}
    if "command" not in rows:
        return line
    answer = NO_ANSWER
    if completion := rows.get("completion"):
        answer = Value(completion.words, "fault" if completion.failed else "real")
        if is_passed or completion.words == now.error:
            line = replace(line, value=answer)
    if line.value and number in now.replayable:
        line = replace(
            line, value=line.value._replace(look="fault" if answer.look == "fault" else "replayed"), note="from the journal"
        )
    return replace(line, entry=rows["command"].name, answer=answer, news=_news(now, rows["command"]))


def _news(now: Moment, command: Row) -> str:
    """Say what the world has done for a call. It acts once for each idempotency key, which ends with the sequence number."""
    keys = [request.key for request in now.requests if request.key.endswith(f":{command.number}")]
    if not keys:
        return ""
    done = f"{VERBS[command.name]} {times(len(set(keys)))}"
    return done if len(keys) == len(set(keys)) else f"asked {times(len(keys))}, {done}"


def times(count: int) -> str:
    return {1: "once", 2: "twice"}.get(count, f"{count} times")
