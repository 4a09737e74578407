"""How a form says what its page showed: ``seen`` is an execution's `stamp_of`, and ``shown`` is when the page was loaded.

A form that is out of date does nothing. If it may have been meant all the same, the refusal has a form that confirms it, whose
field ``after`` says what she has been told of.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Mapping
from contextlib import suppress
from typing import Annotated

import msgspec

from durable.client.base import Client
from durable.errors import DurableError
from durable.journal.entries import WorkflowMetadata

LOOK_S = 2.0
"""How long a retry waits to learn whether somebody has forked its execution."""
Form = Mapping[str, str]
Milliseconds = Annotated[int, msgspec.Meta(ge=0, le=10**14)]


def shown_ms(form: Form) -> int:
    """Raises `ValueError`."""
    milliseconds: int = msgspec.convert(form["shown"], Milliseconds, strict=False)
    return milliseconds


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
