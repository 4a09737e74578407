"""Strangers can't flood a node's log."""

from __future__ import annotations

import pytest
from support.memory_nodes import asynchronous

from durable.net.transports import refusal_log


@asynchronous
async def test_a_flood_is_a_few_lines_and_hides_no_other_reason(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    told = refusal_log.Refusals()
    for number in range(1_000):
        told.rejected(f"host-{number % 100}", "not one of ours")
        told.rejected("host-1", "replayed")
    told.rejected("host-99", "another key or cluster")
    assert caplog.text.count("refused host-") == len(told.recent()) == refusal_log.HOSTS_MAX + 1
    monkeypatch.setattr(refusal_log, "REPEAT_S", -1.0)
    told.rejected("host-99", "another key or cluster")
    assert caplog.text.count("refused host-99") == 2
