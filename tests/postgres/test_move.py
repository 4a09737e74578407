"""``durable move`` takes a folder to PostgreSQL, whole, and at no time can both be run."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from support import archives
from support.child_processes import child
from support.postgres_servers import Pooler, Schema, require, wait_for

import durable
from durable import Context
from durable.cli import main
from durable.journal import keys
from durable.journal.codec import pack
from durable.storage import open_read_only, open_store

require()
from support import postgres_app as app

from durable.postgres import move
from durable.postgres.database import Database

RELEASED = Path(__file__).parents[1] / "released"
BIG = "x" * 1_500_000


@durable.workflow
async def pg_moves(ctx: Context, number: int) -> list[Any]:
    """Stop with a recorded call, an unread message, a timer and a child under way."""
    before = await ctx.call(app.pg_note, number)
    mail = ctx.start(app.pg_collects, workflow_id=f"child-{number}")
    await ctx.receive("go", timeout=86_400)
    return [before, await ctx.receive("unread"), await mail, await ctx.call(app.pg_note, number)]


@pytest.fixture
def target() -> Schema:
    return Schema(migrated=False)


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> Path:
    with durable.open(folder := tmp_path_factory.mktemp("orders")) as orders:
        orders.submit(app.pg_echo, BIG, "big").result()
        handles = [orders.submit(pg_moves, number, f"order-{number}") for number in range(6)]
        for handle in handles:
            handle.send("unread", "\0")
        wait_for(lambda: all(len(each.journal()) >= 3 for each in handles) and len(orders.list()) == 13, "the orders to wait")
    return folder


@pytest.fixture
def folder(original: Path, tmp_path: Path) -> Path:
    return shutil.copytree(original, tmp_path / "orders.db")


def rows_of(folder: Path) -> dict[bytes, bytes]:
    """Return the rows that a database keeps as they are."""
    with closing(open_read_only(folder)) as store:
        return {
            key: value
            for key, value in store.scan(b"")
            if key < keys.NODE and key[2:3] not in (*keys.BY_TIME, keys.GROUP, keys.CLOCK)
        }


def moved_rows(target: Schema) -> dict[bytes, bytes]:
    return {key: value for key, value in target.rows().items() if key[2:3] != keys.CLOCK}


def finish_orders(url: str) -> None:
    app.RAN.clear()
    with durable.open(url) as worker:
        for number in range(6):
            worker.handle(f"child-{number}").send("mail", "end")
            worker.handle(f"order-{number}").send("go")
        assert [worker.handle(f"order-{number}").result(90) for number in range(6)] == [[n, "\0", [], n] for n in range(6)]
        assert worker.handle("big").result() == BIG
    assert sorted(app.RAN.values()) == [1] * 6, "only the last call of each order runs"


KILLED = """
    import os, signal, sys
    from durable.cli import main
    from durable.postgres import move
    when, calls = sys.argv[1], []

    def trap(frame, event, argument):
        if frame.f_code.co_filename == move.__file__:
            calls.append(f"{event} {frame.f_code.co_name}")
            if f"{calls[-1]} {calls.count(calls[-1])}" == when:
                os.kill(os.getpid(), signal.SIGKILL)

    move.BATCH_ROWS = 8
    sys.setprofile(trap)
    main(["move", *sys.argv[2:]])
