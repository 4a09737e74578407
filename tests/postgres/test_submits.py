"""Submits that only PostgreSQL has: without a worker, before the code is deployed, and in the caller's transaction."""

from __future__ import annotations

import pytest
from support.postgres_servers import Schema, wait_for

import durable
from durable import Context, Status, postgres
from durable.client.requests import Submit

pytestmark = pytest.mark.slow


@durable.workflow("submits-one")
async def takes_one(ctx: Context, value: int) -> list[int]:
    return [value, await ctx.receive("in", int)]


def test_submits_wait_for_a_worker_in_order(db: Schema) -> None:
    with durable.open(db.url) as worker:
        assert worker.submit(takes_one, 1, "id", send=("in", 10)).result(90) == [1, 10]
    with durable.connect(db.url) as client:
        for value in (2, 3, 2):
            handle = client.submit(takes_one, value, "id", again=True, send=("in", 10 * value), key=str(value), labels={"a": "b"})
        assert (handle.status(), handle.metadata().labels) == (Status.PENDING, {"a": "b"})
        with pytest.raises(TimeoutError):
            handle.result(0.05)  # the result of the first run would be out of date
        late = client.submit(takes_one, 1, send=("in", 1), timeout=0.001)
        unknown = client.submit("submits-not-deployed")
        with durable.open(db.url):
            assert (handle.result(90), handle.metadata().run) == ([3, 30], 2)
            wait_for(lambda: unknown.status() is Status.WAITING, "it waits for its code")
            wait_for(lambda: late.status().finished, "it ends")
            assert late.metadata().times_out_at < late.metadata().created_at


def test_an_id_is_used_again_in_the_callers_transaction(db: Schema) -> None:
    here = {"schema": db.name}
    with durable.open(db.url), db.server.connect() as connection:
        for value in (1, 2):
            postgres.submit(connection, takes_one, 9, "id", again=True, send=("in", 9), **here)
            connection.rollback()
            for _ in range(2):
                postgres.submit(connection, takes_one, value, "id", again=True, send=("in", value), key=str(value), **here)
            connection.commit()
            assert postgres.result(connection, "id", 90, **here) == [value, value]
        with pytest.raises(durable.MailRefused):
            postgres.submit(connection, takes_one, 2, "id", send=("in", 3), **here)
    assert db.one("select array_agg(distinct run) from durable.journal") == [1]


def test_a_name_that_no_worker_has_is_refused_unless_the_caller_insists(db: Schema) -> None:
    here = {"schema": db.name}
    with durable.open(db.url), durable.connect(db.url) as client, db.server.connect() as connection:
        with pytest.raises(durable.NotRegistered, match="no worker has a workflow named 'submits-later'"):
            postgres.submit(connection, "submits-later", check_name=True, **here)
        postgres.submit(connection, "submits-later", workflow_id="a", **here)
        connection.commit()
        with durable.connect(f"{db.url}&check_submits=off") as trusting:
            trusting.submit("submits-later", workflow_id="b")
        client._wait(lambda each: each._desk.ask(Submit("submits-later", 1, b"null", "c")))  # from a caller that has the code

        @durable.workflow("submits-later")
        async def later(ctx: Context) -> str:
            return ctx.workflow_id

        wait_for(lambda: db.one("select 'submits-later' = any(workflows) from durable.workers"), "the worker announces it")
        client._wait(lambda each: each._desk.ask(Submit("submits-later", None, b"null", "d")))
        assert [client.handle(name).result(90) for name in "abcd"] == list("abcd")
