"""The state that the parts of a node share: which partitions it runs, which executions are in memory, and how they get there.

An execution that is not in ``live`` is durable, and is read from the store. One that is in ``live`` is never read from there.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from durable.engine.core.config import NodeConfig
from durable.engine.core.execution import PYTHON, Execution, Folded, Node
from durable.engine.core.mailbox import Mailboxes
from durable.engine.core.operations import Answer
from durable.engine.core.run_queue import RunQueue
from durable.engine.core.transitions import Trigger
from durable.engine.core.write_barrier import Batches, PartitionBatch
from durable.errors import ClusterError, DurableError, NotOwner, StoreClosed
from durable.journal import keys
from durable.journal.entries import CANCEL, Envelope, Status, StatusRow
from durable.ports import Clock, Entropy, Log
from durable.storage.memory import InMemoryStore
from durable.storage.queries import NodeStorage
from durable.workflows.observer import Observers
from durable.world import check_loop

if TYPE_CHECKING:
    from durable.client.desk import Desk

LONG_JOURNAL_ROWS = 32
"""From this length on, an execution that waits at a limit stays in memory. Otherwise each of its turns would replay it all."""


class Ownership:
    """The time from the adoption of a partition by this node until the node drops it. ``epoch`` is the number that fences other
    owners. The partition's clock runs ``ahead_ms`` before this node's, so that it never falls behind the time that earlier owners
    have seen. So a machine whose clock is wrong affects only the partitions that it has owned.
    """

    __slots__ = (
        "ahead_ms",
        "began_ms",
        "epoch",
        "has_all_retrying_marks",
        "ids_being_purged",
        "is_encrypted",
        "is_searchable",
        "now_ms",
        "partition",
        "retrying_marks",
        "row_counts",
        "search_rows",
    )

    def __init__(self, partition: int, epoch: int, clock: Clock, ahead_ms: int, *, is_encrypted: bool = False) -> None:
        self.partition = partition
        """The partition's number."""
        self.epoch = epoch
        self.ahead_ms = ahead_ms
        self.now_ms: Callable[[], int] = (lambda: clock.now_ms() + ahead_ms) if ahead_ms else clock.now_ms
        """Returns the time in the partition."""
        self.began_ms = self.now_ms()
        self.ids_being_purged: set[str] = set()
        """The ids whose purge is written, but not durable yet."""
        self.row_counts: dict[bytes, int] = {}
        """The number of rows in each table by time, once somebody has asked for it."""
        self.is_encrypted = is_encrypted
        self.search_rows: InMemoryStore | None = None
        """An encrypted partition's rows of `keys.BY_SEARCH`, once a search has needed them."""
        self.is_searchable = False
        """Whether those rows are complete, here or in the store."""
        self.retrying_marks: set[tuple[int, str]] = set()
        """The time of creation and the id of each execution that is retrying a call."""
        self.has_all_retrying_marks = False
        """Whether that set also has the executions that were parked before this ownership began."""

    def index(self, batch: PartitionBatch, key: bytes, *, is_present: bool) -> None:
        """Add a row to a table by time, or remove one."""
        batch.writes.append((key, b"" if is_present else None))
        if self.row_counts:
            table = key[2:3]  # after the two bytes of the partition
            if table in self.row_counts:
                self.row_counts[table] += 1 if is_present else -1

    def index_for_search(self, batch: PartitionBatch, key: bytes, *, is_present: bool) -> None:
        """Add a row to one of `keys.BY_SEARCH`, or remove one. It never reaches an encrypted store."""
        if not self.is_encrypted:
            batch.writes.append((key, b"" if is_present else None))
        elif self.search_rows is not None:
            self.search_rows.write([(key, b"" if is_present else None)])


