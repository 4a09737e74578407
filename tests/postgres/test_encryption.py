"""With keys, the database holds no readable value, and a process without the right keys touches nothing."""

from __future__ import annotations

import asyncio
import base64
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg
import pytest
from support.memory_nodes import asynchronous
from support.postgres_servers import Schema, wait_for

import durable
import durable.postgres
from durable import Keyring, NodeConfig, Status, StoreError
from durable.cli import main
from durable.client.requests import Submit
from durable.journal import keys
from durable.postgres import columns, log, schema, sealing
from durable.postgres.database import Database
from durable.postgres.encryption import MARK, Cipher
from durable.postgres.transactions import _Attempt

pytestmark = pytest.mark.slow
KEYS = {1: b"a" * 32, 2: b"b" * 32}
OLD = Keyring({1: KEYS[1]})
NEW = Keyring({2: KEYS[2]})
BOTH = Keyring(KEYS)
WRONG = Keyring({1: KEYS[2]})
SECRET = "4929-1736-5508"
TABLES = ("executions", "journal", "rows", "requests", "outputs")


@durable.function("sealed-charge", retry=durable.RetryPolicy(max_attempts=2, initial_delay=0.01))
async def charge(card: str) -> str:
    call = durable.current_call()
    call.heartbeat(card)
    call.emit(card)
    if call.attempt == 1:
        raise LookupError(card)
    return card


@durable.workflow("sealed-declined")
async def declined(ctx: durable.Context, card: str) -> None:
    raise ValueError(card)


@durable.workflow("sealed-order")
async def order(ctx: durable.Context, card: str) -> str:
    ctx.state[card] = await ctx.call(charge, card)
    ctx.checkpoint(card)
    await asyncio.gather(ctx.start(declined, card), return_exceptions=True)
    question = await ctx.receive_question("card", str)
    question.reply(question.value)
    return card + await ctx.receive(card, str)


def contents(db: Schema) -> bytes:
    cells = [cell for table in TABLES for row in db.sql(f"select * from durable.{table} t order by t::text") for cell in row]
    return b" ".join(cell if isinstance(cell, bytes) else str(cell).encode() for cell in cells)


def is_readable(db: Schema) -> bool:
    return SECRET.encode() in contents(db)


def worker(db: Schema, keyring: Keyring | None):
    return durable.open(db.url, NodeConfig(keyring=keyring))


def begin(client, workflow_id: str) -> None:
    handle = client.submit(order, SECRET, workflow_id)
    handle.send("unread", SECRET)
    assert handle.ask("card", SECRET, timeout=60) == SECRET


def finish(client, workflow_id: str) -> None:
    client.handle(workflow_id).send(SECRET, "!")
    assert client.handle(workflow_id).result(60) == SECRET + "!"


