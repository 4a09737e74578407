"""Brings an execution that has failed or was cancelled back to life, under its own id.

A retry is one atomic write: the rewritten journal (`durable.journal.reopening`), the status, and the id of the request. From there,
the execution is recovered as after a crash. Its replay then sends a RETRY envelope to each child whose answer it lacks.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache, partial
from itertools import accumulate

from msgspec.structs import replace

from durable.client.requests import Repairs, Retry
from durable.engine.core.execution import child_base
from durable.engine.core.state import NodeState
from durable.engine.core.transitions import Trigger
from durable.engine.core.write_barrier import size_of
from durable.engine.executions import deadlines
from durable.errors import JournalCorrupted, ValueTooLarge, WorkflowCancelled, WorkflowError
from durable.journal import idempotency_keys, keys
from durable.journal.codec import SUMMARIES, pack
from durable.journal.entries import CANCEL, Attempt, Completion, Row, Start, Status, StatusRow
from durable.journal.journal import entries
from durable.journal.reopening import (
    ReactedToFailure,
    Reopened,
    has_failed_rollback,
    reopen,
    reopen_compensations,
)
from durable.ports import Write
from durable.storage.queries import attempt_write, journal_prefix
from durable.workflows import questions
from durable.workflows.registry import REGISTRY, SCHEDULE_WORKFLOW
from durable.workflows.rollbacks import RunHistory, try_replay

LazyHistory = Callable[[], RunHistory]
"""A history takes a replay, which most retries do not need."""
CHECKED_BYTES_MAX = 200_000
"""`check_repairs` reads no larger journal. That is about 1,000 small steps."""


def retry(engine: NodeState, status_row: StatusRow, request_key: bytes, request: Retry) -> None:
    """Retry an execution. If it has finished, `NodeState.is_at_rest` must hold. Raises `WorkflowError`, and then writes nothing."""
    workflow_id = request.workflow_id
    now_ms = engine.now_ms(keys.partition_of(workflow_id))
    history = _lazy_history(engine, workflow_id, status_row)
    start, writes = _plan(engine, request, status_row, history, now_ms)
    execution = engine.load_into_memory(workflow_id, replace(status_row, run=start.run, error=None))
    execution.start = start
    execution.move(Trigger.RETRY)
    batch = engine.unload(execution)  # it is replayed from its rows, so they must be durable first
    batch.cut()
    batch.writes += writes
    engine.accept(execution, request_key)
    execution.write_status(batch, now_ms)
    execution.set_active(batch, True)
    deadlines.arm(execution, batch)
    batch.effects.append((engine.scheduler.wake, execution))


def check_may_fork(start: Start) -> None:
    """Raise `WorkflowError` if no fork of this run may start, not even a forced one."""
    if start.workflow == SCHEDULE_WORKFLOW:
        raise WorkflowError("a fork of a schedule would start every run a second time. Nothing was forked; make another schedule.")
    other_way = "To run all of it on the newest version, submit it again, or retry a failure with from_start=True."
    REGISTRY.check_not_deleted(start, "nothing was forked", other_way)


def check_repairs(engine: NodeState, request: Retry, fork_numbers: Sequence[int], status_row: StatusRow) -> Repairs:
    """Plan each repair, and write nothing. A long journal is not checked, because its replays would hold up all other work."""
    workflow_id = request.workflow_id
    journal_rows = engine.storage.scan(journal_prefix(workflow_id, status_row.incarnation, status_row.run))
    if any(size > CHECKED_BYTES_MAX for size in accumulate(len(key) + len(value) for key, value in journal_rows)):
        return Repairs()
    now_ms = engine.now_ms(keys.partition_of(workflow_id))
    history = _lazy_history(engine, workflow_id, status_row)
    start = engine.storage.start(workflow_id, status_row)

    def check_retry(from_start: bool) -> None:
        _plan(engine, replace(request, from_start=from_start), status_row, history, now_ms)

    def check_fork(at: int) -> None:
        check_may_fork(start)
        history().check(at, f"forked at {at}")

    return Repairs(
        retry=_refusal_of(partial(check_retry, False)),
        restart=_refusal_of(partial(check_retry, True)),
        forks={at: _refusal_of(partial(check_fork, at)) for at in fork_numbers},
        child_ids=children_at_stake(engine, request, status_row),
    )


def children_at_stake(engine: NodeState, request: Retry, status_row: StatusRow) -> list[str]:
    """Return the children that a retry would retry, if it would mend nothing else. Those that failed count before cancelled ones."""
    if request.from_start or request.force or status_row.status not in (Status.FAILED, Status.CANCELLED):
        return []
    try:
        rows = engine.storage.rows(request.workflow_id, status_row.incarnation, status_row.run)
        plan = _plan_retry(engine, request, status_row, rows, _lazy_history(engine, request.workflow_id, status_row))
    except (WorkflowError, JournalCorrupted):
        return []  # the retry itself says why
    children = [entry for entry in entries(rows) if entry.error is not None and plan.children.get(entry.sequence_number)]
    failed_children = [entry for entry in children if entry.error.qualname != WorkflowCancelled.__name__]
    return [
        rows[0].child_id(entry.sequence_number, SUMMARIES.decode(entry.input_json.encode())[0], len(rows))
        for entry in ([] if plan.failed_calls else failed_children or children)
    ]


def _refusal_of(check: Callable[[], None]) -> str:
    try:
        check()
    except WorkflowError as refusal:
        return str(refusal)
    return ""


def _plan(engine: NodeState, request: Retry, status_row: StatusRow, history: LazyHistory, now_ms: int) -> tuple[Start, list[Write]]:
    """Return the first row of the retried run, and all writes of its journal. Raises `WorkflowError` to refuse the retry."""
    workflow_id = request.workflow_id
    if status_row.status is Status.DIVERGED:
        raise WorkflowError(f"{workflow_id!r} has diverged and needs no retry: it continues once its code matches its journal")
    if status_row.status not in (Status.FAILED, Status.CANCELLED):
        raise WorkflowError(f"{workflow_id!r} is {status_row.status.value}: only a failed or cancelled execution can be retried")
    if engine.config.declare_schedules and workflow_id in REGISTRY.schedules and REGISTRY.schedules[workflow_id] is None:
        raise WorkflowError(f"the schedule {workflow_id!r} has been ended. To start it again, declare it with its workflow.")
    refusal = f"{workflow_id!r} cannot be retried, and nothing was changed"
    if request.from_start:
        if not request.force:
            with suppress(JournalCorrupted):  # a retry from the start must not depend on the old journal
                history().check(0, "retried from the start", "force=True, or --force")
        start, writes = _plan_new_run(engine, workflow_id, status_row, now_ms)
        REGISTRY.check_not_deleted(start, refusal, "Its input does not fit the newest version.")
    else:
        other_way = "To run all of it again on the newest version, retry it with from_start=True, or --from-start."
        if has_failed_rollback([status_row.error]):
            other_way = "Its rollback has failed, and only that version can finish it."
        REGISTRY.check_not_deleted(engine.storage.start(workflow_id, status_row), refusal, other_way)
        start, writes = _reopen_run(engine, request, status_row, history, now_ms)
    start_key = journal_prefix(workflow_id, status_row.incarnation, start.run) + keys.number(0)
    writes.append((start_key, pack(start)))
    size_bytes = size_of(writes)
    if size_bytes > engine.log.batch_bytes_max:
        raise ValueTooLarge(
            f"retrying {workflow_id!r} rewrites {size_bytes:,} bytes at once, and the limit is {engine.log.batch_bytes_max:,}. "
            "Nothing was changed. Retry it from the start, which takes force=True if a saga's step still stands."
        )
    return start, writes


def _lazy_history(engine: NodeState, workflow_id: str, status_row: StatusRow) -> LazyHistory:
    @cache
    def history() -> RunHistory:
        rows = engine.storage.rows(workflow_id, status_row.incarnation, status_row.run)
        return RunHistory(workflow_id, rows, status_row.status, status_row.error, engine.config.value_bytes_max)

    return history


def _plan_retry(engine: NodeState, request: Retry, status_row: StatusRow, rows: Sequence[Row], history: LazyHistory) -> Reopened:
    """Finish a rollback that the run has ended in. Otherwise continue the run if that helps, or finish an earlier rollback."""
    workflow_id, force = request.workflow_id, request.force
    start = rows[0]
    assert isinstance(start, Start)
    was_cancelled = status_row.status is Status.CANCELLED or deadlines.has_timed_out(start, status_row.error, status_row.updated_at)

    def finish_rollback() -> Reopened:
        return reopen_compensations(workflow_id, rows, history().failed_compensations, force=force)

    if (was_cancelled or has_failed_rollback([status_row.error])) and history().failed_compensations:
        return finish_rollback()
    can_replay = partial(_can_replay, workflow_id, engine.config.value_bytes_max)
    try:
        error = None if was_cancelled else status_row.error
        plan = reopen(workflow_id, rows, error, force=force, fits_code=can_replay, despite=request.despite)
        if plan.first_passed_over is not None and history().objection(plan.first_passed_over):
            raise ReactedToFailure(f"{workflow_id!r} may have run a saga's step or compensation since. Nothing was changed.")
    except ReactedToFailure as reaction:
        if history().has_unfinished_rollback:
            return finish_rollback()
        raise WorkflowError(f"{reaction} {history().advice()}") from None
    mends_nothing = plan.cut_row_number == len(rows)
    return finish_rollback() if mends_nothing and history().failed_compensations else plan


def _reopen_run(
    engine: NodeState, request: Retry, status_row: StatusRow, history: LazyHistory, now_ms: int
) -> tuple[Start, list[Write]]:
    workflow_id = request.workflow_id
    run_address = workflow_id, status_row.incarnation, status_row.run
    rows = engine.storage.rows(*run_address)
    prefix = journal_prefix(*run_address)
    plan = _plan_retry(engine, request, status_row, rows, history)
    writes: list[Write] = [
        (prefix + keys.number(index), pack(row)) for index, row in enumerate(plan.kept_rows, plan.cut_row_number)
    ]
    writes += [(prefix + keys.number(index), None) for index in range(plan.cut_row_number + len(plan.kept_rows), len(rows))]
    last_attempts = {attempt.sequence_number: attempt for attempt in engine.storage.attempts(*run_address)}
    waiting_attempts = {
        sequence_number: replace(last_attempt, withdrawn=False)
        for sequence_number, last_attempt in last_attempts.items()
        if last_attempt.withdrawn
    }
    for command, completion in plan.failed_calls:
        assert completion.error is not None
        sequence_number = completion.sequence_number
        last_attempt = last_attempts.get(sequence_number)
        attempt_number = 1 if last_attempt is None else last_attempt.attempt + 1
        began_ms = command.timestamp if last_attempt is None else last_attempt.next_at_ms
        waiting_attempts[sequence_number] = Attempt(
            sequence_number, attempt_number, began_ms, now_ms, completion.error, completion.timestamp
        )
    answered_numbers = {row.sequence_number for row in (*rows[: plan.cut_row_number], *plan.kept_rows) if type(row) is Completion}
    open_attempts = {number: attempt for number, attempt in last_attempts.items() if number not in answered_numbers}
    for attempt in (open_attempts | waiting_attempts).values():
        writes.append(attempt_write(*run_address, replace(attempt, counted_from=(attempt.attempt, 0))))
    for sequence_number, attempt in waiting_attempts.items():
        # The timer shows that the next attempt has not begun. Without it, a call with once=True would get OutcomeUnknown.
        timer_key = keys.timer(keys.partition_of(workflow_id), attempt.next_at_ms, workflow_id, status_row.run, sequence_number)
        writes.append((timer_key, b""))
    start = _start_after_retry([*rows[: plan.cut_row_number], *plan.kept_rows], plan, now_ms)
    return replace(start, despite=request.despite), writes


def _start_after_retry(remaining_rows: Sequence[Row], plan: Reopened, now_ms: int) -> Start:
    """A run gets its whole timeout again, unless the timeout's cancel stays in its journal: it must then end as timed out."""
    start = remaining_rows[0]
    assert isinstance(start, Start)
    cancels = (row for row in remaining_rows if type(row) is Completion and row.sequence_number == CANCEL)
    if not any(cancel.timestamp >= deadlines.deadline_ms(start) for cancel in cancels):
        start = deadlines.with_new_deadline(start, now_ms)
    compensations = tuple(sorted({*start.reopened_compensations, *plan.compensations}))
    return replace(start, retries=start.retries + 1, reopened=plan.children, reopened_compensations=compensations)


def _can_replay(workflow_id: str, value_bytes_max: int, rows: Sequence[Row]) -> bool:
    machine = try_replay(workflow_id, rows, value_bytes_max)
    if machine is not None:
        machine.close()
    return machine is not None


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
        has_strict_sagas=True,
        encoding=idempotency_keys.encoding_for(workflow_id, old_start.encoding),
    )
    writes: list[Write] = [(keys.restart_marker(workflow_id, keys.number(status_row.run)), b"")]
    with suppress(JournalCorrupted):  # a retry from the start must not depend on the old journal
        for question_key in questions.unanswered_keys(engine.storage.rows(workflow_id, status_row.incarnation, status_row.run)):
            writes.append((keys.reply(workflow_id, status_row.incarnation, question_key), questions.lost_reply(question_key)))
    return deadlines.with_new_deadline(start, now_ms), writes
