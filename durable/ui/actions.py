"""Handles the buttons on an execution's page. Each acts once, on the state that the page has shown: see `forms`."""

from __future__ import annotations

from contextlib import suppress
from typing import Annotated

import msgspec
from starlette.responses import HTMLResponse, RedirectResponse, Response

from durable.client import outcomes, scheduling
from durable.client.base import Client
from durable.client.bulk import Matches
from durable.client.outcomes import Outcome
from durable.client.requests import RepairsOf
from durable.errors import MailRefused, ValueTooLarge, WorkflowAlreadyExists, WorkflowError
from durable.journal.entries import Status, WorkflowMetadata
from durable.ui import answers, notices
from durable.ui.formatting import moment, sentence, when
from durable.ui.forms import Form, digest, existing_fork, fork_id, shown_ms, stamp_of, ticked
from durable.ui.markup import Visit, el, hidden, join
from durable.workflows.registry import SCHEDULE_ID, SCHEDULE_WORKFLOW

RECENT_MS = 30_000
"""A run that was started by hand this long before a page was loaded also has to be confirmed, as after Back."""


class Target(msgspec.Struct, frozen=True):
    """The query of an address that is about one execution."""

    id: str
    verb: str = ""
    at: int = 0
    """The step at which a fork begins."""
    first: Annotated[int, msgspec.Meta(ge=0)] | None = None
    """The first step to show."""


async def act(form: Form, visit: Visit, target: Target, client: Client) -> Response:
    handle = client.handle(target.id)
    one = await handle.metadata()
    seen = form.get("seen")
    if seen not in (None, stamp_of(one)):
        if target.verb == "retry" and one.status is Status.FAILED:
            again = visit.form("retry", target.id, hidden(seen=stamp_of(one)), el("button.main", "Retry again"))
            reason = join("It has run since the page was loaded, and failed again ", when(one.updated_at, visit.now_ms), ".")
            return _ask_again(visit, one, "Nothing was retried", reason, again)
        status = one.status.value.lower()
        raise WorkflowError(f"{target.id!r} has changed since the page was loaded, and is {status} now. Nothing was done.")
    if seen and target.verb in ("retry", "restart") and "after" not in form and (forked_id := await existing_fork(client, one)):
        again = visit.form(
            target.verb, target.id, hidden(**{**form, "after": forked_id}), el("button.danger", "Retry all the same")
        )
        return _ask_again(visit, one, "Nothing was retried", _was_forked(visit, forked_id, "A retry"), again)
    match target.verb:
        case "pause":
            outcome = await outcomes.pause(handle)
        case "resume":
            outcome = await outcomes.resume(handle)
        case "cancel":
            outcome = await outcomes.cancel(handle)
        case "terminate":
            outcome = await outcomes.terminate(handle, form.get("reason", ""))
        case "retry" | "restart":
            # The same form has the same request id, even if two processes serve it at once.
            request_id = seen and digest(seen, target.verb)
            await handle.retry(despite=list(ticked(form, "despite")), from_start=target.verb == "restart", request_id=request_id)
            outcome = begun(client)
        case "roll-back":
            outcome = await _finish_rollback(form, one, client)
        case "send" if "channel" in form:
            return await _send(form, visit, one, client)
        case "fork":
            return await _fork(form, visit, one, target.at, client)
        case "trigger" if one.workflow == SCHEDULE_WORKFLOW:
            return await _trigger(form, visit, one, client)
        case "forget":
            await handle.forget()
            return RedirectResponse(visit.url(tab="all", done="forget"), 303)
        case _:
            raise ValueError("The web UI has no such form. Nothing was done.")
    return _show(visit, target.id, target.verb, outcome)


def begun(client: Client) -> Outcome:
    """Return the outcome of an accepted request that makes an execution run."""
    return Outcome.RECORDED if client._is_unattended else Outcome.DONE


def _show(visit: Visit, workflow_id: str, verb: str, outcome: Outcome) -> Response:
    return RedirectResponse(visit.url("execution", id=workflow_id, done=notices.key_of(verb, outcome)), 303)


