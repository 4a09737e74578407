"""Rare failures on PostgreSQL: each has a clear error or is repaired, and nothing is lost."""

import asyncio

import pytest
from support.child_processes import output_of
from support.memory_nodes import asynchronous, in_virtual_time, until
from support.postgres_servers import Schema, require, wait_for

import durable
from durable.cli import main
from durable.storage import open_store

require()
import psycopg
from sqlalchemy import event
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import Session
from support import postgres_app as app

from durable import postgres
from durable.postgres import log, move, query_batching, schema
from durable.postgres.database import Database
from durable.postgres.reconnecting import ReconnectingConnection
from durable.postgres.row_cache import NotAtHand


@pytest.mark.parametrize(
    ("parameter", "message"),
    [
        ("schema=Billing", "lower-case letters"),
        ("schema=pg_billing", "no leading digit or pg_"),
        ("check_submits=yes", "check_submits must be on or off"),
    ],
)
def test_a_wrong_parameter_in_the_url_is_named(parameter, message):
    with pytest.raises(ValueError, match=message):
        Database(f"postgresql:///shop?{parameter}")


def test_without_psycopg_the_error_names_the_extra():
    program = """
        import sys
        sys.modules["psycopg"] = None
        try:
            import durable.postgres
        except ImportError as error:
            print(error)
    """
    assert ".[postgres]" in output_of(program)


def test_a_database_that_is_not_utf8_is_refused(db: Schema):
    db.sql(f"create database {db.name} encoding 'LATIN1' locale 'C' template template0")
    with pytest.raises(durable.StoreError, match="has the encoding LATIN1"):
        postgres.migrate(f"{db.url}&dbname={db.name}")


def test_statement_that_gets_no_answer_raises_unreachable(db: Schema):
    with pytest.raises(durable.Unreachable, match="no answer"), schema.connected(Database(db.url), 0.1) as connection:
        connection.execute("select pg_sleep(5)")


@asynchronous
async def test_a_connection_whose_first_statement_gets_no_answer_is_given_up(db: Schema, monkeypatch):
    """That is how a pooler behaves when it has no server."""
    monkeypatch.setenv("PGCONNECT_TIMEOUT", "1")
    monkeypatch.setattr("durable.postgres.database._PROCESS", "select 1 from pg_sleep(5)")
    database = Database(db.url)
    for error in await asyncio.gather(database.connect(), asyncio.to_thread(database.connect_blocking), return_exceptions=True):
        assert isinstance(error, durable.Unreachable)
        assert "no answer within 1 s" in str(error)


@asynchronous
async def test_a_connection_that_is_lost_before_it_has_its_settings_is_not_used(db: Schema):
    connection = ReconnectingConnection(Database(db.url))
    settings, connection._for_session = connection._for_session, "select pg_terminate_backend(pg_backend_pid())"
    with pytest.raises(durable.Unreachable, match="terminating connection"):
        await connection.open()
    assert not await connection.claim(1, "channel")
    connection._for_session = settings
    assert await connection.run("select current_setting('durable_library.schema')::int") == [(schema.VERSION,)]
    await connection.close()


@asynchronous
async def test_a_statement_is_sent_again_whatever_error_has_ended_its_connection(db: Schema):
    connection = ReconnectingConnection(Database(db.url))

    async def send(wire):
        if connection.connections == 1:  # psycopg does not count this timeout as an OperationalError
            await wire.execute("set idle_in_transaction_session_timeout = 1; begin")
            await until(lambda: not db.sql("select 1 from pg_stat_activity where pid = %s", wire.info.backend_pid))
        return await (await wire.execute("select 7")).fetchall()

    assert await connection._insist(send) == [(7,)]
    assert connection.connections == 2
    await connection.close()


@asynchronous
async def test_a_connection_that_was_not_awaited_is_named(db: Schema):
    connecting = psycopg.AsyncConnection.connect(db.server.url)
    with pytest.raises(TypeError, match="has to be awaited first"):
        postgres.submit(connecting, app.pg_echo, 1, schema=db.name)
    connecting.close()


def test_waiting_on_the_callers_connection_times_out_and_the_execution_stays(db: Schema):
    with durable.connect(db.url) as client, db.server.connect() as connection:
        connection.autocommit = True
        handle = client.submit(app.pg_echo, 1, "slow")
        with pytest.raises(TimeoutError, match=r"'slow' has not finished within 0\.1 s"):
            postgres.result(connection, "slow", timeout=0.1, schema=db.name)
        assert handle.status() is durable.Status.PENDING


