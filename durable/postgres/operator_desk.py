"""`OperatorDesk`: what the requests of a command, of the web UI or of a bulk action do if no worker runs.

A program's request about one execution waits in the table for a worker, and raises `OutcomeUnknown` if none comes. An operator who
got that error would do the work in another way, and the next worker would then do it again. So her requests get a clear answer:

=========================================== ========================== =================================================
request                                     no worker runs             the last worker dies before it has answered
=========================================== ========================== =================================================
submit, send, cancel, pause, resume,        it is stored, and accepted the same
terminate
retry, fork, forget, purge, schedule        refused, and not stored    `OutcomeUnknown`, once that worker's lease is over
=========================================== ========================== =================================================
"""

from __future__ import annotations

import asyncio
import math
from typing import Any

from durable.client.base import Client
from durable.client.requests import Cancel, Change, Pause, Purge, Request, Resume, SendMessage, Submit, Terminate
from durable.errors import MailRefused, OutcomeUnknown, WorkflowError
from durable.journal.entries import Status
from durable.ports import Entropy
from durable.postgres.sql_desk import PostgresDesk

LOOK_S = 0.25
"""How often a request that waits looks whether a worker is alive."""
_Steering = SendMessage | Cancel | Pause | Resume | Terminate
"""The requests whose outcome can be told from the database alone."""


class OperatorDesk:
    """Implements `durable.client.desk.Desk` for ``client``. Requests that need a worker wait for one until ``wait_s`` from now."""

    def __init__(self, desk: PostgresDesk, entropy: Entropy, value_bytes_max: int, wait_s: float) -> None:
        self.client = Client(self, entropy, value_bytes_max, runs_code=False)
        self._desk = desk
        self._entropy = entropy
        self._now_s = asyncio.get_running_loop().time
        self._deadline_s = self._now_s() + wait_s
        self._looked_at_s = -math.inf
        self._looking = asyncio.Lock()

    async def has_worker(self) -> bool:
        async with self._looking:  # a bulk action asks hundreds of times at once
            if self._now_s() - self._looked_at_s >= LOOK_S:
                self.client._is_unattended = not await self._desk.has_worker()
                self.client._refuses_repairs = self.client._is_unattended
                self._looked_at_s = self._now_s()
        return not self.client._is_unattended

    async def ask(self, request: Request[Any]) -> Any:
        if isinstance(request, Submit) or not isinstance(request, Change | Purge):
            return await self._desk.ask(request)
        request = request.repeatable(self._entropy)
        while not await self.has_worker():
            if isinstance(request, _Steering):
                return await self._record(request)
            if self._now_s() >= self._deadline_s:
                self.client._check_may_repair()
            await asyncio.sleep(LOOK_S)
        answer = asyncio.ensure_future(self._desk.ask(request))
        try:
            while not answer.done() and await self.has_worker():
                await asyncio.wait([answer], timeout=LOOK_S)
            if answer.done():
                return answer.result()
        finally:
            answer.cancel()
        if isinstance(request, _Steering):
            return await self._record(request)  # it is safe to repeat
        raise OutcomeUnknown(
            "the worker has stopped without an answer. The request stays recorded for the next worker.", request.repeat_id
        )

    async def _record(self, request: _Steering) -> None:
        """Refuse now what the next worker would refuse."""
        workflow_id = request.workflow_id
        backlog = await self._desk.backlog(workflow_id)
        execution = await self._desk.metadata(workflow_id)
        if backlog.is_finished(execution.status.finished):
            ending = f"{workflow_id!r} {'has finished' if execution.status.finished else 'is to be terminated'}"
            if isinstance(request, SendMessage) and await self._desk.receipt(workflow_id, request.key or "") is None:
                raise MailRefused(f"{ending}: the message to its channel {request.channel!r} was not accepted")
            if isinstance(request, Pause):
                raise WorkflowError(f"{ending}: there is nothing to pause")
        elif isinstance(request, Pause) and (execution.status is Status.DIVERGED or execution.has_waiting_cancel):
            raise WorkflowError(f"{workflow_id!r} was not paused, because it waits for code that matches its journal")
        else:
            await self._desk.leave(request)
