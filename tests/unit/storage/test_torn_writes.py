"""What a power cut leaves of a log: whatever was synced is there, and of the rest no more than its beginning."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from random import Random
from struct import Struct

import pytest
from support import skip_marks
from support.store_engines import LEVELDB, LOG_ENGINES, NO_LEVELDB, copy_open, open_engine

from durable.errors import StoreCorrupted, StoreError
from durable.os_compat import MACOS
from durable.storage import open_read_only
from durable.storage.diskstore import MARK_BYTES, DiskStore
from durable.storage.folder_lock import SYNCED
from durable.storage.torn_writes import BLOCK_BYTES, _masked, crc32c, logs_of, read_mark, records

pytestmark = pytest.mark.slow

PAGE = 4096
Damage = Callable[[bytes, int], bytes]

POWER_CUTS: dict[str, Damage] = {
    "the tail is gone": lambda log, at: log[:at],
    "the tail is zeros": lambda log, at: log[:at] + bytes(len(log) - at),
    "the tail is old data": lambda log, at: log[:at] + Random(at).randbytes(len(log) - at),
    "one page is missing": lambda log, at: log[:at] + bytes(min(PAGE - at % PAGE, len(log) - at)) + log[at + PAGE - at % PAGE :],
}


@pytest.fixture(params=LOG_ENGINES)
def engine(request: pytest.FixtureRequest) -> str:
    return str(request.param)


def fill(store: DiskStore, first: int, last: int) -> None:
    noise = Random(first)
    for number in range(first, last):
        store.write([(b"%06d" % number, noise.randbytes(noise.choice([10, 1_000, 9_000])))])


def kept(store: DiskStore) -> int:
    """How many rows there are. There is none missing among them."""
    numbers = [int(key) for key, _ in store.scan(b"")]
    assert numbers == list(range(len(numbers)))
    return len(numbers)


class Image:
    """A folder as it was while a process had it open: ``synced`` rows of ``rows`` were."""

    def __init__(self, engine: str, folder: Path, synced: int, rows: int) -> None:
        self.engine = engine
        self.folder = folder / "image"
        self.synced = synced
        self.rows = rows
        store = open_engine(engine, folder / "live")
        assert isinstance(store, DiskStore)
        fill(store, 0, synced)
        store.sync()
        (self.log,) = [path.name for path in logs_of(folder / "live")]
        self.synced_bytes = (folder / "live" / self.log).stat().st_size
        fill(store, synced, rows)
        copy_open(folder / "live", self.folder)
        store.abandon()
        self.content = (self.folder / self.log).read_bytes()

    def after(self, content: bytes) -> Path:
        """A copy with this log."""
        copy = self.folder.with_name("copy")
        shutil.rmtree(copy, ignore_errors=True)
        shutil.copytree(self.folder, copy)
        (copy / self.log).write_bytes(content)
        return copy

    def opened(self, folder: Path) -> int:
        store = open_engine(self.engine, folder)
        assert isinstance(store, DiskStore)
        found = kept(store)
        store.abandon()
        return found


@pytest.mark.parametrize("cut", POWER_CUTS)
def test_a_power_cut_takes_nothing_that_was_synced_and_leaves_no_hole(engine: str, cut: str, tmp_path: Path) -> None:
    image = Image(engine, tmp_path, synced=12, rows=24)
    first = image.synced_bytes
    found = []
    for at in [first, *range((first // PAGE + 1) * PAGE, len(image.content), PAGE)]:
        folder = image.after(POWER_CUTS[cut](image.content, at))
        reader = open_read_only(folder)  # before anybody has mended it
        seen = len(list(reader.scan(b"")))
        reader.close()
        found.append(image.opened(folder))
        assert seen == found[-1] == image.opened(folder), "what was found remains"
    assert found[0] == 12
    assert found == sorted(found)
    assert 12 < found[-1] < 24


@pytest.mark.parametrize("cut", POWER_CUTS)
def test_stale_sync_mark_loses_no_rows(engine: str, cut: str, tmp_path: Path) -> None:
    image = Image(engine, tmp_path, synced=12, rows=24)
    mark = read_mark(image.folder)
    assert mark is not None
    assert mark.size == image.synced_bytes
    with (image.folder / SYNCED).open("r+b") as file:  # as it was when the store was opened
        mark._replace(size=0).write(file.fileno())
    assert image.opened(image.after(POWER_CUTS[cut](image.content, image.synced_bytes))) == 12


def test_damage_in_what_was_synced_is_never_taken_for_a_torn_end(engine: str, tmp_path: Path) -> None:
    image = Image(engine, tmp_path, synced=12, rows=24)
    random = Random(7)
    places = [0, 4, 6, image.synced_bytes - 1, *(random.randrange(image.synced_bytes) for _ in range(8))]
    for at in places:
        content = bytearray(image.content)
        content[at] ^= 1 << random.randrange(8)
        folder = image.after(bytes(content))
        with pytest.raises(StoreCorrupted, match="Keep a copy of the folder"):
            image.opened(folder)
        with pytest.raises(StoreCorrupted):
            open_read_only(folder)
        assert (folder / image.log).read_bytes() == content, "nothing was dropped: the operator can still rescue it"


def test_only_the_last_records_before_the_mark_are_checked(engine: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The engine checks the others, a thousand times faster: a store opens at once after a crash, however much its log has."""
    store = open_engine(engine, tmp_path / "live")
    for number in range(60):
        store.write([(b"%06d" % number, bytes(50_000))])
    store.sync()
    copy_open(tmp_path / "live", tmp_path / "image")
    store.close()
    checked = 0

    def count(data: bytes) -> int:
        nonlocal checked
        checked += len(data)
        return crc32c(data)

    monkeypatch.setattr("durable.storage.torn_writes.crc32c", count)
    open_engine(engine, tmp_path / "image").close()
    assert 0 < checked < 10 * 50_000


