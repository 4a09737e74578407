"""Retries many failures: those that are ticked, or all that a confirmation has counted.

A list of ids could exceed the limit of a form, or of a proxy. So the confirmation's form carries the span of the failures' times,
which later failures do not enter, and a digest of the failures. If the span holds others by the time that she confirms, the page
asks again.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import islice

import msgspec
from msgspec.structs import replace
from starlette.responses import HTMLResponse, RedirectResponse, Response

from durable._wording import counted
from durable.client.base import Client
from durable.client.bulk import Matches, in_batches
from durable.client.bulk_retry import BulkRetry, OutlivedParent
from durable.client.listing import Retried
from durable.errors import DurableError, OutcomeUnknown, WorkflowError
from durable.journal.entries import FAILURES, Status
from durable.ui import notices
from durable.ui.actions import begun
from durable.ui.filters import Filter
from durable.ui.formatting import moment, sentence
from durable.ui.forms import Form, Milliseconds, digest, existing_fork, stamp_of
from durable.ui.markup import Visit, el, hidden

NAMED_MAX = 10
"""How many of the failures a confirmation names."""
REFUSALS_MAX = 50
_DETACHED = (
    "This includes the children that ran on after their parent had ended. Retry them only if no parent has stopped waiting and "
    "done the work in another way."
)


class _Confirmed(msgspec.Struct, frozen=True):
    """The fields of a confirmation's form."""

    all: str = "yes"
    """Or "detached", to include the children that have outlived their parents."""
    since: Milliseconds | None = None
    until: Milliseconds | None = None
    seen: str = ""
    """The `_digest_of` the failures that were counted."""
    after: int = 0
    """How many they were, if this is the second confirmation. It also covers fewer, because retention may keep deleting some."""


async def confirm(visit: Visit, asked: Filter, client: Client) -> Response:
    return await _retry_all(_Confirmed(), visit, replace(asked, tab="failed").settled(), client)


async def retry(form: Form, visit: Visit, asked: Filter, client: Client) -> Response:
    asked = replace(asked, tab="failed").settled()
    if "all" in form:
        return await _retry_all(msgspec.convert(form, _Confirmed, strict=False), visit, asked, client)
    if not form:
        return RedirectResponse(visit.url(**asked.query(done="none-ticked")), 303)
    matches = Matches()
    refusals = dict[str, DurableError]()
    for name, seen in form.items():
        workflow_id = bytes.fromhex(name.removeprefix("id-")).decode()
        try:
            one = await client.handle(workflow_id).metadata()
            if one.status not in FAILURES or seen not in ("on", stamp_of(one)):  # "on" is the value of a plain checkbox
                raise WorkflowError(f"it has changed since the list was shown, and is {one.status.value.lower()} now.")
            if forked_id := await existing_fork(client, one):
                raise WorkflowError(f"it has been forked as {forked_id!r}. To take its steps once more, retry it on its own page.")
            matches.add(one)
        except WorkflowError as refusal:
            refusals[workflow_id] = refusal
    retried = await BulkRetry(client, matches, from_start=False, detached=False, request_id=_digest_of(matches)).run()
    return _answer(visit, asked, client, matches, retried, refusals)


async def _retry_all(confirmed: _Confirmed, visit: Visit, asked: Filter, client: Client) -> Response:
    arguments = asked.arguments()
    if confirmed.since is not None and confirmed.until is not None:
        arguments |= {"since": moment(confirmed.since), "until": moment(confirmed.until)}
    matches = Matches()
    await matches.search(client, keeps=asked.keeps, **arguments)
    left_out = await _leave_out_unfit(client, matches)
    if confirmed.seen and not matches.by_id and not matches.missing:
        return RedirectResponse(visit.url(**asked.query(done="none-left")), 303)
    if confirmed.seen != _digest_of(matches) and not 0 < len(matches.by_id) < confirmed.after:
        title = f"Retry {counted(len(matches.by_id), 'execution')}?" if matches.by_id else "There is nothing to retry"
        parts = _confirmation(confirmed, visit, asked, matches, left_out)
        return HTMLResponse(visit.problem(title, *parts, back=visit.url(**asked.query())), 409 if confirmed.seen else 200)
    is_detached = confirmed.all == "detached"
    retried = await BulkRetry(client, matches, from_start=False, detached=is_detached, request_id=confirmed.seen).run()
    return _answer(visit, asked, client, matches, retried, {})


