"""Without a worker, an operator's request is either recorded and carried out later, or refused and never carried out."""

from __future__ import annotations

import asyncio
import json
import math
import time
from functools import partial

import pytest
from support.deployments import until
from support.memory_nodes import asynchronous
from support.postgres_servers import Schema
from support.ui_tabs import LEDGER, Tab, bill, fail, loan

import durable
from durable import Status
from durable.cli import main, store_access
from durable.client.bulk import in_batches
from durable.postgres.operator_desk import OperatorDesk


@pytest.fixture
def schema(monkeypatch: pytest.MonkeyPatch) -> Schema:
    """It has a failed order, a loan that waits, a schedule, and no worker."""

    async def fill() -> None:
        async with durable.open(made.url) as worker:
            await fail(worker, "order")
            await worker.schedule("eu", bill, "Europe", cron="0 3 29 2 *")
            handle = await worker.submit(loan, workflow_id="loan")
            while not await handle.journal():
                await asyncio.sleep(0.02)

    monkeypatch.setattr(store_access, "BUSY_S", 0.0)
    LEDGER.clear()
    made = Schema()
    asyncio.run(fill())
    return made


@pytest.mark.parametrize(
    "command",
    ["retry order", "retry --status failed", "forget order", "purge --older-than 0", "schedule eu --end", "send order go 1"],
)
def test_refused_command_leaves_nothing_for_the_next_worker(schema: Schema, command: str) -> None:
    assert main([*command.split(), "--store", schema.url]) == 1
    assert schema.one("select count(*) from durable.requests") == 0


@pytest.mark.parametrize("command", ["retry --status failed", "purge --older-than 0"])
def test_bulk_command_is_refused_in_one_line_without_waiting(schema: Schema, command: str, monkeypatch, capsys) -> None:
    monkeypatch.setattr(store_access, "BUSY_S", math.inf)
    monkeypatch.setattr(OperatorDesk, "ask", lambda _, request: pytest.fail(f"the store was asked: {request}"))
    assert main([*command.split(), "--store", schema.url]) == 1
    [line] = capsys.readouterr().err.splitlines()
    assert "no worker runs" in line


@pytest.mark.parametrize("repair", [lambda client: client.retry(), lambda client: client.purge(0)], ids=["retry", "purge"])
def test_bulk_repair_of_a_program_is_refused_and_leaves_nothing(schema: Schema, repair) -> None:
    with durable.connect(schema.url) as client, pytest.raises(durable.ClusterError, match="no worker runs"):
        repair(client)
    assert schema.one("select count(*) from durable.requests") == 0


@asynchronous
async def test_worker_whose_event_loop_was_blocked_refuses_no_repair_of_its_own(schema: Schema) -> None:
    async with durable.open(f"{schema.url}&lease=2") as worker:
        time.sleep(2.1)
        assert await worker.retry() == ["order"]


def test_bulk_cancel_of_a_program_is_recorded_and_carried_out(schema: Schema) -> None:
    with durable.connect(schema.url) as client:
        cancelled = client.cancel(workflow=loan.name)
    assert cancelled == ["loan"]
    assert cancelled.refused == {}
    with durable.open(schema.url) as worker:
        until(lambda: worker.handle("loan").status() is Status.CANCELLED)


@asynchronous
async def test_bulk_retry_stores_no_more_requests_once_the_worker_is_gone(schema: Schema, monkeypatch) -> None:
    async with durable.open(schema.url) as worker:
        await fail(worker, "other")
    monkeypatch.setattr("durable.client.bulk.in_batches", partial(in_batches, size=1))
    schema.register()
    async with durable.connect(schema.url) as client:
        retrying = asyncio.ensure_future(client.retry())
        await asyncio.to_thread(until, lambda: schema.one("select count(*) from durable.requests"))
        schema.sql("update durable.workers set lease = '0 seconds'")
        retried = await retrying
    assert type(retried.refused["order"]) is durable.OutcomeUnknown
    assert type(retried.refused["other"]) is durable.ClusterError
    assert schema.sql("select distinct workflow_id from durable.requests") == [("order",)]


@pytest.mark.parametrize(
    ("commands", "shown", "status"),
    [
        (["cancel loan"], "a cancel", Status.CANCELLED),
        (["terminate loan"], "a termination", Status.CANCELLED),
        (["pause loan"], "a pause", Status.PAUSED),
        (
            ["pause loan", "send loan approval true", "send loan approval false", "resume loan"],
            "false in channel",
            Status.COMPLETED,
        ),
    ],
)
def test_recorded_command_is_shown_and_carried_out(schema: Schema, commands, shown: str, status: Status, capsys) -> None:
    for command in commands:
        assert main([*command.split(), "--store", schema.url]) == 0
        assert "recorded. Nobody runs" in capsys.readouterr().err
    main(["show", "loan", "--store", schema.url])
    assert shown in capsys.readouterr().out
    with durable.open(schema.url) as worker:
        until(lambda: worker.handle("loan").status() is status)


def test_message_behind_a_recorded_termination_is_refused(schema: Schema) -> None:
    main(["terminate", "loan", "--store", schema.url])
    assert main(["send", "loan", "approval", "true", "--store", schema.url]) == 1


def test_cancel_of_600_is_recorded_without_an_error(schema: Schema, capsys) -> None:
    with durable.connect(schema.url) as client:
        client.submit_many(loan, {f"loan-{number}": None for number in range(600)}, labels={"many": "yes"})
    with durable.open(schema.url) as worker:
        until(lambda: worker.totals().open == 602)
    assert main(["cancel", "--label=many=yes", "--yes", "--json", "--store", schema.url]) == 0
    assert len(json.loads(capsys.readouterr().out)["cancelled"]) == 600
    with durable.open(schema.url) as worker:
        until(lambda: worker.totals().open == 2)


@pytest.mark.parametrize(("command", "code", "words"), [("cancel loan", 0, "recorded."), ("retry --status failed", 1, "may still")])
def test_worker_that_dies_is_noticed_when_its_lease_ends(schema: Schema, command: str, code: int, words: str, capsys) -> None:
    schema.register()
    schema.sql("update durable.workers set lease = '3 seconds'")
    assert main([*command.split(), "--store", schema.url]) == code
    assert words in capsys.readouterr().err


@asynchronous
async def test_run_by_hand_that_waits_for_a_worker_is_not_started_twice(schema: Schema) -> None:
    async with durable.connect(schema.url) as client:
        tab = await Tab(client).open("/schedules")
        request = tab.filled("Run now")
        assert (await tab.open(**request)).said.startswith("Recorded.")
        assert "Nothing was started" in (await tab.open(**request)).said
    assert schema.one("select count(*) from durable.requests") == 1


@pytest.mark.parametrize("verb", ["cancel", "terminate"])
def test_stop_follows_a_retry_that_waits_for_a_worker(schema: Schema, verb: str) -> None:
    with durable.connect(schema.url, patience=1) as client, pytest.raises(durable.OutcomeUnknown):
        client.handle("order").retry()
    assert main([verb, "order", "--store", schema.url]) == 0
    assert schema.one("select count(*) from durable.requests") == 2
