"""The operator hears of a stalled worker, a wrong clock, an emptied schema and lost commits, and the manual's remedies work."""

from __future__ import annotations

import asyncio
import logging
import time
from datetime import UTC, datetime, timedelta

import pytest
from support.memory_nodes import asynchronous, reached, until
from support.postgres_servers import Schema, require, wait_for

import durable
from durable import Context, NodeConfig, Status
from durable.cli import main
from durable.world import SystemClock, VotedWallClock

require()
from durable import postgres, prometheus
from durable.postgres import assignment, log, pool, request_queue, schema, surveys, worker_session
from durable.postgres.database import Database
from durable.postgres.id_reservations import token_of
from durable.postgres.reconnecting import ReconnectingConnection

pytestmark = pytest.mark.slow
DAY_S = 86_400


@durable.transaction("told-pay")
async def pay(db, seconds: float) -> None:
    await db.execute("select pg_sleep(%s)", [seconds])


@durable.workflow("told-order")
async def order(ctx: Context, seconds: float = 0.0) -> None:
    await ctx.receive("go")
    await ctx.call(pay, seconds)


@durable.workflow("told-remind")
async def remind(ctx: Context) -> str:
    return "reminded"


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch):
    monkeypatch.setattr(pool, "STALLED_S", 0.3)
    monkeypatch.setattr(log, "AWAY_S", 0.3)
    monkeypatch.setattr(request_queue, "AWAY_S", 0.3)
    monkeypatch.setattr(surveys, "ANSWER_S", 0.3)


def with_role(db, grants="select, insert, update, delete on all tables in schema {schema}"):
    """Return a new role's name, and its URL."""
    role = f"role_{db.name}"
    db.sql(f"create role {role} login; grant usage on schema {db.name} to {role}; grant {grants.format(schema=db.name)} to {role}")
    return role, db.url.replace("//app@", f"//{role}@")


# --- stalls

CUT_LOG = "select pg_terminate_backend({log})"
CUT_DESK = "select pg_terminate_backend({desk})"
MISHAPS = {
    "a new password": ("alter role {role} nologin", "alter role {role} login", "steps cannot begin"),
    "a connection limit": ("alter role {role} connection limit 3", "alter role {role} connection limit -1", "too many connections"),
    "no connection for the log": ("alter role {role} nologin; " + CUT_LOG, "alter role {role} login", "cannot record its work"),
    "no connection for requests": (
        "alter role {role} nologin; " + CUT_DESK,
        "alter role {role} login",
        "cannot serve its requests",
    ),
    "no grant to write": ("revoke insert on durable.journal from {role}", "grant insert on durable.journal to {role}", "denied"),
    "no grant to answer": ("revoke delete on durable.requests from {role}", "grant delete on durable.requests to {role}", "denied"),
    "no grant to read": ("revoke select on durable.requests from {role}", "grant select on durable.requests to {role}", "denied"),
}


@pytest.mark.parametrize("mishap", MISHAPS)
@asynchronous
async def test_a_worker_that_cannot_work_says_why_until_the_cause_is_mended(db, capsys, mishap):
    cause, cure, reason = MISHAPS[mishap]
    role, url = with_role(db)
    async with durable.open(url) as worker, durable.connect(db.url) as client, asyncio.timeout(90):
        handle = await client.submit(order, workflow_id="order-7")
        await reached(handle, Status.WAITING)
        processes = {name: (await getattr(worker, f"_for_{name}").open()).info.backend_pid for name in ("log", "desk")}
        db.sql(cause.format(role=role, **processes))
        postgres.send(db.server.connection, "order-7", "go", schema=db.name)
        while not (workers := await client.workers())[0].stalled:
            await asyncio.sleep(0.05)
        assert reason in workers[0].stalled
        assert f"{worker.node_id} is stalled: {workers[0].stalled}" in workers.warnings
        assert f'durable_worker_stalled{{worker="{worker.node_id}"}} 1.0' in (await prometheus.exposition(client)).decode()
        assert await asyncio.to_thread(main, ["who", "--store", db.url]) == 0
        assert "; stalled: it" in capsys.readouterr().out

        db.sql(cure.format(role=role))
        await handle
        while (await client.workers())[0].stalled:
            await asyncio.sleep(0.05)