@asynchronous
async def test_a_read_that_the_database_does_not_answer_is_unreachable(db: Schema):
    async with durable.connect(db.url, patience=0.3) as client:
        with db.server.connect() as holder:
            holder.execute(f"lock table {db.name}.executions")
            with pytest.raises(durable.Unreachable, match=r"no answer from .* within 0\.3 s"):
                await client.handle("order").status()


@asynchronous
async def test_a_worker_accepts_nothing_new_for_as_long_as_its_writes_are_refused(db: Schema, caplog):
    db.sql("""
        create function durable.refuse() returns trigger language plpgsql as $$ begin raise insufficient_privilege; end $$;
        create trigger refuse before insert on durable.journal for each row when (new.kind = 'd')
        execute function durable.refuse()""")
    async with durable.open(db.url) as worker:
        handle = await worker.submit(app.pg_steps, 1)
        await until(lambda: "No workflow of this worker can advance" in caplog.text)
        with pytest.raises(durable.Unreachable, match="Nothing was accepted"):
            worker._log.check(0)
        db.sql("drop trigger refuse on durable.journal")
        assert await handle == 0
        assert await (await worker.submit(app.pg_echo, "mended")) == "mended"


@asynchronous
async def test_a_worker_whose_partitions_were_taken_by_hand_registers_again(db: Schema, caplog):
    async with durable.open(db.url) as worker:
        handle = await worker.submit(app.pg_collects, workflow_id="mail")
        with db.server.connect() as holder:
            async with worker._for_log._turn:  # it must not claim the partition back before the row is locked
                db.sql("update durable.partitions set session = null where partition = 0")
                holder.execute(f"select from {db.name}.partitions where partition = 0 for update")
            await until(lambda: "the database no longer lists it" in caplog.text)
        await handle.send("mail", "end")
        assert await handle == []


@asynchronous
async def test_a_worker_whose_session_ends_while_it_loads_partitions_does_not_run_them(db: Schema):
    async with durable.open(db.url) as worker:
        handle = await worker.submit(app.pg_collects, workflow_id="mail")
        load = worker._cache.adopt
        adopt = worker._engine.adopt
        sessions = set()

        def end_session() -> None:
            worker._log.end(worker._log.session, durable.ClusterError("as planned"))

        async def load_and_end(partitions) -> None:
            worker._cache.adopt = load
            await load(partitions)
            end_session()

        worker._cache.adopt = load_and_end
        worker._engine.adopt = lambda *arguments: (sessions.add(worker._log.session), adopt(*arguments))
        end_session()
        await handle.send("mail", "end")
        assert await handle == []
        assert sessions == {worker._log.session}


@asynchronous
async def test_a_worker_that_is_refused_its_partitions_says_why_and_registers_again(db: Schema, caplog):
    async with durable.open(db.url) as worker:
        db.sql("""
            alter table durable.partitions add constraint refuse check (session is null) not valid;
            delete from durable.workers""")
        await until(lambda: "registers again in 1 s" in caplog.text)
        assert 'violates check constraint "refuse"' in caplog.text
        db.sql("alter table durable.partitions drop constraint refuse")
        assert await (await worker.submit(app.pg_echo, 1)) == 1


@pytest.mark.parametrize(
    "edit", ["update durable.executions set status = 'LOST'", "update durable.journal set rest = 'x' where kind = 's'"]
)
def test_a_row_that_was_edited_by_hand_stops_only_its_execution(db: Schema, edit: str):
    with durable.open(db.url) as worker:
        handles = [worker.submit(app.pg_collects, workflow_id=name) for name in ("edited", "sound")]
        wait_for(lambda: all(len(handle.journal()) == 1 for handle in handles), "both to wait")
    db.sql(f"{edit} {'and' if 'where' in edit else 'where'} workflow_id = 'edited'")
    with durable.open(db.url) as worker:
        worker.handle("sound").send("mail", "end")
        assert worker.handle("sound").result(90) == []
        with pytest.raises(durable.JournalCorrupted, match="'edited'"):
            worker.handle("edited").journal()


