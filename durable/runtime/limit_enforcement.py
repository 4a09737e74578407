"""Leads each call of a limited function through the limiters of its limits, one after another.

Places are counted in memory, so a crash cannot leak one. Rates must also hold across a restart, so each limit has one row:

=============== ================================================ ==============================================
the row         means                                            the next process
=============== ================================================ ==============================================
is missing      the limit was never used                         begins at once
is empty        the limit is in use, or its process has crashed  waits until the longest window has passed
holds `Saved`   the store was closed                             continues with the same windows
=============== ================================================ ==============================================

The queues are rebuilt as the executions are replayed, so no limit opens before all have been. A call's place follows from its
journal, to the millisecond. One more row keeps the order within a millisecond when the store is closed.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property, partial
from itertools import count
from math import inf, isnan
from typing import Any

import msgspec

from durable.errors import WorkflowError
from durable.journal import keys
from durable.journal.codec import CorruptRow, RowType, encode_value, pack
from durable.runtime.limiter import Limiter
from durable.runtime.state import NodeState
from durable.workflows.limit import Limit
from durable.workflows.operation import Operation

log = logging.getLogger("durable")
_AFTER_THE_SAVED = 1 << 32
"""Within one millisecond, new calls queue behind those of the last process."""


class Saved(msgspec.Struct, array_like=True):
    """A limiter without its tickets. Times are seconds since 1970."""

    closed_until: float
    lanes: dict[bytes, tuple[float, list[float]]] = {}
    """For each key: when it reopens, and when its latest bodies began."""


class Ticket(msgspec.Struct, eq=False):
    """One attempt on its way through the limits of its function."""

    route: list[tuple[Limiter[Ticket], bytes, tuple[float, ...]]]
    """The limiters to pass, each with the call's key and rank there."""
    resume: Callable[[], object]
    """Called when it has passed them all."""
    asked_at: float
    """When it joined the first queue, on the event loop's clock."""
    call: tuple[str, int]
    """The workflow id and the sequence number."""
    place: tuple[int, int]
    """When the workflow made the call, and its order within that millisecond."""
    passed: int = 0

    @property
    def is_admitted(self) -> bool:
        return self.passed == len(self.route)


