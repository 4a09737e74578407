"""The real clock never runs backwards, and other clocks outvote a wrong one."""

from __future__ import annotations

import pytest

from durable.world import SystemClock, VotedWallClock


def test_clock_ignores_a_step_back_and_follows_a_step_forward() -> None:
    walls = iter([1001.0, -2599.0, -2598.0, 5000.0])
    ticks = iter([0.0, 1.0, 2.0, 3.0, 4.0])
    clock = SystemClock(wall=lambda: next(walls), monotonic=lambda: next(ticks))
    assert [clock.now_ms() for _ in range(4)] == [1_001_000, 1_002_000, 1_003_000, 5_000_000]
    later = SystemClock(at_least_ms=9_000_000_000_000)
    assert later.now_ms() >= 9_000_000_000_000


@pytest.mark.parametrize("errors_s", [(0, -86_400, 0), (0, -3600, -1800, 0), (-3600, -3600, 0)])
def test_clock_that_was_set_back_and_is_put_right_does_not_run_ahead(errors_s):
    walls = (100_000.0 + tick + error_s for tick, error_s in enumerate(errors_s, 1))
    clock = SystemClock(100_000_000, wall=walls.__next__, monotonic=iter(range(9)).__next__)
    assert [clock.now_ms() for _ in errors_s] == [100_000_000 + 1000 * tick for tick in range(1, len(errors_s) + 1)]


@pytest.mark.parametrize(
    ("leads_s", "expected_s"),
    [([], 0), ([-3], 0), ([-3600], -3600), ([3600], 0), ([0, 3600], 0), ([0, -3600], 0), ([3600, 3601], 3600), ([-60, -61], -60)],
)
def test_other_clocks_outvote_a_wrong_one_and_the_earlier_wins_a_tie(leads_s, expected_s):
    wall = VotedWallClock()
    wall.note(wall.own_s() + lead_s for lead_s in leads_s)
    assert wall() - wall.own_s() == pytest.approx(expected_s, abs=0.9)
