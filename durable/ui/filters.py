"""`Filter`: which executions a list shows, as an address, as a search, and in words."""

from __future__ import annotations

from typing import Annotated, Any, Literal

import msgspec
from msgspec.structs import replace

from durable.client.arguments import label_of
from durable.client.base import Client
from durable.client.listing import Latest
from durable.client.scheduling import is_run_of
from durable.journal.entries import Status, WorkflowMetadata
from durable.ui.formatting import HOUR_MS, hour_name, kinds_in, moment

SPANS = {"": "any time", "1": "the last hour", "24": "the last day", "168": "the last week"}
READS_MAX = 20
"""How many requests one page of a list may take."""
_Hours = Annotated[int, msgspec.Meta(ge=1, le=10**7)]


class Filter(msgspec.Struct, frozen=True, omit_defaults=True):
    """The query of a list's address."""

    tab: Literal["", "failed", "retrying", "open", "all"] = ""
    """If it is empty, the page shows the failures, or everything if there are none."""
    text: str | None = None
    workflow: str | None = None
    label: str | None = None
    """As NAME=VALUE."""
    status: Status | None = None
    error: str | None = None
    """Only errors of the class with this name, alone or in a group."""
    schedule: str | None = None
    """Only the runs of the schedule with this name."""
    hours: _Hours | None = None
    """Only the last so many hours."""
    hour: _Hours | None = None
    """Only this hour, counted from 1970: one bar of the chart."""
    before: str | None = None
    """Where the previous page ended."""

    def settled(self) -> Filter:
        """Return the filter without the fields that do not apply, so that no page shows them."""
        return replace(
            self,
            text=(self.text or "").strip() or None,
            status=self.status if self.tab in ("all", "") else None,
            hours=None if self.hour else self.hours,
        )

    def trimmed_label(self) -> str | None:
        """Return the label without the spaces around its name and its value, which come with pasting."""
        return self.label and "=".join(part.strip() for part in self.label.split("=", 1))

    def words(self) -> str:
        """Describe every field that narrows the list, or return "" if none does."""
        phrases = {
            "workflow": f"of the workflow {self.workflow}",
            "schedule": f"of the schedule {self.schedule}",
            "status": f"with the status {self.status and self.status.value.lower()}",
            "error": f"with the error {self.error}",
            "label": f"with the label {self.label}",
            "text": f"with “{self.text}” in the id, input or error",
            "hours": f"in {SPANS.get(str(self.hours), f'the last {self.hours} hours')}",
            "hour": f"in the hour from {hour_name(self.hour or 0)}",
        }
        return ", ".join(phrase for name, phrase in phrases.items() if getattr(self, name))

    def query(self, **changes: object) -> dict[str, Any]:
        """Return the query of this list's first page, with changes."""
        return {**msgspec.to_builtins(self), "before": None, **changes}

    def arguments(self) -> dict[str, Any]:
        """Return the arguments of ``latest``. It finds an error or a schedule only as text, so its result has to pass `keeps`."""
        span: dict[str, Any] = {"since": self.hours and self.hours * 3600}
        if self.hour:
            span = {"since": moment(self.hour * HOUR_MS), "until": moment((self.hour + 1) * HOUR_MS)}
        status = self.status if self.tab == "all" else self.tab
        labels = dict([label_of(self.label)]) if self.label else None
        text = self.text or (self.schedule and f"{self.schedule}/") or (self.error and f"{self.error}:")
        return {"status": status, "workflow": self.workflow, "text": text, "labels": labels, **span}

    async def find(self, client: Client, limit: int, *, reads_on: bool) -> Latest:
        """Return a page of the list. The store gives up after a few hundred misses, and only ``reads_on`` continues from there."""
        found = await client.latest(limit, before=self.before, **self.arguments())
        page_size = len(found)
        found[:] = filter(self.keeps, found)
        for _ in range(READS_MAX):
            if found.more is None or len(found) >= limit or (page_size < limit and not reads_on):
                break
            page = await client.latest(limit, before=found.more, **self.arguments())
            page_size = len(page)
            found += filter(self.keeps, page)
            found.more = page.more
            found.looked_until_ms = page.looked_until_ms
            found.missing |= page.missing
            found.doing |= page.doing
            found.waits_for_worker |= page.waits_for_worker
        return found

    def keeps(self, one: WorkflowMetadata) -> bool:
        error = one.error or one.retrying
        has_error = not self.error or (error is not None and self.error in kinds_in(error))
        return has_error and (not self.schedule or is_run_of(self.schedule, one.workflow_id))
