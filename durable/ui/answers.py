"""The forms that send a message, and how each of them counts only once.

An *answer* is a message for a step that waits. Its form names the `Question` that the page showed, and its key stands for that
question. So of all answers to one question, from any page or process, the store accepts one.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any, NamedTuple

import msgspec
from markupsafe import Markup

from durable.client import outcomes
from durable.client.backlog import Unread
from durable.client.handle import WorkflowHandle
from durable.client.outcomes import Outcome
from durable.errors import JournalCorrupted, ValueTooLarge, WorkflowError
from durable.journal.entries import EntryType, JournalEntry, WorkflowMetadata
from durable.journal.journal import Journal
from durable.journal.reopening import TYPES_SEEN_OUTSIDE
from durable.journal.values.summaries import summarized
from durable.ui.formatting import brief
from durable.ui.forms import Form, digest, shown_ms
from durable.ui.markup import el, hidden, join

_DECODER = msgspec.json.Decoder(float_hook=lambda text: msgspec.Raw(text.encode()))
"""A number keeps its digits, because the workflow may read it as a decimal."""


class Overtaken(WorkflowError):
    """Nothing was sent, because the message may be a repetition, or meant for a question that is over."""


class Question(NamedTuple):
    run: int
    step: int
    """The sequence number of the RECEIVE that waited."""
    received_count: int
    """How many messages the run had received from that channel. A RECEIVE that times out and is made again asks the same."""

    @classmethod
    def of(cls, one: WorkflowMetadata, journal: Journal, step: JournalEntry) -> Question:
        return cls(one.run, step.sequence_number, len(_received(journal, step.name)))


def fields(channel: str = "", question: str = "", text: str = "", button: str = "Send") -> Markup:
    """Return the inside of a form. ``question`` is from `question_field`; an answer's channel cannot be changed."""
    return join(
        hidden(question=question),
        el(
            "label",
            "Channel",
            el("input", name="channel", value=channel, required=True, readonly=bool(question)),
        ),
        el("label", "Value, as JSON", el("input", name="value", value=text, placeholder='true, 7, "text"', required=True)),
        el("button.main", button),
    )


def question_field(question: Question) -> str:
    return msgspec.json.encode(question).decode()


async def send(handle: WorkflowHandle[Any], one: WorkflowMetadata, form: Form) -> Outcome:
    """Raises `ValueError` or `MailRefused` for a wrong message, and `Overtaken` if she has to confirm it."""
    channel = form["channel"]
    text = form.get("value", "")
    try:
        value = _DECODER.decode(text)
    except (msgspec.DecodeError, RecursionError):
        raise ValueError('The value is not JSON, so nothing was sent. Text needs quotes: "like this".') from None
    if "question" in form:
        question = msgspec.json.decode(form["question"], type=Question)
        key = digest(one.incarnation, question.run, question.received_count, channel)
        await _check_still_asked(handle, channel, question, key)
    else:
        key = digest(form["shown"], channel) if "shown" in form else ""  # without the value: a store does not encrypt its keys
        if key and "after" not in form:
            await _check_no_rival(handle, channel, value, shown_ms(form))
    outcome = await outcomes.send(handle, channel, value, key or None)
    if outcome is Outcome.NEEDLESS:
        raise Overtaken("This form has been sent already. Nothing was sent again.")
    return outcome


async def _check_still_asked(handle: WorkflowHandle[Any], channel: str, question: Question, key: str) -> None:
    """The reads follow the way of a message, so that one which moves on between them is not missed."""
    unread_values = [each.value for each in (await outcomes.backlog(handle)).messages if each.channel == channel]
    has_receipt = await outcomes.receipt(handle, key) is not None
    journal = await handle.journal()
    is_same_run = (await handle.metadata()).run == question.run
    received = _received(journal, channel)[question.received_count :] if is_same_run else []
    answers = [summarized(step.output_json or "") for step in received] + unread_values
    if answers or has_receipt:
        answer = f" Its answer is {brief(answers[0], 200)}." if answers else ""
        raise Overtaken(f"The step has been answered already, since this page was loaded.{answer} Nothing was sent now.")
    still_waits = any(step.sequence_number == question.step for step in outcomes.waiting_receives(journal))
    has_worked_since = any(step.entry_type in TYPES_SEEN_OUTSIDE for step in journal[question.step :])
    if not is_same_run or (has_worked_since and not still_waits):
        raise Overtaken("The execution has moved on since the page was shown, and may ask something else now. Nothing was sent.")


async def _check_no_rival(handle: WorkflowHandle[Any], channel: str, value: Any, since_ms: int) -> None:
    """A message for any channel names no question, but may well be the answer that a colleague has just given."""
    is_unread = Unread(channel, msgspec.json.encode(value).decode()) in (await outcomes.backlog(handle)).messages
    received = []
    with suppress(JournalCorrupted, ValueTooLarge):
        received = _received(await handle.journal(), channel)
    if is_unread or any((step.completed_at or 0) >= since_ms for step in received):
        raise Overtaken("That channel has this message already, or has had one since this page was loaded. Nothing was sent now.")


def _received(journal: Journal, channel: str) -> list[JournalEntry]:
    receives = (step for step in journal if step.entry_type is EntryType.RECEIVE and step.name == channel)
    return [step for step in receives if step.completed and step.error is None]