"""


def kill_move(when: str, folder: Path, url: str) -> None:
    with child(KILLED, when, folder, url) as moving:
        assert moving.process.wait(90) == -signal.SIGKILL, moving.process.stderr.read()


def has_clients(store: Path | str) -> bool:
    try:
        with durable.connect(store, patience=0.5) as client:
            client.list(limit=1)
    except (durable.StoreError, durable.Unreachable) as error:
        assert "durable move" in str(error)
        return False
    return True


def test_a_move_that_is_killed_again_and_again_completes_and_no_function_runs_again(
    folder: Path, target: Schema, capsys: pytest.CaptureFixture[str]
) -> None:
    before = rows_of(folder)
    url = target.url + "&password=hunter2"
    kill_move("return _write 1", folder, url)  # before the schema's closing commits
    kill_move("return _write 4", folder, url)  # in the third batch
    assert 0 < len(moved_rows(target)) < len(before)
    assert not has_clients(url)
    for start in (lambda: durable.open(url).start(), lambda: durable.postgres.migrate(url)):
        with pytest.raises(durable.StoreError, match="only part of a folder"):
            start()
    partial = target.one("select xmin::text from durable.journal order by xmin::text::bigint")
    kill_move("call finish 1", folder, url)
    assert not has_clients(folder)
    assert not has_clients(url)
    assert main(["move", str(folder), url]) == 0
    assert partial == target.one("select xmin::text from durable.journal order by xmin::text::bigint"), "it did not start again"
    assert moved_rows(target) == before == rows_of(folder)
    finish_orders(url)

    assert main(["move", str(folder), url]) == 0
    assert target.one("select count(*) from durable.workflows where output is null") == 0
    with pytest.raises(durable.StoreError, match=f"moved to .*schema={target.name}") as refusal:
        durable.open(folder).start()
    assert main(["list", "--store", str(folder)]) == 0
    assert main(["move", str(folder), (other := Schema()).url]) == 1
    said = capsys.readouterr()
    assert "13 executions (12 unfinished)" in said.out
    assert "order-5" in said.out
    assert said.err.count("was moved to") == 2
    assert "hunter2" not in f"{said} {refusal.value}"
    assert other.rows() == {}


def test_a_folder_that_has_run_since_the_kill_is_copied_afresh(folder: Path, target: Schema, pooler: Callable[..., Pooler]) -> None:
    url = pooler().before(target.url)
    kill_move("call _of_the_node 1", folder, url)

    @durable.transaction(database=url)
    def books(connection: Any) -> None: ...

    @durable.workflow
    async def pg_books(ctx: Context) -> None:
        await ctx.call(books)

    with durable.open(folder) as orders:
        orders.submit(pg_books).result()
        orders.handle("order-0").send("unread", "more")
    assert main(["move", str(folder), url]) == 0
    assert moved_rows(target) == rows_of(folder)
    finish_orders(url)


def test_an_abandoned_move_cannot_be_finished_after_another(folder: Path, target: Schema) -> None:
    kill_move("call _of_the_node 1", folder, target.url)
    assert main(["move", str(folder), Schema().url]) == 0
    assert main(["move", str(folder), target.url]) == 1
    assert not has_clients(target.url)


def test_the_result_of_a_transaction_on_the_same_schema_is_kept(folder: Path, db: Schema) -> None:
    db.sql("insert into durable.outputs (key, output) values ('order-0:00:0:9', '7')")
    assert main(["move", str(folder), db.url]) == 0
    assert db.one("select output from durable.outputs where key like 'order%'") == 7


def unpacked(release: str, name: str, folder: Path) -> Path:
    archives.unpack(RELEASED / release / "stores" / f"{name}.tar.gz", folder)
    return folder


@pytest.mark.parametrize(
    ("release", "name", "inner", "why"),
    [
        ("v2", "cluster", "node-1", "node of a cluster"),
        ("v2", "encrypted", "shop.db", "is encrypted"),
        ("v2", "folder", "missing", "holds no store"),
    ],
)
def test_an_unfit_folder_is_refused_before_anything_changes(
    release: str, name: str, inner: str, why: str, target: Schema, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    folder = unpacked(release, name, tmp_path) / inner

    def everything() -> Any:
        if not folder.exists():
            return None
        with closing(open_read_only(folder)) as store:
            return list(store.scan(b""))

    before = everything()
    assert main(["move", str(folder), target.url]) == 1
    assert why in capsys.readouterr().err
    assert everything() == before
    assert not target.sql("select from pg_namespace where nspname = %s", target.name)


def test_a_value_that_the_database_cannot_take_is_refused(
    folder: Path, db: Schema, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("durable.postgres.log.PostgresLog.batch_bytes_max", 1 << 20)
    assert main(["move", str(folder), db.url]) == 1
    assert db.rows() == {}
    assert "'big' has a value of 1 MB" in capsys.readouterr().err


def test_a_folder_or_a_schema_in_use_is_refused(folder: Path, db: Schema, capsys: pytest.CaptureFixture[str]) -> None:
    def refusal(*arguments: object) -> str:
        assert main(["move", *map(str, arguments)]) != 0
        return capsys.readouterr().err

    with child("import durable, sys; print(durable.open(sys.argv[1]).start(), flush=True); input()", folder) as holder:
        holder.line()
        assert "is held by another process" in refusal(folder, db.url)
    with durable.open(db.url):
        assert "has workers" in refusal(folder, db.url)
    with durable.connect(db.url) as client:
        client.submit("order")
        assert "is not empty" in refusal(folder, db.url)
        assert len(client.list()) == 1
    assert "hunter2" not in refusal(db.url + "&password=hunter2", folder)
    assert "postgresql://" in refusal(folder, "elsewhere.db")
    finish_orders(str(folder))


def test_a_move_whose_rows_a_failover_has_lost_stops_and_can_be_run_again(folder: Path, db: Schema) -> None:
    def lose_the_last_commit(*_: int) -> None:
        db.sql("delete from durable.journal; delete from durable.executions; delete from durable.rows")
        db.sql("""update durable.outputs set output = output::jsonb || '{"copied": 0, "last_key": ""}'""")

    other = shutil.copytree(folder, folder.with_name("other.db"))
    with pytest.raises(durable.StoreError, match="has changed during the move"):
        move.move(folder, Database(db.url), progress=lose_the_last_commit)
    with pytest.raises(durable.StoreError, match="holds a part of another move"):
        move.move(other, Database(db.url), progress=print)
    assert main(["move", str(folder), db.url]) == 0
    assert moved_rows(db) == rows_of(other)


def test_folder_that_could_not_be_marked_moves_only_to_its_original_target(
    folder: Path, db: Schema, target: Schema, capsys: pytest.CaptureFixture[str]
) -> None:
    rows = rows_of(folder)
    mark = folder / move.MOVED
    with pytest.raises(durable.StoreError, match="marking it as moved"):
        move.move(folder, Database(db.url), progress=lambda *_: mark.mkdir())
    mark.rmdir()
    assert main(["move", str(folder), target.url]) == 1
    assert "does not hold that move" in capsys.readouterr().err
    assert not target.sql("select from pg_namespace where nspname = %s", target.name)
    assert main(["move", str(folder), db.url]) == 0
    assert moved_rows(db) == rows


CONTINUES = """
    import asyncio, json, sys
    import check, durable
    from durable.cli import main
    name, url = sys.argv[1:]
    store = json.loads((check.HERE / "expected.json").read_text("utf8"))[name]
    with check.workplace() as place:
        import app
        folder = check.unpack(check.HERE / "stores" / f"{name}.tar.gz", place / name) / "shop.db"
        assert main(["move", str(folder), url, "--ignore-limits"]) == 0
        if check.HERE.name == "v1":
            seen = {"at rest": check.at_rest(url), store["ways"][0]: asyncio.run(check.alone(store, url, 60))}
        else:
            seen = check.at_rest(url)
            seen |= asyncio.run(check.today(url, seen))
        seen = check.shortened(json.loads(json.dumps(seen, default=str)))
        print(json.dumps(list(check.compare({part: store["seen"][part] for part in seen}, seen))))
