"""`Child`: what ``ctx.start(…)`` returns."""

from __future__ import annotations

import asyncio
import sys
from contextlib import suppress
from typing import Any, TypeVar

import msgspec

from durable.errors import WorkflowError
from durable.journal.codec import MISSING
from durable.workflows.operation import Operation

R = TypeVar("R")


class Child(Operation[R]):
    """A child workflow. Await it for its result; ``send`` gives it a message; ``cancel`` asks it to stop."""

    __slots__ = ()

    @property
    def workflow_id(self) -> str:
        """The id of the child's execution. In a fork that has started the child anew, this is the original child's id until the
        fork has replayed the journal that it copied."""
        machine = self.machine
        return machine.start.child_id(self.sequence_number, self.payload.workflow_id, machine.cursor.commands_made)

    def send(self, *message: Any) -> Any:
        """Send the child a message: ``send(channel, value)``. The form with one argument is only for Python's coroutine protocol.

        Args:
            *message: the channel and the value.
        """
        if len(message) == 2:
            return self.machine.context.send(self.workflow_id, *message)
        return super().send(*message)

    def cancel(self, msg: Any | None = MISSING) -> bool:
        """Ask the child to stop, and stop waiting for it.

        This is the only way to stop a detached child from its parent. Such a child runs on if a wait for it times out, loses in
        `Context.first`, or is cancelled.

        Args:
            msg: as for `asyncio.Future.cancel`; leave it out.
        """
        if not self.done() and self.payload.detached and self._is_cancel_by_author(msg):
            self.payload = msgspec.structs.replace(self.payload, is_cancelled=True)
        return super().cancel(None if msg is MISSING else msg)

    def _is_cancel_by_author(self, msg: Any) -> bool:
        """Whether the author has called `cancel`. asyncio calls it too, for a task or a combinator that stops waiting."""
        if msg is None:
            return False
        calling_module = sys._getframe(2).f_globals.get("__name__")  # that of the caller of `cancel`
        if calling_module in ("asyncio.tasks", "durable.workflows.context", "durable.workflows.machine"):
            return False
        tasks = () if msg is MISSING else self.machine.loop.unfinished_tasks()  # a task passes on its own message
        return not any(task.cancelling() and getattr(task, "_fut_waiter", None) is self for task in tasks)

    async def cancel_and_wait(self) -> None:
        """Ask the child to stop, and wait until it has cleaned up and ended, in whichever way.

        Afterwards, awaiting the child raises `WorkflowCancelled`, unless the child has returned or failed instead.
        """
        if self.done() and not self.cancelled():
            return
        self.payload = msgspec.structs.replace(self.payload, is_cancelled=True)
        self.machine.abandoned_operations.append(self)  # its answer is still wanted, so it stays pending
        end_event = asyncio.Event()
        self.add_done_callback(lambda _: end_event.set())
        await end_event.wait()
        if self.cancelled():  # the code had stopped waiting, so the answer no longer comes here
            with suppress(WorkflowError):
                await self.machine.context.result_of(self.workflow_id)
