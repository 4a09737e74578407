"""Brings an execution that has failed or was cancelled back to life, under its own id.

A retry is one atomic write: the rewritten journal (`durable.journal.reopening`), the status, and the id of the request. From there,
the execution is recovered as after a crash. Its replay then sends a RETRY envelope to each child whose answer it lacks.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache, cached_property, partial
from itertools import accumulate

from msgspec.structs import replace

from durable.client.requests import Repairs, Retry
from durable.engine.core.execution import child_base
from durable.engine.core.state import NodeState
from durable.engine.core.transitions import Trigger
from durable.engine.core.write_barrier import size_of
from durable.engine.executions import deadlines
from durable.engine.executions.retry_of_parents import OwnCheck
from durable.errors import JournalCorrupted, ValueTooLarge, WorkflowCancelled, WorkflowError
from durable.journal import idempotency_keys, keys
from durable.journal.codec import pack
from durable.journal.entries import CANCEL, Attempt, Command, Completion, EntryType, Row, Start, Status, StatusRow
from durable.journal.reopening import Reopened, child_ids_of, has_failed_rollback
from durable.ports import Write
from durable.storage.queries import attempt_write, journal_prefix
from durable.workflows import questions
from durable.workflows.registry import REGISTRY, ROLLBACK_WORKFLOW, SCHEDULE_WORKFLOW
from durable.workflows.retry_planner import RetryPlanner
from durable.workflows.rollbacks import RunHistory

CHECKED_BYTES_MAX = 200_000
"""`check_repairs` reads no larger journal. That is about 1,000 small steps."""


class ManualRetry:
    """The plan for one request. It holds only until the event loop's next turn. If the execution has finished,
    `NodeState.is_at_rest` must hold before `write`."""

    def __init__(self, engine: NodeState, request: Retry, status_row: StatusRow) -> None:
        self._engine = engine
        self._request = request
        self._workflow_id = request.workflow_id
        self._status_row = status_row
        self._now_ms = engine.now_ms(keys.partition_of(request.workflow_id))
        self._start = engine.storage.start(request.workflow_id, status_row)
        self._was_cancelled = status_row.status is Status.CANCELLED or deadlines.has_timed_out(
            self._start, status_row.error, status_row.updated_at
        )
        self._plan: Reopened | None = None
        """None for a retry from the start, and if nothing can continue the run."""
        self._names_needed: list[str] = []
        """What ``despite`` has to name for that plan."""
        self._writes: list[Write] = []
        """The rewritten journal. Empty if the retry is refused."""
        self._refusal: WorkflowError | None = None
        try:
            self._start, self._writes = self._plan_writes()
        except WorkflowError as refusal:
            self._refusal = refusal

    def write(self, request_key: bytes) -> None:
        """Carry out the retry. Raises `WorkflowError`, and then writes nothing."""
        if self._refusal is not None:
            raise self._refusal
        engine = self._engine
        execution = engine.load_into_memory(self._workflow_id, replace(self._status_row, run=self._start.run, error=None))
        execution.start = self._start
        execution.move(Trigger.RETRY)
        batch = engine.unload(execution)  # it is replayed from its rows, so they must be durable first
        batch.cut()
        batch.writes += self._writes
        engine.accept(execution, request_key)
        execution.write_status(batch, self._now_ms)
        execution.set_active(batch, True)
        deadlines.arm(execution, batch)
        batch.effects.append((engine.scheduler.wake, execution))

    @cached_property
    def check(self) -> OwnCheck:
        """Whether the retry is refused, and which other executions have a say."""
        plan = self._plan
        refusal = str(self._refusal or "")
        if self._start.workflow == ROLLBACK_WORKFLOW and self._start.parent and not self._request.from_start:
            return OwnCheck(Repairs(refusal), [self._start.parent.workflow_id])
        if self._request.from_start or not self._status_row.status.finished:
            return OwnCheck(Repairs(refusal))
        if plan is not None and plan.compensations is not None:
            return OwnCheck(Repairs(refusal, finishes_rollback=True))
        child_ids = child_ids_of(self._rows)
        errors = {row.sequence_number: row.error for row in self._rows if type(row) is Completion and row.error is not None}
        needed_numbers = [] if plan is None or plan.failed_calls else [number for number in plan.children if plan.children[number]]
        # Siblings that were cancelled because of a failed child would only be cancelled again.
        failed_numbers = [n for n in needed_numbers if n in errors and errors[n].qualname != WorkflowCancelled.__qualname__]
        return OwnCheck(
            Repairs(refusal, later_steps=self._names_needed if refusal else []),
            rollback_ids=[child_ids[number] for number in child_ids if has_failed_rollback([errors.get(number)])],
            needed_ids=[child_ids[number] for number in failed_numbers or needed_numbers],
            stays_ended=self._was_cancelled or bool(refusal),
            parent_id=self._workflow_id,
        )

    @cached_property
    def _rows(self) -> list[Row]:
        return self._engine.storage.rows(self._workflow_id, self._status_row.incarnation, self._status_row.run)

    def _plan_writes(self) -> tuple[Start, list[Write]]:
        """Return the first row of the retried run, and all writes of its journal. Raises `WorkflowError` to refuse the retry."""
        engine = self._engine
        workflow_id = self._workflow_id
        self._check_kind()
        start, writes = self._restart() if self._request.from_start else self._continue()
        start_key = journal_prefix(workflow_id, self._status_row.incarnation, start.run) + keys.number(0)
        writes.append((start_key, pack(start)))
        size_bytes = size_of(writes)
        if size_bytes > engine.log.batch_bytes_max:
            raise ValueTooLarge(
                f"retrying {workflow_id!r} rewrites {size_bytes:,} bytes at once, and the limit is {engine.log.batch_bytes_max:,}. "
                "Nothing was changed. Retry it from the start, which takes force=True if a saga's step still stands."
            )
        return start, writes

    def _check_kind(self) -> None:
        workflow_id = self._workflow_id
        status = self._status_row.status
        if status is Status.DIVERGED:
            raise WorkflowError(f"{workflow_id!r} has diverged and needs no retry: it continues once its code matches its journal")
        is_record = self._start.workflow == ROLLBACK_WORKFLOW
        if not status.finished or (status is Status.COMPLETED and (self._request.from_start or is_record)):
            raise WorkflowError(f"{workflow_id!r} is {status.value}: only a failed or cancelled execution can be retried")
        if is_record:
            raise WorkflowError(
                f"{workflow_id!r} only stands for the failed rollback of its parent. A plain retry finishes that, if the parent is "
                "at rest, and the code here fits its journal. If it has continued as new, or was purged, undo the step by hand, "
                "and forget this record."
            )
        is_ended_schedule = workflow_id in REGISTRY.schedules and REGISTRY.schedules[workflow_id] is None
        if self._engine.config.declare_schedules and is_ended_schedule:
            raise WorkflowError(f"the schedule {workflow_id!r} has been ended. To start it again, declare it with its workflow.")

    def _check_not_deleted(self, start: Start, other_way: str) -> None:
        REGISTRY.check_not_deleted(start, f"{self._workflow_id!r} cannot be retried, and nothing was changed", other_way)

    def _restart(self) -> tuple[Start, list[Write]]:
        if not self._request.force:
            with suppress(JournalCorrupted):  # a retry from the start must not depend on the old journal
                history = _history_of(self._engine, self._workflow_id, self._status_row)
                history.check(0, "retried from the start", "force=True, or --force")
        start, writes = _plan_new_run(self._engine, self._workflow_id, self._status_row, self._now_ms)
        self._check_not_deleted(start, "Its input does not fit the newest version.")
        return start, writes

    def _continue(self) -> tuple[Start, list[Write]]:
        request = self._request
        status_row = self._status_row
        if has_failed_rollback([status_row.error]):
            self._check_not_deleted(self._start, "Its rollback has failed, and only that version can finish it.")
        elif status_row.status is not Status.COMPLETED:
            other_way = "To run all of it again on the newest version, retry it with from_start=True, or --from-start."
            self._check_not_deleted(self._start, other_way)
        bytes_max = self._engine.config.value_bytes_max
        planner = RetryPlanner(
            self._workflow_id, self._rows, status_row, request.despite, bytes_max, was_cancelled=self._was_cancelled
        )
        plan = self._plan = planner.plan()
        self._names_needed = planner.names_needed(plan)
        if refusal := planner.refusal_of(plan, force=request.force):
            raise WorkflowError(refusal)
        new_rows = plan.rewrite(self._rows)
        prefix = journal_prefix(self._workflow_id, status_row.incarnation, status_row.run)
        writes: list[Write] = [
            (prefix + keys.number(index), pack(new_rows[index]) if index < len(new_rows) else None)
            for index in range(plan.cut_row_number, len(self._rows))
        ]
        start = replace(_start_after_retry(new_rows, plan, self._now_ms), despite=request.despite)
        return start, writes + self._attempt_writes(plan, new_rows)

    def _attempt_writes(self, plan: Reopened, new_rows: Sequence[Row]) -> list[Write]:
        """Turn each final failure into a failed attempt, and give every open call its whole retry policy again."""
        workflow_id = self._workflow_id
        run = self._status_row.run
        run_address = workflow_id, self._status_row.incarnation, run
        commands = (row for row in new_rows if type(row) is Command)
        open_calls = {number for number, command in enumerate(commands) if command.entry_type is EntryType.CALL}
        open_calls -= {row.sequence_number for row in new_rows if type(row) is Completion}
        last_attempts = {attempt.sequence_number: attempt for attempt in self._engine.storage.attempts(*run_address)}
        open_attempts = {number: attempt for number, attempt in last_attempts.items() if number in open_calls}
        waiting_attempts = {number: replace(each, withdrawn=False) for number, each in open_attempts.items() if each.withdrawn}
        for command, completion in plan.failed_calls:
            assert completion.error is not None
            number = completion.sequence_number
            last_attempt = last_attempts.get(number)
            attempt_number = 1 if last_attempt is None else last_attempt.attempt + 1
            began_ms = command.timestamp if last_attempt is None else last_attempt.next_at_ms
            waiting_attempts[number] = Attempt(
                number, attempt_number, began_ms, self._now_ms, completion.error, completion.timestamp
            )
        writes: list[Write] = [
            attempt_write(*run_address, replace(attempt, counted_from=(attempt.attempt, 0)))
            for attempt in (open_attempts | waiting_attempts).values()
        ]
        for number, attempt in waiting_attempts.items():
            # The timer shows that the next attempt has not begun. Without it, a call with once=True would get OutcomeUnknown.
            writes.append((keys.timer(keys.partition_of(workflow_id), attempt.next_at_ms, workflow_id, run, number), b""))
        return writes


def check_may_fork(start: Start) -> None:
    """Raise `WorkflowError` if no fork of this run may start, not even a forced one."""
    if start.workflow == SCHEDULE_WORKFLOW:
        raise WorkflowError("a fork of a schedule would start every run a second time. Nothing was forked; make another schedule.")
    if start.workflow == ROLLBACK_WORKFLOW:
        raise WorkflowError("the record of a failed rollback has no code. Nothing was forked.")
    other_way = "To run all of it on the newest version, submit it again, or retry a failure with from_start=True."
    REGISTRY.check_not_deleted(start, "nothing was forked", other_way)


def check_repairs(engine: NodeState, request: Retry, fork_numbers: Sequence[int] | None, status_row: StatusRow) -> OwnCheck:
    """Plan the retry, and write nothing. Unless ``fork_numbers`` is None, plan a retry from the start and those forks too.

    A long journal is not checked, because its replays would hold up all other work.
    """
    workflow_id = request.workflow_id
    journal_rows = engine.storage.scan(journal_prefix(workflow_id, status_row.incarnation, status_row.run))
    if any(size > CHECKED_BYTES_MAX for size in accumulate(len(key) + len(value) for key, value in journal_rows)):
        return OwnCheck(Repairs())
    own = ManualRetry(engine, request, status_row).check
    if fork_numbers is None:
        return own
    history = cache(partial(_history_of, engine, workflow_id, status_row))
    start = engine.storage.start(workflow_id, status_row)

    def check_fork(at: int) -> None:
        check_may_fork(start)
        history().check(at, f"forked at {at}")

    restart = ManualRetry(engine, replace(request, from_start=True), status_row).check.repairs.retry
    forks = {at: _refusal_of(partial(check_fork, at)) for at in fork_numbers}
    return own._replace(repairs=replace(own.repairs, restart=restart, forks=forks))


def _refusal_of(check: Callable[[], None]) -> str:
    try:
        check()
    except WorkflowError as refusal:
        return str(refusal)
    return ""


def _history_of(engine: NodeState, workflow_id: str, status_row: StatusRow) -> RunHistory:
    rows = engine.storage.rows(workflow_id, status_row.incarnation, status_row.run)
    return RunHistory(workflow_id, rows, status_row.status, status_row.error, engine.config.value_bytes_max)


def _start_after_retry(remaining_rows: Sequence[Row], plan: Reopened, now_ms: int) -> Start:
    """A run gets its whole timeout again, unless the timeout's cancel stays in its journal: it must then end as timed out."""
    start = remaining_rows[0]
    assert isinstance(start, Start)
    cancels = (row for row in remaining_rows if type(row) is Completion and row.sequence_number == CANCEL)
    if not any(cancel.timestamp >= deadlines.deadline_ms(start) for cancel in cancels):
        start = deadlines.with_new_deadline(start, now_ms)
    compensations = tuple(sorted({*start.reopened_compensations, *(plan.compensations or ())}))
    return replace(start, retries=start.retries + 1, reopened=plan.children, reopened_compensations=compensations)


