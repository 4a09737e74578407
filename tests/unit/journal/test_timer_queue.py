"""`TimerQueue`: every timer comes due once and in order, whether it is added or read from its row."""

from hypothesis import given
from hypothesis import strategies as st

from durable.journal.timer_queue import TimerQueue

WINDOW_MS = 10_000
TICK_MS = 500
END_MS = 60_000
AROUND_A_TICK_MS = st.sampled_from([ticks * TICK_MS + offset for ticks in range(1, 21) for offset in (-1, 0, 1)])
DELAYS_MS = st.one_of(st.integers(1, 30_000), AROUND_A_TICK_MS)
"""Any delay, or one that ends within a millisecond of a tick, as every window does."""


@given(st.lists(st.tuples(st.integers(0, 20), DELAYS_MS), max_size=40), st.integers(1, 20))
def test_timers_come_due_in_order_and_none_is_missed(steps_and_delays, ticks_per_step):
    queue = TimerQueue(WINDOW_MS)
    rows = []
    due_timers = []
    for step, now_ms in enumerate(range(0, 20 * ticks_per_step * TICK_MS + END_MS, ticks_per_step * TICK_MS)):
        if queue.needs_extension(now_ms):
            queue.extend(now_ms, [row for row in rows if queue.window_end_ms <= row[0] < now_ms + WINDOW_MS])
        for index, (added_at_step, delay_ms) in enumerate(steps_and_delays):
            if added_at_step == step:
                rows.append((now_ms + delay_ms, f"w{index}", 0, 0))
                queue.add(rows[-1])
        newly_due = queue.pop_due(now_ms)
        assert all(fire_at_ms <= now_ms for fire_at_ms, *_ in newly_due)
        due_timers += newly_due
    assert due_timers == sorted(rows)
    assert len(queue) == 0


def test_a_timer_in_the_last_millisecond_of_the_window_is_kept():
    queue = TimerQueue(WINDOW_MS)
    queue.extend(0, [])
    last_timer = (WINDOW_MS - 1, "inside", 0, 0)
    assert queue.add(last_timer)
    assert not queue.add((WINDOW_MS, "beyond", 0, 0))
    assert queue.pop_due(WINDOW_MS) == [last_timer]
