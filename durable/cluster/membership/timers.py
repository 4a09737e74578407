"""Named deadlines, with which a core that has no clock says when it must be woken.

**How it works.** A timer is a (kind, subject) pair with a time, and setting it again moves it. `due` returns expired timers
earliest first. Ties go to the timer that was set first, so the order is the same in every run. Moved and cancelled entries
stay in the heap and are skipped when they reach the top.
"""

from __future__ import annotations

from heapq import heapify, heappop, heappush
from typing import TypeAlias

TimerName: TypeAlias = tuple[str, str | int]


class Timers:
    """Deadlines by name.

    >>> timers = Timers()
    >>> timers.set(("suspect", "b"), 2.0); timers.set(("gossip", ""), 1.0); timers.set(("suspect", "b"), 0.5)
    >>> timers.next_deadline(), timers.due(1.0), timers.due(0.7)
    (0.5, ('suspect', 'b'), None)
    """

    def __init__(self) -> None:
        self._at: dict[TimerName, tuple[float, int]] = {}
        """Each timer's current time and number. A heap entry that differs from this is stale."""
        self._heap: list[tuple[float, int, TimerName]] = []
        self._number = 0
        """Counts the calls of `set`, to break ties."""

    def __contains__(self, timer: TimerName) -> bool:
        return timer in self._at

    def set(self, timer: TimerName, at: float) -> None:
        """Set a timer to fire at ``at``, replacing any earlier setting."""
        self._number += 1
        self._at[timer] = (at, self._number)
        heappush(self._heap, (at, self._number, timer))
        if len(self._heap) > 64 + 4 * len(self._at):
            self._heap = [(at, number, key) for key, (at, number) in self._at.items()]
            heapify(self._heap)

    def delay(self, timer: TimerName, not_before: float) -> None:
        """Postpone a timer to ``not_before`` if it is set to fire earlier."""
        if timer in self._at and self._at[timer][0] < not_before:
            self.set(timer, not_before)

    def cancel(self, timer: TimerName) -> None:
        """Cancel a timer, if it is set."""
        self._at.pop(timer, None)

    def clear(self) -> None:
        """Cancel all timers."""
        self._at.clear()
        self._heap.clear()

    def next_deadline(self) -> float | None:
        """The earliest time set, or None."""
        heap = self._heap
        while heap and self._at.get(heap[0][2]) != heap[0][:2]:
            heappop(heap)
        return heap[0][0] if heap else None

    def due(self, now: float) -> TimerName | None:
        """Take the earliest timer that is due, or None."""
        deadline = self.next_deadline()
        if deadline is None or deadline > now:
            return None
        timer = heappop(self._heap)[2]
        del self._at[timer]
        return timer
