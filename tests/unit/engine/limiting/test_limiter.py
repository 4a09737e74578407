"""Whatever happens at a limiter, no window holds too many calls, no call waits in vain, and nothing is left behind."""

from __future__ import annotations

from math import inf

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from durable.engine.limiting.limiter import EVERY_FUNCTION, Limiter

KEY = b"ann"
EVENTS = st.tuples(st.sampled_from(["ask", "ask", "ask", "begin", "begin", "leave", "close", "wait"]), st.integers(0, 5))
FUNCTIONS = "charge", "poll", EVERY_FUNCTION


def function_of(ticket: int) -> str:
    return FUNCTIONS[ticket % len(FUNCTIONS)]


@settings(max_examples=150, derandomize=True, deadline=None, database=None)
@given(
    st.none() | st.integers(1, 3),
    st.lists(st.tuples(st.integers(1, 9), st.integers(1, 4)), max_size=2),
    st.lists(EVENTS, min_size=15, max_size=50),
)
@pytest.mark.slow
def test_limiter_admits_a_ticket_exactly_when_there_is_room(
    at_once: int | None, windows: list[tuple[int, int]], events: list[tuple[str, int]]
) -> None:
    limiter = Limiter[int](at_once, windows)
    waiting: dict[int, int] = {}
    admitted = list[int]()
    running = list[int]()
    begun = list[float]()
    now = 0.0
    closed_until = dict.fromkeys(FUNCTIONS, 0.0)

    def has_room() -> bool:
        within = all(len(admitted) + sum(at + length > now for at in begun) < most for length, most in windows)
        return within and len(admitted) + len(running) < (at_once or inf)

    def not_held_back() -> list[int]:
        return [ticket for ticket in waiting if now >= max(closed_until[function_of(ticket)], closed_until[EVERY_FUNCTION])]

    def look() -> None:
        for ticket in limiter.admit(KEY, now):
            assert has_room()
            assert ticket == min(not_held_back(), key=waiting.__getitem__)
            del waiting[ticket]
            admitted.append(ticket)

    def happen(event: str, n: int, new: int = 0) -> None:
        nonlocal now
        if event == "ask":
            waiting[new] = n
            limiter.ask(KEY, new, (n,), function_of(new))
        elif event == "begin" and admitted:
            running.append(admitted.pop(n % len(admitted)))
            begun.append(now)
            limiter.mark_begun(KEY, running[-1], now)
        elif event == "leave" and (tickets := [*running, *admitted, *waiting]):
            limiter.leave(KEY, ticket := tickets[n % len(tickets)])
            if waiting.pop(ticket, None) is None:
                (running if ticket in running else admitted).remove(ticket)
        elif event == "close":
            closed_until[function_of(new)] = max(closed_until[function_of(new)], now + n)
            limiter.close(KEY, now + n, function_of(new))
        elif event == "wait":
            now += n
        if event != "wait" or limiter.next_check_at(KEY) <= now:
            look()
        assert not (not_held_back() and has_room())

    for new, (event, n) in enumerate(events):
        happen(event, n, new)
    while limiter.lanes:
        assert now < 1_000
        happen(*(("begin", 0) if admitted else ("leave", 0) if running else ("wait", 1)))
    assert not waiting
    assert all(later - earlier >= length for length, most in windows for earlier, later in zip(begun, begun[most:], strict=False))
