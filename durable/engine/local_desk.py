"""`LocalDesk`: the desk of this node's own engine.

Every answer is true and durable when it is given. A write waits at its partition's barrier. A read happens between two
barriers: the first makes earlier writes visible, and the second makes sure that whatever it saw is durable.

A node that was replaced while it was cut off must not answer from stale rows. A write proves ownership by becoming durable.
If nothing was written, the log confirms it (`Log.confirm`), which costs nothing on a single node. Only a result needs no
such proof (`NodeStorage.final`).
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from itertools import chain, takewhile
from typing import Any, TypeVar

from msgspec.structs import replace

from durable.client.backlog import Backlog, Receipt
from durable.client.bulk import in_batches
from durable.client.following import Position, Recorded, StreamPage
from durable.client.limits import LimitReport
from durable.client.listing import Found, Mark, Totals
from durable.client.past_runs import PastRuns
from durable.client.requests import (
    A,
    ClaimCall,
    Listing,
    Origin,
    Purge,
    Repairs,
    ReportCall,
    Request,
    Retry,
    RunsOfSchedule,
    Search,
    Submit,
)
from durable.client.versions import VersionInUse, summed
from durable.client.workers import WorkerReport
from durable.engine import inspection
from durable.engine.calls import streams
from durable.engine.core import watchers
from durable.engine.core.execution import Execution
from durable.engine.core.operations import Answer
from durable.engine.core.state import Ownership
from durable.engine.core.time_slices import Slices
from durable.engine.core.transitions import Trigger
from durable.engine.engine import Engine
from durable.engine.executions import creation, manual_retry, purging, retry_of_parents, search_index, submits, time_index
from durable.engine.executions.manual_retry import ManualRetry
from durable.engine.executions.retry_of_parents import OwnCheck
from durable.engine.messages import cancellation, id_reuse, message_acceptance
from durable.errors import (
    ClusterError,
    MailRefused,
    NotOwner,
    OutcomeUnknown,
    WorkflowAlreadyExists,
    WorkflowCancelled,
    WorkflowError,
    WorkflowNotFound,
)
from durable.journal import failures, forks, keys
from durable.journal.entries import (
    CANCEL,
    OPEN,
    Attempt,
    Envelope,
    Failure,
    Mail,
    Row,
    Start,
    Status,
    StatusRow,
    WorkflowMetadata,
)
from durable.workflows.call_messages import CallOrder, WaitingCall
from durable.workflows.registry import REGISTRY
from durable.workflows.rollbacks import RunHistory

T = TypeVar("T")
ROWS_UNDER_WAY_MAX = 2_000
"""At most this many rows of a purge wait for the log at a time: it writes all rows that have come during an fsync in one go."""
REST_S = 2.0
"""How long a retry or a purge of one execution waits for its last messages to arrive."""
REST_POLL_S = 0.01
"""How often it checks whether they have arrived."""


class LocalDesk:
    """Answers for the executions of the partitions that are run here. Implements `durable.client.desk.Desk`.

    It has a method for each request of `durable.client.requests`, where they are documented.
    """

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._purge_lock = asyncio.Lock()
        self.places = submits.Places(engine)

    def ask(self, request: Request[A]) -> Awaitable[A]:
        return request.of(self)

    # --- new executions

    async def submit(self, *fields: Any) -> None:
        engine = self._engine
        request = Submit(*fields)
        workflow_id = request.workflow_id
        partition = self._check_ownership(workflow_id)
        try:
            if request.options is None or not request.options.needs_key:
                submits.accept(engine, request)
            else:
                while id_reuse.needs_pending_rows(engine, workflow_id, request.options):
                    await engine.batches.barrier(partition)
                    self._check_ownership(workflow_id)
                id_reuse.accept(engine, engine.post, request, request.options)
        except (WorkflowAlreadyExists, MailRefused):
            await self._confirm_reads(partition)
            raise
        await self._wait_until_recorded(partition, request.repeat_id)

    async def reserve(self, workflow_id: str) -> str:
        self._check_ownership(workflow_id)
        return self.places.reserve(workflow_id)

    async def _wait_until_recorded(self, partition: int, request_id: str | None) -> None:
        """Wait until all writes so far are durable. If none is left to prove that this node is the owner, ask the log."""
        has_open_batch = partition in self._engine.batches.open_partitions()
        await self._await_write(self._engine.batches.barrier(partition), request_id)
        if not has_open_batch:
            await self._engine.log.confirm(partition)

    async def _await_write(self, write_done: asyncio.Future[None], request_id: str | None) -> None:
        try:
            await write_done
        except ClusterError as error:
            advice = "" if request_id is None else f" Ask again with the same id, {request_id!r}: it is recognised."
            raise OutcomeUnknown(
                f"the request was written, and then this node lost the partition: it may take effect, or not. Nothing that was "
                f"acknowledged is lost.{advice} ({error})",
                request_id,
            ) from error

    async def rows_before(self, workflow_id: str, at: int) -> list[Row]:
        storage = self._engine.storage

        def read(status_row: StatusRow) -> list[Row]:
            return forks.rows_before(workflow_id, storage.raw_rows(workflow_id, status_row.incarnation, status_row.run), at)

        return await self._read_confirmed(workflow_id, read)

    async def fork(self, new_id: str, at: int, rows: list[Row], request_id: str, origin: Origin | None = None) -> None:
        engine = self._engine
        partition = self._check_ownership(new_id)
        request_key = keys.request(new_id, request_id.encode())
        is_id_taken = new_id in engine.live or engine.storage.exists(new_id) or purging.is_purged(engine, new_id)
        is_repeat = is_id_taken and engine.has_accepted(new_id, request_key)
        if not is_repeat:
            if is_id_taken or not rows:
                await self._confirm_reads(partition)
                if is_id_taken:
                    raise WorkflowAlreadyExists(f"the id {new_id!r} is taken; nothing was forked")
                raise not_found(new_id)
            assert isinstance(rows[0], Start)
            manual_retry.check_may_fork(rows[0])
            if origin is not None:
                all_rows = [*rows, *origin.later_rows]
                history = RunHistory(origin.workflow_id, all_rows, origin.status, origin.error, engine.config.value_bytes_max)
                async with self._confirming_refusals(partition):
                    history.check(at, f"forked at {at}")
            creation.fork(engine, new_id, at, rows, request_key)
        await self._wait_until_recorded(partition, new_id)

    # --- looking at one

    async def outcome(self, workflow_id: str, timeout_s: float | None) -> StatusRow | None:
        engine = self._engine
        partition = self._check_ownership(workflow_id)
        waiter: asyncio.Future[StatusRow] = engine.batches.promise(partition)  # `Engine.on_end_durable` completes it
        waiters = engine.waiters.setdefault(workflow_id, [])
        waiters.append(waiter)  # first, because the execution may end while its status is being read
        try:
            execution = engine.live.get(workflow_id)
            if execution is None or execution.status is Status.DIVERGED:  # any other execution notifies the waiter when it ends
                status_row = await self._read_end_row(partition, workflow_id)
                if status_row is not None:
                    return status_row
            if timeout_s is None and engine.calls.calling_execution() is None:
                return await waiter
            with engine.calls.lend_slot():
                async with asyncio.timeout(timeout_s):
                    return await waiter
        except TimeoutError:
            return None
        finally:
            engine.batches.forget(waiter)
            waiters.remove(waiter)
            if not waiters:
                del engine.waiters[workflow_id]

    async def _read_end_row(self, partition: int, workflow_id: str) -> StatusRow | None:
        """Return where an execution stands if it has finished or stopped. Raises `WorkflowNotFound`."""
        engine = self._engine
        await engine.batches.barrier(partition)
        status_row = engine.storage.status(workflow_id)
        await engine.batches.barrier(partition)
        if status_row is None:
            await self._confirm_reads(partition)
            raise not_found(workflow_id)
        execution_or_row = engine.live.get(workflow_id) or status_row
        has_diverged = status_row.status is Status.DIVERGED and execution_or_row.status is Status.DIVERGED
        if not (status_row.status.finished or has_diverged):
            return None
        if engine.storage.final(workflow_id, engine.clock.now_ms()) is None:
            await engine.log.confirm(partition)
        return status_row

    async def metadata(self, workflow_id: str) -> WorkflowMetadata:
        return await self._read_confirmed(workflow_id, partial(inspection.metadata, self._engine, workflow_id))

    async def journal(self, workflow_id: str) -> tuple[list[Row], list[Attempt]]:
        storage = self._engine.storage

        def read(status_row: StatusRow) -> tuple[list[Row], list[Attempt]]:
            run_address = workflow_id, status_row.incarnation, status_row.run
            return storage.rows(*run_address), storage.attempts(*run_address)

        return await self._read_confirmed(workflow_id, read)

    async def export(self, workflow_id: str) -> str:
        return await self._read_confirmed(workflow_id, lambda _: inspection.export(self._engine.storage, workflow_id))

    async def rows_after(self, workflow_id: str, timeout_s: float | None, position: Position | None) -> Recorded | None:
        def read(status_row: StatusRow) -> Recorded | None:
            return watchers.recorded_after(self._engine.storage, workflow_id, status_row, position)

        return await self._follow(workflow_id, timeout_s, read)

    async def stream_after(self, workflow_id: str, timeout_s: float | None, after: int) -> StreamPage | None:
        def read(status_row: StatusRow) -> StreamPage | None:
            return streams.read_page(self._engine.storage, workflow_id, status_row, after)

        return await self._follow(workflow_id, timeout_s, read)

    async def reply_to(self, workflow_id: str, timeout_s: float | None, key: str) -> bytes | None:
        def read(status_row: StatusRow) -> bytes | None:
            reply = self._engine.storage.reply(workflow_id, status_row.incarnation, key)
            return watchers.check_reply(workflow_id, status_row, reply)

        return await self._follow(workflow_id, timeout_s, read)

    async def backlog(self, workflow_id: str) -> Backlog:
        return await self._read_confirmed(workflow_id, partial(inspection.backlog, self._engine.storage, workflow_id))

    async def receipt(self, workflow_id: str, key: str) -> Receipt | None:
        storage = self._engine.storage

        def read(_: StatusRow) -> Receipt | None:
            row = storage.get(keys.request(workflow_id, key.encode()))
            marker = message_acceptance.restart_marker_of(workflow_id, row)
            return message_acceptance.read_receipt(row, marker is not None and storage.has(marker))

        return await self._read_confirmed(workflow_id, read)

    async def repairs(self, workflow_id: str, fork_numbers: list[int], only: Retry | None = None) -> Repairs:
        engine = self._engine
        request = only or Retry(workflow_id, False, "")

        def check(status_row: StatusRow) -> OwnCheck:
            if only is not None and engine.has_accepted(workflow_id, _retry_key(only)):
                return OwnCheck(Repairs(finishes_rollback=True))  # its parent repeats a request that it has handed on
            return manual_retry.check_repairs(engine, request, None if only else fork_numbers, status_row)

        own = await self._read_confirmed(workflow_id, check)
        decision = await retry_of_parents.decide(engine.desk or self, request, own)
        return replace(decision.repairs, restart=own.repairs.restart, forks=own.repairs.forks)

    async def _follow(self, workflow_id: str, timeout_s: float | None, read: Callable[[StatusRow], T | None]) -> T | None:
        """Read after each write of an execution, until ``read`` finds something or the time is up."""
        engine = self._engine
        self._check_ownership(workflow_id)
        deadline = None if timeout_s is None else engine.loop.time() + timeout_s
        while True:
            with engine.watchers.next_write(workflow_id) as next_write:  # first, so that no write is missed
                answer = await self._read_confirmed(workflow_id, read)
                if answer is not None or (deadline is not None and engine.loop.time() >= deadline):
                    return answer
                try:
                    with engine.calls.lend_slot():
                        async with asyncio.timeout_at(deadline):
                            await next_write
                except TimeoutError:
                    return None

    # --- telling one

    async def send(self, workflow_id: str, channel: str, value_json: bytes, key: str | None, at_ms: int = 0) -> None:
        engine = self._engine
        partition = self._check_ownership(workflow_id)
        mail = Mail(channel, value_json, "", at_ms or engine.now_ms(partition), key)
        if not message_acceptance.is_repeat(engine, workflow_id, mail):
            refusal = engine.post.accept(engine.find(workflow_id), workflow_id, channel, value_json, "", key, at_ms)
            if refusal is not None:
                await self._confirm_reads(partition)
                raise refusal
        await self._wait_until_recorded(partition, key)

    async def cancel(self, workflow_id: str, at_ms: int = 0) -> None:
        engine = self._engine
        partition = self._check_ownership(workflow_id)
        execution = await self._find_unfinished(workflow_id)
        if execution is None:
            await self._wait_until_recorded(partition, workflow_id)
            return
        cancel_recorded = engine.batches.promise(partition)
        message_acceptance.withdraw_submits(engine, execution)
        on_recorded = partial(engine.batches.keep_promise, cancel_recorded)
        engine.answer(execution, Answer(CANCEL, on_recorded=on_recorded, at_ms=execution.event_time_ms(at_ms)))
        await self._await_write(cancel_recorded, workflow_id)

    async def pause(self, workflow_id: str) -> None:
        engine = self._engine
        partition = self._check_ownership(workflow_id)
        execution = await self._find_unfinished(workflow_id)
        if execution is None:
            await self._confirm_reads(partition)
            raise WorkflowError(f"{workflow_id!r} has finished: there is nothing to pause")
        if not execution.is_paused and execution.status is Status.DIVERGED:
            await self._confirm_reads(partition)
            raise WorkflowError(f"{workflow_id!r} has stopped because its code does not match its journal")
        # A cancel that waits would end the pause, and so overtake earlier messages.
        is_cancel_waiting = execution.machine is None and (
            execution.has_pending_cancel or cancellation.is_waiting(engine, execution)
        )
        if not execution.is_paused and not is_cancel_waiting:
            execution.is_paused = True
            execution.move(Trigger.PAUSE)
            engine.calls.pause(execution)
            engine.limits.leave(execution)
            batch = engine.unload(execution)
            execution.write_status(batch, execution.now_ms())
            execution.set_active(batch, True)
            engine.scheduler.forget(execution)
            engine.scheduler.release(execution)
        await self._wait_until_recorded(partition, workflow_id)

    async def resume(self, workflow_id: str) -> None:
        engine = self._engine
        partition = self._check_ownership(workflow_id)
        execution = await self._find_unfinished(workflow_id)
        if execution is not None and execution.is_paused:
            execution.is_paused = False
            execution.move(Trigger.RESUME)
            execution.write_status(engine.batch(execution), execution.now_ms())
            engine.batches.after(partition, engine.scheduler.wake, execution)
        await self._wait_until_recorded(partition, workflow_id)

    async def terminate(self, workflow_id: str, reason: str) -> None:
        engine = self._engine
        partition = self._check_ownership(workflow_id)
        execution = await self._find_unfinished(workflow_id)
        while execution is not None and execution.parking_batch is not None:
            await engine.batches.barrier(partition)  # its rows tell what it has under way
            self._check_ownership(workflow_id)
            execution = await self._find_unfinished(workflow_id)
        if execution is not None:
            execution.unfold()
            message_acceptance.withdraw_submits(engine, execution)
            engine.end_without_code(execution, failures.record(WorkflowCancelled(reason or "terminated")))
        await self._wait_until_recorded(partition, workflow_id)

    async def retry(self, *fields: Any) -> None:
        engine = self._engine
        request = Retry(*fields)
        partition = self._check_ownership(request.workflow_id)
        async with self._confirming_refusals(partition):
            retry = await self._plan_retry(request)
            if retry is not None and retry.check.has_questions:
                desk = engine.desk or self
                decision = await retry_of_parents.decide(desk, request, retry.check)
                if decision.repairs.retry:
                    raise WorkflowError(decision.repairs.retry)
                await in_batches(desk.ask, list(decision.handed_on))
                retry = None if decision.handed_on else await self._plan_retry(request)  # it may have changed meanwhile
            if retry is not None:
                retry.write(_retry_key(request))
        await self._wait_until_recorded(partition, request.request_id)

    async def _plan_retry(self, request: Retry) -> ManualRetry | None:
        """Return None for a repeated request."""
        is_repeated = partial(self._engine.has_accepted, request.workflow_id, _retry_key(request))
        status_row = await self._wait_until_at_rest(request.workflow_id, is_repeated, to_retry=True)
        return None if status_row is None else ManualRetry(self._engine, request, status_row)

    async def purge_one(self, workflow_id: str, request_id: str) -> None:
        engine = self._engine
        partition = self._check_ownership(workflow_id)
        request_key = keys.purge(partition, request_id, workflow_id)
        async with self._confirming_refusals(partition):
            status_row = await self._wait_until_at_rest(workflow_id, is_repeated=lambda: engine.storage.has(request_key))
            if status_row is not None:
                if not status_row.status.finished:
                    raise WorkflowError(
                        f"{workflow_id!r} is {status_row.status.value}: cancel or terminate it before you delete it"
                    )
                ownerships = {partition: engine.ownerships[partition]}
                await self._run_per_partition(
                    ownerships, lambda _: purging.delete_execution(engine, workflow_id, status_row, request_id)
                )
                _raise_if_any(self._ended_ownerships(ownerships))
        await self._wait_until_recorded(partition, workflow_id)

    async def _wait_until_at_rest(
        self, workflow_id: str, is_repeated: Callable[[], bool], *, to_retry: bool = False
    ) -> StatusRow | None:
        """Return where an execution stands, once it `Engine.is_at_rest` or is unfinished. None for a repeated request."""
        engine = self._engine
        for _ in range(round(REST_S / REST_POLL_S)):
            await engine.batches.barrier(keys.partition_of(workflow_id))
            self._check_ownership(workflow_id)
            if is_repeated():
                return None
            if (status_row := engine.storage.status(workflow_id)) is None:
                raise not_found(workflow_id)
            execution_or_row = engine.live.get(workflow_id) or status_row
            status = execution_or_row.status
            if not status.finished or engine.is_at_rest(workflow_id, to_retry=to_retry):
                return replace(status_row, status=status)
            await asyncio.sleep(REST_POLL_S)
        if workflow_id in engine.winding_down:
            raise WorkflowError(
                f"{workflow_id!r} still has a function running, for which a limit, schedule or saga waits. Nothing was changed."
            )
        raise WorkflowError(
            f"{workflow_id!r} has a result or a message that has not arrived yet; its receiver may be paused. Nothing was changed."
        )

    @asynccontextmanager
    async def _confirming_refusals(self, partition: int) -> AsyncIterator[None]:
        """Hold back a refusal until the rows behind it are durable, and this node is confirmed as the owner."""
        try:
            yield
        except WorkflowError:
            await self._confirm_reads(partition)
            raise

    async def declare(self, workflow_id: str, plan_json: bytes | None, overrides: bool) -> None:
        from durable.engine.messages import schedule_sync

        engine = self._engine
        partition = self._check_ownership(workflow_id)
        if not overrides and engine.config.declare_schedules and workflow_id in REGISTRY.schedules:
            schedule_sync.warn_if_overruled(workflow_id, plan_json)
        else:
            plan = schedule_sync.decode_sent_plan(workflow_id, plan_json, engine.config.value_bytes_max)
            if plan is None and schedule_sync.is_schedule(engine, workflow_id):
                with suppress(WorkflowNotFound):  # it had ended, and a rival has deleted it to make it again
                    await self.cancel(workflow_id)
            async with self._confirming_refusals(partition):
                while plan is not None and not schedule_sync.apply_declaration(engine, engine.post, workflow_id, plan):
                    await engine.batches.barrier(partition)
                    await asyncio.sleep(schedule_sync.POLL_S)
                    self._check_ownership(workflow_id)
        await self._wait_until_recorded(partition, workflow_id)

    async def post(self, envelope: Envelope) -> Failure | None:
        return await self._engine.post.receive(envelope)

    # --- calls that run on another worker

    async def offer_calls(self, workflow_id: str, dispatcher: str, calls: list[WaitingCall]) -> list[str]:
        self._check_ownership(workflow_id)
        return self._engine.calls.dispatcher.board(workflow_id, self).offer(dispatcher, calls)

    async def take_calls(self, workflow_id: str, timeout_s: float | None, *fields: Any) -> list[WaitingCall] | None:
        self._check_ownership(workflow_id)
        return await self._engine.calls.dispatcher.board(workflow_id, self).take(timeout_s or 0.0, *fields)

    async def claim_call(self, *fields: Any) -> CallOrder | None:
        claim = ClaimCall(*fields)
        partition = self._check_ownership(claim.workflow_id)
        order = self._engine.calls.dispatcher.claim(claim)
        await self._wait_until_recorded(partition, claim.token)
        return order

    async def report_call(self, *fields: Any) -> bool | None:
        report = ReportCall(*fields)
        partition = self._check_ownership(report.workflow_id)
        is_wanted = self._engine.calls.dispatcher.report(report)
        await self._engine.batches.barrier(partition)  # which holds back a body that emits faster than the store writes
        return is_wanted

    # --- many

    async def listing(self, *fields: Any) -> list[WorkflowMetadata]:
        engine = self._engine
        request = Listing(*fields)
        partitions = request.partitions
        if inspection.needs_search_rows(request):
            ownerships = await self._wait_until_searchable(partitions)
        else:
            ownerships = await self._wait_until_durable(partitions)
        matches: list[WorkflowMetadata] = []
        await self._run_per_partition(ownerships, lambda partition: inspection.listing(engine, partition, request, matches))
        await engine.batches.barriers(ownerships)
        lost_partitions = await self._find_lost_partitions(ownerships)
        if partitions is not None:
            _raise_if_any(lost_partitions)
        if not lost_partitions:
            return matches
        return [metadata for metadata in matches if keys.partition_of(metadata.workflow_id) not in lost_partitions]

    async def search(self, *fields: Any) -> Found:
        engine = self._engine
        request = Search(*fields)
        search_result = Found()
        if time_index.needs_search_rows(request):
            ownerships = await self._wait_until_searchable(request.partitions)
        else:
            ownerships = await self._wait_until_indexed(request.partitions)
        since_ms = request.earliest_ms(engine.clock.now_ms())

        def read_metadata(workflow_id: str) -> WorkflowMetadata | None:
            status_row = engine.storage.status(workflow_id)
            return None if status_row is None else inspection.metadata(engine, workflow_id, status_row)

        def is_recent_enough(mark: Mark) -> bool:
            at_ms, _ = mark
            return at_ms >= since_ms

        sources: list[Iterable[Mark]] = [time_index.candidates_in_memory(engine, ownerships, request)]
        await self._run_per_partition(ownerships, partial(time_index.add_candidate_sources, engine, request, sources))
        sources.append(time_index.candidates_in_memory(engine, ownerships, request))  # some may have left their rows meanwhile
        candidates = takewhile(is_recent_enough, time_index.merge_newest_first(sources))
        sifting_steps = time_index.add_matches(request, candidates, read_metadata, search_result)
        await Slices().run(chain(sifting_steps, time_index.fill_in_activity(engine.storage, search_result)))
        await self._confirm_all_reads(ownerships)
        return search_result

    async def count(self, partitions: Sequence[int] | None) -> Totals:
        engine = self._engine
        ownerships = await self._wait_until_indexed(partitions)
        await self._run_per_partition(ownerships, partial(time_index.count, engine))
        total_count, failed_count, parked_count = (
            sum(ownership.row_counts.get(table, 0) for ownership in ownerships.values()) for table in keys.BY_TIME
        )
        in_memory_count = 0  # the open executions that no table counts
        for execution in engine.live.values():
            if execution.index_key is None and execution.status in OPEN and execution.partition in ownerships:
                in_memory_count += 1
        await self._confirm_all_reads(ownerships)
        return Totals(total_count, parked_count + in_memory_count, failed_count)

    async def count_retrying(self, partitions: Sequence[int] | None) -> int:
        ownerships = await self._wait_until_indexed(partitions)
        await self._run_per_partition(ownerships, partial(time_index.find_retrying, self._engine))
        await self._confirm_all_reads(ownerships)
        return sum(len(ownership.retrying_marks) for ownership in ownerships.values())

    async def versions(self, partitions: Sequence[int] | None) -> list[VersionInUse]:
        ownerships = await self._wait_until_indexed(partitions)
        versions_in_use = list[VersionInUse]()
        await self._run_per_partition(ownerships, partial(inspection.code_in_use, self._engine, versions_in_use))
        await self._confirm_all_reads(ownerships)
        return summed(versions_in_use)

    async def limits(self, partitions: Sequence[int] | None, waiters: list[str] | None) -> LimitReport:
        return inspection.limits(self._engine, await self._wait_until_durable(partitions), waiters)

    async def workers(self, partitions: Sequence[int] | None) -> WorkerReport:
        return inspection.workers(self._engine, await self._wait_until_durable(partitions))

    async def past_runs(self, *fields: Any) -> PastRuns:
        request = RunsOfSchedule(*fields)
        found = PastRuns()
        ownerships = await self._wait_until_durable(request.partitions)
        await self._run_per_partition(ownerships, partial(inspection.past_runs, self._engine.storage, request, found))
        return found

    async def _wait_until_indexed(self, partitions: Sequence[int] | None) -> dict[int, Ownership]:
        """Like `_wait_until_durable`, and with complete tables by time."""
        engine = self._engine
        ownerships = await self._wait_until_durable(partitions)
        if ownerships.keys() - engine.batches.indexed_partitions:
            await self._run_per_partition(ownerships, partial(time_index.rebuild, engine))
            await engine.batches.barriers(ownerships)
        return ownerships

    async def _wait_until_searchable(self, partitions: Sequence[int] | None) -> dict[int, Ownership]:
        """Like `_wait_until_indexed`, and with the rows by workflow, status and label."""
        ownerships = await self._wait_until_indexed(partitions)
        if not all(ownership.is_searchable for ownership in ownerships.values()):
            await self._run_per_partition(ownerships, partial(search_index.rebuild, self._engine))
            await self._engine.batches.barriers(ownerships)
        return ownerships

    async def _confirm_all_reads(self, ownerships: dict[int, Ownership]) -> None:
        """Like `_confirm_reads`, for many partitions."""
        await self._engine.batches.barriers(ownerships)
        lost_partitions = await self._find_lost_partitions(ownerships)
        _raise_if_any(lost_partitions)

    async def purge(self, *fields: Any) -> list[str]:
        engine = self._engine
        request = Purge(*fields)
        purged_ids = list[str]()
        partitions = request.partitions
        async with self._purge_lock:  # two purges at once would both report that they deleted an execution
            ownerships = await self._wait_until_durable(partitions)
            unproven_ownerships = await self._run_per_partition(
                ownerships, lambda partition: purging.purge(engine, partition, request, purged_ids, engine.retention)
            )
            await engine.batches.barriers(ownerships)
        lost_partitions = self._ended_ownerships(ownerships) | await self._find_lost_partitions(unproven_ownerships)
        if partitions is not None:
            _raise_if_any(lost_partitions)
        return [workflow_id for workflow_id in purged_ids if keys.partition_of(workflow_id) not in lost_partitions]

    # --- ownership and durability

    def _check_ownership(self, workflow_id: str) -> int:
        """Return an execution's partition, and let its batch be cut here. Raises if the node is closed, or is not the owner."""
        self._engine.check_open()
        partition = self._engine.owned.check(workflow_id)
        self._engine.log.check(partition)
        self._engine.batches.cut(partition)
        return partition

    async def _wait_until_durable(self, partitions: Sequence[int] | None) -> dict[int, Ownership]:
        """Return these partitions, or all that are here, once their writes are durable. Raises `NotOwner`."""
        engine = self._engine
        engine.check_open()
        sorted_partitions = sorted(engine.ownerships if partitions is None else partitions)
        await engine.batches.barriers(sorted_partitions)
        if partitions is not None:
            engine.owned.check_all(sorted_partitions)
        return {partition: engine.ownerships[partition] for partition in sorted_partitions if partition in engine.ownerships}

    async def _run_per_partition(
        self, ownerships: dict[int, Ownership], steps: Callable[[int], Iterator[None]]
    ) -> dict[int, Ownership]:
        """Take the steps of each partition, in slices of time. Return the partitions that have no open batch at the end. For the
        others, that batch proves that this node owns them, once it is durable."""
        engine = self._engine
        time_slices = Slices()
        unproven_ownerships = {}
        rows_at_last_barrier = engine.batches.rows_written
        for partition, ownership in ownerships.items():
            if engine.ownerships.get(partition) is not ownership:
                continue
            for _ in steps(partition):
                if time_slices.is_used_up:
                    await time_slices.turn()
                    if engine.batches.rows_written - rows_at_last_barrier > ROWS_UNDER_WAY_MAX:
                        await engine.batches.barriers([partition])
                        rows_at_last_barrier = engine.batches.rows_written
                    engine.check_open()
                    if engine.ownerships.get(partition) is not ownership:
                        break  # another node runs it, or did so in the meantime: the caller is told
            if partition not in engine.batches.open_partitions():
                unproven_ownerships[partition] = ownership
        return unproven_ownerships

    async def _confirm_reads(self, partition: int) -> None:
        """Wait until everything read so far is durable, and confirm that this node is still the owner."""
        await self._engine.batches.barrier(partition)
        await self._engine.log.confirm(partition)

    def _ended_ownerships(self, ownerships: dict[int, Ownership]) -> dict[int, NotOwner]:
        """Return the ownerships that have ended. A partition that has come back counts too: another node had it in between."""
        current_ownerships = self._engine.ownerships
        return {
            partition: NotOwner(partition)
            for partition, ownership in ownerships.items()
            if current_ownerships.get(partition) is not ownership
        }

    async def _find_lost_partitions(self, ownerships: dict[int, Ownership]) -> dict[int, NotOwner]:
        """Return the partitions that another node owns by now, asking about all at once. Raises any other error of the log."""
        durable_log = self._engine.log
        lost_partitions = self._ended_ownerships(ownerships)
        confirmations = {partition: durable_log.confirm(partition) for partition in ownerships if partition not in lost_partitions}
        pending_confirmations = [future for future in confirmations.values() if not future.done()]
        if pending_confirmations:
            await asyncio.wait(pending_confirmations)
        errors = {partition: future.exception() for partition, future in confirmations.items()}
        for partition, error in errors.items():
            if isinstance(error, NotOwner):
                lost_partitions[partition] = error
            elif error is not None:
                raise error
        return lost_partitions

    async def _read_confirmed(self, workflow_id: str, read: Callable[[StatusRow], T]) -> T:
        """Call ``read`` with the status row. Everything that it reads belongs to one moment."""
        partition = self._check_ownership(workflow_id)
        await self._engine.batches.barrier(partition)
        try:
            status_row = self._engine.storage.status(workflow_id)
            if status_row is None:
                raise not_found(workflow_id)
            return read(status_row)
        finally:
            await self._confirm_reads(partition)

    async def _find_unfinished(self, workflow_id: str) -> Execution | None:
        """Return the execution, or None if it has finished. Raises `WorkflowNotFound`."""
        execution = self._engine.find(workflow_id)
        if execution is None:
            await self._read_confirmed(workflow_id, lambda status_row: status_row)  # raises if the id does not exist
        return execution


def _raise_if_any(lost_partitions: dict[int, NotOwner]) -> None:
    """Raise the error of the first partition that was lost, if there is one."""
    if lost_partitions:
        raise next(iter(lost_partitions.values()))


def not_found(workflow_id: str) -> WorkflowNotFound:
    return WorkflowNotFound(f"there is no execution with the id {workflow_id!r}")


def _retry_key(request: Retry) -> bytes:
    return keys.request(request.workflow_id, b"\0retry\0" + request.request_id.encode())