@pytest.fixture
def environment(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.delenv("DURABLE_KEYS", raising=False)
    return lambda *numbers: monkeypatch.setenv(
        "DURABLE_KEYS", ",".join(f"{n}:{base64.b64encode(KEYS[n]).decode()}" for n in numbers)
    )


def test_no_value_is_readable_and_everything_still_works(db: Schema, environment) -> None:
    with worker(db, OLD), durable.connect(db.url, keyring=OLD) as client:
        begin(client, "order-1")
        with pytest.raises(durable.WorkflowAlreadyExists):
            client.submit(order, "another", "order-1")
    environment(1)
    with durable.connect(db.url) as client, db.server.connect() as connection:
        client.submit(order, SECRET, "queued")
        durable.postgres.submit(connection, declined, SECRET, "in-a-transaction", schema=db.name)
        durable.postgres.send(connection, "order-1", SECRET, "!", schema=db.name, keyring=OLD)
        connection.commit()
        assert db.one("select count(*) from durable.requests where answer is null") >= 3
        assert not is_readable(db)
        assert SECRET in client.handle("queued").metadata().input_json
        with worker(db, OLD):
            assert durable.postgres.result(connection, "order-1", 60, schema=db.name) == SECRET + "!"
            with pytest.raises(durable.WorkflowFailed, match=SECRET):
                client.handle("in-a-transaction").result(60)
        assert client.handle("order-1").state() == {SECRET: SECRET}
        assert SECRET in repr(list(client.handle("order-1").stream()))
        assert "in-a-transaction" in [one.workflow_id for one in client.latest(status="failed", text=f"ValueError: {SECRET}")]
        assert [(one.workflow, one.executions) for one in client.versions()][-1] == ("sealed-order", 1)
        assert not is_readable(db)
        shown = (
            "select workflow, status, input, output, error, created_at <= updated_at from durable.workflows where workflow_id = %s"
        )
        assert db.sql(shown, "in-a-transaction") == [("sealed-declined", "FAILED", None, None, "(encrypted)", True)]
        assert db.one("select name from durable.steps where workflow_id = 'order-1' and step = 0") == "sealed-charge"
        with worker(db, OLD):
            assert "order-1" in client.purge(0)


def test_limit_holds_and_shows_its_waiters_in_an_encrypted_schema(db: Schema) -> None:
    @durable.workflow("sealed-limited", limit=durable.Limit(at_once=1, name="sealed-one"))
    async def limited(ctx: durable.Context, card: str) -> None:
        ctx.state["card"] = card
        await ctx.receive("go")

    with worker(db, OLD) as orders:
        wait_for(orders.submit(limited, SECRET, "first").state, "the first to begin")
        orders.submit(limited, SECRET, "second")
        with durable.connect(db.url, keyring=OLD) as client:
            assert wait_for(lambda: client.handle("second").metadata().waits_for_limits, "the second to wait") == ("sealed-one",)
    assert not is_readable(db)
    with worker(db, OLD) as orders:
        for each in ("first", "second"):
            orders.handle(each).send("go")
            orders.handle(each).result(60)


def test_a_missing_or_wrong_key_is_refused_at_the_start(db: Schema, environment) -> None:
    with worker(db, OLD) as orders:
        begin(orders, "order-1")
    before = contents(db), db.sql("select * from durable.partitions order by 1")
    for keyring, why in (
        (None, "is encrypted. Nothing"),
        (WRONG, "another key under that number"),
        (NEW, "key 1, and the keyring lacks"),
    ):
        with pytest.raises(StoreError, match=why), worker(db, keyring):
            pass
        with pytest.raises(StoreError, match=why), durable.connect(db.url, keyring=keyring):
            pass
        with pytest.raises(StoreError, match=why), db.server.connect() as connection:
            durable.postgres.submit(connection, order, SECRET, schema=db.name, keyring=keyring)
    assert (contents(db), db.sql("select * from durable.partitions order by 1")) == before


def test_a_plain_schema_gets_keys_only_while_no_worker_lacks_them(db: Schema, environment) -> None:
    with durable.connect(db.url) as keyless:
        with worker(db, None) as orders:
            begin(orders, "order-1")
            with (
                pytest.raises(StoreError, match="has workers without keys"),
                durable.open(f"{db.url}&lease=11", NodeConfig(keyring=OLD)),
            ):
                pass
            with pytest.raises(StoreError, match="is not encrypted"), db.server.connect() as connection:
                durable.postgres.submit(connection, order, SECRET, schema=db.name, keyring=OLD)
        keyless.submit(order, SECRET, "queued")
        assert is_readable(db)
        environment(1)
        with pytest.raises(StoreError, match=r"not encrypted.*durable seal"), worker(db, None):
            pass
        assert main(["seal", "--store", db.url]) == 0
        assert not is_readable(db)
        with pytest.MonkeyPatch.context() as patch, pytest.raises(StoreError, match="is encrypted"):
            patch.delenv("DURABLE_KEYS")
            keyless.submit(order, SECRET, "late")
    with worker(db, OLD) as orders:
        finish(orders, "order-1")
        assert orders.handle("queued").ask("card", "?", timeout=60) == "?"
    assert not is_readable(db)


def test_client_with_the_variable_sends_no_value_until_a_worker_has_brought_in_the_keys(db, environment):
    environment(1)
    with durable.connect(db.url) as client:
        assert client.list() == []
        with pytest.raises(StoreError, match="start its first worker"):
            client.submit(order, SECRET)
        with pytest.raises(StoreError, match="start its first worker"), db.server.connect() as connection:
            durable.postgres.submit(connection, order, SECRET, schema=db.name)
        with worker(db, None):
            begin(client, "order-1")
    assert not is_readable(db)


def test_clients_may_start_first_on_a_new_schema_that_was_sealed(db, environment):
    environment(1)
    assert main(["seal", "--store", db.url]) == 0
    with durable.connect(db.url) as client:
        client.submit(order, SECRET)
    assert not is_readable(db)


def test_a_worker_that_was_frozen_while_the_first_key_came_writes_nothing_plain(db: Schema) -> None:
    frozen = db.register()
    db.sql("update durable.workers set lease = '0'")
    with durable.connect(db.url, keyring=OLD) as client:
        client.submit(order, SECRET)
    with pytest.raises(psycopg.Error) as refused:
        db.sql(log.APPEND, frozen, 1, [7], *columns.encode({keys.of(7, keys.REQUEST, "late"): SECRET.encode()}))
    assert refused.value.sqlstate == log.FENCED
    assert is_readable(db) is False


def test_keys_rotate_without_a_worker_meeting_a_row_that_it_cannot_read(db: Schema, environment, capsys) -> None:
    environment(1, 2)
    with worker(db, OLD) as first:
        with durable.open(f"{db.url}&lease=11", NodeConfig(keyring=BOTH)) as second:
            wait_for(lambda: db.one("select count(distinct session) from durable.partitions") == 2, "both to have partitions")
            for number in range(4):
                begin(second, f"order-{number}")
        for number in range(3):
            finish(first, f"order-{number}")
        assert main(["seal", "--store", db.url]) == 1
        assert "has workers" in capsys.readouterr().err
    with worker(db, BOTH) as alone:
        begin(alone, "with-key-2")
    for keyring in (OLD, NEW):
        with pytest.raises(StoreError, match="the keyring lacks it"), worker(db, keyring):
            pass
    assert main(["seal", "--store", db.url]) == 0
    with worker(db, NEW) as orders:
        finish(orders, "order-3")
        finish(orders, "with-key-2")
        assert SECRET in repr(list(orders.handle("order-0").stream()))
    assert not is_readable(db)


def test_a_seal_leaves_nothing_in_the_statistics_or_the_files(server, environment, monkeypatch, capsys) -> None:
    own = server()
    durable.postgres.migrate(own.url)
    with durable.connect(own.url) as client:
        handles = [client.submit(declined, f"{SECRET} {number}") for number in range(5)]
        own.connection.execute("analyze")
        with durable.open(own.url):
            wait_for(lambda: not own.connection.execute("select from durable.requests").rowcount, "an empty table")
            wait_for(lambda: all(each.status().finished for each in handles), "the ends")

    def places() -> list[str]:
        own.connection.execute("checkpoint")
        shown = str(own.connection.execute("select array_agg(s::text) from pg_stats s where schemaname = 'durable'").fetchone())
        files = [each.name for each in own.folder.glob("data/base/*/*") if SECRET.encode() in each.read_bytes()]
        return files + ["pg_stats"] * (SECRET.encode().hex() in shown)

    environment(1)
    own.connection.execute("create role clerk login; grant usage on schema durable to clerk")
    own.connection.execute("grant all on all tables in schema durable to clerk")
    assert main(["seal", "--store", own.url.replace("app@", "clerk@")]) == 1
    assert "Nothing was changed; connect as app" in capsys.readouterr().err
    assert "pg_stats" in places()
    monkeypatch.setattr(sealing, "READERS_S", 0.0)
    with own.connect() as reader:
        reader.execute("set transaction isolation level repeatable read; select 1")
        assert main(["seal", "--store", own.url]) == 1
    assert "its files keep the old values" in capsys.readouterr().err
    monkeypatch.setattr(sealing, "READERS_S", 60.0)
    assert main(["seal", "--store", own.url]) == 0
    assert places() == []


@pytest.mark.parametrize("kind", ["worker", "client"])
def test_a_process_with_keys_encrypts_again_after_a_restore_to_before_the_first_key(db: Schema, environment, kind: str) -> None:
    with worker(db, OLD) if kind == "worker" else durable.connect(db.url, keyring=OLD) as runtime:
        db.sql("delete from durable.workers; delete from durable.rows")
        if kind == "worker":
            wait_for(lambda: db.one("select count(session) from durable.partitions") == 256, "a new session")
        runtime.submit(order, SECRET, "order-1")
    assert b"order-1" in contents(db)
    assert not is_readable(db)
    with pytest.raises(StoreError, match="is encrypted"), worker(db, None):
        pass


def test_a_client_from_before_a_seal_says_that_it_lacks_the_key(db: Schema, environment) -> None:
    with durable.connect(db.url) as keyless:
        handle = keyless.submit(order, SECRET, "order-1", labels={"shop": "main"})
        with worker(db, None):
            assert handle.ask("card", "?", timeout=60) == "?"
        sealing.seal_all(Database(db.url, OLD))
        with pytest.raises(StoreError, match="key 1, which this process lacks"):
            handle.journal()
        with pytest.raises(StoreError, match="is encrypted"):
            keyless.list(labels={"shop": "main"})
    environment(1)
    with durable.connect(db.url) as client:
        assert [one.workflow_id for one in client.list(labels={"shop": "main"})] == ["order-1"]


@asynchronous
async def test_a_seal_rewrites_the_refusal_of_a_queued_submit(db: Schema) -> None:
    async with durable.connect(db.url, keyring=OLD) as client:
        await client._desk.ask(Submit(declined.name, None, b"4929", "refused"))
        async with worker(db, OLD):
            with pytest.raises(durable.EncodingError):
                await client.handle("refused")
    sealing.seal_all(Database(db.url, BOTH))
    async with durable.connect(db.url, keyring=NEW) as client:
        with pytest.raises(durable.EncodingError):
            await client.handle("refused")


def test_a_seal_rewrites_the_results_of_transactions(db: Schema) -> None:
    db.sql("insert into durable.outputs (key, output) values ('step', %s)", result := f'"{SECRET}"')
    for keyring in (OLD, BOTH):
        sealing.seal_all(Database(db.url, keyring))
        assert not is_readable(db)
    schema.check_keys(database := Database(db.url, NEW))
    assert database.cipher.open_json("step", db.one("select output::text from durable.outputs")) == result.encode()


@pytest.mark.parametrize("change", ["30, get_byte(rest, 30) # 1", f"{len(MARK)}, 9"], ids=["content", "number of the key"])
def test_a_changed_value_stops_only_its_own_execution(db: Schema, change: str) -> None:
    with worker(db, OLD) as orders:
        begin(orders, "changed")
        begin(orders, "whole")
    db.sql(f"update durable.journal set rest = set_byte(rest, {change}) where workflow_id = 'changed' and n = 1")
    with worker(db, OLD) as orders:
        finish(orders, "whole")
        with pytest.raises(durable.JournalCorrupted):
            finish(orders, "changed")


def booking_workflow(name, runs, **options):
    """Return a workflow whose one transaction returns the secret, and adds an item to ``runs``."""

    @durable.transaction(f"{name}-book", **options)
    def book(connection: psycopg.Connection) -> str:
        runs.append(1)
        return SECRET

    @durable.workflow(name)
    async def booking(ctx: durable.Context) -> str:
        return await ctx.call(book)

    return booking


def test_the_result_of_a_transaction_is_sealed_and_found_again(db: Schema, monkeypatch: pytest.MonkeyPatch) -> None:
    runs = []
    seen = []
    booking = booking_workflow("sealed-booking", runs)

    def twice(self, body, run=_Attempt.run_blocking):  # as after a death between the commit and the journal
        run(self, body)
        seen.append(db.one("select output from durable.outputs"))
        return run(self, body)

    monkeypatch.setattr(_Attempt, "run_blocking", twice)
    with worker(db, OLD) as orders:
        assert orders.submit(booking).result(60) == SECRET
    assert runs == [1]
    assert SECRET not in seen[0]
    assert SECRET.encode() not in base64.b64decode(seen[0])


def test_result_in_another_database_is_sealed_and_a_repeat_waits_for_its_key(db, tmp_path, monkeypatch, caplog):
    runs = []
    booking = booking_workflow("sealed-booking-elsewhere", runs, database=db.url)

    def again_with_wrong_keys(self, body, run=_Attempt.run_blocking):  # as after a failover to a node with other keys
        run(self, body)
        right, self._cipher = self._cipher, Cipher.without_proofs(WRONG)
        with ThreadPoolExecutor() as threads:
            repeat = threads.submit(run, self, body)
            wait_for(lambda: "Give all nodes the same keys" in caplog.text, "the warning")
            self._cipher = right
            return repeat.result()

    monkeypatch.setattr(_Attempt, "run_blocking", again_with_wrong_keys)
    with durable.open(tmp_path, NodeConfig(keyring=OLD)) as orders:
        assert orders.submit(booking).result(60) == SECRET
    assert runs == [1]
    assert not is_readable(db)


def test_variable_does_not_encrypt_a_plain_folder_by_moving_it(db, environment, tmp_path, capsys):
    durable.open(tmp_path).start().close()
    environment(1)
    assert main(["move", str(tmp_path), db.url]) == 1
    assert "run `durable seal` before you move it" in capsys.readouterr().err
    assert main(["seal", "--store", str(tmp_path)]) == 0
    assert main(["move", str(tmp_path), db.url]) == 0


def test_an_encrypted_folder_moves_and_stays_encrypted(db: Schema, environment, tmp_path: Path, capsys) -> None:
    with durable.open(tmp_path, NodeConfig(keyring=OLD)) as orders:
        begin(orders, "order-1")
    assert main(["move", str(tmp_path), db.url]) == 1
    assert "set DURABLE_KEYS" in capsys.readouterr().err
    environment(1)
    for _ in range(2):
        assert main(["move", str(tmp_path), db.url]) == 0
    assert not is_readable(db)
    assert main(["show", "order-1", "--store", str(tmp_path)]) == 0
    assert SECRET in capsys.readouterr().out
    for keyring in (OLD, BOTH, None):
        with pytest.raises(StoreError, match="was moved to"), durable.open(tmp_path, NodeConfig(keyring=keyring)):
            pass
    with worker(db, None) as orders:
        finish(orders, "order-1")
        assert orders.handle("order-1").metadata().status is Status.COMPLETED
