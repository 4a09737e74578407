"""Local health: what moves the score, and its bounds."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from durable.cluster.membership.health import CHANGES, SCORE_MAX, Evidence, LocalHealth


def test_only_an_answered_probe_lowers_the_health_score() -> None:
    """Lifeguard, "Local Health Aware Probe": only success lowers the score; trouble of our own raises it by
    one.
    """
    assert set(CHANGES) == set(Evidence)
    assert [evidence for evidence, change in CHANGES.items() if change < 0] == [Evidence.PROBE_ANSWERED]
    assert set(CHANGES.values()) == {-1, 1}


@given(st.lists(st.tuples(st.sampled_from(Evidence), st.integers(0, 4))))
def test_health_score_stays_between_zero_and_eight(events: list[tuple[Evidence, int]]) -> None:
    health = LocalHealth()
    for evidence, times in events:
        health.record(evidence, times)
        assert 0 <= health.score <= SCORE_MAX == 8
        assert health.multiplier == health.score + 1


def test_disabled_local_health_ignores_evidence() -> None:
    health = LocalHealth(enabled=False)
    health.record(Evidence.STALLED, times=5)
    assert health.multiplier == 1