class OwnedPartitions:
    """The partitions of one node. ``not_owner_error(partition)`` makes the error for one that this node does not run."""

    def __init__(self, not_owner_error: Callable[[int], ClusterError] | None) -> None:
        self._not_owner_error = not_owner_error or NotOwner
        self.ownerships: dict[int, Ownership] = {}

    def check(self, workflow_id: str) -> int:
        """Return the partition of an execution. Raises the error of ``not_owner_error`` if this node does not run it."""
        partition = keys.partition_of(workflow_id)
        if partition not in self.ownerships:
            raise self._not_owner_error(partition)
        return partition

    def check_all(self, partitions: list[int]) -> None:
        for partition in partitions:
            if partition not in self.ownerships:
                raise self._not_owner_error(partition)

    def ahead_ms(self, partition: int) -> int:
        ownership = self.ownerships.get(partition)
        return 0 if ownership is None else ownership.ahead_ms

    def runs(self, workflow_id: str) -> bool:
        return keys.partition_of(workflow_id) in self.ownerships


class NodeState(Node):
    """The fields of `durable.engine.engine.Engine` that its parts use, kept here so that they need not import it."""

    batches: Batches
    """The writes that are not durable yet, and the effects that wait for them."""
    scheduler: RunQueue
    """Decides which execution runs next, and which is parked."""
    awaiting_admission: Mapping[str, Mapping[int, object]]
    """The calls that wait for their turn, by workflow id and sequence number. Their executions may be parked."""

    def __init__(
        self,
        storage: NodeStorage,
        config: NodeConfig,
        durable_log: Log,
        clock: Clock,
        entropy: Entropy,
        not_owner_error: Callable[[int], ClusterError] | None,
    ) -> None:
        self.storage = storage
        """Reads the store. Writes go through ``batches``."""
        self.config = config
        """The node's settings."""
        self.observers = Observers.of(config.observer)
        """The hooks for traces and metrics, or None if there are none."""
        self.log = durable_log
        """Makes batches durable: by an fsync, a majority of replicas, or a database commit."""
        self.clock = clock
        """The node's wall clock. For the time in a partition, use `now_ms`."""
        self.entropy = entropy
        """The source of random bytes."""
        self.desk: Desk | None = None
        """Answers about every execution of the store, wherever it runs. It is set before any partition is adopted."""
        self.loop = asyncio.get_running_loop()
        """The only event loop on which the node may be used."""
        self.python: str = getattr(self.loop, "python", PYTHON)
        """The Python version that new runs record. A simulated loop supplies its own."""
        self.live: dict[str, Execution] = {}
        """The executions in memory, by id."""
        self.winding_down: dict[str, asyncio.TimerHandle | None] = {}
        """The ids whose execution has finished while bodies of its functions still run. Each has the timer of a warning, once
        something waits for those bodies."""
        self.held_schedule_results: dict[str, dict[bytes, Envelope]] = {}
        """For each finished run of a schedule that still has stragglers: the envelopes that report its end, by their keys."""
        self.mailboxes = Mailboxes(storage)
        """Opens the mailboxes of executions."""
        self.recovering_ids: set[str] = set()
        """The ids that were woken when their partition was adopted, and have not yet asked again for the calls they had open."""
        self.after_recovery: list[Callable[[], None]] = []
        """What to call once ``recovering_ids`` is empty."""
        self.after_replay_by_id: dict[str, Callable[[], None]] = {}
        """What to call when an id leaves ``recovering_ids``."""
        self.waiters: dict[str, list[asyncio.Future[StatusRow]]] = {}
        """The callers that wait for each execution to end or diverge. Each holds a `Batches.promise`."""
        self.failure: BaseException | None = None
        """The error that stopped the node, if any."""
        self.closed = False
        """Whether closing has begun."""
        self.owned = OwnedPartitions(not_owner_error)
        """Checks whether this node runs a partition."""
        self.ownerships = self.owned.ownerships
        """The ownership of each partition that this node runs: a shortcut to ``owned.ownerships``."""

    def begin_ownership(self, partition: int, epoch: int) -> None:
        storage = self.storage
        ahead_ms = max(0, storage.clock_ms(partition) - self.clock.now_ms())
        self.ownerships[partition] = Ownership(partition, epoch, self.clock, ahead_ms, is_encrypted=storage.keyring is not None)
        if storage.is_indexed(partition):
            self.batches.indexed_partitions.add(partition)
        if storage.is_searchable(partition):
            self.batches.searchable_partitions.add(partition)
            self.ownerships[partition].is_searchable = True

    @property
    def is_stopped(self) -> bool:
        """Whether it is closing, or has failed."""
        return self.closed or self.failure is not None

    def pending_count(self, reserved_count: int = 0) -> int:
        """Count the executions and reserved places for ``max_pending``. It is exact only at that bound, because that is slower."""
        count = len(self.live) + reserved_count
        return count if count < self.config.max_pending else count - self.scheduler.seemingly_parked_count

    def still_runs(self, ownership: Ownership) -> bool:
        """Whether work that began under this ownership may go on."""
        return not self.is_stopped and self.ownerships.get(ownership.partition) is ownership

    def record_wait_for_turn(self, execution: Execution) -> None:
        """Record that an execution waits for its turn to begin."""
        batch = self.batch(execution)
        if execution.status is not Status.PENDING:
            execution.move(Trigger.QUEUE)
            execution.write_status(batch, execution.now_ms())
        execution.set_active(batch, True)

    def epoch(self, partition: int) -> int:
        ownership = self.ownerships.get(partition)
        return 0 if ownership is None else ownership.epoch

    def now_ms(self, partition: int) -> int:
        """The time in a partition: this node's time, plus the partition's ``ahead_ms``."""
        ownership = self.ownerships.get(partition)
        return self.clock.now_ms() if ownership is None else ownership.now_ms()

    def find(self, workflow_id: str) -> Execution | None:
        """Return the execution, from memory or the store; None if there is none, or if it has finished. Raises `NotOwner`."""
        execution = self.live.get(workflow_id)
        if execution is not None:
            return None if execution.status.finished else execution
        self.owned.check(workflow_id)
        status_row = self.storage.status(workflow_id)
        if status_row is None or status_row.status.finished:
            return None
        return self.load_into_memory(workflow_id, status_row)

    def load_into_memory(self, workflow_id: str, status_row: StatusRow) -> Execution:
        execution = self.live[workflow_id] = Folded(workflow_id, status_row, self)
        return execution

    def is_at_rest(self, workflow_id: str, *, to_retry: bool = False) -> bool:
        """Whether a finished execution may be retried or purged: its end is durable, and its result and messages have arrived.

        A retry need not wait for the places and results that stragglers hold, because the retried execution does.
        """
        partition = keys.partition_of(workflow_id)
        if workflow_id in self.live or workflow_id in self.ownerships[partition].ids_being_purged:
            return False
        outbox_prefix = keys.of(partition, keys.OUTBOX, workflow_id)
        if to_retry and workflow_id in self.winding_down:
            held_schedule_results = self.held_schedule_results.get(workflow_id, {})
            tickets_prefix = keys.tickets(workflow_id)
            return all(
                key in held_schedule_results or key.startswith(tickets_prefix) for key, _ in self.storage.scan(outbox_prefix)
            )
        return not self.storage.has_any(outbox_prefix)

    def accept(self, execution: Execution, request_key: bytes) -> None:
        """Record a request in the batch that holds its effect, so that a repetition is recognised."""
        execution.write_request(request_key, b"", self.batch(execution))

    def has_accepted(self, workflow_id: str, request_key: bytes) -> bool:
        """Whether this request was accepted, durably or not yet."""
        return self.request_row(workflow_id, request_key) is not None

    def request_row(self, workflow_id: str, request_key: bytes) -> bytes | None:
        """Return the row of an accepted request, durable or not, or None if there is none."""
        execution = self.live.get(workflow_id)
        if execution is not None and request_key in execution.requests:
            return execution.requests[request_key]
        if execution is not None and not self.storage.exists(workflow_id):
            return None  # it has only just begun, so any stored request went to a purged execution with the same id
        return self.storage.get(request_key)

    def last_parent_retry(self, child: Execution) -> int:
        """The number of the last retry of its parent that a child has been told of, or 0."""
        prefix = keys.parent_retries(child.workflow_id)
        stored_keys = [key for key, _ in self.storage.scan(prefix)]
        retry_keys = [key for key in [*child.requests, *stored_keys] if key.startswith(prefix)]
        return max((int.from_bytes(key[-4:], "big") for key in retry_keys), default=0)

    def _forget(self, execution: Execution) -> None:
        """Remove an execution from memory: everything about it is durable."""
        if self.live.get(execution.workflow_id) is execution:
            del self.live[execution.workflow_id]
            if execution.mailbox is not None and not execution.status.finished:
                self.mailboxes.keep(execution.mailbox, execution.ownership)

    def mark_recovered(self, workflow_id: str) -> None:
        self.recovering_ids.discard(workflow_id)
        if (on_replayed := self.after_replay_by_id.pop(workflow_id, None)) is not None:
            on_replayed()
        while self.after_recovery and not self.recovering_ids:
            on_recovered = self.after_recovery.pop(0)
            on_recovered()

    def batch(self, execution: Execution) -> PartitionBatch:
        return self.batches.of(execution.partition)

    def delete_outbox_row(self, outbox_key: bytes) -> None:
        """Delete the outbox row of an envelope that has done its work."""
        if not self.is_stopped:
            partition = int.from_bytes(outbox_key[:2], "big")
            self.batches.of(partition).writes.append((outbox_key, None))

    def park(self, execution: Execution) -> None:
        """Drop a waiting execution from memory. It goes when its rows are durable."""
        self.unload(execution)
        self.record_parking(execution)

    def record_parking(self, execution: Execution) -> None:
        batch = self.batch(execution)
        execution.write_status(batch, execution.now_ms())
        execution.set_active(batch, execution.workflow_id in self.awaiting_admission)

    def _is_due_soon(self, execution: Execution) -> bool:
        """Whether one of its timers fires before it would be worth parking."""
        until_ms = execution.now_ms() + self.config.park_after * 1000
        waiting_calls = self.awaiting_admission.get(execution.workflow_id, ())  # their timers do not wake them
        timer_keys = (key for sequence_number, key in execution.timer_keys.items() if sequence_number not in waiting_calls)
        return any(keys.fire_at_ms(key) < until_ms for key in timer_keys)

    def _is_worth_keeping(self, execution: Execution) -> bool:
        return execution.row_count >= LONG_JOURNAL_ROWS and execution.workflow_id in self.awaiting_admission

    def unload(self, execution: Execution) -> PartitionBatch:
        """Drop the machine. Nothing wakes the execution until all of its rows are durable: before that, the store does not have
        them all."""
        execution.drop()
        batch = execution.parking_batch = self.batch(execution)
        batch.effects.append((self.on_parked, execution, batch))
        return batch

    def on_parked(self, execution: Execution, batch: PartitionBatch) -> None:
        if execution.parking_batch is not batch:
            return  # it has written more since
        execution.parking_batch = None
        if execution.inbox or execution.due_timer_keys or self._has_unseen_mail(execution):
            self.scheduler.wake(execution)
        elif execution.status in (Status.WAITING, Status.PAUSED) and not execution.running_calls:
            self._forget(execution)

    def _has_unseen_mail(self, execution: Execution) -> bool:
        """Whether mail came while the execution was being parked. Only its code can tell whether it waits for that mail."""
        return bool(execution.mailbox and execution.mailbox.unread_count and execution.has_new_mail)

    def answer(self, execution: Execution, answer: Answer) -> None:
        """Queue an answer for an execution, and wake it."""
        execution.inbox.append(answer)
        if answer.sequence_number == CANCEL:
            execution.has_pending_cancel = True
            self.scheduler.unqueue(execution)
        self.scheduler.wake(execution)

    def check_loop(self) -> None:
        """Raises `NotAllowedHere` outside the node's event loop."""
        check_loop(self.loop)

    def check_open(self) -> None:
        """Raises the error that stopped the node, `StoreClosed`, or `NotAllowedHere` outside the node's event loop."""
        self.check_loop()
        if self.failure is not None:
            if isinstance(self.failure, DurableError):
                raise self.failure
            raise StoreClosed(f"the runtime stopped: {self.failure!r}") from self.failure
        if self.closed:
            raise StoreClosed("the runtime is closed; open the store again, and its workflows go on")
