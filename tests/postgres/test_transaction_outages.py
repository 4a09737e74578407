"""``durable.transaction`` behind poolers, and on servers that refuse, hang or are replaced."""

from __future__ import annotations

import asyncio
import os
import signal
import threading
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from bench.slow_link import SlowLink
from support.postgres_servers import Pooler, Schema, Server, require, wait_for

import durable
from durable import Context

require()
from durable.postgres import migrate, pool, transactions

both_kinds = pytest.mark.parametrize("kind", ["blocking", "async"])
SETTINGS = "select name, setting from pg_settings where name !~ 'application|plpgsql'"


def paying(kind: str, *statements: str, runs: list[int] | None = None, **options: Any) -> Any:
    """Return a workflow that runs these statements in so many transactions at once. Each gives its attempt and its last value."""

    def begin() -> int:
        attempt = durable.current_call().attempt
        if runs is not None:
            runs.append(attempt)
        return attempt

    @durable.transaction(**options)
    def blocking(db: Any) -> list[Any]:
        return [begin(), *[db.execute(statement) for statement in statements][-1].fetchone()]

    @durable.transaction(**options)
    async def on_loop(db: Any) -> list[Any]:
        return [begin(), *await [await db.execute(statement) for statement in statements][-1].fetchone()]

    @durable.workflow
    async def pg_pays(ctx: Context, count: int) -> list[Any]:
        return list(await asyncio.gather(*(ctx.call(blocking if kind == "blocking" else on_loop) for _ in range(count))))

    return pg_pays


@both_kinds
def test_a_transaction_is_durable_and_leaves_nothing_in_a_poolers_session(
    db: Schema, pooler: Callable[..., Pooler], kind: str
) -> None:
    shared = pooler("default_pool_size = 1")
    with shared.connect(autocommit=True) as application:
        application.execute("set synchronous_commit = off")  # the only session, so this is the default
        before = dict(application.execute(SETTINGS).fetchall())
        pays = paying(kind, "show synchronous_commit", isolation="serializable", timeout=60)
        with durable.open(shared.before(db.url)) as worker:
            assert worker.submit(pays, 12).result(90) == [[1, "on"]] * 12
            # Still inside the block: PgBouncer replaces a session whose client leaves in the middle of a statement.
            assert dict(application.execute(SETTINGS).fetchall()) == before
            assert application.execute("select count(*) from pg_prepared_statements").fetchone() == (0,)


@both_kinds
def test_transactions_take_turns_on_a_small_pool_of_sessions(
    db: Schema, pooler: Callable[..., Pooler], kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pool, "IDLE_S", 600.0)
    url = pooler("pool_mode = session", "default_pool_size = 5").before(db.url) + "&connect_timeout=600&lease=600"
    with durable.open(url) as worker:
        assert worker.submit(paying(kind, "select 7 from pg_sleep(0.05)"), 6).result(50) == [[1, 7]] * 6


def test_idle_connections_are_closed_and_their_thread_ends(db: Schema, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pool, "IDLE_S", 0.2)
    others = set(threading.enumerate())
    with durable.open(db.url) as worker:
        pids = [pid for _, pid in worker.submit(paying("async", "select pg_backend_pid()"), 4).result(90)]
        wait_for(lambda: not db.sql("select 1 from pg_stat_activity where pid = any(%s)", pids), "the connections to close")
        wait_for(lambda: "durable-pool" not in {each.name for each in set(threading.enumerate()) - others}, "the thread to end")


