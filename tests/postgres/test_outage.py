"""Requests that waited in the table while no worker ran count from the time of their rows."""

from __future__ import annotations

import asyncio

import pytest
from support.memory_nodes import asynchronous, reached, until
from support.postgres_servers import Schema

import durable
from durable import Context, NodeConfig, Status, WorkflowCancelled, function, postgres, workflow
from durable.postgres import request_queue
from durable.postgres.query_batching import AT_ONCE_MAX
from durable.world import SystemClock

CALLED: list[str] = []


@function("outage-charge")
async def charge(order: str) -> None:
    CALLED.append(order)
    await asyncio.Event().wait()


@workflow("outage-sell")
async def sell(ctx: Context) -> None:
    await ctx.call(charge, ctx.workflow_id)


@workflow("outage-approve")
async def approve(ctx: Context) -> str:
    return (await ctx.first(approved=ctx.receive("approval"), late=ctx.sleep(3_600))).name


@pytest.mark.parametrize("page", [AT_ONCE_MAX, 1])
@asynchronous
async def test_a_cancel_and_a_message_come_before_calls_and_later_timers(
    db: Schema, monkeypatch: pytest.MonkeyPatch, page: int
) -> None:
    monkeypatch.setattr(request_queue, "AT_ONCE_MAX", page)
    CALLED.clear()
    async with durable.open(db.url, NodeConfig(max_concurrent_workflows=1, drain=0)) as worker:
        for name in ("in time", "too late"):
            await reached(await worker.submit(approve, workflow_id=name), Status.WAITING)
        for name in ("running", "queued"):
            await worker.submit(sell, workflow_id=name)
        await until(lambda: CALLED)
    connection = db.server.connection
    postgres.cancel(connection, "queued", schema=db.name)
    for name, hours_ago in (("in time", 1.5), ("too late", 0.5)):
        postgres.send(connection, name, "approval", schema=db.name)
        db.sql("update durable.requests set at = at - %s * interval '1 hour' where workflow_id = %s", hours_ago, name)
    now_ms = SystemClock.now_ms
    monkeypatch.setattr(SystemClock, "now_ms", lambda clock: now_ms(clock) + 2 * 3_600_000)
    async with durable.open(db.url, NodeConfig(drain=0)) as worker:
        assert [await worker.handle(name) for name in ("in time", "too late")] == ["approved", "late"]
        with pytest.raises(WorkflowCancelled):
            await worker.handle("queued")
    assert "queued" not in CALLED


@pytest.mark.parametrize(("hours_ago", "status"), [(1.5, Status.CANCELLED), (0.5, Status.COMPLETED)])
@asynchronous
async def test_a_cancel_stops_an_execution_only_if_it_came_before_its_last_timer(
    db: Schema, monkeypatch: pytest.MonkeyPatch, hours_ago: float, status: Status
) -> None:
    async with durable.open(db.url) as worker:
        await reached(await worker.submit(approve, workflow_id="order"), Status.WAITING)
    postgres.cancel(db.server.connection, "order", schema=db.name)
    db.sql("update durable.requests set at = at - %s * interval '1 hour'", hours_ago)
    now_ms = SystemClock.now_ms
    monkeypatch.setattr(SystemClock, "now_ms", lambda clock: now_ms(clock) + 2 * 3_600_000)
    async with durable.open(db.url) as worker:
        await reached(worker.handle("order"), status)


@asynchronous
async def test_a_worker_that_counts_crashes_closes(db: Schema) -> None:
    """It has a gate, but none of the rows that a folder keeps for limits."""
    async with durable.open(db.url, NodeConfig(max_crashes=3)) as worker:
        assert worker._engine.calls.waiting_by_limit() == {}
