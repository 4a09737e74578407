"""Write first, act later: the barrier between what is recorded and what is done.

Everything that a step of a workflow writes goes into the open batch of its partition, together with the *effects* that must
wait until it is durable: start this function, deliver that message, give the caller the result. When the step is over the
batch is handed to the log, and when the log says "durable" the effects run, in order. Between two steps inside a partition
nothing waits. So the order is always: append, durable, then act, then answer.

The open batches of one moment go to the log together, and can share one fsync. They may hold more than the log takes at
once, so a long batch is cut between writes that do not depend on each other (`PartitionBatch.cut`). That is safe because a
prefix of a journal is a journal: replay makes the missing commands again. Writes that belong together, such as a command
and its envelope, are never separated.

When a partition leaves this node, its batches may still become durable, but of their effects only a `Report` happens here.
Now and then a batch also records the time, so that the next owner's clock does not go backwards.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable
from functools import partial
from operator import call
from typing import Any, TypeVarTuple

from durable.errors import ClusterError, StoreError, ValueTooLarge
from durable.ports import Batch, Log, Write
from durable.storage.queries import clock_write

log = logging.getLogger("durable")
CLOCK_ROW_MS = 1_000
"""The longest that a partition's recorded time may lag behind its last batch."""
PIECE_BYTES = 4 << 20
"""A batch larger than this is handed to the log in pieces, in order."""

Ts = TypeVarTuple("Ts")
Effect = tuple[Any, ...]
"""A callable and its arguments. Every step makes one, and a tuple is the cheapest way. `Batches.after` has checked types."""


class Report(Effect):
    """An effect that only logs what was recorded, or tells an observer. It runs even if the partition has left this node,
    because the next owner finds the rows written, and reports nothing."""


class PartitionBatch:
    """The rows that a partition writes in one go, and the effects that follow when they are durable. A batch ``is_dead``
    once its partition has left this node, and then has no effects but its reports.

    If partitions write `together <Batches>`, one batch holds the rows of all of them, and ``partition`` is the first of
    ``partitions``.
    """

    __slots__ = ("cuts", "effects", "is_dead", "partition", "partitions", "writes")

    def __init__(self, partition: int) -> None:
        self.partition = partition
        self.partitions = [partition]
        self.writes: list[Write] = []
        self.effects: list[Effect] = []
        self.cuts: list[int] = []
        self.is_dead = False

    def cut(self) -> None:
        """Rows that are added after this may become durable later than the rows before."""
        self.cuts.append(len(self.writes))

    def add_after_cut(self, write: Write) -> None:
        """Add a write that need not be in one piece with those before it."""
        self.cut()
        self.writes.append(write)

    def report(self, tell: Callable[[*Ts], object], *args: *Ts) -> None:
        """Add a `Report` to the effects."""
        self.effects.append(Report((tell, *args)))

    def pieces(self) -> list[list[Write]]:
        """Split the writes at their cuts into pieces of at most `PIECE_BYTES`. A piece is larger only if it cannot be cut."""
        writes = self.writes
        if size_of(writes) <= PIECE_BYTES:
            return [writes]
        pieces: list[list[Write]] = []
        piece_start = piece_end = 0
        piece_bytes = 0
        for cut in [*self.cuts, len(writes)]:
            segment_bytes = size_of(writes[piece_end:cut])
            if piece_bytes and segment_bytes and piece_bytes + segment_bytes > PIECE_BYTES:
                pieces.append(writes[piece_start:piece_end])
                piece_start = piece_end
                piece_bytes = 0
            piece_bytes += segment_bytes
            piece_end = cut
        return [*pieces, writes[piece_start:]]


def size_of(writes: Batch) -> int:
    """Return the total size of the keys and values, in bytes."""
    total_bytes = 0
    for key, value in writes:
        total_bytes += len(key) + len(value or b"")
    return total_bytes


NEVER = PartitionBatch(-1)
"""A batch that never becomes durable, so anything that waits for it waits for ever."""