@both_kinds
@pytest.mark.parametrize("refusal", ["read-only", "no grant"])
def test_a_refusal_is_logged_and_waited_out_without_running_the_body(
    db: Schema, kind: str, refusal: str, caplog: pytest.LogCaptureFixture
) -> None:
    role = f"{db.name}_role"
    runs = []
    db.sql(f"create role {role} login; grant usage on schema {db.name} to {role}")
    db.sql(f"grant all on all tables in schema {db.name} to {role}")
    refuse = f"revoke update on durable.outputs from {role}"
    allow = f"grant update on durable.outputs to {role}"
    if refusal == "read-only":
        refuse = f"alter role {role} set default_transaction_read_only = on"
        allow = f"alter role {role} reset all"
    with durable.open(db.url.replace("app@", f"{role}@")) as worker:
        db.sql(refuse)
        handle = worker.submit(paying(kind, "select 7", runs=runs), 1)
        wait_for(lambda: "has tried to begin 8 times" in caplog.text, "the warning")
        db.sql(allow)
        assert handle.result(90) == [[1, 7]]
        assert runs == [1]


def test_another_database_may_be_read_only_at_its_first_use(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    db = Schema(migrated=False)
    db.sql(f"create role {db.name} login superuser; alter role {db.name} set default_transaction_read_only = on")
    with durable.open(tmp_path) as folder:
        handle = folder.submit(paying("async", "select 7", database=db.url.replace("app@", f"{db.name}@")), 1)
        wait_for(lambda: "has tried to begin 8 times" in caplog.text, "the warning")
        db.sql(f"alter role {db.name} reset all")
        assert handle.result(90) == [[1, 7]]


def test_a_lock_timeout_on_durables_own_tables_costs_no_attempt(db: Schema) -> None:
    runs: list[int] = []
    with durable.open(db.url) as worker, db.server.connect() as rival:
        rival.execute(f"select from {db.name}.partitions for no key update")
        handle = worker.submit(paying("blocking", "set local lock_timeout = 1", "select 7", runs=runs), 1)
        wait_for(lambda: len(runs) > 1, "the second try")
        rival.commit()
        assert handle.result(90) == [[1, 7]]


def test_a_body_that_makes_its_transaction_read_only_fails(db: Schema) -> None:
    with durable.open(db.url) as worker, pytest.raises(durable.WorkflowFailed, match="ReadOnlySqlTransaction"):
        worker.submit(paying("async", "set transaction read only", "select 7"), 1).result(90)


def test_a_body_that_rolls_back_by_itself_gets_no_result(db: Schema) -> None:
    with durable.open(db.url) as worker:
        for ending in ("rollback", "rollback and chain"):
            with pytest.raises(durable.WorkflowFailed):
                worker.submit(paying("blocking", ending, "select 7"), 1).result(90)
    assert db.sql("select 1 from durable.outputs") == []


def test_a_conflict_that_never_ends_is_logged_and_slows_down(
    db: Schema, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    pauses = []
    pause_after = transactions._Attempt._pause_after
    monkeypatch.setattr(transactions._Attempt, "_pause_after", lambda *given: pauses.append(pause_after(*given)) or 0.001)
    with durable.open(db.url) as worker:
        handle = worker.submit(paying("blocking", "do 'begin raise serialization_failure; end'"), 1)
        wait_for(lambda: "has been rolled back 16 times" in caplog.text, "the warning")
        handle.terminate()
    assert pauses[0] < 0.1
    assert transactions.REPEAT_MAX_S / 2 <= pauses[14] <= transactions.REPEAT_MAX_S


def test_independent_serializable_transactions_do_not_conflict(db: Schema) -> None:
    runs: list[int] = []
    pays = paying("async", "select 7 from pg_sleep(0.02)", runs=runs, isolation="serializable")
    with durable.open(db.url) as worker:
        db.sql("analyze durable.outputs")
        worker.submit(pays, 30).result(90)
    assert len(runs) == 30


def test_a_statement_may_take_longer_than_a_lease(db: Schema, tmp_path: Path) -> None:
    runs: list[int] = []
    with durable.open(tmp_path) as folder:
        pays = paying("async", "select 7 from pg_sleep(2)", runs=runs, database=db.url + "&lease=1")
        assert folder.submit(pays, 1).result(90) == [[1, 7]]
        assert runs == [1]


def test_a_slow_statement_goes_on_while_the_server_takes_no_new_connections(db: Schema, tmp_path: Path) -> None:
    runs: list[int] = []
    db.sql(f"create role {db.name} login superuser; create table durable.stock as select 7")
    url = db.url.replace("app@", f"{db.name}@") + "&lease=1"
    with durable.open(tmp_path) as folder:
        with db.server.connect() as holder:
            holder.execute(f"lock table {db.name}.stock")
            handle = folder.submit(paying("async", f"table {db.name}.stock", runs=runs, database=url), 1)
            wait_for(lambda: runs, "the body to begin")
            db.sql(f"alter role {db.name} nologin")
            refusal = f'role "{db.name}" is not permitted to log in'
            wait_for(lambda: (db.server.folder / "log").read_text().count(refusal) >= 2, "two probes")
        db.sql(f"alter role {db.name} login")
        assert handle.result(90) == [[1, 7]]
        assert runs == [1]


@both_kinds
def test_a_step_gives_a_slow_reader_time_at_both_ends_of_its_connection(db: Schema, kind: str) -> None:
    """A Unix socket has no such timeout, so this looks at what the step asks for."""
    with closing(SlowLink(db.server.folder)) as link, durable.open(link.before(db.url)) as worker:
        assert worker.submit(paying(kind, "show lock_timeout"), 1).result(90) == [[1, "0"]]
        [loan] = transactions.POOLS[worker._thread.runtime._engine]._idle
        assert "tcp_user_timeout=0" in loan.connection.info.dsn
        assert b"'tcp_user_timeout', '10min'" in b"".join(link.trips)


def test_next_attempt_ends_a_transaction_that_is_stuck_reading_a_result(db: Schema) -> None:
    db.sql("create table durable.paid (attempt int)")
    thawed = threading.Event()

    @durable.transaction(timeout=3600)
    def reads(connection: Any) -> int:
        connection.execute(f"insert into {db.name}.paid values (%s)", [epoch := durable.current_call().epoch])
        if epoch == 1:
            for _ in connection.cursor().stream("select repeat('x', 1000) from generate_series(1, 100000)"):
                thawed.wait(90)
        return epoch

    @durable.workflow
    async def pg_reads(ctx: Context) -> int:
        return await ctx.call(reads)

    with durable.open(f"{db.url}&lease=3600") as worker:  # its own pool would take an hour to give up
        handle = worker.submit(pg_reads)
        wait_for(lambda: db.sql("select 1 from pg_stat_activity where wait_event = 'ClientWrite'"), "a full socket")
        db.sql("delete from durable.workers")
        try:
            assert handle.result(60) == 2
        finally:
            thawed.set()
    assert db.sql("select * from durable.paid") == [(2,)]


def test_transactions_leave_a_hung_primary_for_the_promoted_replica(server: Callable[..., Server], tmp_path: Path) -> None:
    primary = server()
    migrate(primary.url)
    primary.connection.execute("create table paid (n int)")
    replica = server(standby_of=primary)
    url = f"postgresql://app@/postgres?host={primary.folder},{replica.folder}&port=5432&lease=1&connect_timeout=2"
    statements = "select pg_advisory_xact_lock_shared(7)", "insert into paid values (1) returning n"
    primary.connection.execute("select pg_advisory_lock(7)")
    waiting = "select pid from pg_locks where not granted"
    with durable.open(tmp_path / "blocking") as one, durable.open(tmp_path / "async") as other:
        handles = []
        for folder, kind in ((one, "blocking"), (other, "async")):
            handles.append(folder.submit(paying(kind, *statements, database=url), 1))
            wait_for(lambda: primary.connection.execute(waiting).rowcount == len(handles), "the transaction to begin")
        hung = [primary._process.pid, *(pid for (pid,) in primary.connection.execute(waiting))]
        try:
            for pid in hung:
                os.kill(pid, signal.SIGSTOP)
            replica.connection.execute("select pg_promote()")
            assert [handle.result(90) for handle in handles] == [[[1, 1]]] * 2
        finally:
            for pid in hung:
                os.kill(pid, signal.SIGCONT)
    assert replica.connection.execute("select count(*) from paid").fetchone() == (2,)
