"""Which execution runs next, and which is parked."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest
from support.memory_nodes import asynchronous, turns

from durable import NodeConfig
from durable.engine.core.run_queue import TURN_S, RunQueue


def fake(name: str) -> Any:
    return SimpleNamespace(
        workflow_id=name,
        machine=None,
        is_ready=False,
        is_queued=False,
        parking_batch=None,
        has_slot=False,
        idle_since_s=0.0,
        has_pending_cancel=False,
    )


def raises(_: Any, error: BaseException) -> None:
    raise error


@asynchronous
async def test_run_queue_yields_to_the_event_loop_after_each_time_slice(monkeypatch: pytest.MonkeyPatch) -> None:
    loop = asyncio.get_running_loop()
    begin = loop.time()
    driven = 0
    between = []

    def drive(_: Any) -> None:
        nonlocal driven
        driven += 1

    scheduler = RunQueue(NodeConfig(), drive, lambda: None, lambda e: None, lambda e: False, raises)
    monkeypatch.setattr(loop, "time", lambda: begin + driven * TURN_S / 4)  # each takes a quarter of a turn
    for number in range(11):
        scheduler.wake(fake(str(number)))
    while driven < 11:
        await asyncio.sleep(0)
        between.append(driven)
    assert between == [5, 10, 11], "others have had the loop in between"


@asynchronous
async def test_slots_are_granted_first_come_first_served() -> None:
    ran: list[str] = []
    config = NodeConfig(max_concurrent_workflows=2)
    scheduler = RunQueue(config, lambda e: ran.append(e.workflow_id), lambda: None, lambda e: None, lambda e: False, raises)
    items = [fake(name) for name in "abcd"]
    for item in items:
        scheduler.wake(item)
        scheduler.wake(item)  # twice is once
    assert scheduler.running_count == 2
    assert scheduler.queued_count == 2
    await turns()
    assert ran == ["a", "b"]
    scheduler.release(items[1])
    scheduler.release(items[0])
    scheduler.release(items[0])
    await turns()
    assert ran == ["a", "b", "c", "d"]
    for item in items:
        scheduler.release(item)
    assert scheduler.running_count == 0
    assert scheduler.queued_count == 0


@asynchronous
async def test_longest_idle_execution_is_parked_first() -> None:
    parked: list[str] = []
    config = NodeConfig(max_waiting_in_memory=2, park_after=60.0)
    scheduler = RunQueue(config, lambda e: None, lambda: None, lambda e: parked.append(e.workflow_id), lambda e: False, raises)
    items = [fake(name) for name in "abcd"]
    for item in items:
        scheduler.mark_idle(item)
    assert parked == ["a", "b"]
    scheduler.wake(items[2])
    scheduler.mark_idle(fake("e"))
    assert parked == ["a", "b"]
    scheduler.close()


@asynchronous
async def test_an_execution_whose_timer_is_due_soon_stays_in_memory() -> None:
    parked: list[str] = []
    swept = asyncio.Event()
    config = NodeConfig(park_after=0.001)

    def park(item: Any) -> None:
        parked.append(item.workflow_id)
        swept.set()

    scheduler = RunQueue(config, lambda e: None, lambda: None, park, lambda e: e.workflow_id == "soon", raises)
    scheduler.mark_idle(fake("soon"))
    scheduler.mark_idle(fake("late"))
    await swept.wait()
    assert parked == ["late"]
    scheduler.close()