class Batches:
    """The open batch of every partition, and the last one of each that is on its way to the log.

    ``on_log_failed(error)`` is called when the whole log fails, and ``on_partition_lost(partition, error)`` when one partition can
    no longer be written. With ``share_one_batch``, all partitions share one batch. That is for a node that never drops a partition,
    and whose log makes all of them durable together, such as the node that ``durable.open`` makes for a folder.
    """

    def __init__(
        self,
        log: Log,
        on_log_failed: Callable[[BaseException], None],
        on_partition_lost: Callable[[int, ClusterError], None],
        now_ms: Callable[[int], int],
        *,
        share_one_batch: bool = False,
    ) -> None:
        self._log = log
        self._on_log_failed = on_log_failed
        self._on_partition_lost = on_partition_lost
        self._now_ms = now_ms
        self._open_batches: dict[int, PartitionBatch] = {}
        self._newest_batch_in_flight: dict[int, PartitionBatch] = {}
        """For each partition, the newest batch that the log has taken and has not yet made durable."""
        self._batches_by_append: dict[asyncio.Future[None], list[PartitionBatch]] = {}
        """All batches that are on their way. The log may return one future for several appends."""
        self._partition_by_promise: dict[asyncio.Future[Any], int] = {}
        self._clock_row_ms: dict[int, int] = {}
        """The time in the clock row that each partition wrote last."""
        self._is_flush_scheduled = False
        self._shares_one_batch = share_one_batch
        self._shared_batch: PartitionBatch | None = None
        self.rows_written = 0
        self.indexed_partitions: set[int] = set()
        """The partitions whose clock rows say that their tables by time are complete."""
        self.searchable_partitions: set[int] = set()
        """Those whose clock rows say the same of `keys.BY_SEARCH`."""
        self.on_durable: Callable[[PartitionBatch], None] | None = None
        """Called with each batch that has become durable, before its effects run."""

    def of(self, partition: int) -> PartitionBatch:
        """The open batch of a partition. It leaves at the end of this turn of the event loop, or at `flush`."""
        batch = self._open_batches.get(partition)
        if batch is None:
            batch = self._shared_batch
            if batch is None:
                batch = PartitionBatch(partition)
                self._shared_batch = batch if self._shares_one_batch else None
            else:
                batch.partitions.append(partition)
            self._open_batches[partition] = batch
            if not self._is_flush_scheduled:
                self._is_flush_scheduled = True
                asyncio.get_running_loop().call_soon(self.flush)
        return batch

    def cut(self, partition: int) -> None:
        """Let the partition's next writes become durable later than its earlier ones."""
        batch = self._open_batches.get(partition)
        if batch is not None:
            batch.cut()

    def open_partitions(self) -> Collection[int]:
        """The partitions that have something to be handed to the log."""
        return self._open_batches.keys()

    def unsettled_writes(self, partition: int) -> list[Write]:
        """The writes of a partition's batches that the store may not show yet, oldest first."""
        flushed_batches = [batch for group in self._batches_by_append.values() for batch in group]
        writes: list[Write] = []
        for batch in [*flushed_batches, self._open_batches.get(partition, NEVER)]:
            if partition in batch.partitions and not batch.is_dead:
                writes += batch.writes
        return writes

    def after(self, partition: int, effect: Callable[[*Ts], object], *args: *Ts) -> None:
        """Run an effect once all of the partition's writes so far are durable."""
        batch = self._open_batches.get(partition) or self._newest_batch_in_flight.get(partition)
        if batch is not None:
            batch.effects.append((effect, *args))
        else:
            effect(*args)

    def barrier(self, partition: int) -> asyncio.Future[Any]:
        """Return a future that completes once all of the partition's writes so far are durable."""
        future = self.promise(partition)
        self.after(partition, self.keep_promise, future)
        return future

    async def barriers(self, partitions: Iterable[int]) -> None:
        """Wait until each of these partitions has made its writes so far durable, or has left this node."""
        barriers = []
        for partition in partitions:
            has_unsettled_writes = partition in self._open_batches or partition in self._newest_batch_in_flight
            if has_unsettled_writes:
                barriers.append(self.barrier(partition))
        if barriers:
            await asyncio.wait(barriers)
        errors = [barrier.exception() for barrier in barriers]
        for error in errors:
            if error is not None and not isinstance(error, ClusterError):
                raise error

    def promise(self, partition: int) -> asyncio.Future[Any]:
        """Return a future for `keep_promise` to complete. `fail` and `drop` fail it, so that no caller waits for a lost write."""
        future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        self._partition_by_promise[future] = partition
        return future

    def keep_promise(self, future: asyncio.Future[Any], value: object = None) -> None:
        self._partition_by_promise.pop(future, None)
        if not future.done():
            future.set_result(value)

    def forget(self, future: asyncio.Future[Any]) -> None:
        """Drop a promise whose caller has stopped waiting."""
        self._partition_by_promise.pop(future, None)

    def break_promise(self, future: asyncio.Future[Any], error: BaseException) -> None:
        self._partition_by_promise.pop(future, None)
        if not future.done():
            future.set_exception(error)
            future.exception()  # marks the error as seen, because the waiter may be gone

    def fail(self, error: BaseException) -> None:
        """Fail every pending barrier and promise with ``error``."""
        for future in list(self._partition_by_promise):
            self.break_promise(future, error)

    def drop(self, partition: int, error: BaseException) -> None:
        """The partition has left: keep only the reports among its batches' effects, and fail its barriers with ``error``."""
        open_batch = self._open_batches.pop(partition, None)
        self._newest_batch_in_flight.pop(partition, None)
        self._clock_row_ms.pop(partition, None)
        self.indexed_partitions.discard(partition)
        self.searchable_partitions.discard(partition)
        dropped_batches = [] if open_batch is None else [open_batch]
        for group in self._batches_by_append.values():
            dropped_batches += [batch for batch in group if batch.partition == partition]
        for batch in dropped_batches:
            batch.is_dead = True
            batch.effects[:] = [effect for effect in batch.effects if isinstance(effect, Report)]
        for future, promised_partition in list(self._partition_by_promise.items()):
            if promised_partition == partition:
                self.break_promise(future, error)

    async def drain(self) -> None:
        """Wait until every batch is durable, has failed, or belongs to a partition that has left."""
        self.flush()
        while appends := self._unfinished_appends():
            await asyncio.wait(appends)
            await asyncio.sleep(0)  # the callbacks of those futures run before this goes on

    def _unfinished_appends(self) -> list[asyncio.Future[None]]:
        """The futures of the appends that are on their way, except those whose batches are all dead."""
        return [append for append, group in self._batches_by_append.items() if not all(batch.is_dead for batch in group)]

    def flush(self) -> None:
        """Hand every open batch to the log."""
        self._is_flush_scheduled = False
        open_batches, self._open_batches = self._open_batches, {}
        self._newest_batch_in_flight.update(open_batches)
        batches: Iterable[PartitionBatch] = open_batches.values() if self._shared_batch is None else (self._shared_batch,)
        self._shared_batch = None
        for batch in batches:
            now_ms = self._now_ms(batch.partition)
            stale_until_ms = now_ms - CLOCK_ROW_MS
            for partition in batch.partitions:
                if self._clock_row_ms.get(partition, 0) <= stale_until_ms:
                    self._clock_row_ms[partition] = now_ms
                    is_indexed = partition in self.indexed_partitions
                    is_searchable = partition in self.searchable_partitions
                    batch.writes.append(clock_write(partition, now_ms, indexed=is_indexed, searchable=is_searchable))
            self.rows_written += len(batch.writes)
            append_done = self._append(batch)
            group = self._batches_by_append.get(append_done)
            if group is None:
                self._batches_by_append[append_done] = [batch]
                append_done.add_done_callback(self._on_append_done)
            else:
                group.append(batch)

    def _append(self, batch: PartitionBatch) -> asyncio.Future[None]:
        """Hand a batch to the log. Appends become durable in order, so the last piece's future stands for the whole batch."""
        if self._shares_one_batch:  # such a log would join the pieces again
            return self._log.append(batch.partition, batch.writes)
        pieces = batch.pieces()
        if len(pieces) == 1 or max(map(size_of, pieces)) > self._log.batch_bytes_max:
            return self._log.append(batch.partition, batch.writes)  # if a piece is too large, all are refused, which leaves no gap
        *earlier_pieces, last_piece = pieces
        for piece in earlier_pieces:
            self._log.append(batch.partition, piece).add_done_callback(partial(self._on_piece_done, batch))
        return self._log.append(batch.partition, last_piece)

    def _on_piece_done(self, batch: PartitionBatch, append_done: asyncio.Future[None]) -> None:
        error = asyncio.CancelledError() if append_done.cancelled() else append_done.exception()
        if error is not None:
            self._on_refused([batch], error)

    def _on_append_done(self, append_done: asyncio.Future[None]) -> None:
        group = self._batches_by_append.pop(append_done)
        error = asyncio.CancelledError() if append_done.cancelled() else append_done.exception()
        if error is not None:
            self._on_refused(group, error)
            return
        last_flushed = self._newest_batch_in_flight
        for batch in group:
            for partition in batch.partitions:
                if last_flushed.get(partition) is batch:
                    del last_flushed[partition]
        for batch in group:
            if self.on_durable is not None:
                self.on_durable(batch)
            for effect in batch.effects:
                try:
                    call(*effect)
                except StoreError as store_error:
                    self._on_log_failed(store_error)
                except Exception:  # one execution's failure must not affect the others in its batch
                    log.exception("an effect of a durable batch failed: %r", effect)

    def _on_refused(self, batches: list[PartitionBatch], error: BaseException) -> None:
        live_batches = [batch for batch in batches if not batch.is_dead]
        if isinstance(error, ClusterError):
            for batch in live_batches:
                self._on_partition_lost(batch.partition, error)
        elif isinstance(error, ValueTooLarge):  # a missing size check is a bug in this library: stop only these partitions
            for batch in live_batches:
                log.critical("partition %d stops here: what was to be recorded is too much. %s", batch.partition, error)
                self._on_partition_lost(batch.partition, ClusterError(str(error)))
        elif live_batches or isinstance(error, StoreError):
            self._on_log_failed(error)
