"""The sentence at the top of a page that reports the outcome of the last action.

An address names its notice by a key, such as ``done=cancel``, so that a link cannot put words on the page.
"""

from __future__ import annotations

import re

from markupsafe import Markup

from durable._wording import counted
from durable.client.outcomes import Outcome
from durable.ui.markup import el

_DONE = {
    "retry": "Retried.",
    "restart": "Started again.",
    "roll-back": "The failed compensations run again.",
    "send": "The message was received.",
    "pause": "Paused.",
    "resume": "Resumed.",
    "cancel": "Asked to stop.",
    "terminate": "Terminated.",
    "forget": "Deleted.",
    "fork": "This is the fork.",
    "trigger": "This run was started by hand.",
}
_NOT_DONE = {
    "send.recorded": "The message is recorded, but no step has received it yet.",
    "send.untraced": "The message is recorded. The steps below show whether one has received it.",
    "cancel.recorded": "The cancel is recorded. It takes effect when a process runs this workflow's code.",
    "pause.needless": "Nothing was done: it had been paused already.",
    "resume.needless": "Nothing was done: it is not paused.",
    "cancel.needless": "Nothing was done: it had been stopped already.",
    "terminate.needless": "Nothing was done: it had been stopped already.",
    "none-ticked": "Nothing was retried, because no row was selected.",
    "none-left": "Nothing was retried now: the failures that were counted have been retried or deleted since.",
}
_WAITS = "It takes effect when a process runs these workflows."


def key_of(verb: str, outcome: Outcome) -> str:
    return verb if outcome is Outcome.DONE else f"{verb}.{outcome.value}"


def bulk_key(retried_count: int, child_count: int, outcome: Outcome) -> str:
    """``child_count`` counts the children that were left to their parents."""
    return key_of(f"{retried_count}-{child_count}" if child_count else str(retried_count), outcome)


def notice(key: str) -> Markup | None:
    """Return a green notice for what has been done, and an amber one for any other outcome."""
    if key in _NOT_DONE:
        return el("p.warning", _NOT_DONE[key], role="status")
    verb = key.removesuffix(".recorded")
    words = _DONE.get(verb)
    if counts := re.fullmatch(r"([0-9]{1,12})(?:-([0-9]{1,12}))?", verb):
        executions = counted(int(counts[1]), "execution")
        words = f"Retried {executions}." if verb == key else f"Recorded a retry of {executions}. {_WAITS}"
        if counts[2]:
            words += f" A child is retried only through its parent, which applies to {int(counts[2]):,} more."
    elif words and verb != key:
        words = f"Recorded. {_WAITS}"
    return el("p.notice" if verb == key else "p.warning", words, role="status") if words else None
