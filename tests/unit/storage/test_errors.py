"""What goes wrong with a disk, made to happen: each is its own error, says what to do, and loses nothing."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from random import Random

import pytest
from support import skip_marks
from support.child_processes import child, output_of
from support.store_engines import LEVELDB, LOG_ENGINES, NO_LEVELDB, copy_open, open_engine

import durable
from durable.errors import StoreCorrupted, StoreError, StoreLocked
from durable.ports import Store
from durable.storage import InMemoryStore, RocksDBStore, open_read_only, open_store
from durable.storage.diskstore import DiskStore

HOLDER = """
    import sys
    from durable.storage import open_store
    store = open_store(sys.argv[1])
    store.write([(b"k", b"v")])
    print("open", flush=True)
    sys.stdin.read()
"""


@pytest.fixture(params=LOG_ENGINES)
def engine(request: pytest.FixtureRequest) -> str:
    return str(request.param)


def kept(store: Store) -> list[int]:
    return [int(key) for key, _ in store.scan(b"")]


# Locked


@skip_marks.linux
def test_second_process_on_a_folder_is_told_who_holds_it(engine: str, tmp_path: Path) -> None:
    with child(HOLDER, f"{engine}:{tmp_path}", "--password=secret") as holder:
        assert holder.line() == "open"
        with pytest.raises(StoreLocked) as refused:
            open_engine(engine, tmp_path)
        assert f"pid {holder.pid} " in str(refused.value)
        assert f"({Path(sys.executable).name})" in str(refused.value)
        assert "secret" not in str(refused.value)
        assert "nothing is lost" in str(refused.value)
        holder.kill()
    store = open_engine(engine, tmp_path)  # a dead process holds nothing
    assert store.get(b"k") == b"v"
    store.close()


@skip_marks.linux
def test_one_process_opening_a_folder_twice_is_told_so_and_keeps_its_lock(engine: str, tmp_path: Path) -> None:
    store = open_engine(engine, tmp_path / "store")
    (tmp_path / "alias").symlink_to(tmp_path / "store")
    for path in (tmp_path / "store", tmp_path / "alias"):
        with pytest.raises(StoreLocked, match=f"this very process .pid {os.getpid()}"):
            open_engine(engine, path)
    refused = "import sys; from durable.storage import open_store; open_store(sys.argv[1])"
    second = subprocess.run(
        [sys.executable, "-c", refused, f"{engine}:{tmp_path / 'store'}"],
        capture_output=True,
        text=True,
        check=False,
    )
    assert f"StoreLocked: {tmp_path / 'store'} is held by another process: pid {os.getpid()} " in second.stderr
    store.write([(b"k", b"v")])
    store.close()
    open_engine(engine, tmp_path / "alias").close()


def test_a_store_that_was_dropped_without_close_does_not_hold_its_folder(engine: str, tmp_path: Path) -> None:
    store = open_engine(engine, tmp_path)
    store.write([(b"1", b"v")])
    del store
    again = open_engine(engine, tmp_path)
    assert kept(again) == [1]
    again.close()


# Not writable


READ_ONLY = """
    import os, sys
    from durable.errors import StoreReadOnly
    from durable.storage import open_store
    import pickle, durable.storage.memory, durable.storage.rocksdb  # now: this user may not read them
    if "leveldb" in sys.argv[1]:
        import durable.storage.leveldb
    os.setuid(65534)
    for path in sys.argv[1:]:
        try:
            open_store(path)
        except StoreReadOnly as error:
            print(error)
"""


needs_root = pytest.mark.skipif(os.name != "posix" or os.geteuid() != 0, reason="only root can become another user")


@pytest.fixture
def public_path() -> Iterator[Path]:
    """A temporary folder that other users can reach, unlike ``tmp_path``."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder).chmod(0o755)
        yield Path(folder)


@needs_root
@pytest.mark.parametrize("modes", [(0o555, 0o444), (0o777, 0o444)], ids=["the folder", "the files in it"])
def test_a_folder_that_cannot_be_written_says_so(engine: str, modes: tuple[int, int], public_path: Path) -> None:
    folder = public_path / "store"
    open_engine(engine, folder).close()
    for entry in folder.iterdir():
        entry.chmod(modes[1])
    folder.chmod(modes[0])
    said = output_of(READ_ONLY, f"{engine}:{folder}", f"{engine}:{public_path / 'new'}")
    assert said.count("cannot be written by this user. Nothing that was acknowledged is lost.") == 2
    assert str(folder) in said
    assert not (public_path / "new").exists()


