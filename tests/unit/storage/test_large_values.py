"""An empty scan reads the block that follows it. A store must not read a large value again for each such scan."""

from random import Random

import pytest
from support.store_engines import copy_open, open_engine

from durable.errors import StoreCorrupted
from durable.storage import open_read_only, torn_writes

psutil = pytest.importorskip("psutil")

LARGE_VALUE = Random(0).randbytes(2_000_000)
EMPTY_PREFIXES = [bytes([first_byte]) for first_byte in range(1, 200)]


def store_with_a_large_value(engine, folder):
    """Return the store, opened again so that the value is in a table."""
    store = open_engine(engine, folder)
    store.write([(b"\x00", b"first"), (b"\xf0", LARGE_VALUE)])
    store.close()
    return open_engine(engine, folder)


@pytest.mark.skipif(not hasattr(psutil.Process, "io_counters"), reason="this system does not count the bytes that a process reads")
@pytest.mark.parametrize("is_copy", [False, True])
def test_rocksdb_reads_a_large_value_once(tmp_path, is_copy):
    def bytes_read():
        counters = psutil.Process().io_counters()
        return getattr(counters, "read_chars", counters.read_bytes)

    store_with_a_large_value("rocksdb", tmp_path).close()
    store = open_read_only(tmp_path) if is_copy else open_engine("rocksdb", tmp_path)
    before = bytes_read()
    rows = [row for prefix in EMPTY_PREFIXES for row in store.scan(prefix)]
    cost = bytes_read() - before
    store.close()
    assert rows == []
    assert cost < 5 * len(LARGE_VALUE)


class CountedReads:
    def __init__(self, database):
        self.database = database
        self.count = 0

    def __getattr__(self, name):
        self.count += name in ("get", "iterator")
        return getattr(self.database, name)


def test_leveldb_answers_for_an_empty_range_until_the_next_write(tmp_path):
    pytest.importorskip("plyvel")
    store = store_with_a_large_value("leveldb", tmp_path)
    store._db = reads = CountedReads(store._db)
    for prefix in EMPTY_PREFIXES:
        assert list(store.scan(prefix)) == []
        assert store.get(prefix) is None
    assert reads.count == 1

    assert store.get(b"\xf0") == LARGE_VALUE
    store.write([(b"\x07", b"new")])
    assert store.get(b"\x07") == b"new"
    assert list(store.scan(b"\x07")) == [(b"\x07", b"new")]
    store.close()


def test_leveldb_answers_for_missing_keys_while_it_is_opened(tmp_path):
    pytest.importorskip("plyvel")
    store = store_with_a_large_value("leveldb", tmp_path)
    store._db = reads = CountedReads(store._db)
    assert [store.get(key) for key in EMPTY_PREFIXES] == [None] * len(EMPTY_PREFIXES)
    assert reads.count == 2
    store.close()


@pytest.fixture(params=["rocksdb", "leveldb"])
def engine(request):
    if request.param == "leveldb":
        pytest.importorskip("plyvel")
    return request.param


@pytest.fixture
def killed_folder(engine, tmp_path):
    """A folder as a kill leaves it, with a large value as the last record of its log."""
    store = open_engine(engine, tmp_path / "live")
    store.write([(b"large", LARGE_VALUE)])
    store.sync()
    copy_open(tmp_path / "live", tmp_path / "killed")
    store.close()
    return tmp_path / "killed"


def test_large_last_record_is_not_verified_in_python(engine, killed_folder, monkeypatch):
    sizes = []
    crc32c = torn_writes.crc32c
    monkeypatch.setattr(torn_writes, "crc32c", lambda data: sizes.append(len(data)) or crc32c(data))
    store = open_engine(engine, killed_folder)
    assert store.get(b"large") == LARGE_VALUE
    store.close()
    assert sum(sizes) < len(LARGE_VALUE) / 10


@pytest.mark.parametrize("position", [0, 4, 6, 8, 100, torn_writes.BLOCK_BYTES, 1_000_000, 1_990_000, -1])
def test_damage_in_a_large_last_record_is_refused(engine, killed_folder, position):
    log = torn_writes.logs_of(killed_folder)[-1]
    data = bytearray(log.read_bytes())
    data[position] ^= 0x10
    log.write_bytes(data)
    with pytest.raises(StoreCorrupted):
        open_engine(engine, killed_folder)
    assert log.read_bytes() == data