def test_an_execution_whose_start_is_damaged_is_logged_and_the_others_are_counted(db: Schema, caplog):
    with durable.open(db.url) as worker:
        for name in ("edited", "sound"):
            worker.submit(app.pg_collects, workflow_id=name)
    db.sql("update durable.journal set rest = 'x' where kind = 's' and workflow_id = 'edited'")
    with durable.connect(db.url) as client:
        assert [(one.executions, one.oldest) for one in client.versions()] == [(1, "sound")]
    assert "'edited' is not counted" in caplog.text


@durable.workflow("mishaps-calling")
async def calling(ctx, name: str):
    return await ctx.call(name)


@durable.workflow("mishaps-awaiting")
async def awaits(ctx, workflow_id: str):
    return await ctx.result_of(workflow_id)


@pytest.mark.parametrize("is_async", [False, True])
def test_a_hook_that_fails_after_the_commit_is_logged_and_the_step_stands(db: Schema, caplog, is_async: bool):
    def body(session: Session) -> str:
        event.listen(session, "after_commit", lambda _: 1 / 0)
        session.connection()
        return "booked"

    async def on_loop(session: AsyncSession) -> str:
        return await session.run_sync(body)

    durable.transaction("mishaps-hook", session=AsyncSession if is_async else Session)(on_loop if is_async else body)
    with durable.open(db.url) as worker:
        assert worker.submit(calling, "mishaps-hook").result(90) == "booked"
    assert "has committed, but a hook failed afterwards" in caplog.text


@asynchronous
async def test_an_async_transaction_can_emit(db: Schema):
    @durable.transaction("mishaps-emit")
    async def talks(connection) -> None:
        durable.current_call().emit("hello")

    async with durable.open(db.url) as worker:
        assert [item.value async for item in (await worker.submit(calling, "mishaps-emit")).stream()] == ["hello"]


@pytest.mark.parametrize("is_async", [False, True])
@asynchronous
async def test_a_transaction_commits_only_when_what_it_has_emitted_is_durable(db: Schema, is_async: bool):
    """After the commit, no attempt would emit it again."""
    emitted = []
    committed = []

    def body(connection) -> None:
        emitted.append("hello")
        durable.current_call().emit("hello")

    async def on_loop(connection) -> None:
        body(connection)

    durable.transaction("mishaps-emit-first")(on_loop if is_async else body)
    async with durable.open(db.url) as worker:
        run = worker._for_log.run

        async def slow(statement, arguments=()):
            if statement == log.APPEND and emitted and not committed:
                await asyncio.sleep(0.3)  # time for a commit that must not come
                committed.append(db.one("select count(*) from durable.outputs"))
            return await run(statement, arguments)

        worker._for_log.run = slow
        assert [item.value async for item in (await worker.submit(calling, "mishaps-emit-first")).stream()] == emitted
    assert committed == [0]


def test_a_transaction_that_committed_by_itself_and_then_failed_is_not_run_again(db: Schema):
    runs = []

    @durable.transaction("mishaps-commit", retry=durable.RetryPolicy(max_attempts=2, initial_delay=0.01))
    def commits(connection) -> None:
        runs.append(1)
        connection.execute("commit")
        raise OSError("too late")

    with durable.open(db.url) as worker, pytest.raises(durable.WorkflowFailed, match="ran COMMIT itself"):
        worker.submit(calling, "mishaps-commit").result(90)
    assert len(runs) == 1


def test_a_store_of_another_program_is_not_moved(tmp_path, capsys):
    store = open_store(tmp_path / "other.db")
    store.write([(b"key", b"value")])
    store.close()
    assert main(["move", str(tmp_path / "other.db"), Schema(migrated=False).url]) == 1
    assert "not one of durable's" in capsys.readouterr().err


def test_a_move_cuts_its_rows_into_batches_and_loses_none(monkeypatch):
    monkeypatch.setattr(move, "BATCH_ROWS", 2)
    rows = [(bytes([number]), b"value") for number in range(5)]
    assert [list(batch.items()) for batch in move.batches(rows)] == [rows[:2], rows[2:4], rows[4:]]


@in_virtual_time
async def test_a_background_job_that_fails_starts_again_after_growing_pauses(caplog):
    times = []
    background = query_batching.BackgroundTasks()

    async def job() -> None:
        times.append(round(asyncio.get_running_loop().time()))
        if len(times) < 3:
            raise KeyError("a bug")

    background.start(job)
    await asyncio.sleep(60)
    assert [each - times[0] for each in times] == [0, 1, 3]
    assert caplog.text.count("a background task failed") == 2
    waiting = background.promise()
    await background.close()
    for promise in (waiting, background.promise()):
        with pytest.raises(durable.StoreClosed):
            await promise


