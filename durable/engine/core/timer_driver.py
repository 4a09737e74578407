"""Drives all of a node's timers with a single timer of the event loop.

`TimerQueue` holds the timers of the next few seconds. `Alarm` refills it from the store, and wakes when the earliest is due.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Callable, Iterable

from durable.journal.keys import partition_of
from durable.journal.timer_queue import Timer, TimerQueue

FIRED_MAX = 10_000
"""The most timers that fire in one turn of the event loop."""


class Alarm:
    """Calls ``fire(*timer)`` for each timer that is due, and then ``after_firing()``.

    ``read_timers(partition, from_ms, until_ms)`` reads timers from the store, and ``owned_partitions()`` lists the partitions to
    read. A partition's clock is ``ahead_ms(partition)`` ahead of ``now_ms()``. The queue goes by ``now_ms()``.
    """

    def __init__(
        self,
        now_ms: Callable[[], int],
        ahead_ms: Callable[[int], int],
        read_timers: Callable[[int, int, int], Iterable[Timer]],
        owned_partitions: Callable[[], Iterable[int]],
        fire: Callable[[int, str, int, int], None],
        after_firing: Callable[[], None],
    ) -> None:
        self._now_ms = now_ms
        self._ahead_ms = ahead_ms
        self._read_timers = read_timers
        self._owned_partitions = owned_partitions
        self._fire = fire
        self._after_firing = after_firing
        self._loop = asyncio.get_running_loop()
        self.timers = TimerQueue()
        self._loop_timer: asyncio.TimerHandle | None = None
        self._rings_at_s = 0.0
        self._is_closed = False

    def adopt(self, partition: int) -> None:
        """Load the first timers of a newly adopted partition, including the overdue ones."""
        if not self.timers.window_end_ms:
            self.timers.extend(self._now_ms(), ())
        for timer in self._read_in_node_time(partition, 0, self.timers.window_end_ms):
            self.timers.add(timer)
        self._schedule_ring()

    def add(self, timer: Timer) -> None:
        """Add a timer whose row is durable."""
        _, workflow_id, _, _ = timer
        ahead_ms = self._ahead_ms(partition_of(workflow_id))
        if self.timers.add(_shift_timer(timer, -ahead_ms)):
            self._schedule_ring()

    def close(self) -> None:
        self._is_closed = True
        if self._loop_timer is not None:
            self._loop_timer.cancel()

    def _schedule_ring(self) -> None:
        if self._is_closed:
            return
        due_at_s = self._loop.time() + max(0, self.timers.next_deadline_ms() - self._now_ms()) / 1000
        if self._loop_timer is None or self._rings_at_s > due_at_s + 0.0005:
            if self._loop_timer is not None:
                self._loop_timer.cancel()
            self._rings_at_s = due_at_s  # kept here, because uvloop's handles cannot always tell it
            self._loop_timer = self._loop.call_at(due_at_s, self._ring, context=contextvars.Context())  # not that of some caller

    def _ring(self) -> None:
        self._loop_timer = None
        now_ms = self._now_ms()
        if self.timers.needs_extension(now_ms):
            self._extend_window(now_ms)
        for timer in self.timers.pop_due(now_ms, FIRED_MAX):
            _, workflow_id, _, _ = timer
            ahead_ms = self._ahead_ms(partition_of(workflow_id))
            self._fire(*_shift_timer(timer, ahead_ms))
        self._after_firing()
        self._schedule_ring()

    def _extend_window(self, now_ms: int) -> None:
        begin_ms = self.timers.window_end_ms
        end_ms = now_ms + self.timers.window_ms
        partitions = self._owned_partitions()
        new_timers = (timer for partition in partitions for timer in self._read_in_node_time(partition, begin_ms, end_ms))
        self.timers.extend(now_ms, new_timers)

    def _read_in_node_time(self, partition: int, begin_ms: int, end_ms: int) -> Iterable[Timer]:
        ahead_ms = self._ahead_ms(partition)
        from_ms = begin_ms + ahead_ms if begin_ms else 0  # 0 asks for all overdue timers, on any clock
        timers = self._read_timers(partition, from_ms, end_ms + ahead_ms)
        return [_shift_timer(timer, -ahead_ms) for timer in timers]


def _shift_timer(timer: Timer, by_ms: int) -> Timer:
    if not by_ms:
        return timer
    fire_at_ms, workflow_id, run, sequence_number = timer
    return fire_at_ms + by_ms, workflow_id, run, sequence_number
