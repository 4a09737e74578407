"""A backlog costs the server rows in proportion to its length, whatever the planner's statistics say.

The tests count the rows and index entries that the server reads, so the machine's load does not matter.
"""

from __future__ import annotations

import asyncio
import os
import time
from types import SimpleNamespace

import pytest
from support.memory_nodes import asynchronous, until
from support.postgres_servers import Schema, require, wait_for

import durable
from durable import Context, NodeConfig
from durable.client.requests import SendMessage, Submit
from durable.journal import keys

require()
from durable import postgres
from durable.postgres import request_queue, sql_desk
from durable.postgres.id_reservations import token_of
from durable.postgres.reconnecting import ReconnectingConnection
from durable.postgres.request_queue import QueuedRequest

pytestmark = pytest.mark.slow
TABLES = "requests", "rows", "executions", "partitions", "journal"
BACKLOG = int(os.environ.get("DURABLE_BACKLOG", "3000"))
"""How many requests wait. With ``-s``, the tests print what each has cost."""
ROWS_EACH_MAX = 15
FINISHED = "select sum(executions - open) from durable.totals"


@durable.workflow("backlog-order")
async def order(ctx: Context) -> None:
    pass


@durable.workflow("backlog-counter")
async def counter(ctx: Context) -> None:
    await ctx.receive("stop")


@durable.function("backlog-hang")
async def hang() -> None:
    await asyncio.Event().wait()


@durable.workflow("backlog-busy")
async def busy(ctx: Context) -> None:
    await ctx.call(hang)


def queue(db, requests):
    rows = [
        QueuedRequest.of(
            each, token_of(each.about) if isinstance(each, Submit) else os.urandom(16), keys.partition_of(each.about), each.about
        )
        for each in requests
    ]
    db.sql(
        "insert into durable.requests (token, partition, workflow_id, workflow, body, asker) "
        "select * from unnest(%s::bytea[], %s::smallint[], %s::text[], %s::text[], %s::bytea[], %s::bigint[])",
        *request_queue.columns(rows),
    )


def submits(count, prefix="order", workflow=order):
    return [Submit(workflow.name, 1, b"null", f"{prefix}-{number}") for number in range(count)]


def rows_read(db):
    """A server process reports its counts when it ends, so wait until only the test's own is left."""
    others = "select count(*) from pg_stat_activity where backend_type = 'client backend' and application_name = %s"
    wait_for(lambda: not db.one(others, db.name), "the connections to close")
    time.sleep(0.2 if db.server.connection.info.server_version >= 150_000 else 1)
    return dict(
        db.sql(
            "select relname, seq_tup_read + (select sum(idx_tup_read) from pg_stat_user_indexes i where i.relid = t.relid) "
            "from pg_stat_user_tables t where schemaname = %s",
            db.name,
        )
    )


def for_all_tables(db, command):
    db.sql(f"{command} {', '.join(f'durable.{table}' for table in TABLES)}")


def yesterday(db):
    """Leave only finished executions, and answered requests."""
    with durable.open(db.url) as runtime:
        for handle in runtime.submit_many(order, {f"yesterday-{number}": None for number in range(200)}):
            handle.result()
    db.sql(
        "insert into durable.requests (token, partition, workflow_id, body, answer) "
        "select int4send(n), mod(n, 256), 'answered-' || n, '', '' from generate_series(1, 500) as n"
    )


def never_analysed(db):
    pass


def analysed_when_empty(db):
    for_all_tables(db, "analyze")


def vacuumed_when_empty(db):
    yesterday(db)
    for table in "requests", "rows", "executions", "journal":
        db.sql(f"delete from durable.{table}")
    for_all_tables(db, "vacuum (truncate false)")


def analysed_when_all_was_done(db):
    yesterday(db)
    for_all_tables(db, "vacuum analyze")
    db.sql("delete from durable.requests")


def analysed_under_other_owners(db):
    db.register()
    for_all_tables(db, "analyze")
    db.sql("delete from durable.workers")


def analysed_just_now(db):
    return lambda: for_all_tables(db, "analyze")


STATES = [
    never_analysed,
    analysed_when_empty,
    vacuumed_when_empty,
    analysed_when_all_was_done,
    analysed_under_other_owners,
    analysed_just_now,
]


async def finished(db, count):
    while db.one(FINISHED) < count:
        await asyncio.sleep(0.1)


async def queued_submits(db, count, prepared):
    finished_before = db.one(FINISHED)
    queue(db, submits(count))
    prepared()
    async with durable.open(db.url):
        await finished(db, finished_before + count)


