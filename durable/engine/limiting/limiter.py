"""Decides when the calls under one limit may begin. A pure core: times come in, in seconds, and tickets come out.

A ticket is *waiting*, then *admitted*, then *running*, and may leave at any point. Time passes between admission and the first line
of a body, for example while the call waits for a thread. So an admitted ticket reserves a place in every window, and the window
counts from the moment at which the body begins.

A lane can be *closed* to one function, which has raised `TryAgain`. The tickets of other functions then pass those that must wait.

>>> limiter = Limiter(at_once=None, windows=[(60, 1)])
>>> limiter.ask(b"ann", "first"); limiter.ask(b"ann", "second")
>>> limiter.admit(b"ann", now=0)
['first']
>>> limiter.mark_begun(b"ann", "first", now=2)
>>> limiter.admit(b"ann", now=3), limiter.next_check_at(b"ann")
([], 62)
"""

from __future__ import annotations

import heapq
from collections import defaultdict, deque
from collections.abc import Hashable, Iterator, Sequence
from itertools import count
from math import inf
from typing import Generic, NamedTuple, TypeVar

T = TypeVar("T", bound=Hashable)
EVERY_FUNCTION = ""
"""Stands where no function is named, as in the rows of release 0.13. A lane that is closed to it admits no ticket."""


class Lane(Generic[T]):
    """The tickets of one key."""

    __slots__ = ("admitted", "closed_until", "queues", "running", "start_times", "waiting")

    def __init__(self) -> None:
        self.waiting: set[T] = set()
        """The tickets of this key whose turn has not come. They move on to ``admitted``, and to ``running`` when a body begins."""
        self.admitted: set[T] = set()
        self.running: set[T] = set()
        self.queues: dict[str, list[tuple[tuple[float, ...], int, T]]] = {}
        """For each function, a heap of its waiting tickets, by rank and arrival. A ticket that has left stays in its heap until it
        reaches the top. No heap is empty."""
        self.start_times: deque[float] = deque()
        """When bodies began within the longest window, oldest first."""
        self.closed_until: dict[str, float] = {}
        """For each function to which the lane is closed, the time before which none of its tickets is admitted."""

    def reopens_at(self, function: str) -> float:
        return max(self.closed_until.get(function, -inf), self.closed_until.get(EVERY_FUNCTION, -inf))

    @property
    def reopens_to_all_at(self) -> float:
        return max(self.closed_until.values(), default=-inf)

    def pop_first(self, now: float) -> T:
        """Take the first ticket among those of the functions to which the lane is open. There must be one."""
        if len(self.queues) == 1:  # the usual case; the search would cost each limited step 2%
            [function] = self.queues
        else:
            _, function = min((queue[0], name) for name, queue in self.queues.items() if self.reopens_at(name) <= now)
        queue = self.queues[function]
        _, _, ticket = heapq.heappop(queue)
        if not queue:
            del self.queues[function]
        return ticket


class Blockage(NamedTuple):
    """A lane that `Limiter.is_blocked`, with the sorted ids of the executions that hold its places."""

    limit: str
    is_call: bool
    key: bytes
    holders: list[str]
    waiting: int


class Limiter(Generic[T]):
    """One limit. After each change to a key, call `admit`; call it again at the time that `next_check_at` returns."""

    def __init__(self, at_once: int | None, windows: Sequence[tuple[float, int]]) -> None:
        self.at_once = at_once
        self.windows = windows
        """Each is a length of time, and how many bodies may begin within it."""
        self.lanes: defaultdict[bytes, Lane[T]] = defaultdict(Lane)
        """Only keys with something to remember have a lane, so a million idle customers cost nothing."""
        self.closed_until = -inf
        """No ticket of any key is admitted before this time."""
        self._arrivals = count()

    @property
    def longest_window_s(self) -> float:
        """The length of the longest window, or 0 if the limit has no rate."""
        if not self.windows:
            return 0.0
        length_s, _ = max(self.windows)
        return length_s

    def ask(self, key: bytes, ticket: T, rank: tuple[float, ...] = (), function: str = EVERY_FUNCTION) -> None:
        """Queue a new ticket. The lowest rank goes first."""
        lane = self.lanes[key]
        lane.waiting.add(ticket)
        heapq.heappush(lane.queues.setdefault(function, []), (rank, next(self._arrivals), ticket))

    def mark_begun(self, key: bytes, ticket: T, now: float) -> None:
        lane = self.lanes[key]
        lane.admitted.remove(ticket)
        lane.running.add(ticket)
        lane.start_times.append(now)

    def leave(self, key: bytes, ticket: T) -> None:
        lane = self.lanes[key]
        lane.waiting.discard(ticket)
        lane.admitted.discard(ticket)
        lane.running.discard(ticket)

    def close(self, key: bytes, reopens_at: float, function: str) -> None:
        lane = self.lanes[key]
        lane.closed_until[function] = max(lane.closed_until.get(function, -inf), reopens_at)

    def admit(self, key: bytes, now: float) -> list[T]:
        """Return the tickets whose turn has come."""
        lane = self.lanes[key]
        admitted_tickets = []
        while lane.start_times and lane.start_times[0] + self.longest_window_s <= now:
            lane.start_times.popleft()
        if lane.closed_until:
            lane.closed_until = {function: reopens_at for function, reopens_at in lane.closed_until.items() if reopens_at > now}
        while lane.waiting and self._opens_at(lane) <= now:
            ticket = lane.pop_first(now)
            if ticket in lane.waiting:
                lane.waiting.remove(ticket)
                lane.admitted.add(ticket)
                admitted_tickets.append(ticket)
        is_lane_empty = not (lane.waiting or lane.admitted or lane.running or lane.start_times)
        if is_lane_empty and not lane.closed_until:
            del self.lanes[key]
        return admitted_tickets

    def next_check_at(self, key: bytes) -> float:
        """Return when a ticket can be admitted, or an idle lane forgotten. It is infinite if time alone changes nothing."""
        lane = self.lanes.get(key)
        if lane is not None and lane.waiting:
            return self._opens_at(lane)
        if lane is None or lane.admitted or lane.running:
            return inf
        windows_end_at = lane.start_times[-1] + self.longest_window_s if lane.start_times else -inf
        return max(lane.reopens_to_all_at, windows_end_at)

    def is_blocked(self, key: bytes) -> bool:
        """Whether tickets wait in a lane, and can only be admitted when another leaves."""
        lane = self.lanes.get(key)
        if lane is None or not lane.waiting:
            return False
        return len(lane.admitted) + len(lane.running) >= (self.at_once or inf)

    def blocked_lanes(self) -> Iterator[tuple[bytes, set[T], int]]:
        """Yield the key of each blocked lane, the tickets that hold its places, and how many wait."""
        for key, lane in self.lanes.items():
            if self.is_blocked(key):
                yield key, lane.admitted | lane.running, len(lane.waiting)

    def _opens_at(self, lane: Lane[T]) -> float:
        if self.at_once is not None and len(lane.admitted) + len(lane.running) >= self.at_once:
            return inf
        opens_at = self.closed_until
        if lane.closed_until:
            opens_at = max(opens_at, min(map(lane.reopens_at, lane.queues)))
        for length_s, max_starts in self.windows:
            starts_left = max_starts - len(lane.admitted)
            if starts_left <= 0:
                return inf
            if len(lane.start_times) >= starts_left:  # one more may begin when this start has left the window
                opens_at = max(opens_at, lane.start_times[-starts_left] + length_s)
        return opens_at