@in_virtual_time
async def test_callers_that_wait_for_a_row_get_the_error_of_the_query():
    async def look(_):
        raise durable.Unreachable("no answer")

    watch = query_batching.Watch(background := query_batching.BackgroundTasks(), look)
    errors = await asyncio.gather(watch.wait("a"), watch.wait("b"), return_exceptions=True)
    assert [type(each) for each in errors] == [durable.Unreachable] * 2
    await background.close()


@asynchronous
async def test_deferred_request_is_not_overtaken_by_the_next_for_its_execution(db: Schema):
    async with durable.open(db.url) as worker:
        handle = await worker.submit(app.pg_collects, workflow_id="mail")
        do = worker._serving._do
        refusals = [durable.Overloaded("not now")]

        async def refuse_once(request, workflow_id):
            if refusals:
                raise refusals.pop()
            return await do(request, workflow_id)

        worker._serving._do = refuse_once
        with db.server.connect() as connection:
            for message in ("first", "second", "end"):
                postgres.send(connection, "mail", "mail", message, schema=db.name)
        assert await handle == ["first", "second"]


@asynchronous
async def test_a_worker_keeps_the_rows_of_an_execution_whose_envelope_is_not_delivered(db: Schema, monkeypatch):
    monkeypatch.setattr("durable.postgres.row_cache.LINGER_S", 0)
    async with durable.open(db.url, durable.NodeConfig(park_after=0)) as worker:
        carry = worker._engine.post._carrier._carry_once
        may_carry = asyncio.Event()

        async def held_back(*arguments):
            await may_carry.wait()
            return await carry(*arguments)

        receiver = await worker.submit(app.pg_collects, workflow_id="receiver")
        await until(lambda: not worker._cache.is_cached("receiver"))  # so that the envelope has to be carried
        worker._engine.post._carrier._carry_once = held_back
        sender = await worker.submit(app.pg_writes, "receiver", "sender")
        await (await worker.submit(app.pg_echo, 1, "bystander"))
        await until(lambda: "sender" not in worker._engine.live and not worker._cache.is_cached("bystander"))
        worker._cache.sweep(worker._engine.live)
        assert worker._cache.is_cached("sender")
        with pytest.raises(NotAtHand):  # a forgotten row must not pass for a missing one
            worker._engine.storage.status("bystander")
        may_carry.set()
        await sender
        await receiver.send("mail", "end")
        assert await receiver == [0, 1, 2]


@asynchronous
async def test_the_next_worker_delivers_what_a_finished_execution_has_sent(db: Schema, monkeypatch):
    monkeypatch.setattr("durable.postgres.row_cache.LINGER_S", 0)
    async with durable.open(db.url, durable.NodeConfig(park_after=0, drain=0)) as worker:
        child = await worker.submit(app.pg_collects, workflow_id="child")
        await worker.submit(awaits, "child", "parent")
        await until(lambda: not worker._cache.is_cached("parent") and not worker._cache.is_cached("child"))
        worker._engine.post._carrier._carry_once = lambda *_: asyncio.Event().wait()
        await child.send("mail", "end")
        await child
    assert db.one("select status from durable.executions where workflow_id = 'parent'") != "COMPLETED"
    async with durable.open(db.url) as worker:
        assert await worker.handle("parent").result(20) == []


@pytest.mark.parametrize("why", ["reconnected", "stalled"])
@asynchronous
async def test_worker_that_lost_contact_declares_no_peer_dead_for_one_lease(db: Schema, why: str):
    async with durable.open(f"{db.url}&lease=3600") as worker:
        session = worker._session
        async with worker._for_session._turn:
            rival = db.register(owner=False)
            [(renewed_at,)] = db.sql("select to_json(renewed_at) from durable.workers where session = %s", rival)
            if why == "reconnected":  # as the rival may be doing now
                worker._for_session.connections += 1
            else:  # the database has answered nobody for a lease
                connections, beaten_s = session._contact
                session._contact = connections, beaten_s - 3600
        assert await session._judge([(rival, renewed_at, 0, 0, False)]) == set()
