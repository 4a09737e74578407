"""Timelines: when each operation of a workflow ran, waited, failed, and when there was no process at all.

A journal says when an operation was recorded, when each failed attempt began and ended, and when the answer came. It cannot
say when no process was running, so the caller passes those periods as ``dead``. Work in progress at such a time is drawn
with a break, because it was lost and started again. A timer has no break: it is a row in the store, and needs no process.

========= ==============================================================
shape     means
========= ==============================================================
solid bar a body ran
dashed    waiting: for time, a message or the next attempt, or in a queue
✗         an attempt failed, or died with its process
◆         recorded at once: state, checkpoint, patch, winner of a race
shade     no process; a long time is shortened, and the axis has a break
========= ==============================================================
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from durable.display.figure import Figure, chip, esc, nothing, svg, tag, text
from durable.display.formatting import KIND, attempt, duration, label, origin_ms, outcome, queued_ms, short_label, took_ms, unbroken
from durable.journal.entries import EntryType, JournalEntry
from durable.journal.unawaited_operations import entries_for_display

LANE_PX = 38
TOP_PX = 22
AXIS_PX = 24
DOWNTIME_SHARE_MAX = 0.25
TICK_GAP_PERCENT = 16
RUNS = (EntryType.CALL, EntryType.SIDE_EFFECT)
Span = tuple[float, float]


class Segment(NamedTuple):
    """A part of a lane: ``kind`` is run, wait, talk, note or lost (a run that died or failed). Milliseconds since 1970."""

    begin: float
    end: float
    kind: str


def pieces(entry: JournalEntry, end_ms: float, dead: Sequence[Span] = ()) -> list[Segment]:
    """Split one operation into segments, in order. An unfinished one extends to ``end_ms``, where the picture ends."""
    done = entry.completed_at if entry.completed_at is not None else end_ms
    if entry.entry_type not in RUNS:
        if entry.completed and done == entry.timestamp and entry.entry_type not in KIND:
            return [Segment(done, done, "note")]
        kind = KIND.get(entry.entry_type, "durable-wait").removeprefix("durable-")
        return [Segment(entry.timestamp, done, "note" if kind == "bad" else kind)]
    made: list[Segment] = []
    begin: float = entry.timestamp
    for tried in entry.attempts:
        if not tried.has_begun:
            continue  # the call was postponed, and nothing has failed
        if queued := _queued(entry, tried.attempt, done):
            made += queued
            begin = queued[0].end
        failed = tried.failed_at_ms or tried.started_at_ms
        made += [
            *_cut(begin, tried.started_at_ms, dead)[:-1],  # the journal has only the last start of an attempt
            Segment(tried.started_at_ms, failed, "lost"),
            Segment(failed, tried.next_at_ms, "wait"),
        ]
        begin = tried.next_at_ms
    if queued := _queued(entry, attempt(entry), done):
        made += queued
        if entry.queue_waits[-1].until is None:
            return made
        begin = queued[0].end
    made += _cut(begin, done, dead)
    if entry.error is not None:
        made[-1] = made[-1]._replace(kind="lost")
    return made


def _queued(entry: JournalEntry, number: int, end_ms: float) -> list[Segment]:
    """The wait of one attempt in a queue, if it had one."""
    waits = [wait for wait in entry.queue_waits if wait.attempt == number]
    return [Segment(wait.since, max(wait.since, wait.until or end_ms), "wait") for wait in waits]


def _cut(begin: float, end: float, dead: Sequence[Span]) -> list[Segment]:
    """A run, cut where its process died: all but the last piece were lost."""
    made = []
    for gone, back in dead:
        if gone <= begin < back:
            begin = back
        elif begin < gone < end:
            made.append(Segment(begin, gone, "lost"))
            begin = min(back, end)
    return [*made, Segment(begin, max(begin, end), "run")]


class Scale:
    """Milliseconds to a percentage of the width. The sorted ``dead`` spans together get at most `DOWNTIME_SHARE_MAX` of it."""

    def __init__(self, begin_ms: float, end_ms: float, dead: Sequence[Span] = ()) -> None:
        self.begin_ms = begin_ms
        self.width_ms = max(end_ms - begin_ms, 1.0)
        self._dead = dead
        downtime_ms = self._downtime_until(end_ms)
        allowed_ms = (self.width_ms - downtime_ms) * DOWNTIME_SHARE_MAX / (1 - DOWNTIME_SHARE_MAX)
        self.shortens_downtime = 0 < allowed_ms < downtime_ms
        self._omitted_share = 1 - allowed_ms / downtime_ms if self.shortens_downtime else 0.0  # of each dead span
        self._drawn_width_ms = self.width_ms - self._omitted_share * downtime_ms

    def _downtime_until(self, ms: float) -> float:
        downtime_ms = 0.0
        counted_until = self.begin_ms  # spans may overlap, or begin before the picture
        for gone, back in self._dead:
            downtime_ms += max(min(back, ms) - max(gone, counted_until), 0)
            counted_until = max(counted_until, back)
        return downtime_ms

    def at(self, ms: float) -> float:
        drawn_ms = ms - self.begin_ms - self._omitted_share * self._downtime_until(ms)
        return round(1 + 97.5 * drawn_ms / self._drawn_width_ms, 2)

    def x(self, ms: float) -> str:
        return f"{self.at(ms):g}%"

    def wide(self, begin_ms: float, end_ms: float) -> str:
        return f"{max(self.at(end_ms) - self.at(begin_ms), 0.35):.2f}%"  # a minimum width keeps instants visible

    def ticks(self) -> Iterator[float]:
        """About five round times for the axis, in milliseconds from the start. A broken axis has the kills and restarts instead."""
        if self.shortens_downtime:
            yield from self._edges()
            return
        rough = self.width_ms / 5
        power = 10.0 ** (len(str(int(rough))) - 1)
        step = next(size for size in (power, 2 * power, 5 * power, 10 * power) if self.width_ms / size <= 6)
        count = int(self.width_ms / step)
        yield from (index * step for index in range(count + 1))

    def _edges(self) -> Iterator[float]:
        free_from = 0.0  # in percent
        for ms in (self.begin_ms, *itertools.chain(*self._dead), self.begin_ms + self.width_ms):
            if self.at(ms) >= free_from:
                yield round(ms - self.begin_ms)
                free_from = self.at(ms) + TICK_GAP_PERCENT


def journal_timeline(entries: Sequence[JournalEntry], dead: Iterable[Span] = ()) -> Figure:
    """Draw a journal as a timeline, with a bar for each operation from its start to its completion.

    The figure's ``records`` are the bars: `sequence_number`, `label`, `kind`, `begin_s` and `end_s`. The kind is "run" for running
    code, "wait" for a wait, "talk" for a message or a child workflow, "note" for an operation that was recorded at once, or "lost"
    for an attempt that failed or was cut short by a kill.

    Args:
        entries: a journal.
        dead: the periods in which no process ran, as `downtime` returns them: pairs of a start and an end, in milliseconds since
            1970. These periods are compressed to at most a quarter of the figure's width in all, unless the journal has only
            timers, which keep running without a process.
    """
    if not entries:
        return nothing("an empty journal")
    gone = sorted(dead)
    begin, end = _extent(entries, gone)
    only_sleeps = all(entry.entry_type is EntryType.SLEEP for entry in entries)
    scale = Scale(begin, end, () if only_sleeps else gone)
    lanes = [(entry, pieces(entry, end, gone)) for entry in entries_for_display(entries)]
    height = TOP_PX + LANE_PX * len(lanes)
    drawn = [_frame(scale, height), *(_dead(scale, span, height, len(gone) > 1) for span in gone)]
    names = {entry.name for entry, _ in lanes}
    for index, (entry, parts) in enumerate(lanes):
        top = TOP_PX + LANE_PX * index
        drawn.append(text("1%", top + 13, short_label(entry, 34, names), class_="durable-strong"))
        drawn.append(text("98.5%", top + 13, _remark(entry), class_="durable-small", text_anchor="end"))
        drawn.append(lane(scale, parts, top + 19, 11))
    kinds = {part.kind for _, parts in lanes for part in parts}
    if gone:
        kinds.add("shortened" if scale.shortens_downtime else "dead")
    description = f"timeline of {len(lanes)} operation{'s' * (len(lanes) != 1)}"
    picture = svg("".join(drawn), description, height + AXIS_PX)
    return Figure(picture + _legend(kinds), _timeline_words(lanes, gone, begin), _records(lanes, begin))


def _records(lanes: Iterable[tuple[JournalEntry, Sequence[Segment]]], begin_ms: float) -> Iterator[dict[str, Any]]:
    for entry, parts in lanes:
        for part in parts:
            times = {"begin_s": (part.begin - begin_ms) / 1000, "end_s": (part.end - begin_ms) / 1000}
            yield {"sequence_number": entry.sequence_number, "label": label(entry), "kind": part.kind, **times}


def _extent(entries: Sequence[JournalEntry], dead: Sequence[Span]) -> Span:
    last = [float(entry.completed_at or entry.timestamp) for entry in entries]
    last += [float(tried.next_at_ms) for entry in entries for tried in entry.attempts]
    last += [float(wait.until or wait.since) for entry in entries for wait in entry.queue_waits]
    return float(origin_ms(entries)), max([*last, *(back for _, back in dead)])


def _remark(entry: JournalEntry) -> str:
    mark, given = outcome(entry)
    took = took_ms(entry)
    tried = f"attempt {attempt(entry)}, " if attempt(entry) > 1 else ""
    queued = f"queued {duration(queued_ms(entry))}, then " if entry.queue_waits else ""
    return f"{tried}{given}" if took is None or not entry.completed else f"{mark} {tried}{queued}{duration(took)}"


def _entry_lines(entries: Sequence[JournalEntry]) -> list[str]:
    names = {entry.name for entry in entries}
    return [f"{entry.sequence_number:>3}  {short_label(entry, 44, names):<44}  {_remark(entry)}" for entry in entries]


def _timeline_words(lanes: Sequence[tuple[JournalEntry, Sequence[Segment]]], dead: Sequence[Span], begin: float) -> str:
    lines = _entry_lines([entry for entry, _ in lanes])
    lines += [f"     no process for {duration(back - gone)}, from +{duration(gone - begin)}" for gone, back in dead]
    return "\n".join(lines)


# --- shapes


def _frame(scale: Scale, height: float) -> str:
    """The axis below, and its faint lines."""
    parts = [tag("line", x1="1%", x2="98.5%", y1=height + 2, y2=height + 2, class_="durable-axis")]
    ticks = list(scale.ticks())
    for ms in ticks:
        x = scale.x(scale.begin_ms + ms)
        parts.append(tag("line", x1=x, x2=x, y1=TOP_PX - 6, y2=height + 2, class_="durable-grid"))
        anchor = "start" if ms == 0 else "middle" if scale.at(scale.begin_ms + ms) < 95 else "end"
        words = "0" if ms == 0 else _tick_words(ms)
        is_inner = ms not in (ticks[0], ticks[-1])
        parts.append(text(x, height + 18, words, class_="durable-small" + " durable-inner" * is_inner, text_anchor=anchor))
    return "".join(parts)


def _tick_words(ms: float) -> str:
    return f"{ms:g} ms" if ms < 100 else f"{ms / 1000:g} s" if ms < 120_000 else duration(ms)


def lane(scale: Scale, parts: Sequence[Segment], top: float, height: float) -> str:
    """Draw the segments of one operation, with a cross where an attempt was lost."""
    crosses = [_cross(scale.x(part.end), top + height / 2) for part in parts if part.kind == "lost"]
    return "".join([_bar(scale, part, top, height) for part in parts] + crosses)


def _bar(scale: Scale, part: Segment, top: float, height: float) -> str:
    x = scale.x(part.begin)
    width = scale.wide(part.begin, part.end)
    if part.kind == "note":
        return tag("svg", _diamond(), x=x, y=top + height / 2, overflow="visible", width=1, height=1)
    if part.kind == "wait":
        return tag("rect", x=x, y=top + 2, width=width, height=height - 4, rx=2, class_="durable-wait")
    soft = " durable-soft" if part.kind == "lost" else ""
    kind = "talk" if part.kind == "talk" else "run"
    return tag("rect", x=x, y=top, width=width, height=height, rx=1, class_=f"durable-{kind}{soft}")


def _diamond() -> str:
    return tag("path", d="M-6 0L0 -6L6 0L0 6z", class_="durable-note")


def _cross(x: str, y: float) -> str:
    return tag(
        "svg",
        tag("path", d="M-5 -5L5 5M-5 5L5 -5", class_="durable-cross"),
        x=x,
        y=y,
        overflow="visible",
        width=1,
        height=1,
    )


def _dead(scale: Scale, span: Span, height: float, is_one_of_many: bool) -> str:
    """Shade all lanes for a period without a process, from the kill to the restart."""
    gone, back = span
    area = tag(
        "rect",
        x=scale.x(gone),
        y=TOP_PX - 6,
        width=scale.wide(gone, back),
        height=height - TOP_PX + 8,
        class_="durable-dead",
    )
    kill = tag("line", x1=scale.x(gone), x2=scale.x(gone), y1=TOP_PX - 6, y2=height + 2, class_="durable-deadline")
    middle = (scale.at(gone) + scale.at(back)) / 2
    anchor = "start" if middle < 18 else "end" if middle > 80 else "middle"
    at = {"start": scale.at(gone), "end": scale.at(back), "middle": middle}[anchor]
    lead_in = "down" if is_one_of_many else "killed, no process for"
    words = text(f"{at:g}%", TOP_PX - 10, f"{lead_in} {duration(back - gone)}", text_anchor=anchor)
    slashes = tag("path", d="M-6 6L0 -6M0 6L6 -6", class_="durable-line")
    axis_break = tag("svg", slashes, x=f"{middle:g}%", y=height + 2, overflow="visible", width=1, height=1)
    return area + kill + words + (axis_break if scale.shortens_downtime else "")


_LEGEND = {
    "run": ("runs", tag("rect", x=1, y=1, width=24, height=10, class_="durable-run")),
    "wait": ("waits", tag("rect", x=1, y=2, width=24, height=8, class_="durable-wait")),
    "talk": ("message or child", tag("rect", x=1, y=1, width=24, height=10, class_="durable-talk")),
    "note": ("recorded at once", tag("g", _diamond(), transform="translate(13 6)")),
    "lost": ("failed, or lost in a kill", tag("path", d="M8 1L18 11M8 11L18 1", class_="durable-cross")),
    "dead": ("no process", tag("rect", x=1, y=0, width=24, height=12, class_="durable-dead")),
    "shortened": ("no process (not to scale)", tag("rect", x=1, y=0, width=24, height=12, class_="durable-dead")),
}


def _legend(kinds: set[str]) -> str:
    used = [entry for kind, entry in _LEGEND.items() if kind in kinds]
    items = (f"<span>{tag('svg', shape, class_='durable-svg', width=26, height=12)}{words}</span>" for words, shape in used)
    return tag("div", "".join(items), class_="durable-legend")


# --- concurrent calls

CALL_PX = 24
FAN_OUT_STYLE = f"""
.fan{{display:grid;grid-template-columns:fit-content(34%) minmax(0,1fr) fit-content(34%);gap:8px;font-size:13px}}
.fan-column{{padding-top:{TOP_PX}px;min-width:0}}
.fan-column>div{{height:{CALL_PX}px;line-height:{CALL_PX}px;white-space:nowrap;overflow:hidden;text-overflow:ellipsis}}
.fan-column:last-child>div{{display:grid;align-content:safe center;justify-items:start;line-height:12px;white-space:normal}}
.durable-fig .fan .durable-chip{{font-size:12px;line-height:18px;letter-spacing:0}}
.fan .durable-good .durable-run{{fill:#009e73;stroke:#009e73}}
.fan .durable-bad .durable-run{{fill:#d55e00;stroke:#d55e00}}
.fan-bars{{container-type:inline-size}}.fan-bars text{{stroke:none}}
@container (max-width:300px){{.fan-bars .durable-inner{{display:none}}}}
""".replace("\n", "")
FATE_STYLES = {
    "kept": "durable-good",
    "cut off": "durable-bad",
    "redone": "durable-bad",
    "went on": "durable-talk",
    "new": "durable-run",
}
"""The CSS class for each fate of a call after a kill."""
VISIBLE_WAIT_PERCENT = 4
LABELLED_BAR_PERCENT = 25
"""A bar of this width has room for a word."""


def fan_out(entries: Sequence[JournalEntry], dead: Iterable[Span] = ()) -> Figure:
    """Draw an execution's calls and child workflows side by side on a timeline. The figure says how many ran at once, and how a
    kill of the process affected each of them.

    The figure's ``records`` are like those of `journal_timeline`.

    Args:
        entries: a journal.
        dead: the periods in which no process ran, as `downtime` returns them.
    """
    calls = [entry for entry in entries_for_display(entries) if entry.entry_type in (*RUNS, EntryType.CHILD)]
    if not calls:
        return nothing("no calls")
    gone = sorted(dead)
    begin = float(min(entry.timestamp for entry in calls))
    end = _extent(calls, gone)[1]
    scale = Scale(begin, end, gone)
    lanes = [(entry, pieces(entry, end, gone)) for entry in calls]
    bars = [part for _, parts in lanes for part in parts if part.kind != "wait"]
    work = [piece for bar in bars for piece in _cut(bar.begin, bar.end, gone)]  # a child's bar goes through the downtime
    work_ms = sum(piece.end - piece.begin for piece in work)
    summary = f"{len(calls)} calls, at most {_most_at_once(work)} at once: {duration(work_ms)} of work in {duration(end - begin)}"

    height = TOP_PX + CALL_PX * len(calls)
    drawn = [_frame(scale, height), *(_dead(scale, span, height, len(gone) > 1) for span in gone)]
    remarks = []
    for index, (entry, parts) in enumerate(lanes):
        top = TOP_PX + CALL_PX * index + 4
        fate = _fate(entry, parts, gone) if gone else ""
        drawn.append(tag("g", lane(scale, parts, top, 16) + _timeouts(scale, entry, top + 12), class_=FATE_STYLES.get(fate)))
        remarks.append(chip(fate, FATE_STYLES[fate]) if fate else esc(unbroken(_remark(entry))))
    names = {entry.name for entry in calls}
    columns = [
        _column(esc(short_label(entry, 34, names)) for entry in calls),
        tag("div", svg("".join(drawn), summary, height + AXIS_PX), class_="fan-bars"),
        _column(remarks),
    ]
    title = tag("div", tag("div", esc(unbroken(summary)), class_="durable-title"), class_="durable-head")
    kinds = {part.kind for _, parts in lanes for part in parts if _is_visible(scale, part)} - {"run"}
    legend = _legend(kinds) if kinds else ""
    body = tag("style", FAN_OUT_STYLE) + title + tag("div", "".join(columns), class_="fan") + legend
    return Figure(body, "\n".join([summary, *_entry_lines(calls)]), _records(lanes, begin))


def _is_visible(scale: Scale, part: Segment) -> bool:
    """A short wait is hidden by the cross of the attempt before it."""
    return part.kind != "wait" or scale.at(part.end) - scale.at(part.begin) >= VISIBLE_WAIT_PERCENT


def _column(cells: Iterable[str]) -> str:
    return tag("div", "".join(tag("div", cell or " ") for cell in cells), class_="fan-column")


def _fate(entry: JournalEntry, parts: Sequence[Segment], dead: Sequence[Span]) -> str:
    kills_ms = [gone for gone, _ in dead]
    if any(part.kind == "lost" and part.end in kills_ms for part in parts):
        return "redone" if entry.completed else "cut off"
    if entry.completed_at is not None and entry.completed_at <= kills_ms[-1]:
        return "kept"
    return "went on" if entry.timestamp <= kills_ms[-1] else "new"


def _timeouts(scale: Scale, entry: JournalEntry, baseline: float) -> str:
    """Label the attempts that hung."""
    labels = []
    for tried in entry.attempts:
        left = scale.at(tried.started_at_ms)
        right = scale.at(tried.failed_at_ms)
        if tried.error.qualname == "FunctionTimeout" and right - left >= LABELLED_BAR_PERCENT:
            labels.append(text(f"{(left + right) / 2:g}%", baseline, "hung", class_="durable-strong", text_anchor="middle"))
    return "".join(labels)


def _most_at_once(bars: Sequence[Segment]) -> int:
    """At equal times, endings count before starts."""
    changes = sorted([(bar.begin, 1) for bar in bars] + [(bar.end, -1) for bar in bars])
    return max(itertools.accumulate(change for _, change in changes), default=0)