def _plan_new_run(engine: NodeState, workflow_id: str, status_row: StatusRow, now_ms: int) -> tuple[Start, list[Write]]:
    """A new run has new idempotency keys and new ids for its children. The old run's rows stay until the execution is purged.

    The messages that the old run received may be sent again, and the questions that it left open are refused.
    """
    run = status_row.run + 1
    old_start = engine.storage.start(workflow_id, status_row)
    module, version, input_json = REGISTRY.for_new_run(
        old_start.workflow, old_start.module, old_start.version, old_start.input_json
    )
    start = replace(
        old_start,
        module=module,
        version=version,
        input_json=input_json,
        run=run,
        timestamp=now_ms,
        python=engine.python,
        seed=f"{workflow_id}/{status_row.incarnation.hex()}/{run}",
        child_base=child_base(workflow_id, status_row.incarnation, run),
        forked_at=0,
        origin_child_bases=(),
        restarted=(),
        retries=0,
        reopened={},
        reopened_compensations=(),
        despite=(),
        has_strict_sagas=True,
        encoding=idempotency_keys.encoding_for(workflow_id, old_start.encoding),
    )
    writes: list[Write] = [(keys.restart_marker(workflow_id, keys.number(status_row.run)), b"")]
    with suppress(JournalCorrupted):  # a retry from the start must not depend on the old journal
        for question_key in questions.unanswered_keys(engine.storage.rows(workflow_id, status_row.incarnation, status_row.run)):
            writes.append((keys.reply(workflow_id, status_row.incarnation, question_key), questions.lost_reply(question_key)))
    return deadlines.with_new_deadline(start, now_ms), writes
