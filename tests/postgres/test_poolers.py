"""Workers and clients behind PgBouncer, which they share with the application."""

from __future__ import annotations

from contextlib import ExitStack
from typing import Any

import pytest
from support.memory_nodes import asynchronous, until
from support.postgres_servers import Schema, require

import durable

require()
import psycopg
from support import postgres_app as app

from durable import postgres
from durable.postgres import poolers
from durable.postgres.database import Database
from durable.postgres.reconnecting import ReconnectingConnection

STATE = """
    select array(select name || '=' || setting from pg_settings where name !~ 'application_name|plpgsql'),
           array(select pg_listening_channels()), array(select name from pg_prepared_statements),
           array(select objid from pg_locks where locktype = 'advisory' and pid = pg_backend_pid())"""
ODD_DEFAULTS = """
    default_transaction_isolation=serializable statement_timeout=30s synchronous_commit=off standard_conforming_strings=off
    array_nulls=off bytea_output=escape datestyle=German intervalstyle=sql_standard search_path=nowhere"""


@asynchronous
async def test_the_applications_sessions_are_untouched(server: Any, pooler: Any) -> None:
    bouncer = pooler("default_pool_size = 2", "server_round_robin = 1", server=(own := server(*ODD_DEFAULTS.split())))

    def sessions() -> list[Any]:
        with ExitStack() as held:
            return [held.enter_context(bouncer.connect()).execute(STATE).fetchall() for _ in range(2)]

    before = sessions()
    postgres.migrate(bouncer.url)
    own.connection.execute(app.BANK)
    for url in (bouncer.url, own.url):
        async with durable.open(url), durable.connect(url, patience=90) as client:
            assert await (await client.submit(app.pg_everything, "durable")) == [1, 0, 1, 2]
            assert await (await client.submit(app.pg_transfer, ("durable", 4))) == 4
            handle = await client.submit(app.pg_collects, workflow_id=f"it's 100% {{odd}}, \\ {url}")
            for message, factory in (("by libpq", psycopg.Cursor), ("in the text", psycopg.ClientCursor)):
                with own.connect(cursor_factory=factory) as connection:
                    postgres.send(connection, handle.workflow_id, "mail", message)
            for message in ("\\'; %s", "end"):
                await handle.send("mail", message)
            assert await handle == ["by libpq", "in the text", "\\'; %s"]
            assert sessions() == before


@pytest.mark.parametrize("mode", ["transaction", "session"])
@asynchronous
async def test_two_workers_behind_a_pooler_keep_their_sessions(db: Schema, pooler: Any, mode: str) -> None:
    url = pooler(f"pool_mode = {mode}", "server_lifetime = 0").before(db.url) + "&lease=60"
    async with durable.open(url) as one, durable.open(url) as two, durable.connect(url, patience=90) as client:
        sessions = db.sql("select session from durable.workers order by 1")
        await until(lambda: two.counts["partitions"] == one.counts["partitions"] == 128)
        handles = [await client.submit(app.pg_steps, 3) for _ in range(8)]
        assert [await each for each in handles] == [3] * 8
        assert (await client.totals()).all == len(await client.list()) == len(await client.latest()) == 8
        assert len(await client.purge(0)) == 8
        assert db.sql("select session from durable.workers order by 1") == sessions


@pytest.mark.parametrize(("mode", "lease"), [("transaction", 2), ("session", 3_600)])
def test_a_worker_that_is_killed_behind_a_pooler_is_replaced(db: Schema, pooler: Any, spawn: Any, mode: str, lease: int) -> None:
    url = pooler(f"pool_mode = {mode}").before(db.url)
    spawn(f"{url}&lease={lease}").kill()
    with durable.open(db.url) as heir:
        assert heir.submit(app.pg_steps, 3).result(90) == 3


@pytest.mark.parametrize(
    ("settings", "verdict"),
    [
        (["pool_mode = session"], True),
        (["pool_mode = transaction"], False),
        (["pool_mode = transaction", "server_reset_query_always = 1"], False),
        (["pool_mode = transaction", "server_lifetime = 0"], False),
        (["pool_mode = statement"], False),
    ],
)
@asynchronous
async def test_session_mode_is_recognised_across_two_poolers(pooler: Any, settings: list[str], verdict: bool) -> None:
    """A load balancer may give each connection another pooler, and then no two of them ever meet in one session."""
    line = ReconnectingConnection(Database(pooler(*settings).url))
    await line.open()
    line.database = Database(pooler(*settings).url)
    try:
        assert await poolers.keeps_sessions(line) is verdict
    finally:
        await line.close()