def test_a_worker_whose_pool_and_event_loop_are_busy_is_not_stalled(db):
    with durable.open(f"{db.url}&pool=1", NodeConfig(drain=0)) as worker, durable.connect(db.url) as client:
        worker.submit_many(order, dict.fromkeys("abc", 1.0), send=("go", None))
        wait_for(lambda: db.one("select count(*) from pg_stat_activity where wait_event = 'PgSleep'"), "a step")
        worker._wait(lambda runtime: block_soon())
        while client.totals().open:
            assert [one.stalled for one in client.workers()] == [""]


async def block_soon():
    asyncio.get_running_loop().call_later(0.1, time.sleep, 1)


def test_who_fails_once_the_lease_of_the_last_worker_has_run_out(db, capsys):
    db.register()
    assert main(["who", "--store", db.url]) == 0
    db.sql("update durable.workers set renewed_at = renewed_at - interval '2 hours'")
    assert main(["who", "--store", db.url]) == 1
    assert "its lease has run out" in capsys.readouterr().out


# --- a look that is given up


@pytest.mark.parametrize("is_pooled", [False, True], ids=["direct", "pooled"])
@asynchronous
async def test_the_server_ends_a_poll_that_was_given_up_and_no_other_statement(db, pooler, is_pooled):
    database = Database(pooler().before(db.url) if is_pooled else db.url)
    database.deadline_s = 0.2
    connection = ReconnectingConnection(database)
    assert await connection.poll("show statement_timeout") == [("1200ms",)]
    assert await connection.run("show statement_timeout") == [("0",)]
    sleepers = f"select count(*) from pg_stat_activity where state = 'active' and query = 'select pg_sleep(600) as {db.name}'"
    poll = asyncio.create_task(connection.poll(f"select pg_sleep(600) as {db.name}"))
    await until(lambda: db.one(sleepers))
    await connection.close()
    await asyncio.gather(poll, return_exceptions=True)
    await until(lambda: not db.one(sleepers))


# --- clocks


def shift_clock(monkeypatch, seconds):
    """Set the clocks of this machine and of the server wrong alike."""
    now_ms = SystemClock.now_ms
    monkeypatch.setattr(SystemClock, "now_ms", lambda clock: now_ms(clock) + round(1000 * seconds))


@pytest.fixture
def errors_s(monkeypatch):
    """How far this machine's clock and the server's are ahead. A test may change them at any time."""
    errors = {"own": 0, "server": 0}
    note = VotedWallClock.note
    monkeypatch.setattr(VotedWallClock, "own_s", lambda _: time.time() + errors["own"])
    monkeypatch.setattr(VotedWallClock, "note", lambda wall, others: note(wall, [each + errors["server"] for each in others]))
    return errors


@durable.workflow("told-trial")
async def trial(ctx: Context, seconds: float) -> None:
    await ctx.sleep(seconds)


def check_nothing_is_early(runtime):
    runtime.submit(trial, 1.0, "probe", again=True).result(60)  # long enough for a renewal, a sweep and the alarm
    assert runtime.handle("two weeks").status() is Status.WAITING
    assert runtime.handle("finished").status() is Status.COMPLETED


@pytest.mark.parametrize("wrong", ["own", "server"])
@pytest.mark.parametrize("days", [40, -40])
def test_clock_that_jumps_and_is_put_right_fires_no_timer_and_purges_nothing(db, errors_s, wrong, days):
    with durable.open(f"{db.url}&lease=2", NodeConfig(keep=30 * DAY_S)) as runtime:
        runtime.submit(trial, 0, "finished").result(60)
        runtime.submit(trial, 14 * DAY_S, "two weeks")
        for errors_s[wrong] in (0, days * DAY_S, 0):
            check_nothing_is_early(runtime)
            assert runtime.purge(30 * DAY_S) == []


@pytest.mark.parametrize("slow", ["own", "server"])
def test_correcting_a_slow_clock_fires_no_timer_that_a_right_worker_has_set(db, errors_s, slow):
    with durable.open(db.url) as runtime:
        runtime.submit(trial, 50, "sleeper")
        wait_for(lambda: runtime.handle("sleeper").status() is Status.WAITING, "the sleep")
    errors_s[slow] = -55
    with durable.open(f"{db.url}&lease=2") as runtime:
        errors_s[slow] = 0
        runtime.submit(trial, 2.0, "probe").result(60)  # long enough for a renewal and the alarm
        assert runtime.handle("sleeper").status() is Status.WAITING