async def queued_messages(db, count, prepared):
    """Half of them wait behind the submits of their executions, and half are for ten executions that exist."""
    async with durable.open(db.url) as worker:
        await worker.submit_many(counter, {f"counter-{number}": None for number in range(10)})
    late = submits(count // 4, "late", counter)
    queue(db, [SendMessage(f"counter-{number % 10}", "click", b"1", str(number)) for number in range(count // 2)])
    queue(db, [*late, *(SendMessage(each.about, "stop", b"1", "stop") for each in late)])
    prepared()
    finished_before = db.one(FINISHED)
    async with durable.open(db.url):
        await finished(db, finished_before + len(late))


async def awaited_answers(db, count, prepared):
    """A client sends everything while no worker runs, and waits for the answers."""
    async with durable.connect(db.url, patience=600) as client:
        handles = await client.submit_many(counter, {f"asked-{number}": None for number in range(count // 2)})
        sends = asyncio.gather(*(handle.send("stop") for handle in handles))
        while db.one("select pg_sequence_last_value('durable.requests_id_seq')") < count:
            await asyncio.sleep(0.1)
        prepared()
        async with durable.open(db.url):
            await sends
            await asyncio.gather(*handles)


def new_schema():
    db = Schema()
    db.url += f"&application_name={db.name}"
    for table in TABLES:
        db.sql(f"alter table durable.{table} set (autovacuum_enabled = off)")
    return db


@pytest.fixture
def polled(monkeypatch):
    """The size of each list that a poll has asked about or passed over. The slower the machine, the more of those there are."""
    sizes = []

    def count(method, statements):
        send = getattr(ReconnectingConnection, method)

        def counting(connection, statement, arguments=()):
            if statement in statements:
                sizes.extend(len(each) for each in arguments if isinstance(each, list))
            return send(connection, statement, arguments)

        monkeypatch.setattr(ReconnectingConnection, method, counting)

    count("run", [request_queue._HEAR, sql_desk._ENDED])
    count("poll", [request_queue._LOOK])
    return sizes


@pytest.mark.parametrize("state", STATES)
@pytest.mark.parametrize("backlog", [queued_submits, queued_messages, awaited_answers])
def test_a_backlog_costs_a_few_rows_for_each_request(polled, backlog, state):
    db = new_schema()
    analyse = state(db) or (lambda: None)
    before = rows_read(db)
    asyncio.run(backlog(db, BACKLOG, analyse))
    after = rows_read(db)
    rows = {table: int(after[table] - before[table]) for table in TABLES if table != "partitions"}
    print(backlog.__name__, state.__name__, {table: round(count / BACKLOG, 1) for table, count in rows.items()})
    assert max(rows.values()) <= ROWS_EACH_MAX * BACKLOG + 2 * sum(polled), rows


@asynchronous
async def test_at_max_pending_a_backlog_is_read_seldom_and_a_cancel_behind_it_still_arrives(monkeypatch):
    db = new_schema()
    looked_at_s = []
    catch_up = request_queue.Serving.catch_up

    def noted(serving):
        looked_at_s.append(time.monotonic())
        return catch_up(serving)

    async with durable.open(db.url, NodeConfig(max_pending=1, drain=0)) as worker:
        handle = await worker.submit(busy, workflow_id="first")
        queue(db, submits(5_000, "busy", busy))
        monkeypatch.setattr(request_queue.Serving, "catch_up", noted)
        await until(lambda: len(looked_at_s) >= 3)
        assert looked_at_s[2] - looked_at_s[0] >= 2 * 5_000 / request_queue.PASSED_OVER_PER_S
        postgres.cancel(db.server.connection, "first", schema=db.name)
        with pytest.raises(durable.WorkflowCancelled):
            await handle


@durable.workflow("backlog-quick")
async def quick(ctx: Context) -> None:
    await ctx.call(nothing)


@durable.function("backlog-nothing")
async def nothing() -> None:
    pass


@asynchronous
async def test_a_message_passes_a_backlog_although_there_is_a_little_room_at_every_look(monkeypatch):
    db = new_schema()
    keep = request_queue.Serving.keep

    def keep_with_room(serving):
        """Short jobs end between two looks, so the look always finds a free place, and most of its page is put off."""
        shared = {name: getattr(serving._engine, name) for name in ("config", "ownerships", "clock")}
        serving._engine = SimpleNamespace(closed=False, pending_count=lambda: 2, **shared)
        return keep(serving)

    monkeypatch.setattr(request_queue.Serving, "keep", keep_with_room)
    async with durable.open(db.url, NodeConfig(max_pending=3, park_after=0, drain=0)) as worker:
        handle = await worker.submit(counter, workflow_id="counter")
        queue(db, [*submits(600, "quick", quick), SendMessage("counter", "stop", b"1", "stop")])
        await handle
        assert db.one("select count(*) from durable.requests") > 200  # the message is not yet in the first page


@asynchronous
async def test_a_cancel_behind_a_backlog_is_not_overtaken_by_its_own_submit():
    charged_ids = []

    @durable.function("backlog-charge")
    async def charge() -> None:
        charged_ids.append(durable.current_call().workflow_id)

    @durable.workflow("backlog-charging")
    async def charging(ctx: Context) -> None:
        await ctx.call(charge)

    db = new_schema()
    queue(db, submits(250, "charging", charging))
    queue(db, [SendMessage(f"charging-{number % 50}", "note", b"1", str(number)) for number in range(request_queue.AT_ONCE_MAX)])
    for workflow_id in "charging-0", "charging-1":
        postgres.cancel(db.server.connection, workflow_id, schema=db.name)
    async with durable.open(db.url, NodeConfig(max_pending=1, drain=0)):
        await until(lambda: len(charged_ids) >= 2)
    assert not {"charging-0", "charging-1"} & set(charged_ids)
