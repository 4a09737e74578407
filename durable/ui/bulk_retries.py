"""Retries many failures: those that are ticked, or all that a confirmation has counted.

A list of ids could exceed the limit of a form, or of a proxy. So the confirmation's form carries the span of the failures' times,
which later failures do not enter, and a digest of the failures. If the span holds others by the time that she confirms, the page
asks again.

If she can lift some refusals by vouching for something, the answer has a form for that. It names the same ticked ids or the same
span again, and counts only the failures that are still there. So a selection never widens.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from copy import copy
from functools import partial
from itertools import islice

import msgspec
from markupsafe import Markup
from msgspec.structs import replace
from starlette.responses import HTMLResponse, RedirectResponse, Response

from durable._wording import counted
from durable.client.base import Client
from durable.client.bulk import Matches, in_batches
from durable.client.bulk_retry import READS_AT_ONCE, BulkRetry, OutlivedParent
from durable.client.requests import RepairsOf
from durable.errors import DurableError, OutcomeUnknown, WorkflowError
from durable.journal.entries import FAILURES, Status
from durable.ui import notices
from durable.ui.actions import begun
from durable.ui.filters import Filter
from durable.ui.formatting import moment, sentence
from durable.ui.forms import Form, Milliseconds, despite_fields, digest, field_name, fork_in_line, stamp_of, ticked
from durable.ui.markup import Visit, el, hidden

NAMED_MAX = 10
"""How many of the failures a confirmation names."""
LISTED_MAX = 50
"""How many of the retried executions an answer names, and how many of the refused ones."""
LATER_STEPS_S = 10.0
"""How long an answer waits to learn which steps have followed the refused failures. It offers those that it knows by then."""
_DETACHED = (
    "This includes the children that ran on after their parent had ended. Retry them only if no parent has stopped waiting and "
    "done the work in another way."
)


class _Fields(msgspec.Struct, frozen=True):
    """The fields of a form, apart from its checkboxes."""

    all: bool = False
    """Whether it is about all that match the filter, and not about ticked ids."""
    since: Milliseconds | None = None
    until: Milliseconds | None = None
    seen: str = ""
    """The `_digest_of` the failures that were counted."""
    after: int = 0
    """How many they were, if this is the second confirmation. It also covers fewer, because retention may keep deleting some."""
    detached: bool = False
    """Whether to include the children that have outlived their parents."""


async def confirm(visit: Visit, asked: Filter, client: Client) -> Response:
    return await retry({"all": "true"}, visit, asked, client)


async def retry(form: Form, visit: Visit, asked: Filter, client: Client) -> Response:
    return await _Request(form, visit, replace(asked, tab="failed").settled(), client).answer()


class _Request:
    """One form, and the failures that it turns out to be about."""

    def __init__(self, form: Form, visit: Visit, asked: Filter, client: Client) -> None:
        self._visit = visit
        self._asked = asked
        self._client = client
        self._fields = msgspec.convert(form, _Fields, strict=False)
        self._stamps = ticked(form, "id")
        self._despite = list(ticked(form, "despite"))
        self._matches = Matches()

    async def answer(self) -> Response:
        if self._fields.all:
            return await self._retry_all()
        return await self._retry_ticked() if self._stamps else self._notice("none-ticked")

    async def _retry_ticked(self) -> Response:
        is_follow_up = self._fields.detached or bool(self._despite)
        refusals = dict[str, DurableError]()
        for workflow_id, seen in self._stamps.items():
            try:
                one = await self._client.handle(workflow_id).metadata()
                if one.status not in FAILURES or seen not in ("on", stamp_of(one)):  # "on" is the value of a plain checkbox
                    if is_follow_up:  # the first form has retried it
                        continue
                    raise WorkflowError(f"it has changed since the list was shown, and is {one.status.value.lower()} now.")
                if forked_id := await fork_in_line(self._client, one):
                    raise WorkflowError(
                        f"the fork {forked_id!r} has taken its steps. To take them once more, retry it on its own page."
                    )
                self._matches.add(one)
            except WorkflowError as refusal:
                refusals[workflow_id] = refusal
        return (
            await self._run(_digest_of(self._matches), refusals) if self._matches.by_id or refusals else self._notice("none-left")
        )

    async def _retry_all(self) -> Response:
        fields = self._fields
        matches = self._matches
        arguments = self._asked.arguments()
        if fields.since is not None and fields.until is not None:
            arguments |= {"since": moment(fields.since), "until": moment(fields.until)}
        await matches.search(self._client, keeps=self._asked.keeps, **arguments)
        left_out = await _leave_out_unfit(self._client, matches)
        count = len(matches.by_id)
        if fields.seen and not count and not matches.missing:
            return self._notice("none-left")
        if fields.seen == _digest_of(matches) or 0 < count < fields.after:
            return await self._run(fields.seen, {})
        title = f"Retry {counted(count, 'execution')}?" if count else "There is nothing to retry"
        return self._page(title, self._confirmation(left_out), 409 if fields.seen else 200)

    def _confirmation(self, left_out: list[str]) -> Iterator[str]:
        matches = self._matches
        count = len(matches.by_id)
        if self._fields.seen:
            yield el("p.warning", "Nothing was retried now, because these failures have changed since they were counted.")
        if matches.missing:
            yield el("p.warning", f"Some may be left out: {counted(len(matches.missing), 'partition')} did not answer.")
        which = "These are the failures " if self._fields.since is None else "These are left of the failures that were counted "
        yield el("p", which if count else "There are no failures ", el("b", self._asked.words() or "in the whole store"), ".")
        yield from (el("p", f"That leaves out {words}.") for words in left_out)
        if not count:
            return
        yield el("p", "Each one continues from the step that failed. For a child, the parent that failed because of it is retried.")
        if self._fields.detached:
            yield el("p.warning", _DETACHED)
        if self._despite:
            yield el("p.warning", "You have said that these steps did no harm: ", el("code", ", ".join(self._despite)))
        is_second = self._fields.seen and not matches.missing  # a partition that comes back would add failures
        counted_fields = hidden(seen=_digest_of(matches), after=str(count) if is_second else "")
        button = el("button.main", f"Retry {counted(count, 'execution')}", disabled=self._visit.refuses_repairs)
        yield self._form(self._detached_field(), self._despite_fields(), counted_fields, button)
        yield from self._links(dict.fromkeys(matches.by_id), NAMED_MAX)

    async def _run(self, request_id: str, earlier_refusals: dict[str, DurableError]) -> Response:
        matches = self._matches
        with_parents = copy(matches)
        with_parents.by_id = dict(matches.by_id)  # the retry adds parents, which must not enter the selection of a further form
        retried = await BulkRetry(
            self._client,
            with_parents,
            from_start=False,
            detached=self._fields.detached,
            request_id=request_id,
            despite=self._despite,
        ).run()
        errors = earlier_refusals | retried.refused
        child_count = len(matches.by_id.keys() - retried - errors.keys())
        parent_ids = [each for each in retried if each not in matches.by_id]
        if not errors and not parent_ids:
            return self._notice(notices.bulk_key(len(retried), child_count, begun(self._client)))
        unknown_count = sum(isinstance(error, OutcomeUnknown) for error in errors.values())
        counts = {"may still be retried": unknown_count, "refused": len(errors) - unknown_count, "left to a parent": child_count}
        title = ", ".join([f"{len(retried):,} retried", *(f"{count:,} {words}" for words, count in counts.items() if count)])
        parts = list(self._follow_ups(retried.refused, await _later_steps(self._client, retried.refused)))
        for heading, listed in ("Not retried", errors), ("Retried", dict.fromkeys([*parent_ids, *retried])):
            parts += [el("h2", heading), *self._links(listed, LISTED_MAX)] if listed else []
        return self._page(title, parts, 409 if errors else 200)

    def _follow_ups(self, refusals: Mapping[str, DurableError], later_steps: list[str]) -> Iterator[str]:
        dots = "…" if self._fields.all else ""
        if later_steps:
            yield el("p", "Some did more after their failure. Each is retried if you tick all the steps that it took.")
            boxes = despite_fields(later_steps, are_required=False)
            yield self._form(self._detached_field(), boxes, el("button.danger", f"Retry despite the ticked steps{dots}"))
        if any(isinstance(error, OutlivedParent) for error in refusals.values()):
            button = el("button.danger", f"Retry detached children too{dots}", name="detached", value="true")
            yield self._form(self._despite_fields(), el("p.warning", _DETACHED), button)

    def _form(self, *inside: str) -> Markup:
        """Make a form that is about these failures, and no others."""
        failures = self._matches.by_id.values()
        if self._fields.all:
            times = [one.updated_at for one in failures]
            selection = hidden(all="true", since=str(min(times)), until=str(max(times) + 1))
        else:
            selection = hidden(**{field_name("id", one.workflow_id): stamp_of(one) for one in failures})
        action = self._visit.url("retry", **self._asked.query(verb="retry"))
        return el("form", selection, *inside, method="post", action=action, autocomplete="off")

    def _detached_field(self) -> Markup:
        return hidden(detached="true" if self._fields.detached else "")

    def _despite_fields(self) -> Markup:
        return hidden(**{field_name("despite", name): "on" for name in self._despite})

    def _links(self, errors: Mapping[str, DurableError | None], limit: int) -> Iterator[str]:
        for workflow_id, error in islice(errors.items(), limit):
            yield el("p", self._visit.link(workflow_id), el("small", sentence(error)) if error else None)
        if len(errors) > limit:
            yield el("p", f"And {len(errors) - limit:,} more.")

    def _page(self, title: str, parts: Iterable[str], code: int) -> Response:
        return HTMLResponse(self._visit.problem(title, *parts, back=self._visit.url(**self._asked.query())), code)

    def _notice(self, key: str) -> Response:
        return RedirectResponse(self._visit.url(**self._asked.query(done=key)), 303)


async def _later_steps(client: Client, refusals: Mapping[str, DurableError]) -> list[str]:
    """Return the names of the steps that stand in the way of these retries, and that she could vouch for."""
    names = set[str]()

    async def ask(workflow_id: str) -> None:
        with suppress(DurableError):
            names.update((await client._desk.ask(RepairsOf(workflow_id, []))).later_steps)

    with suppress(TimeoutError):
        async with asyncio.timeout(LATER_STEPS_S):
            await in_batches(ask, [each for each, error in refusals.items() if isinstance(error, WorkflowError)], READS_AT_ONCE)
    return sorted(names)


async def _leave_out_unfit(client: Client, matches: Matches) -> list[str]:
    """Take out the failures that need no retry, and return them in words."""
    failures = list(matches.by_id.values())
    forks = await in_batches(partial(fork_in_line, client), failures)
    diverged_ids = [one.workflow_id for one in failures if one.status is Status.DIVERGED]
    forked_ids = {one.workflow_id for one, fork in zip(failures, forks, strict=True) if fork}
    parent_ids = {each for forked_id in forked_ids for each in matches.ancestor_ids(forked_id)} - forked_ids
    for workflow_id in {*diverged_ids, *forked_ids, *parent_ids}:
        del matches.by_id[workflow_id]
    groups = [
        (diverged_ids, "diverged execution", "only other code can mend"),
        (forked_ids, "execution", "somebody has forked, alone or with a parent"),
        (parent_ids, "parent", "would retry a forked child"),
    ]
    return [f"{counted(len(ids), noun)} that {reason}" for ids, noun, reason in groups if ids]


def _digest_of(matches: Matches) -> str:
    return digest(*sorted((workflow_id, stamp_of(one)) for workflow_id, one in matches.by_id.items()))
