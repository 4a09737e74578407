"""A direct connection plans the statements of a worker's submit once. The tests count plans and pages, and never time."""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any
from unittest.mock import AsyncMock

import pytest
from support.memory_nodes import asynchronous, until
from support.postgres_servers import Schema, require, wait_for

import durable

require()
import psycopg
from support import postgres_app as app

from durable.postgres import columns, id_reservations
from durable.postgres.database import Database, cut
from durable.postgres.pipeline import PLAN_ONCE
from durable.postgres.reconnecting import ReconnectingConnection, StatementRefused

SUBMITS = 20
COUNT = f"{PLAN_ONCE} select count(*) + %s from durable.executions"
PREPARED = "select count(*) from pg_prepared_statements"
ONE_ROW = {
    "executions": "(workflow_id, partition) values ('used', 0)",
    "journal": "values ('used', '', 0, 0, 's')",
    "rows": "values ('used', '', 'key', '')",
    "requests": "(token, partition, workflow_id, workflow, body) values ('', 0, 'used', 'order', '')",
}


async def submit_in_turn(worker: Any, prefix: str, count: int) -> None:
    for number in range(count):
        await (await worker.submit(app.pg_steps, 1, f"{prefix}-{number}")).result(90)


@asynccontextmanager
async def connected(url: str) -> AsyncIterator[ReconnectingConnection]:
    connection = ReconnectingConnection(Database(url))
    try:
        yield connection
    finally:
        await connection.close()


@asynchronous
async def test_a_workers_submits_make_no_new_plans(db: Schema, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(id_reservations.Reservations, "release", AsyncMock())  # it runs by the clock, and not for each submit
    plans = []

    def note(notice: psycopg.errors.Diagnostic) -> None:
        if notice.message_primary == "PLANNER STATISTICS":
            plans.append(notice)

    async with durable.open(db.url) as worker:
        connection = worker._log._connection
        (await connection.open()).add_notice_handler(note)
        await connection.run("select set_config('log_planner_stats', 'on', false), set_config('client_min_messages', 'log', false)")
        await submit_in_turn(worker, "first", SUBMITS)  # the server makes five plans before it keeps one
        assert plans
        plans.clear()
        await submit_in_turn(worker, "later", 5 * SUBMITS)
    assert len(plans) < 2 * SUBMITS  # autovacuum may discard the plans once


@pytest.mark.parametrize("rows_at_first", [0, 1])
@asynchronous
async def test_a_submit_reads_few_pages_of_a_table_that_was_analyzed_before_it_grew(db: Schema, rows_at_first: int) -> None:
    def wait_for_statistics(application: str) -> None:  # a connection reports its reads when it closes, if not before
        wait_for(lambda: not db.sql("select 1 from pg_stat_activity where application_name = %s", application), "its statistics")
        if db.server.connection.info.server_version < 150_000:  # there another process collects the reports, and lags
            time.sleep(1.5)

    pages_read = "select sum(idx_blks_hit + idx_blks_read) from pg_statio_user_tables where relid = 'durable.executions'::regclass"
    db.sql("alter table durable.executions set (autovacuum_enabled = off)")
    async with durable.open(f"{db.url}&application_name={db.name}") as worker:
        await submit_in_turn(worker, "first", rows_at_first)
        db.sql("vacuum analyze durable.executions")
        await submit_in_turn(worker, "second", 10)
        with db.server.connect(application_name="importer") as importer:
            importer.execute(f"""
                insert into {db.name}.executions (workflow_id, partition, workflow, status, created_at, updated_at)
                select 'imported-' || n, mod(n, 256), 'order', 'COMPLETED', n, n from generate_series(1, 40000) as n""")
        wait_for_statistics("importer")
        before = db.one(pages_read)
        await submit_in_turn(worker, "third", SUBMITS)
    wait_for_statistics(db.name)
    assert 0 < (db.one(pages_read) - before) / SUBMITS < 150


def test_the_check_for_a_used_id_asks_every_table_that_load_reads(db: Schema) -> None:
    body = db.one("select prosrc from pg_proc where oid = 'durable.load'::regproc")
    assert set(re.findall(rf'from "{db.name}"\.(\w+)', body)) == ONE_ROW.keys()
    for table, row in ONE_ROW.items():
        db.sql(f"insert into durable.{table} {row}")
        [loaded] = db.sql(columns.LOAD, ["new", "used"], True)
        assert db.sql(id_reservations._LOAD_IF_USED, ["new", "used"]) == [loaded]
        db.sql(f"delete from durable.{table}")


@asynchronous
async def test_a_new_connection_prepares_again(db: Schema) -> None:
    async with connected(db.url) as connection:
        await connection.run(COUNT, [1])
        cut(await connection.open())
        assert await connection.run(COUNT, [2]) == [(2,)]
        assert connection.connections == 2
        assert await connection.run(PREPARED) == [(1,)]


@asynchronous
async def test_a_number_may_outgrow_the_type_that_was_prepared(db: Schema) -> None:
    async with connected(db.url) as connection:
        for number in (1, 2**15, 2**31, 2):
            assert await connection.run(COUNT, [number]) == [(number,)]


@asynchronous
async def test_a_refused_prepare_is_tried_again(db: Schema) -> None:
    async with connected(db.url) as connection:
        db.sql("alter table durable.executions rename to away")
        with pytest.raises(StatementRefused, match="does not exist"):
            await connection.run(COUNT, [1])
        db.sql("alter table durable.away rename to executions")
        assert await connection.run(COUNT, [1]) == [(1,)]
        assert connection.connections == 1


@asynchronous
async def test_a_cancelled_prepare_does_not_disturb_the_next_statement(db: Schema) -> None:
    async with connected(db.url) as connection:
        with db.server.connect() as rival:
            rival.execute(f"lock table {db.name}.executions")
            waiting = asyncio.create_task(connection.run(COUNT, [1]))
            await until(lambda: db.sql("select 1 from pg_locks where relation = 'durable.executions'::regclass and not granted"))
            waiting.cancel()
            await asyncio.wait([waiting])
        assert await connection.run(COUNT, [2]) == [(2,)]


@asynchronous
async def test_submits_go_on_after_another_process_has_changed_the_schema(db: Schema) -> None:
    async with durable.open(db.url) as worker:
        await submit_in_turn(worker, "before", SUBMITS)
        for table in ONE_ROW:
            db.sql(f"alter table durable.{table} add column later text")
        for function in ("load", "append"):
            definition = db.one(f"select pg_get_functiondef('durable.{function}'::regproc)")
            db.sql(f"drop function durable.{function}; {definition}")
        await submit_in_turn(worker, "after", 1)
        assert worker._log._connection.connections == 1


@pytest.mark.parametrize("mode", ["transaction", "session"])
@asynchronous
async def test_nothing_is_prepared_behind_a_pooler(db: Schema, pooler: Any, mode: str) -> None:
    async with connected(pooler(f"pool_mode = {mode}", "default_pool_size = 1").before(db.url)) as connection:
        await connection.run(COUNT, [1])
        assert await connection.write_and_read((COUNT, [1]), (PREPARED, ())) == ([(1,)], [(0,)])


@asynchronous
async def test_a_libpq_without_pipelines_still_sends_values_as_parameters(db: Schema, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(psycopg.Pipeline, "is_supported", lambda: False)
    async with connected(db.url) as connection:
        [(text, value)] = await connection.run(f"{PLAN_ONCE} select current_query(), %s::text", ["private"])
    assert value not in text
