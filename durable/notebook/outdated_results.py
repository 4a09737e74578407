"""Finds the executions behind the notice that results come from older code (`durable.notices`)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from durable.client.blocking import BlockingHandle
from durable.client.handle import WorkflowHandle
from durable.errors import NotAllowedHere, WorkflowNotFound
from durable.journal.entries import Status
from durable.notices.code_history import run_key
from durable.notices.watcher import Watcher


async def outdated(handles: Iterable[WorkflowHandle[Any] | BlockingHandle[Any]]) -> list[str]:
    """Return the ids of the completed executions whose results come from code that has been edited since.

    Submit those with ``again=True`` to compute them afresh. The library can compare only code that ran in a notebook's kernel, so
    an execution that ran on a cluster or in another program is never returned, and neither is an id that has never run. Raises
    `NotAllowedHere` outside a notebook.

    Args:
        handles: the executions to check, from a runtime that is open.
    """
    ids = []
    for handle in handles:
        if handle._ask(_is_outdated) if isinstance(handle, BlockingHandle) else await _is_outdated(handle):
            ids.append(handle.workflow_id)
    return ids


async def _is_outdated(handle: WorkflowHandle[Any]) -> bool:
    watcher = handle._client._desk
    if not isinstance(watcher, Watcher):
        raise NotAllowedHere("outdated() needs handles from durable.open or durable.connect in a notebook")
    try:
        execution = await handle.metadata()
    except WorkflowNotFound:
        return False
    run = run_key(bytes.fromhex(execution.incarnation), execution.run)
    return execution.status is Status.COMPLETED and any(watcher.outdated_steps(run))
