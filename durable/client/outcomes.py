"""Steers one execution for an operator, and finds out the outcome, which the web UI and the commands then report.

A handle's ``send`` or ``cancel`` returns once its request is recorded, which is all that a program needs. A person must also learn
that her message was set aside, or that the parcel had left before her cancel. Such a refusal raises a `WorkflowError`.
"""

from __future__ import annotations

import asyncio
import enum
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from durable.client.arguments import check_name
from durable.client.backlog import Backlog, Receipt
from durable.client.handle import WorkflowHandle
from durable.client.requests import BacklogOf, ReceiptOf, random_key
from durable.errors import ClusterError, DurableError, JournalCorrupted, MailRefused, WorkflowError
from durable.journal import unawaited_operations
from durable.journal.codec import encode_value
from durable.journal.entries import EntryType, JournalEntry, Status, WorkflowMetadata
from durable.journal.journal import Journal

_PAUSES_S = 0.01, 0.05, 0.2, 0.5, 1.2
"""The pauses between the looks at a message for which a step waits."""
_ENDED_BY_ITSELF = Status.COMPLETED, Status.FAILED


class Outcome(enum.Enum):
    DONE = "done"
    RECORDED = "recorded"
    """The request is durable, and waits for a worker, for the workflow's code, or for a step that receives it."""
    UNTRACED = "untraced"
    """A message is durable, and its owner has not said whether a step received it."""
    NEEDLESS = "needless"
    """Nothing was changed, because it had been done before."""


async def cancel(handle: WorkflowHandle[Any]) -> Outcome:
    if await _has_stopped(handle):
        return Outcome.NEEDLESS
    await handle.cancel()
    after = await _metadata_after(handle)
    if after is None:
        return Outcome.DONE
    if after.status in _ENDED_BY_ITSELF and not await _is_queued(handle, "cancel"):
        with suppress(ClusterError, JournalCorrupted):  # the cancel is recorded, so this must not look like a failure
            if not any(step.entry_type is EntryType.CANCEL for step in await handle.journal()):
                raise _too_late(after)
    return Outcome.RECORDED if after.has_waiting_cancel or handle._client._is_unattended else Outcome.DONE


async def terminate(handle: WorkflowHandle[Any], reason: str) -> Outcome:
    if await _has_stopped(handle):
        return Outcome.NEEDLESS
    await handle.terminate(reason)
    if await _is_queued(handle, "terminate"):
        return Outcome.RECORDED
    after = await _metadata_after(handle)
    if after is not None and after.status in _ENDED_BY_ITSELF:
        raise _too_late(after)
    return Outcome.DONE


async def pause(handle: WorkflowHandle[Any]) -> Outcome:
    if await _is_paused(handle):
        return Outcome.NEEDLESS
    await handle.pause()
    after = await _metadata_after(handle)
    if after is None or after.status is Status.PAUSED:
        return Outcome.DONE
    if after.has_waiting_cancel:
        raise WorkflowError(f"{handle.workflow_id!r} was not paused, because a cancel waits for it")
    return Outcome.RECORDED if handle._client._is_unattended else Outcome.DONE


async def resume(handle: WorkflowHandle[Any]) -> Outcome:
    if await _is_paused(handle) is False:
        return Outcome.NEEDLESS
    await handle.resume()
    return Outcome.RECORDED if handle._client._is_unattended else Outcome.DONE


async def send(handle: WorkflowHandle[Any], channel: str, value: Any, key: str | None) -> Outcome:
    """DONE says that a step has received the message. Raises `MailRefused` if a step has set it aside."""
    client = handle._client
    check_name("key", key, or_none=True)
    earlier_receipt = await receipt(handle, key) if key else None
    key = key or random_key(client._entropy)
    await handle.send(channel, value, key)
    try:
        later_receipt = await _settled_receipt(handle, channel, key, is_repeat=earlier_receipt is not None)
    except DurableError:  # the message is recorded, so this must not look like a failure
        return Outcome.UNTRACED
    if later_receipt is None:
        raise MailRefused(f"the message was set aside, and no step has received it: {await _why_set_aside(handle, channel, value)}")
    if earlier_receipt is not None:
        return Outcome.NEEDLESS
    return Outcome.DONE if later_receipt is Receipt.RECEIVED else Outcome.RECORDED


