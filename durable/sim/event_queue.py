"""Virtual time: a queue of what happens next, and a clock that jumps from one to the next.

**How it works.** Events at the same moment happen in the order in which they were scheduled, so a run is a function of its seed.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heappop, heappush


class EventQueue:
    """Callbacks, ordered by virtual time.

    >>> queue, seen = EventQueue(), []
    >>> queue.at(2.0, lambda: seen.append(queue.now))
    >>> queue.run_until(5.0)
    >>> seen, queue.now
    ([2.0], 5.0)
    """

    def __init__(self) -> None:
        self.now = 0.0
        self._planned: list[tuple[float, int, Callable[[], object]]] = []
        self._number = 0

    def at(self, when: float, happen: Callable[[], object]) -> None:
        """Schedule a callback for ``when``, in seconds. A time in the past means now."""
        self._number += 1
        heappush(self._planned, (when if when > self.now else self.now, self._number, happen))

    def step(self, until: float) -> bool:
        """Run the next event, if it is due by ``until``. Otherwise advance the clock to ``until`` and return False."""
        if not self._planned or self._planned[0][0] > until:
            self.now = max(self.now, until)
            return False
        self.now, _, happen = heappop(self._planned)
        happen()
        return True

    def run_until(self, until: float) -> None:
        """Run every event up to and including ``until``."""
        while self.step(until):
            pass