"""


@pytest.mark.parametrize(("release", "name"), [("v1", "killed"), ("v2", "folder")])
def test_the_folders_of_earlier_releases_continue_as_they_would_have(
    release: str, name: str, target: Schema, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(filter(None, [str(RELEASED / release), os.environ.get("PYTHONPATH")])))
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")
    command = [sys.executable, "-c", "if True:" + CONTINUES, name, target.url]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout.splitlines()[-1]) == []


def test_a_folder_of_leveldb_moves_too(target: Schema, tmp_path: Path) -> None:
    pytest.importorskip("plyvel")
    folder = unpacked("v1", "leveldb", tmp_path) / "shop.db"
    assert main(["move", str(folder), target.url]) == 0
    assert moved_rows(target) == rows_of(folder) != {}


def test_the_clock_and_the_purges_of_the_first_release_move_too(target: Schema, tmp_path: Path) -> None:
    folder = unpacked("v1", "year", tmp_path) / "shop.db"
    later_ms = 4_000_000_000_000
    with closing(open_store(folder)) as store:
        store.write([(keys.NODE + b"clock", keys.number(later_ms, 8))])
        in_one_row = keys.table(keys.partition_of("gone"), keys.PURGE)
        store.write([(in_one_row + b"winter", pack((later_ms, ["gone"]))), (in_one_row + b"damaged", b"\xc1")])
    assert main(["move", str(folder), target.url]) == 0
    purges = target.sql("select workflow_id from durable.rows where get_byte(key, 2) = ascii('p') order by 1")
    assert purges == [("early",), ("gone",), ("purged/1",), ("purged/2",)]
    with durable.open(target.url) as worker:
        handle = worker.submit(app.pg_steps, 1)
        assert handle.result(90) == 0
        assert handle.metadata().created_at >= later_ms