async def _settled_receipt(handle: WorkflowHandle[Any], channel: str, key: str, *, is_repeat: bool) -> Receipt | None:
    """Give a step that waits on this channel a moment to take the message."""
    ask = partial(handle._client._desk.ask, ReceiptOf(handle.workflow_id, key))
    for pause_s in () if is_repeat or handle._client._is_unattended else _PAUSES_S:
        if (found := await ask()) is not Receipt.UNREAD:
            return found
        if not await _may_receive_soon(handle, channel):
            break
        await asyncio.sleep(pause_s)
    return await ask()


async def receipt(handle: WorkflowHandle[Any], key: str) -> Receipt | None:
    with _if_answerable():
        return await handle._client._desk.ask(ReceiptOf(handle.workflow_id, key))
    return None


async def backlog(handle: WorkflowHandle[Any]) -> Backlog:
    with _if_answerable():
        return await handle._client._desk.ask(BacklogOf(handle.workflow_id))
    return Backlog()


def waiting_receives(journal: Journal) -> list[JournalEntry]:
    dropped_numbers = unawaited_operations.dropped_at(journal).keys()
    receives = (step for step in journal if step.entry_type is EntryType.RECEIVE)
    return [step for step in receives if not step.completed and step.sequence_number not in dropped_numbers]


@contextmanager
def _if_answerable() -> Iterator[None]:
    """An execution can be steered even if its rows cannot be read, or its owner is of 0.12 and does not know the question."""
    try:
        yield
    except JournalCorrupted:
        pass
    except ClusterError as error:
        if type(error) is not ClusterError:  # the subclasses say that somebody did not answer
            raise


async def _metadata(handle: WorkflowHandle[Any]) -> WorkflowMetadata | None:
    with _if_answerable():
        return await handle.metadata()
    return None


async def _metadata_after(handle: WorkflowHandle[Any]) -> WorkflowMetadata | None:
    """The request is recorded by now, so no error of this look may pass for its failure."""
    with suppress(DurableError):
        return await handle.metadata()
    return None


async def _is_queued(handle: WorkflowHandle[Any], tag: str) -> bool:
    with suppress(DurableError):  # the request is recorded by now
        return handle._client._is_unattended and tag in (await backlog(handle)).requests
    return True


async def _has_stopped(handle: WorkflowHandle[Any]) -> bool:
    """Whether it has been cancelled or terminated. Raises `WorkflowError` if it has ended by itself."""
    if "retry" in (await backlog(handle)).requests or (execution := await _metadata(handle)) is None:
        return False
    if execution.status in _ENDED_BY_ITSELF:
        raise _too_late(execution)
    return execution.status is Status.CANCELLED


def _too_late(execution: WorkflowMetadata) -> WorkflowError:
    return WorkflowError(f"{execution.workflow_id!r} has already {execution.status.value.lower()}. Nothing was stopped.")


async def _is_paused(handle: WorkflowHandle[Any]) -> bool | None:
    """Whether it is paused, or will be once a worker has caught up. None if its status does not tell."""
    waiting = await backlog(handle)  # first, so that a request which is carried out meanwhile shows in the status
    execution = await _metadata(handle)
    if execution is None or execution.status is Status.DIVERGED:
        return None
    return waiting.is_paused(execution.status is Status.PAUSED)


async def _may_receive_soon(handle: WorkflowHandle[Any], channel: str) -> bool:
    status = await handle.status()
    if status.finished or status in (Status.PAUSED, Status.DIVERGED):
        return False
    return any(step.name == channel for step in waiting_receives(await handle.journal()))


async def _why_set_aside(handle: WorkflowHandle[Any], channel: str, value: Any) -> str:
    value_json = encode_value(value, "the message", handle._client._value_bytes_max).decode()
    with suppress(DurableError):
        for step in reversed(await handle.journal()):
            for attempt in reversed(step.set_aside):
                if step.name == channel and attempt.message_json == value_json:
                    return attempt.error.message
    return "it does not fit the type that the workflow expects"  # the run has continued as new, and its journal is gone