@skip_marks.posix
@pytest.mark.parametrize(
    ("umask", "prepared", "name", "mode"),
    [
        (0o022, 0o755, "new", 0o700),
        (0o002, 0o755, "new", 0o770),
        (0o022, 0o755, ".", 0o750),
        (0o022, 0o777, ".", 0o777),
        pytest.param(0o022, 0o2775, "new", 0o750, marks=skip_marks.linux),
    ],
)
def test_new_folder_is_private_and_a_used_one_keeps_its_mode(
    umask: int, prepared: int, name: str, mode: int, tmp_path: Path
) -> None:
    tmp_path.chmod(prepared)
    folder = tmp_path / name
    earlier_umask = os.umask(umask)
    try:
        open_store(folder).close()
    finally:
        os.umask(earlier_umask)
    assert folder.stat().st_mode & 0o777 == mode
    folder.chmod(0o755)
    open_store(folder).close()
    assert folder.stat().st_mode & 0o777 == 0o755


SHUT_OUT = """
    import os, sys
    import durable, durable.cli, durable.storage
    folder = sys.argv[1]
    sys.stderr = sys.stdout
    calls = [
        lambda: durable.open(folder).start().close(),
        lambda: durable.connect(folder).start().close(),
        lambda: durable.storage.open_store(folder),
        lambda: durable.storage.open_read_only(folder).close(),
        lambda: durable.cli.main(["list", "--store", folder]),
        lambda: durable.cli.main(["who", "--store", folder]),
    ]
    for user in (0, 65534):  # root goes first, to import what the other user may not read
        os.setuid(user)
        for call in calls:
            try:
                call()
            except durable.StoreError as error:
                print(error)
"""


@needs_root
@pytest.mark.slow
def test_user_who_is_shut_out_is_told_of_the_permission(public_path: Path) -> None:
    with durable.open(public_path / "store"):
        assert output_of(SHUT_OUT, str(public_path / "store")).count("this user has no permission to enter") == 6


