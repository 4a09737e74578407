"""The database is there, but refuses: a missing grant, a trigger, a timeout, or a spell of being read-only."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from support.memory_nodes import asynchronous, until
from support.postgres_servers import Schema, require

import durable

require()
from support import postgres_app as app

from durable.postgres import query_batching

REFUSE = """
    create function durable.refuse() returns trigger language plpgsql as $$ begin raise 'not so' using errcode = '{}'; end $$;
    create trigger refuse before insert on durable.journal for each row when (new.kind = 'd') execute function durable.refuse()"""


def errors_in(caplog: Any) -> list[str]:
    return [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]


def test_pauses_double_up_to_a_minute_and_begin_afresh_after_a_quiet_time(monkeypatch: pytest.MonkeyPatch) -> None:
    times = iter([0, 1, 3, 7, 15, 31, 63, 123, 400])
    monkeypatch.setattr(query_batching, "monotonic_s", lambda: next(times))
    backoff = query_batching.Backoff()
    assert [backoff.next_s() for _ in range(9)] == [1, 2, 4, 8, 16, 32, 60, 60, 1]


@pytest.mark.parametrize(("code", "runs"), [("insufficient_privilege", 1), ("unique_violation", 3)])
@asynchronous
async def test_a_refused_commit_is_logged_and_repeats_no_function_at_once(db: Schema, caplog: Any, code: str, runs: int) -> None:
    db.sql(REFUSE.format(code))
    app.RAN.clear()
    async with durable.connect(db.url) as client:
        handle = await client.submit(app.pg_steps, 1)
        async with durable.open(db.url):
            await until(lambda: len(errors_in(caplog)) == 2)
            db.sql("drop trigger refuse on durable.journal")
            assert await handle == 0
    assert [("not so" in each, each[-7:]) for each in errors_in(caplog)] == [(True, "in 1 s."), (True, "in 2 s.")]
    assert list(app.RAN.values()) == [runs]


@asynchronous
async def test_a_statement_that_times_out_fails_alone(db: Schema) -> None:
    url = db.url + "&options=-cstatement_timeout%3D300"
    async with durable.connect(url, patience=90) as client:
        with db.server.connect() as holder:
            holder.execute(f"lock table {db.name}.executions")
            with pytest.raises(durable.ClusterError, match="statement timeout"):
                await client.totals()
        assert await (await client.submit("later")).status() is durable.Status.PENDING


@asynchronous
async def test_a_client_reads_while_its_submit_waits_for_a_read_only_database(server: Any, caplog: Any) -> None:
    own = server()
    async with durable.open(own.url) as worker:
        await (await worker.submit(app.pg_echo, 1, "early"))
    own.configure("default_transaction_read_only", "on")
    async with durable.connect(own.url, patience=90) as client:
        submit = asyncio.ensure_future(client.submit(app.pg_echo, 2))
        await until(lambda: "read-only" in caplog.text)
        connection = client._desk._connection
        while connection.connections < 5:  # each try of the submit ends a connection
            assert await client.handle("early") == 1
        assert caplog.text.count("read-only") == 1
        own.configure("default_transaction_read_only", "off")
        assert await (await submit).status() is durable.Status.PENDING