class Limits:
    """The limits of a store that one process runs. No earlier process began a function after ``alone_since_ms``."""

    def __init__(self, engine: NodeState, alone_since_ms: int) -> None:
        self._engine = engine
        self._now = engine.loop.time
        self._alone_since_s = alone_since_ms / 1000
        self._limiters: dict[str, Limiter[Ticket]] = {}
        self._serials: dict[str, int] = {}
        """For each name, the `Limit.serial` of the definition that applies."""
        self._alarms: dict[tuple[Limiter[Ticket], bytes], tuple[float, asyncio.TimerHandle]] = {}
        """When each lane is looked at next."""
        self._asked = count()

    def waiting(self) -> dict[str, int]:
        """Return how many calls wait at each limit. Any thread may ask."""
        limiters = list(self._limiters.items())
        return {name: sum(len(lane.waiting) for lane in list(each.lanes.values())) for name, each in limiters}

    def longest_wait_s(self) -> float:
        """Return the age of the oldest waiting ticket, or 0 if there is none. Any thread may ask."""
        now, lanes = self._now(), [lane for each in list(self._limiters.values()) for lane in list(each.lanes.values())]
        return max((now - ticket.asked_at for lane in lanes for ticket in list(lane.waiting)), default=0.0)

    # --- one ticket

    def ask(self, operation: Operation[Any], now_ms: int, resume: Callable[[], object]) -> Ticket:
        """Queue a call. Raises `WorkflowError` if a ``key`` or a ``priority`` fails."""
        number, recorded = operation.sequence_number, operation.machine.cursor.recorded
        call = operation.machine.workflow_id, number
        if number < len(recorded):  # it keeps its place across a restart; if it was not waiting then, it was running
            place = recorded[number].timestamp, self._saved_order.pop(call, -1)
        else:
            place = now_ms, _AFTER_THE_SAVED + next(self._asked)
        ticket = Ticket([], resume, self._now(), call, place)
        for limit in operation.payload.limits:
            key, priority = _key_and_priority(limit, operation)
            ticket.route.append((self._limiter(limit), key, (-priority, *place)))
        self._advance(ticket)
        return ticket

    def began(self, ticket: Ticket) -> None:
        for limiter, key, _ in ticket.route:
            limiter.began(key, ticket, self._now())
            self._look(limiter, key)

    def hold_off(self, ticket: Ticket, for_s: float) -> None:
        """Close every lane that this running call has passed."""
        for limiter, key, _ in ticket.route:
            limiter.close(key, self._now() + for_s)

    def leave(self, ticket: Ticket) -> None:
        for limiter, key, _ in reversed(ticket.route[: ticket.passed + 1]):
            limiter.leave(key, ticket)
            self._look(limiter, key)

    def _advance(self, ticket: Ticket) -> None:
        if ticket.is_admitted:
            ticket.resume()
        else:
            limiter, key, rank = ticket.route[ticket.passed]
            limiter.ask(key, ticket, rank)
            self._look(limiter, key)

    # --- one lane

    def _look(self, limiter: Limiter[Ticket], key: bytes, due_at: float = -inf) -> None:
        if self._engine.closed or self._engine.failure is not None:
            return
        for ticket in limiter.admit(key, max(self._now(), due_at)):  # a timer may fire one clock tick early
            ticket.passed += 1
            self._advance(ticket)
        look_at = limiter.next_look(key)
        rings_at, alarm = self._alarms.get((limiter, key), (inf, None))
        if look_at < rings_at:
            if alarm is not None:
                alarm.cancel()
            self._alarms[limiter, key] = look_at, self._engine.loop.call_at(look_at, self._ring, limiter, key)

    def _ring(self, limiter: Limiter[Ticket], key: bytes) -> None:
        self._look(limiter, key, self._alarms.pop((limiter, key))[0])

    # --- one limit, across restarts

    def _limiter(self, limit: Limit) -> Limiter[Ticket]:
        name = str(limit.name)
        limiter = self._limiters.get(name)
        if limiter is None:
            limiter = self._limiters[name] = Limiter(limit.at_once, limit.windows)
            limiter.closed_until = inf  # until its row says that it is in use
            batch = self._engine.batches.of(0)
            batch.writes.append((keys.LIMIT + name.encode(), b""))
            batch.effects.append((self._restore, limiter, self._read(name, limiter.longest_s)))
        if limit.serial > self._serials.get(name, -1):
            self._serials[name] = limit.serial
            limiter.at_once, limiter.windows = limit.at_once, limit.windows
        return limiter

    def _read(self, name: str, longest_s: float) -> Saved:
        data = self._engine.storage.store.get(keys.LIMIT + name.encode())
        if data is None:
            return Saved(-inf)
        with suppress(CorruptRow):
            return RowType(Saved).unpack(data)
        until = self._alone_since_s + longest_s
        if (wait_s := until - self._engine.clock.now_ms() / 1000) > 1:
            log.warning("limit %r admits no call for %.0f s: the store was not closed, so its rate may be used up", name, wait_s)
        return Saved(until)

    @cached_property
    def _saved_order(self) -> dict[tuple[str, int], int]:
        """The place of each call that was waiting at the last close. Only a folder has this row, so it is read on demand."""
        with suppress(CorruptRow):
            calls = RowType(list[tuple[str, int]]).unpack(self._engine.storage.get(keys.LIMIT_QUEUE) or b"")
            return {call: index for index, call in enumerate(calls)}
        return {}

    def _restore(self, limiter: Limiter[Ticket], saved: Saved) -> None:
        if self._engine.recovering:
            self._engine.after_recovery.append(partial(self._restore, limiter, saved))
            return
        shift = self._now() - self._engine.clock.now_ms() / 1000
        limiter.closed_until = saved.closed_until + shift
        for key, (closed_until, begun) in saved.lanes.items():
            limiter.close(key, closed_until + shift)
            limiter.lanes[key].begun.extend(min(at + shift, self._now()) for at in begun)
        for key in list(limiter.lanes):
            self._look(limiter, key)

    def close(self) -> None:
        """Write the windows and the order of the queues for the next process."""
        if self._limiters and not self._engine.recovering:
            lanes = [lane for limiter in self._limiters.values() for lane in limiter.lanes.values()]
            tickets = sorted({ticket for lane in lanes for ticket in lane.waiting | lane.admitted}, key=lambda each: each.place)
            self._engine.batches.of(0).writes.append((keys.LIMIT_QUEUE, pack([ticket.call for ticket in tickets])))
        for _, alarm in self._alarms.values():
            alarm.cancel()
        now = self._now()
        shift = self._engine.clock.now_ms() / 1000 - now
        for name, limiter in self._limiters.items():
            if limiter.closed_until < inf:  # otherwise it was not restored, and the empty row is the safe one
                saved = Saved(limiter.closed_until + shift)
                for key, lane in limiter.lanes.items():
                    # a thread may not have reported its start
                    begun = [*lane.begun, *(now for ticket in lane.admitted if ticket.is_admitted)]
                    saved.lanes[key] = lane.closed_until + shift, [at + shift for at in begun]
                self._engine.batches.of(0).writes.append((keys.LIMIT + name.encode(), pack(saved)))


def _key_and_priority(limit: Limit, operation: Operation[Any]) -> tuple[bytes, float]:
    if limit.key is None and limit.priority is None:
        return b"", 0
    try:
        given = operation.payload.function.bind(operation.input_json)
        key = encode_value(limit.key(*given.args, **given.kwargs), "the key") if limit.key else b""
        priority = float(limit.priority(*given.args, **given.kwargs)) if limit.priority else 0
    except Exception as error:
        raise WorkflowError(
            f"{operation.name} did not run, because the key or the priority of its limit failed: {type(error).__name__}: {error}. "
            "Both must take the same arguments as the function."
        ) from error
    return key, 0 if isnan(priority) else priority
