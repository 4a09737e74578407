"""A handle: one execution, seen from outside.

It holds nothing but the id; every question goes to the desk of whoever owns the execution, and is answered only with what is
durable.
"""

from __future__ import annotations

import hashlib
from collections.abc import Generator
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from durable.desk.arguments import check_id, check_number, check_text
from durable.desk.requests import Cancel, Fork, JournalOf, Metadata, Outcome, Pause, Resume, RowsBefore, SendMessage
from durable.errors import DurableError, JournalCorrupted, OutcomeUnknown, WorkflowCancelled, WorkflowError, WorkflowFailed
from durable.journal import failures
from durable.journal.codec import ValueType, encode_value
from durable.journal.entries import Row, Status, StatusRow, WorkflowMetadata
from durable.journal.journal import Journal, entries
from durable.workflows.work import seconds

if TYPE_CHECKING:
    from durable.desk.face import Face

R = TypeVar("R")


class WorkflowHandle(Generic[R]):
    """One execution. ``await handle`` is ``await handle.result()``."""

    def __init__(self, face: Face, workflow_id: str, result_type: ValueType[Any]) -> None:
        self._face = face
        self._result_type = result_type
        self.workflow_id = workflow_id

    def __await__(self) -> Generator[Any, Any, R]:
        return self.result().__await__()

    async def result(self, timeout: float | timedelta | None = None) -> R:
        """Wait for the result.

        Raises `WorkflowFailed` (its ``__cause__`` is what the workflow raised), `WorkflowCancelled`, `NonDeterminismError` or
        `JournalCorrupted` when the execution has stopped, and `TimeoutError` after ``timeout`` seconds; it goes on then.
        """
        row = await self._face._desk.ask(Outcome(self.workflow_id, None if timeout is None else seconds(timeout)))
        if row is None:
            raise TimeoutError(f"{self.workflow_id!r} has not finished within {timeout}; it goes on")
        value: R = result_of(self.workflow_id, row, self._result_type)
        return value

    async def status(self) -> Status:
        return (await self.metadata()).status

    async def metadata(self) -> WorkflowMetadata:
        """Raises `WorkflowNotFound`."""
        return await self._face._desk.ask(Metadata(self.workflow_id))

    async def journal(self) -> Journal:
        """The operations of the current run, in the order in which the code made them."""
        return entries(*await self._face._desk.ask(JournalOf(self.workflow_id)))

    async def send(self, channel: str, value: Any = None, key: str | None = None) -> None:
        """Send a message from outside; returns when it is durable in the mailbox. Raises `MailRefused`.

        With a ``key`` a repetition is recognised: sending again with the same key does nothing.
        """
        check_text("channel", channel)
        check_text("key", key, or_none=True)
        value_json = encode_value(value, f"message to {self.workflow_id}/{channel}", self._face._value_bytes_max)
        await self._face._desk.ask(SendMessage(self.workflow_id, channel, value_json, key))

    async def cancel(self) -> None:
        """Ask the execution to stop; returns when the request is recorded. Does nothing when it has finished."""
        await self._face._desk.ask(Cancel(self.workflow_id))

    async def pause(self) -> None:
        """Stop running its code. Functions under way end, and their results are recorded."""
        await self._face._desk.ask(Pause(self.workflow_id))

    async def resume(self) -> None:
        """Go on after `pause`."""
        await self._face._desk.ask(Resume(self.workflow_id))

    async def fork(self, at: int, workflow_id: str | None = None) -> WorkflowHandle[R]:
        """A new execution with the journal before operation ``at``; from there it runs afresh.

        With a ``workflow_id`` it can be repeated: the same fork gives the execution that is there, and whatever else has that id
        raises `WorkflowAlreadyExists`. Without one, each is another one.

        Work in flight at that place is done again under new idempotency keys; unread messages stay behind.
        """
        check_number("at", at)
        new_id = f"{self.workflow_id}.fork-{self._face._entropy.random_bytes(4).hex()}" if workflow_id is None else workflow_id
        check_id(new_id)
        rows: list[Row] = []
        problem: DurableError | None = None
        try:
            rows = await self._face._desk.ask(RowsBefore(self.workflow_id, at))
        except (WorkflowError, JournalCorrupted) as error:
            if workflow_id is None:
                raise
            problem = error  # this may repeat a fork whose origin is gone by now; the owner of the new id can tell
        try:
            await self._face._desk.ask(Fork(new_id, at, rows, _fork_request(self.workflow_id, at, new_id)))
        except OutcomeUnknown as error:
            again = f"The id is that of the new execution: fork({at}, workflow_id={new_id!r}) is recognised."
            raise OutcomeUnknown(f"{error}. {again}", new_id) from error
        except WorkflowError as error:
            raise problem or error from None
        return WorkflowHandle(self._face, new_id, self._result_type)

    def __repr__(self) -> str:
        return f"WorkflowHandle({self.workflow_id!r})"

    def _repr_mimebundle_(self, include: Any = None, exclude: Any = None) -> dict[str, str]:
        from durable.notebook.tables import bundle

        return bundle(self)


def _fork_request(workflow_id: str, at: int, new_id: str) -> str:
    """The same for the same fork, whoever asks for it, and however often."""
    return hashlib.blake2b(f"fork {at} {workflow_id}\0{new_id}".encode(), digest_size=12).hexdigest()


def result_of(workflow_id: str, row: StatusRow, result_type: ValueType[Any]) -> Any:
    """The result, or the exception, that a finished (or stopped) execution has for whoever asks."""
    if row.status is Status.COMPLETED:
        return result_type.decode(row.output_json or b"null", f"the result of {workflow_id}")
    if row.status is Status.CANCELLED:
        raise WorkflowCancelled(f"{workflow_id!r} was cancelled")
    assert row.error is not None
    cause = failures.told(row.error)
    if row.status is Status.DIVERGED:
        raise cause
    raise WorkflowFailed(f"{workflow_id!r} failed: {row.error.error_type}: {row.error.message}") from cause