def _ask_again(visit: Visit, one: WorkflowMetadata, title: str, reason: str, form: str, code: int = 409) -> Response:
    back = visit.url("execution", id=one.workflow_id)
    return HTMLResponse(visit.problem(title, el("p", reason), el("div.actions", form), back=back), code)


async def _finish_rollback(form: Form, one: WorkflowMetadata, client: Client) -> Outcome:
    """The stamp does not show that a child's rollback has been finished since. A retry could then continue a cancelled order."""
    if not (await client._desk.ask(RepairsOf(one.workflow_id, []))).finishes_rollback:
        raise WorkflowError(f"{one.workflow_id!r} has no rollback that can be finished now. Nothing was done.")
    await client.handle(one.workflow_id).retry(request_id=form.get("shown") and digest(stamp_of(one), form["shown"]))
    return begun(client)


async def _send(form: Form, visit: Visit, one: WorkflowMetadata, client: Client) -> Response:
    def again(question: str, button: str, after: str) -> str:
        fields = answers.fields(form["channel"], question, form.get("value", ""), button)
        return visit.form("send", one.workflow_id, hidden(seen=stamp_of(one), after=after), fields)

    try:
        outcome = await answers.send(client.handle(one.workflow_id), one, form)
    except answers.Overtaken as refusal:
        return _ask_again(visit, one, "The message was not sent", str(refusal), again("", "Send it as a further message", "rival"))
    except (ValueError, MailRefused, ValueTooLarge) as refusal:
        retyped = again(form.get("question", ""), "Send", form.get("after", ""))
        return _ask_again(visit, one, "The message was not accepted", sentence(refusal), retyped, 400)
    return _show(visit, one.workflow_id, "send", outcome)


async def _fork(form: Form, visit: Visit, one: WorkflowMetadata, at: int, client: Client) -> Response:
    new_id = fork_id(one, form.get("after"))
    with suppress(WorkflowAlreadyExists):  # it has been deleted since, or is being made by another process
        if not await existing_fork(client, one, form.get("after")):
            await client.handle(one.workflow_id).fork(at, new_id)
            return _show(visit, new_id, "fork", begun(client))
    again = visit.form("fork", one.workflow_id, hidden(seen=stamp_of(one), after=new_id), el("button.danger", "Fork again"), at=at)
    return _ask_again(visit, one, "Nothing was forked", _was_forked(visit, new_id, "Another fork"), again)


def _was_forked(visit: Visit, forked_id: str, repair: str) -> str:
    return join("It has been forked already, as ", visit.link(forked_id), f". {repair} would take its steps once more.")


async def _trigger(form: Form, visit: Visit, one: WorkflowMetadata, client: Client) -> Response:
    """Start a run, unless one was started by hand since the page was shown. The form's ``after`` counts those that she knows of."""
    name = one.workflow_id.removeprefix(SCHEDULE_ID)
    if "shown" in form:
        runs = await _runs_by_hand(client, name, shown_ms(form) - RECENT_MS)
        if runs and form.get("after") != str(len(runs)):
            reason = join(visit.link(runs[0].workflow_id), " was started by hand ", when(runs[0].created_at, visit.now_ms), ".")
            button = el("button.danger", "Run once more")
            again = visit.form("trigger", one.workflow_id, hidden(after=str(len(runs))), button, shown=form["shown"])
            return _ask_again(visit, one, "Nothing was started", reason, again)
    return _show(visit, (await client.trigger(name)).workflow_id, "trigger", begun(client))


async def _runs_by_hand(client: Client, name: str, since_ms: int) -> list[WorkflowMetadata]:
    def is_by_hand(run: WorkflowMetadata) -> bool:
        return run.parent is None and scheduling.is_run_of(name, run.workflow_id)

    plan = await scheduling.plan_of(client._desk, name)
    runs = Matches()
    if plan is not None:
        await runs.search(client, None, is_by_hand, workflow=plan.workflow, text=f"{name}/", since=moment(since_ms))
    return list(runs.by_id.values())
