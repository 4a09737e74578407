"""The chart above the failures: how many there were in each hour, and with which errors."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from markupsafe import Markup

from durable.client.base import Client
from durable.ui.filters import Filter
from durable.ui.formatting import HOUR_MS, hour_name, kinds_in, moment
from durable.ui.markup import Visit, el, join

HOURS = 72
PAGE = 300
PAGES_MAX = 5
"""The chart reads at most this many pages of `PAGE` failures."""


@dataclass(slots=True)
class Chart:
    """The failures that match a filter, whatever time it asks for. Hours are counted from 1970."""

    hours: range
    failures: list[tuple[int, list[str]]] = field(default_factory=list)
    """When each failure happened, in milliseconds, and the names of its errors."""
    uncounted_hours: set[int] = field(default_factory=set)
    """The hours that may have more failures than were counted."""

    @classmethod
    async def count(cls, client: Client, asked: Filter, now_ms: int) -> Chart:
        """If a page ends within an hour, the next page skips the rest of that hour. So a flood cannot hide an earlier outage."""
        chart = cls(range(now_ms // HOUR_MS - HOURS + 1, now_ms // HOUR_MS + 1))
        arguments: dict[str, Any] = asked.arguments() | {"since": moment(chart.hours.start * HOUR_MS), "until": None}
        reached_hour = chart.hours.stop
        before = None
        for _ in range(PAGES_MAX):
            page = await client.latest(PAGE, before=before, **arguments)
            chart.failures += [(one.updated_at, kinds_in(one.error)) for one in filter(asked.keeps, page) if one.error]
            if page.looked_until_ms is None:
                return chart
            previous_hour, reached_hour = reached_hour, page.looked_until_ms // HOUR_MS
            before = page.more
            if reached_hour == previous_hour:  # two pages have not finished this hour
                chart.uncounted_hours.add(reached_hour)
                arguments["until"] = moment(reached_hour * HOUR_MS)
        chart.uncounted_hours.update(range(chart.hours.start, reached_hour + 1))
        return chart

    def html(self, visit: Visit, asked: Filter) -> Markup | None:
        return join(self._bars(visit, asked), self._kinds(visit, asked)) if self.failures or self.uncounted_hours else None

    def choices(self) -> dict[str, str]:
        """Return the options of the dropdown that chooses an hour, newest first."""
        counts = self._counts()
        hours = sorted(counts.keys() | self.uncounted_hours, reverse=True)
        return {str(hour): f"{hour_name(hour)}: {self._count_in_words(hour, counts[hour])}" for hour in hours}

    def _counts(self) -> Counter[int]:
        return Counter(failed_ms // HOUR_MS for failed_ms, _ in self.failures)

    def _count_in_words(self, hour: int, count: int) -> str:
        if hour not in self.uncounted_hours:
            return f"{count:,} failed"
        return f"{count:,} or more failed" if count else "not counted"

    def _bars(self, visit: Visit, asked: Filter) -> Markup:
        counts = self._counts()
        most = max(counts.values(), default=0)
        bars = []
        for place, hour in enumerate(self.hours):
            count = counts[hour]
            is_uncounted = hour in self.uncounted_hours
            if count or is_uncounted:
                height = count and max(3, round(46 * count / most))
                is_chosen = hour == asked.hour
                bar = join(
                    el("title", f"{self._count_in_words(hour, count)} in the hour from {hour_name(hour)}"),
                    el("rect.hit.uncounted" if is_uncounted else "rect.hit", x=10 * place, width=10, height=48),
                    el("rect.bar", x=10 * place + 1, y=48 - height, width=8, height=height, rx=1),
                )
                to = visit.url(**asked.query(hour=None if is_chosen else hour, hours=None))
                bars.append(el("a", bar, href=to, aria_current=is_chosen and "true", tabindex=-1))  # the dropdown takes the keys
        legend = "shaded hours are not fully counted" if self.uncounted_hours else f"peak {most:,}"
        words = f"{HOURS // 24} days ago", f"failures by hour, {legend}", "now"
        picture = el("svg", *bars, viewBox=f"0 0 {10 * HOURS} 48", preserveAspectRatio="none")
        return el("figure.strip", picture, el("figcaption", *(el("span", each) for each in words)))

    def _kinds(self, visit: Visit, asked: Filter) -> Markup:
        """Count only within the time that the list shows."""
        since_ms = 0 if asked.hours is None else visit.now_ms - asked.hours * HOUR_MS
        span_ms = range(asked.hour * HOUR_MS, (asked.hour + 1) * HOUR_MS) if asked.hour else range(since_ms, 2**63)
        counts = Counter(kind for failed_ms, kinds in self.failures if failed_ms in span_ms for kind in kinds)
        is_partial = any(span_ms.start // HOUR_MS <= hour < span_ms.stop // HOUR_MS for hour in self.uncounted_hours)
        chips = []
        for kind, count in counts.most_common():
            is_chosen = kind == asked.error
            to = visit.url(**asked.query(error=None if is_chosen else kind))
            chips.append(el("a", kind, el("b", f"{count:,}{'+' * is_partial}"), href=to, aria_current=is_chosen and "true"))
        return el("div.kinds", *chips)
