"""Submits that only PostgreSQL has: without a worker, before the code is deployed, and in the caller's transaction."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from support.deployments import deployed
from support.memory_nodes import asynchronous
from support.postgres_servers import Schema, wait_for

import durable
from durable import Context, Status, postgres
from durable.client.requests import Submit
from durable.workflows.registry import REGISTRY

pytestmark = pytest.mark.slow


@durable.workflow("submits-one")
async def takes_one(ctx: Context, value: int) -> list[int]:
    return [value, await ctx.receive("in", int)]


@durable.function("submits-receipt")
async def receipt(cents: int) -> None:
    await durable.current_call().emit(cents)


@durable.workflow("submits-pay")
async def pay(ctx: durable.Context, cents: int) -> int:
    await ctx.call(receipt, cents)
    return cents


def test_submits_wait_for_a_worker_in_order(db: Schema) -> None:
    with durable.open(db.url) as worker:
        assert worker.submit(takes_one, 1, "id", send=("in", 10)).result(90) == [1, 10]
    with durable.connect(db.url) as client:
        for value in (2, 3, 2):
            handle = client.submit(takes_one, value, "id", again=True, send=("in", 10 * value), key=str(value), labels={"a": "b"})
        assert handle.status() == Status.PENDING
        assert handle.metadata().labels == {"a": "b"}
        with pytest.raises(TimeoutError):
            handle.result(0.05)  # the result of the first run would be out of date
        late = client.submit(takes_one, 1, send=("in", 1), timeout=0.001)
        unknown = client.submit("submits-not-deployed")
        with durable.open(db.url):
            assert handle.result(90) == [3, 30]
            assert handle.metadata().run == 2
            wait_for(lambda: unknown.status() is Status.WAITING, "it waits for its code")
            wait_for(lambda: late.status().finished, "it ends")
            assert late.metadata().times_out_at < late.metadata().created_at


def test_a_submit_by_name_takes_the_version_that_arrives_later(db: Schema) -> None:
    async def late(ctx: Context) -> str:
        return "done"

    with durable.connect(db.url) as client:
        handle = client.submit("submits-deployed-late")
        with durable.open(db.url):
            wait_for(lambda: handle.status() is Status.WAITING, "it waits for its code")
            durable.workflow("submits-deployed-late", version=3)(late)
            assert handle.result(90) == "done"
            assert handle.metadata().version == 3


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


def test_no_name_is_refused_while_a_live_worker_has_announced_nothing(db: Schema) -> None:
    db.sql("update durable.workers set workflows = '{another}' where session = %s", db.register())
    with durable.connect(db.url) as client:
        with pytest.raises(durable.NotRegistered, match="they have: another"):
            client.submit("submits-unheard-of")
        db.register(owner=False)  # as a worker of an earlier release does
        postgres.submit(db.server.connection, "submits-unheard-of", workflow_id="id", check_name=True, schema=db.name)
        assert client.handle("id").status() is Status.PENDING


def test_a_submit_that_waits_for_a_worker_counts_among_the_versions_in_use(db: Schema) -> None:
    with durable.connect(db.url) as client:
        client.submit(pay, 100, "invoice")
        assert [(one.workflow, one.executions, one.oldest) for one in client.versions()] == [(pay.name, 1, "invoice")]


@pytest.mark.parametrize("keywords", [{}, {"send": ("in", 1)}])
@pytest.mark.parametrize(("first_ends", "cents", "paid"), [("commit", 999, None), ("commit", 100, 100), ("rollback", 999, 999)])
def test_two_open_transactions_do_not_both_get_one_id(db: Schema, first_ends: str, cents: int, paid: int, keywords: dict) -> None:
    with db.server.connect() as one, db.server.connect() as other, ThreadPoolExecutor(1) as thread:
        postgres.submit(one, pay, 100, "invoice", schema=db.name, **keywords)
        rival = thread.submit(postgres.submit, other, pay, cents, "invoice", schema=db.name, **keywords)
        wait_for(lambda: rival.done() or db.one("select count(*) from pg_locks where not granted"), "the rival waits")
        getattr(one, first_ends)()
        assert isinstance(rival.exception(60), durable.WorkflowAlreadyExists) == (paid is None)
        other.commit()
    with durable.open(db.url) as runtime:
        assert runtime.handle("invoice").result(60) == (paid or 100)


def test_an_id_whose_submit_was_refused_can_be_used_in_a_transaction(db: Schema) -> None:
    with durable.open(db.url), db.server.connect() as connection:
        with patch.dict(REGISTRY.workflows, clear=True):  # as a caller without the code, which cannot check the input
            postgres.submit(connection, pay.name, "much", "invoice", schema=db.name)
        connection.commit()
        connection.autocommit = True
        with pytest.raises(durable.EncodingError):
            postgres.result(connection, "invoice", 60, schema=db.name)
        postgres.submit(connection, pay, 100, "invoice", schema=db.name)
        assert postgres.result(connection, "invoice", 60, schema=db.name) == 100


def test_pending_run_shows_the_stream_of_the_previous_run(db: Schema) -> None:
    with durable.open(db.url) as runtime:
        runtime.submit(pay, 100, "invoice", again=True).result(60)
    with durable.connect(db.url) as client:
        handle = client.submit(pay, 200, "invoice", again=True)
        stream = handle.stream()
        assert next(stream).value == 100
        assert handle.status() == durable.Status.PENDING
        assert handle.metadata().run == 1
        with durable.open(db.url):
            assert [item.value for item in stream] == [200]


@asynchronous
async def test_a_client_reads_the_stream_of_an_id_that_was_purged_and_used_again(db: Schema) -> None:
    async with durable.open(db.url), durable.connect(db.url) as client:
        await (first := await client.submit(pay, 100, "invoice", again=True))
        await first.forget()
        await (second := await client.submit(pay, 200, "invoice", again=True))
        async with asyncio.timeout(10):
            assert [(item.position, item.value) async for item in second.stream()] == [(2, 200)]


BEGUN: list[int] = []


@durable.function("submits-begin")
async def begin(number: int) -> None:
    BEGUN.append(number)


@durable.workflow("submits-in-turn", limit=durable.Limit(at_once=1))
async def in_turn(ctx: Context, number: int) -> None:
    await ctx.call(begin, number)
    if number == 0:
        await ctx.receive("go")


@pytest.mark.parametrize("is_down", [False, True])
def test_submits_that_follow_each_other_pass_a_limit_in_that_order(is_down: bool, tmp_path: Path) -> None:
    async def submit_all(caller: Any) -> list[str]:
        return [(await caller.submit(in_turn, number)).workflow_id for number in range(1, 20)]

    BEGUN.clear()
    with deployed("postgres", tmp_path) as store:
        first = store.client.submit(in_turn, 0).workflow_id
        wait_for(lambda: BEGUN, "the first has the place")
        if is_down:
            store.stop()
        ids = store.run(submit_all) if is_down else store.on_workers_loop(submit_all)
        if is_down:
            store.start()
        wait_for(lambda: all(store.client.handle(each).metadata().waits_for_limits for each in ids), "all are queued")
        store.client.handle(first).send("go")
        store.client.handle(ids[-1]).result(60)
    assert list(dict.fromkeys(BEGUN)) == list(range(20))