def test_lead_that_no_clock_confirms_stays_in_its_partition(db, monkeypatch):
    with monkeypatch.context() as on_the_worker:
        shift_clock(on_the_worker, DAY_S)
        with durable.open(db.url) as runtime:
            runtime.submit(remind, workflow_id="ahead").result()
    with durable.open(db.url) as runtime:
        assert runtime.submit(remind, workflow_id="elsewhere").metadata().created_at / 1000 < time.time() + 5


@pytest.mark.parametrize(("skew_s", "words"), [(3600, "s ahead of"), (-3600, "s behind")])
def test_worker_does_not_start_if_the_two_clocks_are_far_apart(db, errors_s, skew_s, words):
    errors_s["own"] = skew_s
    with pytest.raises(durable.StoreError, match=words), durable.open(db.url):
        pass
    assert not db.sql("select from durable.partitions where epoch > 0")


@pytest.mark.parametrize(("skew_s", "words"), [(30, "s ahead of"), (-30, "s behind"), (0, None)])
def test_a_wrong_clock_is_named_once(db, errors_s, caplog, skew_s, words):
    errors_s["own"] = skew_s
    with durable.open(db.url) as runtime:
        runtime.submit(remind).result()
    assert [words in message for message in caplog.messages if "clock" in message] == [True] * bool(skew_s)


def test_a_delay_does_not_depend_on_the_clients_clock(db, monkeypatch):
    with monkeypatch.context() as on_the_client, durable.connect(db.url) as client:
        shift_clock(on_the_client, -7200)
        client.submit(remind, workflow_id="later", delay=1800)
    with durable.open(db.url) as runtime:
        begins_at_ms = wait_for(lambda: runtime.handle("later").metadata().begins_at, "the worker to take it")
    assert begins_at_ms / 1000 - time.time() == pytest.approx(1800, abs=120)


def test_partitions_that_are_ahead_are_named_and_come_back_after_a_stop(db, monkeypatch, caplog):
    monkeypatch.setattr(assignment, "SKEW_MAX_S", 0.5)

    def run_with_lead(lead_s):
        with monkeypatch.context() as on_the_worker:
            shift_clock(on_the_worker, lead_s)
            with durable.open(db.url) as runtime:
                runtime.submit(remind, workflow_id="same", again=True).result()

    run_with_lead(2)
    time.sleep(2)  # the manual's remedy
    with durable.open(db.url) as runtime:
        at = datetime.now(UTC) + timedelta(seconds=1)
        runtime.submit(remind, workflow_id="same", again=True, at=at).result()
        assert datetime.now(UTC) >= at - timedelta(milliseconds=5)
    assert "partitions" not in caplog.text
    run_with_lead(3600)
    with durable.open(db.url):
        assert "the time of 1 partitions is up to 3" in caplog.text


def boot_with_a_fast_clock(db):
    """Return a URL by which the server seems to have started two hours from now."""
    db.sql(
        "create function durable.pg_postmaster_start_time() returns timestamptz language sql "
        "as $$ select pg_catalog.pg_postmaster_start_time() + interval '2 hours' $$"
    )
    return f"{db.url}&lease=2&options=-csearch_path%3D{db.name},pg_catalog"


@pytest.mark.parametrize("session", [7, -7], ids=["with a lock", "behind a pooler"])
@pytest.mark.parametrize("renewed", ["-3 seconds", "2 hours"], ids=["died after the correction", "died before it"])
def test_dead_worker_is_replaced_after_the_servers_clock_was_set_back(db, session, renewed):
    url = boot_with_a_fast_clock(db)
    db.sql(worker_session.REGISTER, session, "dead", "2 seconds")
    db.sql("update durable.workers set renewed_at = now() + %s::interval", renewed)
    db.sql("update durable.partitions set session = %s", session)
    with durable.open(url) as runtime:
        assert runtime.submit(trial, 0).result(20) is None


