"""How a form says what its page showed: ``seen`` is an execution's `stamp_of`, and ``shown`` is when the page was loaded.

A form that is out of date does nothing. If it may have been meant all the same, the refusal has a form that confirms it, whose
field ``after`` says what she has been told of.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Annotated

import msgspec
from markupsafe import Markup

from durable.client.base import Client
from durable.errors import DurableError
from durable.journal.entries import FAILURES, WorkflowMetadata
from durable.ui.markup import el

LOOK_S = 2.0
"""How long a retry waits to learn whether somebody has forked its execution."""
Form = Mapping[str, str]
Milliseconds = Annotated[int, msgspec.Meta(ge=0, le=10**14)]


def shown_ms(form: Form) -> int:
    """Raises `ValueError`."""
    milliseconds: int = msgspec.convert(form["shown"], Milliseconds, strict=False)
    return milliseconds


def field_name(kind: str, subject: str) -> str:
    """Name the checkbox of an id or a step. A form would change the line breaks in its plain name."""
    return f"{kind}-{subject.encode().hex()}"


def ticked(form: Form, kind: str) -> dict[str, str]:
    """Return the values of the checkboxes of one kind, by subject. Raises `ValueError`."""
    prefix = field_name(kind, "")
    return {bytes.fromhex(name.removeprefix(prefix)).decode(): value for name, value in form.items() if name.startswith(prefix)}


def despite_fields(step_names: Iterable[str], *, are_required: bool) -> Markup:
    """Ask her to vouch for each step that followed a failure."""
    boxes = (
        el("label.tick", el("input", type="checkbox", name=field_name("despite", name), required=are_required), el("code", name))
        for name in step_names
    )
    warning = (
        "These steps are not taken back, and may run again. An alert is harmless, and so is an unlock, if the failed step can do "
        "without the lock. A payment or a refund is not."
    )
    return el("fieldset", el("legend", "Tick each step that did no harm"), *boxes, el("p.warning", warning))


def digest(*parts: object) -> str:
    return hashlib.blake2b(repr(parts).encode(), digest_size=12).hexdigest()


def stamp_of(one: WorkflowMetadata) -> str:
    """Identify the state to which a page's buttons refer: an execution that is under way, or one particular end of it.

    The run of an open execution is left out, or a workflow that keeps continuing as new could hardly be cancelled.
    """
    return digest(one.incarnation, one.run, one.updated_at) if one.status.finished else one.incarnation


def fork_id(one: WorkflowMetadata, earlier_fork_id: str | None = None) -> str:
    """The id of the first fork follows from the end that it repairs, and that of each further fork from the one before."""
    return f"{one.workflow_id}.fork-{digest(earlier_fork_id or stamp_of(one))[:8]}"


async def existing_fork(client: Client, one: WorkflowMetadata, earlier_fork_id: str | None = None) -> str | None:
    """Return the `fork_id` if the store is known to have that execution. Its partition may be down, or its id too long."""
    with suppress(DurableError, TimeoutError):
        async with asyncio.timeout(LOOK_S):
            return (await client.handle(fork_id(one, earlier_fork_id)).metadata()).workflow_id
    return None


async def fork_in_line(client: Client, one: WorkflowMetadata) -> str | None:
    """Return a fork of this failure, or of a failed ancestor, through which a bulk retry would reach it."""
    seen_ids = set[str]()  # ids that were used again can form a circle
    with suppress(DurableError):  # an ancestor was purged, or does not answer
        while one.status in FAILURES and one.workflow_id not in seen_ids:
            if (forked_id := await existing_fork(client, one)) or one.parent is None:
                return forked_id
            seen_ids.add(one.workflow_id)
            one = await client.handle(one.parent).metadata()
    return None
