"""Submits with ``again``, ``send`` or ``key``: one run at a time under an id, and a message that goes with the start.

=================== ================================== ==========================================
the execution       with ``again``                     without it
=================== ================================== ==========================================
does not exist      it starts, and gets the message    the same, unless its id was purged lately
has not finished    it gets the message                the same, if its input is the same
has finished        a new run starts, and gets it      the message is refused
=================== ================================== ==========================================

One batch holds the start, the message and a *receipt* for the submit's key, by which a repetition is recognised.

A new run keeps the incarnation, as after ``continue_as_new``. So it has the unread messages and the keys of the old run, and new
idempotency keys.

A run may end without having read a message. So a message that joins a run carries its submit (`Mail.submit`), and the batch that
ends the run also carries out the oldest such submit, as if it had only just arrived. Each is carried out once at most, so a
workflow that never reads its messages does not run for ever. A cancel withdraws those that came before it
(`message_acceptance.withdraw_submits`).
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from msgspec import msgpack
from msgspec.structs import replace

from durable.client.requests import Options, Submit
from durable.errors import JournalCorrupted
from durable.journal import keys
from durable.journal.entries import Mail, StatusRow
from durable.runtime import creation, message_acceptance, operations, purging, submits, time_index
from durable.runtime.delivery import PostOffice, mailbox_full
from durable.runtime.execution import Execution, child_base
from durable.runtime.mailbox import Mailbox
from durable.runtime.state import NodeState
from durable.workflows import questions

RUNS_PER_SWEEP = 64
"""Old receipts are looked for only after this many runs, because that reads all of them."""
_OF_ONE_RUN = keys.JOURNAL, keys.ATTEMPT, keys.HEARTBEAT, keys.CRASHES
"""The tables whose keys begin with a workflow id, an incarnation and a run."""


def is_ending(engine: NodeState, workflow_id: str) -> bool:
    """Whether the execution's end or purge is not durable yet. Until then, the store cannot say what it has left."""
    execution = engine.live.get(workflow_id)
    return execution.status.finished if execution else workflow_id in engine.ownerships[keys.partition_of(workflow_id)].buried


def accept(engine: NodeState, post: PostOffice, request: Submit, options: Options) -> None:
    """Act on a submit, unless it is a repetition. The execution must not be `is_ending`. If this raises, nothing was written."""
    workflow_id = request.workflow_id
    receipt = None if options.key is None else keys.submitted(workflow_id) + options.key.encode()
    execution = engine.live.get(workflow_id)
    if receipt is not None and ((execution is not None and receipt in execution.requests) or engine.storage.has(receipt)):
        return
    existing = creation.start_of(engine, workflow_id)
    if existing is not None:
        submits.check_same(request, existing)
    elif not options.again and purging.is_purged(engine, workflow_id):
        raise submits.purged_lately(workflow_id)
    request = submits.resolved(engine, request)
    if (execution := engine.find(workflow_id)) is not None:
        _join(engine, post, execution, request, options)
    elif existing is None or options.again:
        execution = _start(engine, request, options)
    elif options.message is not None:
        raise submits.has_finished(workflow_id)
    if receipt is not None and execution is not None:
        execution.write_request(receipt, keys.number(execution.now_ms(), 8), engine.batch(execution))


def _join(engine: NodeState, post: PostOffice, execution: Execution, request: Submit, options: Options) -> None:
    if execution.machine is None:
        engine.scheduler.wake(execution)  # so that it is parked again
    if options.message is not None:
        later = replace(request, options=Options(options.labels, options.timeout_ms))
        submit = msgpack.encode(later) if options.again else b""
        if refused := post.accept(execution, request.workflow_id, *options.message, "", None, options.accepted_ms, submit):
            raise refused


def _start(engine: NodeState, request: Submit, options: Options) -> Execution:
    workflow_id = request.workflow_id
    submits.check_can_start(engine, request)
    if (row := engine.storage.status(workflow_id)) is None:
        execution = creation.create(engine, submits.start_for(engine, request), workflow_id)
    else:
        mailbox = engine.mailboxes.open(workflow_id, row.incarnation, engine.ownerships[keys.partition_of(workflow_id)])
        if options.message is not None and mailbox.unread >= engine.config.mailbox_max:
            raise mailbox_full(mailbox, options.message[0])
        execution = _next_run(engine, request, row, mailbox, _unanswered(engine, workflow_id, row))
    batch = engine.batch(execution)
    if options.again:
        batch.writes.append((keys.reusable(workflow_id), b""))
    if options.message is not None:
        message_acceptance.admit(execution, Mail(*options.message, "", execution.time_of(options.accepted_ms)), batch)
    return execution


def start_for_unread(engine: NodeState, ended: Execution, row: StatusRow) -> None:
    """Begin another run if a message that carries its submit is unread. ``row`` is the end of the run, in the open batch."""
    mailbox = ended.open_mailbox()
    if (found := next(mailbox.with_submits(), None)) is not None:
        arrival, mail = found
        engine.batch(ended).writes.append(mailbox.rewrite(arrival, replace(mail, submit=b"")))
        asked = _unanswered(engine, ended.workflow_id, row) if ended.machine is None else ended.machine.questions
        _next_run(engine, msgpack.decode(mail.submit, type=Submit), row, mailbox, asked).requests.update(ended.requests)


def _unanswered(engine: NodeState, workflow_id: str, row: StatusRow) -> list[str]:
    with suppress(JournalCorrupted):  # the new run must not depend on the old journal
        return questions.unanswered(engine.storage.rows(workflow_id, row.incarnation, row.run))
    return []


def _next_run(engine: NodeState, request: Submit, row: StatusRow, mailbox: Mailbox, unanswered: Iterable[str]) -> Execution:
    """Replace the finished run of ``row``. The new one is listed under the time at which it begins."""
    workflow_id, incarnation, run = request.workflow_id, row.incarnation, row.run + 1
    partition = keys.partition_of(workflow_id)
    batch = engine.batches.of(partition)
    for key in time_index.keys_of(workflow_id, row):
        engine.ownerships[partition].index(batch, key, present=False)
    start = replace(
        submits.start_for(engine, request),
        incarnation=incarnation,
        run=run,
        seed=f"{workflow_id}/{incarnation.hex()}/{run}",
        child_base=child_base(workflow_id, incarnation, run),
    )
    execution = creation.create(engine, start, workflow_id, is_unused=True)
    execution.mailbox = mailbox
    execution.may_be_awaited = True  # a waiter may have come too late to hear of the old run
    for question in unanswered:
        operations.keep_reply(execution, questions.lost(question), batch)
    batch.effects.append((_delete_earlier_runs, engine, workflow_id, incarnation + keys.number(run), run % RUNS_PER_SWEEP == 0))
    return execution


def _delete_earlier_runs(engine: NodeState, workflow_id: str, current: bytes, with_receipts: bool) -> None:
    """Their rows may be too many for the batch that replaces them. What a crash leaves goes with the next run, or a purge."""
    if engine.is_stopped:
        return
    partition = keys.partition_of(workflow_id)
    begin = len(keys.of(partition, keys.JOURNAL, workflow_id))
    old = [key for key in engine.storage.all_keys(workflow_id, _OF_ONE_RUN) if key[begin:] < current]
    if with_receipts:
        old += [key for key, is_recent in purging.receipts(engine, workflow_id) if not is_recent]
    purging.delete(engine.batches.of(partition), old)
