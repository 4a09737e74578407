"""Submits with ``again``, ``send`` or ``key``: one run at a time under an id, and a message that goes with the start.

=================== ================================== ==========================================
the execution       with ``again``                     without it
=================== ================================== ==========================================
does not exist      it starts, and gets the message    the same, unless its id was purged lately
has not finished    it gets the message                the same, if its input is the same
is cleaning up      a new run follows, and gets it     the same, if its input is the same
has finished        a new run starts, and gets it      the message is refused
=================== ================================== ==========================================

One batch holds the start, the message and a *receipt* for the submit's key, by which a repetition is recognised.

A new run keeps the incarnation, as after ``continue_as_new``. So it has the unread messages and the keys of the old run, and new
idempotency keys.

A run may end without having read a message. So a message carries its submit (`Mail.submit`), and the batch that ends the run also
carries out the oldest such submit, as if it had only just arrived. A submit is carried out again only if its message has moved up
in its channel since the last time. So a message behind others gets its turn, and a workflow that never reads does not run for ever.

A submit without a message that finds the run cleaning up waits in the same way, in the channel `_NEXT_RUN`. So does one that finds
it handling an exception, but that submit is carried out only if the run then fails. A cancel withdraws the submits that came before
it (`message_acceptance.withdraw_submits`).
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import closing, suppress

from msgspec import msgpack
from msgspec.structs import replace

from durable.client.requests import Options, Submit
from durable.engine.core import operations
from durable.engine.core.execution import Execution, child_base
from durable.engine.core.mailbox import Mailbox
from durable.engine.core.state import NodeState
from durable.engine.core.write_barrier import PartitionBatch
from durable.engine.executions import creation, deadlines, purging, submits, time_index
from durable.engine.messages import cancellation, message_acceptance
from durable.engine.messages.delivery import PostOffice, mailbox_full_error
from durable.errors import JournalCorrupted, NotRegistered, ReplayError
from durable.journal import keys
from durable.journal.codec import to_msgpack
from durable.journal.entries import Mail, Status, StatusRow
from durable.workflows import questions
from durable.workflows.machine import WorkflowMachine
from durable.workflows.replayer import replay_registered

RUNS_PER_SWEEP = 64
"""Old receipts are looked for only after this many runs, because that reads all of them."""
_NEXT_RUN = "\0next run\0"
"""A channel that no workflow reads. It holds one message at most, whose value is `_ALWAYS` or `_condition_if_run_fails`."""
_ALWAYS = b"null"
_RUN_TABLES = keys.JOURNAL, keys.ATTEMPT, keys.HEARTBEAT, keys.CRASHES
"""The tables whose keys begin with a workflow id, an incarnation and a run."""


def needs_pending_rows(engine: NodeState, workflow_id: str, options: Options) -> bool:
    """Whether a submit needs rows that are not durable yet: those of an end, of a purge, or for `_next_run_condition`."""
    if (execution := engine.live.get(workflow_id)) is not None:
        may_need_journal = options.again and options.message is None
        return execution.status.finished or (execution.parking_batch is not None and may_need_journal)
    return workflow_id in engine.ownerships[keys.partition_of(workflow_id)].ids_being_purged


def accept(engine: NodeState, post: PostOffice, request: Submit, options: Options) -> None:
    """Act on a submit, unless it is a repetition. Call it once `needs_pending_rows` is False.

    If this raises, nothing was written.
    """
    workflow_id = request.workflow_id
    receipt_key = None if options.key is None else keys.submit_receipts(workflow_id) + options.key.encode()
    execution = engine.live.get(workflow_id)
    if receipt_key is not None:
        has_receipt_in_memory = execution is not None and receipt_key in execution.requests
        if has_receipt_in_memory or engine.storage.has(receipt_key):
            return  # it is a repetition
    existing_start = creation.start_of(engine, workflow_id)
    if existing_start is not None:
        submits.check_same(request, existing_start, hides_values=engine.storage.keyring is not None)
    elif not options.again and purging.is_purged(engine, workflow_id):
        raise submits.recently_purged_error(workflow_id)
    request = submits.resolve(engine, request)
    if (execution := engine.find(workflow_id)) is not None:
        _join_run(engine, post, execution, request, options)
    elif existing_start is None or options.again:
        execution = _start_execution(engine, request, options)
    elif options.message is not None:
        raise submits.already_finished_error(workflow_id)
    if receipt_key is not None and execution is not None:
        execution.write_request(receipt_key, keys.number(execution.now_ms(), 8), engine.batch(execution))


def _join_run(engine: NodeState, post: PostOffice, execution: Execution, request: Submit, options: Options) -> None:
    if execution.machine is None:
        engine.scheduler.wake(execution)  # so that it is parked again
    if options.message is not None:
        encoded_submit = _encode_for_later(request, options) if options.again else b""
        channel, value_json = options.message
        refusal = post.accept(execution, request.workflow_id, channel, value_json, "", None, options.accepted_ms, encoded_submit)
        if refusal:
            raise refusal
    elif options.again and (condition := _next_run_condition(engine, execution)):
        mailbox = execution.open_mailbox()
        batch = engine.batch(execution)
        waiting_mail = mailbox.oldest([_NEXT_RUN])
        is_next_run_requested = waiting_mail and waiting_mail.submit and waiting_mail.value_json in (_ALWAYS, condition)
        if not is_next_run_requested:  # otherwise this submit joins that run
            _clear_next_run(mailbox, batch)
            mail = Mail(_NEXT_RUN, condition, "", execution.now_ms(), submit=_encode_for_later(request, options))
            message_acceptance.admit(execution, mail, batch)


def _encode_for_later(request: Submit, options: Options) -> bytes:
    return to_msgpack(replace(request, options=Options(options.labels, options.timeout_ms)))


def _clear_next_run(mailbox: Mailbox, batch: PartitionBatch) -> None:
    if mailbox.oldest([_NEXT_RUN]) is not None:
        batch.writes.append(mailbox.remove(_NEXT_RUN))


def _condition_if_run_fails(run: int) -> bytes:
    return b"%d" % run


def _next_run_condition(engine: NodeState, execution: Execution) -> bytes | None:
    """Return the condition on which a new run follows for a submit without a message, or None if the submit joins this run.

    It is `_ALWAYS` if the run has given up its work: it is cancelled, past its deadline, or `WorkflowMachine.is_cleaning_up`.
    """

    def condition_from_code(machine: WorkflowMachine) -> bytes | None:
        if machine.is_cleaning_up:
            return _ALWAYS
        return _condition_if_run_fails(execution.run) if machine.is_handling_error else None

    workflow_id = execution.workflow_id
    start = creation.start_of(engine, execution.workflow_id)
    assert start is not None
    if execution.has_pending_cancel or 0 < deadlines.deadline_ms(start) <= execution.now_ms():
        return _ALWAYS
    if execution.machine is not None:
        return condition_from_code(execution.machine)
    if cancellation.is_waiting(engine, execution):
        return _ALWAYS
    with suppress(NotRegistered, ReplayError):
        if execution.row_count == 1:  # the journal has only its start
            return None
        rows = engine.storage.rows(workflow_id, execution.incarnation, execution.run)
        if len(rows) > 1:
            if cancellation.is_recorded(rows):
                return _ALWAYS
            with closing(replay_registered(start, rows, workflow_id, 0, engine.config.value_bytes_max)) as machine:
                return condition_from_code(machine)
    return None


def _start_execution(engine: NodeState, request: Submit, options: Options) -> Execution:
    workflow_id = request.workflow_id
    submits.check_can_start(engine, request)
    if (status_row := engine.storage.status(workflow_id)) is None:
        execution = creation.create(engine, submits.start_for(engine, request), workflow_id)
    else:
        mailbox = engine.mailboxes.open(workflow_id, status_row.incarnation, engine.ownerships[keys.partition_of(workflow_id)])
        if options.message is not None and mailbox.unread_count >= engine.config.mailbox_max:
            channel, _ = options.message
            raise mailbox_full_error(mailbox, channel)
        execution = _start_next_run(engine, request, status_row, mailbox, _unanswered_questions(engine, workflow_id, status_row))
    batch = engine.batch(execution)
    if options.again:
        batch.writes.append((keys.reuse_marker(workflow_id), b""))
    if options.message is not None:
        mail = Mail(*options.message, "", execution.event_time_ms(options.accepted_ms))
        mailbox = execution.open_mailbox()
        if mailbox.oldest([mail.channel]) is not None:  # earlier runs have left messages, which this run may read instead
            mail = replace(mail, submit=_encode_for_later(request, options), waited_behind=mailbox.first_arrival(mail.channel))
        message_acceptance.admit(execution, mail, batch)
    return execution


def start_run_for_unread_submit(engine: NodeState, ended_execution: Execution, status_row: StatusRow) -> None:
    """Begin another run if a message that carries its submit is unread. ``status_row`` is the end of the run, in the open batch."""
    mailbox = ended_execution.open_mailbox()
    batch = engine.batch(ended_execution)
    conditions_met = [_ALWAYS]
    if status_row.status is Status.FAILED:
        conditions_met.append(_condition_if_run_fails(status_row.run))
    for arrival, mail in mailbox.unread_with_submits():
        if mail.channel == _NEXT_RUN and mail.value_json not in conditions_met:
            continue
        first_arrival = mailbox.first_arrival(mail.channel)
        if first_arrival == mail.waited_behind:  # its run has read nothing from that channel
            batch.writes.append(mailbox.rewrite(arrival, replace(mail, submit=b"")))
        else:
            batch.writes.append(mailbox.rewrite(arrival, replace(mail, waited_behind=first_arrival)))
            unanswered_keys: Iterable[str]
            if ended_execution.machine is None:
                unanswered_keys = _unanswered_questions(engine, ended_execution.workflow_id, status_row)
            else:
                unanswered_keys = ended_execution.machine.open_questions
            request = msgpack.decode(mail.submit, type=Submit)
            next_execution = _start_next_run(engine, request, status_row, mailbox, unanswered_keys)
            next_execution.requests.update(ended_execution.requests)
            return
    _clear_next_run(mailbox, batch)  # a cancel has withdrawn it, or the run has recovered


def _unanswered_questions(engine: NodeState, workflow_id: str, status_row: StatusRow) -> list[str]:
    with suppress(JournalCorrupted):  # the new run must not depend on the old journal
        return questions.unanswered_keys(engine.storage.rows(workflow_id, status_row.incarnation, status_row.run))
    return []


def _start_next_run(
    engine: NodeState, request: Submit, status_row: StatusRow, mailbox: Mailbox, unanswered_keys: Iterable[str]
) -> Execution:
    """Replace the finished run of ``status_row``. The new one is listed under the time at which it begins."""
    workflow_id = request.workflow_id
    incarnation = status_row.incarnation
    run = status_row.run + 1
    partition = keys.partition_of(workflow_id)
    batch = engine.batches.of(partition)
    time_index.remove(engine, workflow_id, status_row, batch)
    start = replace(
        submits.start_for(engine, request),
        incarnation=incarnation,
        run=run,
        seed=f"{workflow_id}/{incarnation.hex()}/{run}",
        child_base=child_base(workflow_id, incarnation, run),
    )
    execution = creation.create(engine, start, workflow_id, is_unused=True)
    execution.mailbox = mailbox
    _clear_next_run(mailbox, batch)
    execution.may_be_awaited = True  # a waiter may have come too late to hear of the old run
    for question_key in unanswered_keys:
        operations.store_reply(execution, questions.lost_reply(question_key), batch)
    with_receipts = run % RUNS_PER_SWEEP == 0
    batch.effects.append((_delete_earlier_runs, engine, workflow_id, incarnation + keys.number(run), with_receipts))
    return execution


def _delete_earlier_runs(engine: NodeState, workflow_id: str, current_run_prefix: bytes, with_receipts: bool) -> None:
    """Their rows may be too many for the batch that replaces them. What a crash leaves goes with the next run, or a purge."""
    if engine.is_stopped:
        return
    partition = keys.partition_of(workflow_id)
    id_prefix_length = len(keys.of(partition, keys.JOURNAL, workflow_id))
    stale_keys = [key for key in engine.storage.all_keys(workflow_id, _RUN_TABLES) if key[id_prefix_length:] < current_run_prefix]
    if with_receipts:
        stale_keys += [key for key, is_recent in purging.receipts(engine, workflow_id) if not is_recent]
    purging.delete(engine.batches.of(partition), stale_keys)