def test_a_file_in_the_way_is_an_error_of_the_store(engine: str, tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    for path in (tmp_path / "file", tmp_path / "file" / "below"):
        with pytest.raises(StoreError, match="a file is in the way"):
            open_engine(engine, path)


# Full


FULL = """
    import resource, sys
    from durable.errors import StoreFull
    from durable.storage import open_store
    store = open_store(sys.argv[1])
    resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, resource.RLIM_INFINITY))
    acknowledged = -1
    try:
        for number in range(100_000):
            store.write([(b"%d" % number, b"v" * 150)])
            store.sync()
            acknowledged = number
    except StoreFull as error:
        first = str(error)
    resource.setrlimit(resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
    for operation in (store.sync, lambda: store.write([(b"999999", b"v")])):
        try:
            operation()
        except StoreFull as error:
            assert str(error) == first
        else:
            raise AssertionError("it took a write after it had failed")
    assert store.get(b"0") == b"v" * 150
    store.close()
    print(acknowledged, first)
"""


@skip_marks.posix
@pytest.mark.slow
def test_a_full_disk_refuses_and_loses_nothing(engine: str, tmp_path: Path) -> None:
    acknowledged, _, message = output_of(FULL, f"{engine}:{tmp_path}").partition(" ")
    assert "Nothing that was acknowledged is lost. Free some space" in message
    assert int(acknowledged) > 100
    store = open_engine(engine, tmp_path)
    # Every acknowledged write is there. The one that failed may be too: nobody may rely on it either way.
    assert sorted(kept(store))[: int(acknowledged) + 1] == list(range(int(acknowledged) + 1))
    assert len(kept(store)) <= int(acknowledged) + 2
    store.close()


# A failed fsync


@pytest.mark.parametrize(
    ("said", "is_safe"), [("Input/output error", False), ("Read-only file system", False), ("No space left on device", True)]
)
def test_fsync_error_says_data_is_safe_only_when_it_is(
    engine: str, said: str, is_safe: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = open_engine(engine, tmp_path)
    store.write([(b"k", b"v")])

    def fail(*_: object) -> None:
        raise OSError(f"IO error: While fsync: 000004.log: {said}")

    monkeypatch.setattr(store, "_sync", fail)
    with pytest.raises(StoreError) as failed:
        store.sync()
    assert ("Nothing that was acknowledged is lost" in str(failed.value)) == is_safe
    assert ("may be lost too" in str(failed.value)) != is_safe
    monkeypatch.undo()
    store.close()


# Damaged


FILL_AND_DIE = """
    import os, random, sys
    from durable.storage import open_store
    from durable.os_compat import KILL
    store = open_store(sys.argv[1])
    noise = random.Random(1)
    for number in range(1_000):
        store.write([(b"%06d" % number, noise.randbytes(200))])
    store.sync()
    print("synced", flush=True)
    os.kill(os.getpid(), KILL)
"""


def folder_with_a_log(engine: str, folder: Path) -> Path:
    """A store whose 1,000 rows are all in its log, as a crash leaves it."""
    with child(FILL_AND_DIE, f"{engine}:{folder}") as filler:
        assert filler.line() == "synced"
        filler.process.wait()
    (log,) = (path for path in folder.glob("*.log") if path.stat().st_size > 0)
    return log


def damage(path: Path, at: int) -> None:
    content = bytearray(path.read_bytes())
    content[at] ^= 0xFF
    path.write_bytes(content)


@pytest.mark.parametrize("bytes_lost", [20, 10**9], ids=["cut short", "emptied"])
def test_log_that_lost_synced_rows_is_refused_and_the_advice_works(engine: str, bytes_lost: int, tmp_path: Path) -> None:
    log = folder_with_a_log(engine, tmp_path)
    os.truncate(log, max(0, log.stat().st_size - bytes_lost))
    for opening in (lambda: open_engine(engine, tmp_path), lambda: open_read_only(tmp_path)) * 2:
        with pytest.raises(StoreCorrupted, match=r"acknowledged rows are missing.* on an empty folder.* delete .* SYNCED"):
            opening()
    (tmp_path / "SYNCED").unlink()
    with closing(open_engine(engine, tmp_path)) as store:
        assert kept(store) == list(range(999 if bytes_lost == 20 else 0))


def test_store_of_which_only_the_mark_is_left_does_not_begin_afresh(engine: str, tmp_path: Path) -> None:
    folder_with_a_log(engine, tmp_path).unlink()
    (tmp_path / "CURRENT").unlink()
    with pytest.raises(StoreCorrupted, match="CURRENT"):
        open_engine(engine, tmp_path)


REMOVALS: dict[str, Callable[[Path], object]] = {
    "log deleted": Path.unlink,
    "log rotated": lambda log: (log.rename(f"{log}.1"), log.touch()),
    "folder emptied": lambda log: [file.unlink() for file in log.parent.iterdir()],
    "folder deleted": lambda log: shutil.rmtree(log.parent),
}


@skip_marks.posix
@pytest.mark.parametrize(("removal", "is_new_log"), [*((removal, False) for removal in REMOVALS), ("log deleted", True)])
def test_nothing_is_acknowledged_into_a_deleted_file(engine: str, removal: str, is_new_log: bool, tmp_path: Path) -> None:
    store = open_engine(engine, tmp_path / "store")
    assert isinstance(store, DiskStore)
    store.write([(b"1", b"v")])
    store.sync()
    if is_new_log:
        store.compact()  # the engine begins a log that no sync has seen
    REMOVALS[removal](max(tmp_path.glob("store/*.log")))
    store.write([(b"2", b"v")])
    for _ in range(2):
        with pytest.raises(StoreError, match="deleted"):
            store.sync()
    store.close()


@pytest.mark.parametrize("where", [0.5, 0.999], ids=["in the middle", "in the last record"])
def test_damage_in_the_log_is_never_passed_over(engine: str, where: float, tmp_path: Path) -> None:
    log = folder_with_a_log(engine, tmp_path)
    damage(log, int(log.stat().st_size * where))
    content = log.read_bytes()
    for _ in range(2):
        with pytest.raises(StoreCorrupted, match="Keep a copy of the folder"):
            open_engine(engine, tmp_path)
    assert log.read_bytes() == content  # nothing was dropped: the operator can still rescue it


def folder_with_a_table(engine: str, folder: Path) -> Path:
    """A store whose 1,000 rows are all in one table."""
    folder_with_a_log(engine, folder)
    open_engine(engine, folder).close()  # recovery writes the log out as a table
    (table,) = (path for path in folder.iterdir() if path.suffix in (".sst", ".ldb"))
    return table


def test_damaged_table_raises_on_every_read_that_touches_it(engine: str, tmp_path: Path) -> None:
    table = folder_with_a_table(engine, tmp_path)
    damage(table, table.stat().st_size // 2)
    store = open_engine(engine, tmp_path)  # tables are read when they are needed: opening does not see it
    snapshot = store.snapshot()
    reads: list[Callable[[], object]] = [
        lambda: kept(store),
        lambda: list(store.scan(b"", reverse=True)),
        lambda: list(snapshot.scan(b"")),
        lambda: [store.get(b"%06d" % number) for number in range(1_000)],
        lambda: [snapshot.get(b"%06d" % number) for number in range(1_000)],
    ]
    for read in reads:
        with pytest.raises(StoreCorrupted):
            read()
    assert store.get(b"000000") is not None  # the rest can still be read
    store.close()


@pytest.mark.parametrize("missing", ["table", "CURRENT", "MANIFEST"])
def test_a_missing_file_is_damage_and_not_a_fresh_start(engine: str, missing: str, tmp_path: Path) -> None:
    table = folder_with_a_table(engine, tmp_path)
    {
        "table": table.unlink,
        "CURRENT": (tmp_path / "CURRENT").unlink,
        "MANIFEST": next(tmp_path.glob("MANIFEST-*")).unlink,
    }[missing]()
    with pytest.raises(StoreCorrupted):
        open_engine(engine, tmp_path)
    assert missing == "table" or table.exists()


def test_a_program_may_keep_a_log_of_its_own_in_the_folder(engine: str, tmp_path: Path) -> None:
    for name in ("app.log", "2027-01-04.log", "sea.sst", "MANIFEST.in", "LOGO.png"):
        (tmp_path / name).write_text("started")
    for number in range(2):
        store = open_engine(engine, tmp_path)
        store.write([(b"%d" % number, b"v")])
        store.sync()
        reader = open_read_only(tmp_path)
        assert len(list(reader.scan(b""))) == number + 1
        reader.close()
        store.close()


TEXT = b"12:00:00 INFO order shipped\n" * 30
USERS_FILES = [
    *((name, TEXT) for name in ("20270104.log", "090104.log", "000001.log", "000900.log", "2027.log", "1.log", "000900.sst")),
    *((name, content) for name in ("20270104.log", "20270104.sst") for content in (b"", "shipped".encode("utf-16"))),
]


@pytest.mark.parametrize(("name", "content"), USERS_FILES, ids=lambda value: value if isinstance(value, str) else len(value))
def test_users_file_is_refused_by_name_and_the_store_opens_whole_without_it(
    engine: str, name: str, content: bytes, tmp_path: Path
) -> None:
    store = open_engine(engine, tmp_path / "live")
    (tmp_path / "live" / name).write_bytes(content)
    for number in range(3):
        store.sync()  # a sync with nothing to do looks for a newer log
        store.write([(b"%d" % number, b"v")])
        store.sync()
    folder = tmp_path / "killed"
    copy_open(tmp_path / "live", folder)
    store.close()
    assert [file.read_bytes() for file in tmp_path.glob(f"live/{name}*")] == [content]
    with closing(open_read_only(folder)) as reader:
        assert len(list(reader.scan(b""))) == 3
    with pytest.raises(StoreError, match=f"has not written {name},"):
        open_engine(engine, folder)
    assert (folder / name).read_bytes() == content
    (folder / name).unlink()
    with closing(open_engine(engine, folder)) as store:
        assert kept(store) == [0, 1, 2]


@pytest.mark.parametrize("name", ["LOG", "LOG.old", "HOST", "IDENTITY", "MANIFEST-1", "000001.log", "20270104.sst"])
def test_new_store_replaces_no_file(engine: str, name: str, tmp_path: Path) -> None:
    (tmp_path / name).write_bytes(TEXT)
    with pytest.raises(StoreError, match=f"has not written {name},"):
        open_engine(engine, tmp_path)
    assert [(file.name, file.read_bytes()) for file in tmp_path.iterdir()] == [(name, TEXT)]


@pytest.mark.parametrize("left", [b"", b"O", bytes(4096), Random(0).randbytes(40)], ids=["nothing", "a byte", "zeros", "old data"])
def test_files_that_a_crash_leaves_are_not_taken_for_a_users(engine: str, left: bytes, tmp_path: Path) -> None:
    folder_with_a_log(engine, tmp_path)
    (tmp_path / "000020.log").write_bytes(left)
    (tmp_path / ("000021.sst" if engine == "rocksdb" else "000021.ldb")).write_bytes(left)
    (tmp_path / "000022.dbtmp").write_text("MANIFEST-000022\n")
    with closing(open_engine(engine, tmp_path)) as store:
        assert len(kept(store)) == 1_000


def test_mark_that_an_earlier_release_set_on_a_users_file_is_ignored(engine: str, tmp_path: Path) -> None:
    log = folder_with_a_log(engine, tmp_path)
    mark = tmp_path / "SYNCED"
    mark.write_text(mark.read_text().replace(log.name, "20270104.log"))
    with closing(open_engine(engine, tmp_path)) as store:
        assert len(kept(store)) == 1_000


# The other engine


@pytest.mark.skipif(LEVELDB is None, reason=NO_LEVELDB)
@pytest.mark.parametrize(("first", "then"), [("rocksdb", "leveldb"), ("leveldb", "rocksdb")])
def test_a_folder_of_the_other_engine_is_refused_untouched(first: str, then: str, tmp_path: Path) -> None:
    store = open_engine(first, tmp_path)
    store.write([(b"1", b"v")])
    store.close()
    with pytest.raises(StoreError, match=f"(?i)belongs to {first} and cannot be opened with {then}"):
        open_engine(then, tmp_path)
    store = open_engine(first, tmp_path)
    assert kept(store) == [1]
    store.close()


# Backups


def checkpoint(folder: Path, backup: Path) -> None:
    import rocksdict

    db = rocksdict.Rdict(str(folder), rocksdict.Options(raw_mode=True))
    rocksdict.Checkpoint(db).create_checkpoint(str(backup))
    db.close()


def bare_copy(folder: Path, backup: Path) -> None:
    """What the engine needs, and nothing else."""
    backup.mkdir()
    for path in folder.iterdir():
        if path.suffix in (".sst", ".log") or path.name.startswith(("CURRENT", "MANIFEST")):
            shutil.copy(path, backup)


def tar(folder: Path, backup: Path) -> None:
    backup.mkdir()
    subprocess.run(f"tar -C {folder} -c . | tar -C {backup} -x", shell=True, check=True)


@pytest.mark.parametrize("back_up", [checkpoint, bare_copy, pytest.param(tar, marks=skip_marks.posix), shutil.copytree])
def test_rocksdb_backup_opens_read_only_and_for_writing(back_up: Callable[[Path, Path], object], tmp_path: Path) -> None:
    for rows in ([(b"k", b"v")], [(b"l", b"v")]):
        store = open_engine("rocksdb", tmp_path / "store")
        store.write(rows)
        store.close()
    back_up(tmp_path / "store", tmp_path / "backup")
    reader = open_read_only(tmp_path / "backup")
    assert [key for key, _ in reader.scan(b"")] == [b"k", b"l"]
    reader.close()
    for _ in range(2):
        store = open_engine("rocksdb", tmp_path / "backup")
        assert [key for key, _ in store.scan(b"")] == [b"k", b"l"]
        store.close()


# LevelDB's logs


@pytest.fixture
def synced(monkeypatch: pytest.MonkeyPatch) -> list[Path]:
    """What was given to fsync, of which nothing else is changed."""
    from durable.storage import leveldb

    paths: list[Path] = []
    real_fsync = leveldb._fsync
    monkeypatch.setattr(leveldb, "_fsync", lambda path: (paths.append(path), real_fsync(path)))
    return paths


def fill_the_table(store: Store) -> None:
    """More than LevelDB's table in memory holds: it begins another log."""
    store.write([(b"%06d" % number, os.urandom(1_000)) for number in range(5_000)])
    store.write([(b"behind", b"v")])


@pytest.mark.skipif(LEVELDB is None, reason=NO_LEVELDB)
def test_users_log_does_not_hide_a_new_log_from_the_sync_of_the_folder(tmp_path: Path, synced: list[Path]) -> None:
    with closing(open_engine("leveldb", tmp_path)) as store:
        (tmp_path / "20270104.log").write_bytes(TEXT)
        store.sync()
        fill_the_table(store)
        store.sync()
        assert synced.count(tmp_path) == 2


@pytest.mark.skipif(LEVELDB is None, reason=NO_LEVELDB)
def test_sync_covers_every_log_and_the_folder_when_a_log_is_new(tmp_path: Path, synced: list[Path]) -> None:
    store = open_engine("leveldb", tmp_path)
    (first,) = tmp_path.glob("*.log")
    size = first.stat().st_size
    store.sync()
    assert synced == [first, tmp_path]
    assert first.stat().st_size == size, "LevelDB itself is given nothing to do, which other writes would wait for"
    store.sync()
    assert synced == [first, tmp_path, first]
    synced.clear()
    fill_the_table(store)
    store.sync()
    (newest,) = (log for log in tmp_path.glob("*.log") if log != first)
    assert synced[-2:] == [newest, tmp_path]
    assert first in synced or not first.exists(), "LevelDB closed it unsynced, and syncs the table that is made of it"
    store.close()


@pytest.mark.skipif(LEVELDB is None, reason=NO_LEVELDB)
def test_sync_covers_earlier_writes_even_if_a_new_log_begins_meanwhile(
    tmp_path: Path, synced: list[Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    from durable.storage import leveldb

    store = leveldb.LevelDBStore.open(tmp_path)
    store.sync()
    (first,) = tmp_path.glob("*.log")
    store.write([(b"before", b"v")])
    synced.clear()
    note = leveldb._fsync

    def turn(path: Path) -> None:
        monkeypatch.setattr(leveldb, "_fsync", note)
        fill_the_table(store)
        note(path)

    monkeypatch.setattr(leveldb, "_fsync", turn)
    store.sync()
    assert first in synced or not first.exists()
    synced.clear()
    store.sync()
    assert tmp_path in synced, "the name of the log that began meanwhile"
    store.close()


@pytest.mark.skipif(LEVELDB is None, reason=NO_LEVELDB)
def test_leveldb_write_reaches_the_os_before_it_returns(tmp_path: Path) -> None:
    store = open_engine("leveldb", tmp_path)
    (log,) = tmp_path.glob("*.log")
    for size in (10, 40_000, 200_000):  # less than a block of the log, more than one, more than a buffer of LevelDB
        value = os.urandom(size)
        store.write([(b"k", value)])
        assert log.read_bytes()[-10:] == value[-10:], "else no fsync of the file could reach it"
    store.close()


# Importing the package


def test_importing_the_package_imports_no_engine() -> None:
    program = """
        import sys, durable.storage
        durable.storage.open_store("memory:").close()
        print(sorted({"rocksdict", "plyvel"} & set(sys.modules)))
    """
    assert output_of(program) == "[]\n"


def test_without_plyvel_the_message_names_the_extra() -> None:
    program = """
        import sys
        sys.modules["plyvel"] = None
        import durable.storage
        try:
            durable.storage.open_store("leveldb:somewhere")
        except ImportError as error:
            print(error)
    """
    assert "pip install '.[leveldb]'" in output_of(program)


def test_a_url_names_the_engine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert isinstance(open_store("memory:"), InMemoryStore)
    for url in ("plain", "rocksdb:named", f"rocksdb://{tmp_path}/absolute"):
        store = open_store(url)
        assert isinstance(store, RocksDBStore)
        store.close()
    assert sorted(path.name for path in tmp_path.iterdir()) == ["absolute", "named", "plain"]
    with pytest.raises(ValueError, match="no path"):
        open_store("memory:somewhere")
