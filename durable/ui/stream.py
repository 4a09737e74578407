"""The end of an execution's stream: the values of each attempt together, and strings joined, as a model's tokens are read."""

from __future__ import annotations

from itertools import groupby

import msgspec
from markupsafe import Markup

from durable.client.following import StreamPage
from durable.journal.entries import Emitted
from durable.journal.values.summaries import summarized
from durable.ui.formatting import VALUE_CHARACTERS_MAX, brief
from durable.ui.markup import el, join

VALUES_MAX = 500
"""The page shows this many values, the latest ones."""


def stream_section(page: StreamPage | None) -> Markup | None:
    if page is None or not page.values:
        return None
    by_attempt: dict[tuple[int, int, int], list[Emitted]] = {}
    for each in page.values:
        by_attempt.setdefault((each.run, each.sequence_number, each.attempt), []).append(each)
    restarted = {(each.run, each.sequence_number): each.attempt for each in page.values if each.is_restart}
    parts = []
    for (run, number, attempt), values in by_attempt.items():
        is_replaced = attempt < restarted.get((run, number), 0)
        about = f" · run {run + 1:,}" * (page.values[-1].run > 0) + f" · step {number}"
        about += f" · attempt {attempt:,}" * (attempt > 1 or is_replaced) + " · replaced" * is_replaced
        parts.append(join(el("h3", brief(values[0].name, 60), el("span", about)), el("pre", _text(values), tabindex=0)))
    span = el("span", f" · values {page.first:,} to {page.first + len(page.values) - 1:,}")
    return el("section.stream", el("h2", "Stream", span), *parts, id="stream")


def _text(values: list[Emitted]) -> str:
    runs = groupby((each.value_json.decode() for each in values), key=lambda value_json: value_json.startswith('"'))
    text = "\n".join(
        "".join(map(msgspec.json.decode, run)) if is_text else "\n".join(map(summarized, run)) for is_text, run in runs
    )
    return text if len(text) <= VALUE_CHARACTERS_MAX else f"…{text[-VALUE_CHARACTERS_MAX:]}"