async def _leave_out_unfit(client: Client, matches: Matches) -> list[str]:
    """Take out the failures that need no retry, and return them in words."""
    failures = list(matches.by_id.values())
    forks = await in_batches(partial(existing_fork, client), failures)
    diverged_ids = [one.workflow_id for one in failures if one.status is Status.DIVERGED]
    forked_ids = {one.workflow_id for one, fork in zip(failures, forks, strict=True) if fork}
    parent_ids = {each for forked_id in forked_ids for each in matches.ancestor_ids(forked_id)} - forked_ids
    for workflow_id in {*diverged_ids, *forked_ids, *parent_ids}:
        del matches.by_id[workflow_id]
    groups = [
        (diverged_ids, "diverged execution", "only other code can mend"),
        (forked_ids, "execution", "somebody has forked"),
        (parent_ids, "parent", "would retry a forked child"),
    ]
    return [f"{counted(len(ids), noun)} that {reason}" for ids, noun, reason in groups if ids]


def _digest_of(matches: Matches) -> str:
    return digest(*sorted((workflow_id, stamp_of(one)) for workflow_id, one in matches.by_id.items()))


def _confirmation(confirmed: _Confirmed, visit: Visit, asked: Filter, matches: Matches, left_out: list[str]) -> Iterator[str]:
    count = len(matches.by_id)
    if confirmed.seen:
        yield el("p.warning", "Nothing was retried now, because these failures have changed since they were counted.")
    if matches.missing:
        yield el("p.warning", f"Some may be left out: {counted(len(matches.missing), 'partition')} did not answer.")
    yield el(
        "p", "These are the failures " if count else "There are no failures ", el("b", asked.words() or "in the whole store"), "."
    )
    yield from (el("p", f"That leaves out {words}.") for words in left_out)
    if not count:
        return
    yield el("p", "Each one continues from the step that failed. A child is retried only through its parent.")
    if confirmed.all == "detached":
        yield el("p.warning", _DETACHED)
    times = [one.updated_at for one in matches.by_id.values()]
    fields = hidden(all=confirmed.all, since=str(min(times)), until=str(max(times) + 1), seen=_digest_of(matches))
    if confirmed.seen and not matches.missing:  # a partition that comes back would add failures
        fields += hidden(after=str(count))
    button = el("button.main", f"Retry {counted(count, 'execution')}", disabled=visit.refuses_repairs)
    yield el("form", fields, button, method="post", action=visit.url("retry", **asked.query()))
    yield from (el("p", visit.link(workflow_id)) for workflow_id in islice(matches.by_id, NAMED_MAX))
    if count > NAMED_MAX:
        yield el("p", f"And {count - NAMED_MAX:,} more.")


def _answer(
    visit: Visit, asked: Filter, client: Client, matches: Matches, retried: Retried, earlier_refusals: dict[str, DurableError]
) -> Response:
    child_count = len(matches.by_id) - len(retried) - len(retried.refused)
    errors = earlier_refusals | retried.refused
    if not errors:
        return RedirectResponse(visit.url(**asked.query(done=notices.bulk_key(len(retried), child_count, begun(client)))), 303)
    unknown_count = sum(isinstance(error, OutcomeUnknown) for error in errors.values())
    counts = {"may still be retried": unknown_count, "refused": len(errors) - unknown_count, "left to a parent": child_count}
    title = ", ".join([f"{len(retried):,} retried", *(f"{count:,} {words}" for words, count in counts.items() if count)])
    parts: list[str] = []
    if any(isinstance(error, OutlivedParent) for error in errors.values()):
        button = el("button", "Retry detached children too…", name="all", value="detached")
        parts.append(el("form", button, method="post", action=visit.url("retry", **asked.query())))
    parts += [el("p", visit.link(each), el("small", sentence(error))) for each, error in islice(errors.items(), REFUSALS_MAX)]
    if len(errors) > REFUSALS_MAX:
        parts.append(el("p", f"And {len(errors) - REFUSALS_MAX:,} more."))
    return HTMLResponse(visit.problem(title, *parts, back=visit.url(**asked.query())), 409)
