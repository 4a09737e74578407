"""The owner's side of `durable.engine.limiting.tickets`: a `Limiter` whose every ticket is also a row.

An owner measures windows on its event loop's clock. The rows tell the next owner when bodies began, but by a wall clock that may
differ from its own. So on another machine, a window of up to a minute begins afresh with the bodies that were in it. An hour would
be too long for that: an hourly limit trusts the clocks to within `CLOCK_SLACK_S`.
"""

from __future__ import annotations

import asyncio
from bisect import insort
from collections.abc import Callable, Iterable, Iterator
from math import inf

from durable.engine.core.state import NodeState, Ownership
from durable.engine.limiting.limiter import Blockage, Limiter
from durable.engine.limiting.stalls import StallWatch
from durable.engine.limiting.tickets import EVERY_KEY, SHORT_WINDOW_S, Phase, Ticket, key_of
from durable.journal.codec import pack
from durable.journal.entries import Envelope

CLOCK_SLACK_S = 2.0


class LimitOwner:
    """One limit, for as long as this node runs its partition. ``send(ownership, envelope)`` carries a grant to its requester.
    ``has_one_clock`` says that all owners run on one machine."""

    def __init__(
        self,
        engine: NodeState,
        ownership: Ownership,
        send: Callable[[Ownership, Envelope], None],
        stalls: StallWatch,
        *,
        has_one_clock: bool,
    ) -> None:
        self.ownership = ownership
        self._engine = engine
        self._send = send
        self._stalls = stalls
        self._has_one_clock = has_one_clock
        self._now = engine.loop.time
        self._limiter: Limiter[int] = Limiter(None, ())
        self._tickets: dict[int, Ticket] = {}
        """The tickets that have a row, by token."""
        self._last_arrival_number = 0
        self._quota_read_ms = 0
        """The `Ticket.asked_ms` of the ticket whose ``at_once`` and ``windows`` apply."""
        self._short_windows_full_at = -inf
        """When the short windows count as full, after `durable move`."""
        self._lane_timers: dict[bytes, asyncio.TimerHandle] = {}
        """The timer for the next check of each lane."""
        self._deletion_timers: dict[int, asyncio.TimerHandle] = {}
        """The deletion of each ended ticket."""

    def apply_report(self, reported_ticket: Ticket) -> None:
        """Act on a ticket that a requester has sent. It may be a repetition, or out of date."""
        stored_ticket = self._tickets.get(reported_ticket.token)
        if reported_ticket.phase is Phase.WAITING:
            self._enqueue(reported_ticket, stored_ticket)
        elif stored_ticket is None or stored_ticket.phase is Phase.ENDED:
            return
        elif reported_ticket.phase is Phase.BEGUN and stored_ticket.phase is Phase.GRANTED:
            self._begin(stored_ticket)
            self._write(stored_ticket)
        elif reported_ticket.phase >= Phase.ENDED:
            self._end(stored_ticket, reported_ticket)
        self._check_lane(reported_ticket.key)

    def _enqueue(self, reported_ticket: Ticket, stored_ticket: Ticket | None) -> None:
        self._apply_newest_quota(reported_ticket)
        if stored_ticket is None:
            self._last_arrival_number += 1
            reported_ticket.arrival = self._last_arrival_number
            self._tickets[reported_ticket.token] = reported_ticket
            rank = *reported_ticket.rank, reported_ticket.arrival
            self._limiter.ask(reported_ticket.key, reported_ticket.token, rank, reported_ticket.function)
            self._write(reported_ticket)
        elif reported_ticket.asked_ms > stored_ticket.asked_ms:  # a deploy has changed the numbers
            stored_ticket.since_ms = stored_ticket.since_ms or stored_ticket.asked_ms
            stored_ticket.at_once = reported_ticket.at_once
            stored_ticket.windows = reported_ticket.windows
            stored_ticket.asked_ms = reported_ticket.asked_ms
            self._write(stored_ticket)

    def _apply_newest_quota(self, ticket: Ticket) -> None:
        limiter = self._limiter
        if ticket.asked_ms >= self._quota_read_ms:
            self._quota_read_ms = ticket.asked_ms
            if (limiter.at_once, limiter.windows) != (ticket.at_once, ticket.windows):
                limiter.at_once = ticket.at_once
                limiter.windows = ticket.windows
                for key in limiter.lanes:
                    self._check_lane_at(key, self._now())
        limiter.closed_until = self._short_windows_full_at + min(limiter.longest_window_s, SHORT_WINDOW_S)

    def _begin(self, ticket: Ticket) -> None:
        ticket.phase = Phase.BEGUN
        ticket.began_ms = self.ownership.now_ms()
        self._limiter.mark_begun(ticket.key, ticket.token, self._now())

    def _end(self, ticket: Ticket, reported_ticket: Ticket) -> None:
        if ticket.phase is Phase.GRANTED and reported_ticket.phase is Phase.ENDED:
            self._begin(ticket)
        self._limiter.leave(ticket.key, ticket.token)
        if reported_ticket.hold_off_s:
            self._limiter.close(ticket.key, self._now() + reported_ticket.hold_off_s, ticket.function)
        keep_row_s = max(self._limiter.longest_window_s, reported_ticket.hold_off_s)
        if ticket.phase is Phase.BEGUN and keep_row_s:  # the next owner needs the row while it counts in a window or a hold-off
            ticket.phase = Phase.ENDED
            ticket.ended_ms = self.ownership.now_ms()
            ticket.hold_off_s = reported_ticket.hold_off_s
            self._write(ticket)
            self._delete_at(ticket, self._now() + keep_row_s)
        else:
            self._delete(ticket)

    # --- rows

    def _write(self, ticket: Ticket, *, is_present: bool = True) -> None:
        batch = self._engine.batches.of(self.ownership.partition)
        batch.cut()
        envelope = ticket.envelope(to_requester=True)
        batch.writes.append((key_of(envelope), pack(envelope) if is_present else None))

    def _delete(self, ticket: Ticket) -> None:
        self._deletion_timers.pop(ticket.token, None)
        if not self._engine.closed:
            del self._tickets[ticket.token]
            self._write(ticket, is_present=False)

    def _delete_at(self, ticket: Ticket, due_at: float) -> None:
        self._deletion_timers[ticket.token] = self._engine.loop.call_at(due_at, self._delete, ticket)

    def _to_loop_time(self, at_ms: int) -> float:
        """Return a recorded time on the event loop's clock. It errs on the late side."""
        slack_s = 0.001 if self._has_one_clock else CLOCK_SLACK_S
        now = self._now()
        age_s = (self.ownership.now_ms() - at_ms) / 1000
        return now - max(0.0, age_s - slack_s)

    def restore(self, ticket: Ticket) -> None:
        """Take over a row of an earlier owner. Nothing is granted before the next turn of the event loop, when all are here."""
        self._tickets[ticket.token] = ticket
        self._last_arrival_number = max(self._last_arrival_number, ticket.arrival)
        longest_window_s = max((length_s for length_s, _ in ticket.windows), default=0.0)
        trusts_recorded_time = self._has_one_clock or longest_window_s > SHORT_WINDOW_S
        began_at = self._to_loop_time(ticket.began_ms) if trusts_recorded_time else self._now()
        if ticket.key == EVERY_KEY:
            self._short_windows_full_at = self._to_loop_time(ticket.began_ms)
        self._apply_newest_quota(ticket)
        lane = self._limiter.lanes[ticket.key]
        if ticket.phase >= Phase.BEGUN and longest_window_s:
            insort(lane.start_times, began_at)
        if ticket.phase is Phase.WAITING:
            self._limiter.ask(ticket.key, ticket.token, (*ticket.rank, ticket.arrival), ticket.function)
        elif ticket.phase is Phase.ENDED:
            reopens_at = self._to_loop_time(ticket.ended_ms) + ticket.hold_off_s if ticket.hold_off_s else -inf
            self._limiter.close(ticket.key, reopens_at, ticket.function)
            self._delete_at(ticket, max(began_at + longest_window_s, reopens_at))
        else:
            holding_tokens = lane.admitted if ticket.phase is Phase.GRANTED else lane.running
            holding_tokens.add(ticket.token)
            self._send_grant(ticket)  # the requester may not have heard
        self._check_lane_at(ticket.key, self._now())

    # --- lanes

    def _send_grant(self, ticket: Ticket) -> None:
        envelope = ticket.envelope(to_requester=True, at_ms=self.ownership.now_ms())
        self._engine.batches.after(self.ownership.partition, self._send, self.ownership, envelope)

    def _check_lane(self, key: bytes, due_at: float = -inf) -> None:
        if self._engine.closed:
            return
        for token in self._limiter.admit(key, max(self._now(), due_at)):  # a timer may fire one clock tick early
            ticket = self._tickets[token]
            ticket.phase = Phase.GRANTED
            self._write(ticket)
            self._send_grant(ticket)
        self._check_lane_at(key, self._limiter.next_check_at(key))
        if self._limiter.is_blocked(key):
            self._stalls.check_soon()

    def _check_lane_at(self, key: bytes, due_at: float) -> None:
        if (alarm := self._lane_timers.pop(key, None)) is not None:
            alarm.cancel()
        if due_at < inf:
            self._lane_timers[key] = self._engine.loop.call_at(due_at, self._check_lane, key, due_at)

    # --- for operators

    def tickets(self) -> Iterable[Ticket]:
        return self._tickets.values()

    def blockages(self) -> Iterator[Blockage]:
        for key, tokens, waiting_count in self._limiter.blocked_lanes():
            tickets = [self._tickets[token] for token in tokens]
            holder_ids = sorted(ticket.holder for ticket in tickets)
            yield Blockage(tickets[0].limit, tickets[0].is_call, key, holder_ids, waiting_count)

    def close(self) -> None:
        for timer in (*self._lane_timers.values(), *self._deletion_timers.values()):
            timer.cancel()