def test_live_worker_stays_when_the_servers_clock_is_set_back(db):
    db.sql(worker_session.REGISTER, -7, "behind a pooler", "1 hour")
    db.sql("update durable.workers set renewed_at = now() + interval '2 hours'")
    with durable.open(db.url):
        time.sleep(3 * worker_session.GRACE_S)
        assert db.one("select count(*) from durable.workers") == 2


def test_id_that_a_dead_worker_has_reserved_is_free_after_the_servers_clock_was_set_back(db):
    url = boot_with_a_fast_clock(db)
    db.sql(worker_session.REGISTER, 7, "dead", "0")
    reserve = "insert into durable.requests (token, partition, workflow_id, body, asker, answer) values (%s, 0, 'a', '', 7, '')"
    db.sql(reserve, token_of("a"))
    with durable.connect(url, patience=30) as client:
        client.submit(remind, workflow_id="a")
    assert db.sql("select workflow from durable.requests where answer is null") == [(remind.name,)]


# --- a schema without its rows


def truncate_everything(db):
    tables = db.sql("select tablename from pg_tables where schemaname = %s", db.name)
    db.sql("truncate " + ", ".join(f"durable.{table}" for (table,) in tables))


@pytest.mark.parametrize("version", [1, 2, 3])
def test_an_emptied_schema_is_refused_by_name_and_migrate_repairs_it(monkeypatch, version):
    with monkeypatch.context() as earlier:
        earlier.setattr(schema, "VERSION", version)
        db = Schema()
    truncate_everything(db)
    attempts = [
        durable.open(db.url).start,
        durable.connect(db.url).start,
        lambda: postgres.submit(db.server.connection, remind, schema=db.name),
    ]
    for attempt in attempts:
        with pytest.raises(durable.StoreError, match=r"lacks the rows that it was created with.*durable migrate"):
            attempt()
    assert postgres.migrate(db.url) == (version, 4)
    with durable.open(db.url) as runtime:
        assert runtime.submit(remind).result() == "reminded"
        assert runtime.totals().all == 1


def test_lost_partitions_stop_a_worker_and_lost_totals_only_get_a_warning(db, caplog):
    db.sql("truncate durable.workers, durable.totals cascade")
    with pytest.raises(durable.StoreError, match="durable migrate"):
        durable.open(db.url).start()
    db.sql("insert into durable.partitions select generate_series(0, 255)")
    with durable.open(db.url) as runtime:
        runtime.submit(remind).result()
        assert "has lost its counts" in caplog.text
        postgres.migrate(db.url)
        assert runtime.totals().all == 1


def test_a_migrate_with_nothing_to_do_needs_to_read_only_the_version(db):
    _, url = with_role(db, "select on {schema}.durable_version")
    assert postgres.migrate(url) == (4, 4)


def test_migrate_gives_no_partitions_to_a_schema_that_a_move_is_filling(db):
    db.sql("delete from durable.partitions; update durable.durable_version set version = version + 1000000")
    with pytest.raises(durable.StoreError, match="durable move"):
        postgres.migrate(db.url)
    assert db.one("select count(*) from durable.partitions") == 0


# --- commits and notifications


@pytest.mark.parametrize("is_busy", [False, True], ids=["quiet", "busy"])
def test_the_log_says_that_commits_were_lost(db, caplog, is_busy):
    with durable.open(f"{db.url}&lease=3") as runtime:
        runtime.submit(remind).result()
        db.sql("update durable.logs set appended = 0")
        if is_busy:
            runtime.submit(remind).result()
        wait_for(lambda: "of its commits, as after a restore or a failover" in caplog.text, "the warning")


def test_requests_and_answers_arrive_although_every_notification_fails(server, caplog):
    own = server()
    postgres.migrate(own.url)
    own.connection.execute(
        "create role shop login; grant usage on schema durable to shop; grant all on all tables in schema durable to shop;"
        "revoke execute on function pg_notify from public"
    )
    url = own.url.replace("//app@", "//shop@")
    with durable.open(url), durable.connect(url) as client:
        handle = client.submit(order)
        handle.send("go")
        handle.result()
    assert [record for record in caplog.records if record.levelno >= logging.WARNING] == []