@skip_marks.posix
@pytest.mark.parametrize(("before", "after"), [(BLOCK_BYTES - 33, 1), (1, 1), (50_000, 90_000)])
def test_log_that_was_emptied_while_it_was_open_is_refused(engine: str, tmp_path: Path, before: int, after: int) -> None:
    """The engine keeps writing at its old offset, so the file regains its size and begins with zeros."""
    store = open_engine(engine, tmp_path / "live")
    (log,) = logs_of(tmp_path / "live")
    store.write([(b"000000", bytes(before))])
    store.sync()
    os.truncate(log, 0)
    store.write([(b"000001", bytes(after))])
    with pytest.raises(StoreError, match="emptied"):
        store.sync()
    copy_open(tmp_path / "live", tmp_path / "image")
    store.close()
    with pytest.raises(StoreCorrupted):
        open_engine(engine, tmp_path / "image")
    with pytest.raises(StoreCorrupted) as refusal:
        open_read_only(tmp_path / "image")
    assert str(tmp_path / "image") in str(refusal.value)  # and not the temporary copy
    if engine == "rocksdb":  # it writes a table when it closes
        with closing(open_engine(engine, tmp_path / "live")) as closed_in_time:
            assert closed_in_time.get(b"000000") == bytes(before)


@pytest.mark.parametrize(
    ("synced", "left", "found"),
    [(12, 13, 14), (12, 12.5, 12), (12, 12, 12), (0, 13, 14), (0, 0.5, 0), (0, 0, 0)],
    ids=["nothing is lost", "half a record", "a record", "nothing is lost, none was synced", "all but half a record", "everything"],
)
def test_a_later_log_does_not_outlive_the_end_of_an_earlier_one(
    engine: str, synced: int, left: float, found: int, tmp_path: Path
) -> None:
    """The engine had begun another log with the 14th row, and of the first log only so many records reached the disk."""
    image = Image(engine, tmp_path, synced=synced, rows=14)
    whole = list(records(image.content))
    ends = [0, *(end for end, _ in whole)]
    folder = image.after(image.content[: ends[int(left)] + (5 if left % 1 else 0)])
    content = whole[13][1]
    piece = Struct("<IHB").pack(_masked(crc32c(b"\x01" + content)), len(content), 1) + content
    (folder / f"{int(image.log.removesuffix('.log')) + 10:06}.log").write_bytes(piece)
    assert image.opened(folder) == found


def watch_syncs(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return a list that gets the inode of each file that the library syncs."""
    synced: list[int] = []
    monkeypatch.setattr("fcntl.fcntl" if MACOS else "os.fsync", lambda descriptor, *_: synced.append(os.fstat(descriptor).st_ino))
    return synced


def test_the_mark_is_synced_as_the_log_grows(engine: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store = open_engine(engine, tmp_path)
    inode = (tmp_path / SYNCED).stat().st_ino
    synced = watch_syncs(monkeypatch)
    for _ in range(10):
        store.write([(b"k", bytes(MARK_BYTES // 4))])
        store.sync()
    assert synced.count(inode) == (12 if MACOS else 2), "on a Mac, every sync ends with one of this file"
    store.close()


@skip_marks.posix
def test_creating_a_folder_syncs_its_parent_directories(engine: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    synced = watch_syncs(monkeypatch)
    open_engine(engine, tmp_path / "a" / "b").close()
    assert {tmp_path.stat().st_ino, (tmp_path / "a").stat().st_ino} <= set(synced)


def test_deleted_log_file_is_reported_as_corruption(engine: str, tmp_path: Path) -> None:
    image = Image(engine, tmp_path, synced=12, rows=12)  # what a cleaner of *.log leaves, or a backup without them
    (image.folder / image.log).unlink()
    for _ in range(2):
        with pytest.raises(StoreCorrupted, match=f"{image.log} is missing"):
            image.opened(image.folder)


@pytest.mark.parametrize("state", ["closed", "killed"])
def test_a_backup_over_a_newer_store_is_refused_or_whole(engine: str, state: str, tmp_path: Path) -> None:
    """The backup has no mark, as one that an engine made; of the newer store there is a log that it knows nothing of."""
    image = Image(engine, tmp_path, synced=6, rows=6)
    if state == "closed":
        image.opened(image.folder)
    backup = shutil.copytree(image.folder, tmp_path / "backup", ignore=shutil.ignore_patterns(SYNCED))
    for last in (12, 18):
        store = open_engine(engine, image.folder)
        assert isinstance(store, DiskStore)
        fill(store, last - 6, last)
        store.sync()
        copy_open(image.folder, tmp_path / f"killed-{last}")
        store.close()
    shutil.copytree(backup, tmp_path / "killed-18", dirs_exist_ok=True)
    with pytest.raises(StoreCorrupted, match="a backup was copied over a newer store"):
        image.opened(tmp_path / "killed-18")
    assert image.opened(backup) == 6


@pytest.mark.skipif(LEVELDB is None, reason=NO_LEVELDB)
@pytest.mark.parametrize("left", [b"", bytes(50)], ids=["nothing", "zeros"])
def test_a_power_cut_during_leveldbs_very_first_opening_leaves_an_empty_store(left: bytes, tmp_path: Path) -> None:
    (tmp_path / SYNCED).touch()
    (tmp_path / "CURRENT").write_text("MANIFEST-000001\n")
    (tmp_path / "MANIFEST-000001").write_bytes(left)
    for first in (0, 1):
        store = open_engine("leveldb", tmp_path)
        assert isinstance(store, DiskStore)
        assert kept(store) == first
        fill(store, first, first + 1)
        store.close()
