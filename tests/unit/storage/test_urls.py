"""What names a store, and what only looks like it."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest

import durable
from durable.cli import main
from durable.cluster.local.local_cluster import LocalCluster
from durable.os_compat import WINDOWS
from durable.storage import InMemoryStore, RocksDBStore, open_read_only, open_store
from durable.storage.urls import engine_and_path, folder_of, is_database, named_folder, without_password

colons = pytest.mark.skipif(WINDOWS, reason="on Windows, a colon in a path can only follow a drive's letter")


def posix_names(*names: str) -> list[object]:
    return [pytest.param(name, marks=colons) for name in names]


FOREIGN = [
    "mysql://host/orders",
    "mysql+asyncmy://me:word@host:3306/orders",
    '"redis://me:word@host/0"',
    "jdbc:mysql://host/orders?password=word@",
    "${DATABASE_URL}",
    "mysql+x://host",
    "nosuchengine:///orders.db",
    "redis://",
    "redis:",
    "file:///var/data",
    "https://host/orders",
    "Memory:",
    "MEMORY:",
    ":memory:",
    "RocksDB:orders",
    "rockdb:orders",
    "level-db:orders",
    "leveldb://",
    "leveldb:",
    "rocksdb:",
    *posix_names("C:\\orders", "C:/orders"),
    "",
]


@pytest.fixture(autouse=True)
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "home").mkdir()
    monkeypatch.setenv("USERPROFILE" if WINDOWS else "HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)
    return tmp_path


async def opened(name: str) -> None:
    async with durable.open(name):
        pass


@pytest.mark.parametrize("name", FOREIGN)
def test_invalid_store_name_is_refused_and_creates_no_folder(name: str, here: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for use in (open_store, lambda name: asyncio.run(opened(name)), RocksDBStore.open, open_read_only, named_folder):
        with pytest.raises(ValueError, match=r"PATH") as refused:
            use(name)
        assert "word@" not in str(refused.value)
    commands = [["node", "--id", "node-1", "--data", name], ["recover", "left", "--to", name], ["recover", name, "--to", "new"]]
    for command in [*commands, ["list", "--store", name]] if name else commands:
        assert main(command) == 2
        assert "PATH" in capsys.readouterr().err
    with pytest.raises(ValueError, match="PATH"):
        LocalCluster(1, data=name)
    assert [path.name for path in here.iterdir()] == ["home"]


@pytest.mark.parametrize(
    "name",
    [
        *("orders.db", "~backup", "größe", "日本", "a b", "memory", "-x"),
        *posix_names("orders:2024", "12:30", "a:b:c", "./redis://x", "data/C:/x"),
    ],
)
def test_an_ordinary_name_is_a_folder(name: str, here: Path) -> None:
    assert engine_and_path(name) == ("", name)
    assert folder_of(name) == Path(name)
    store = open_store(name)
    store.write([(b"k", b"v")])
    store.close()
    assert Path(name).is_dir()
    reader = open_read_only(name)
    assert reader.get(b"k") == b"v"
    reader.close()


@pytest.mark.parametrize("name", [*posix_names("redis://host/0", "Memory:", "C:\\orders"), "~/orders"])
def test_a_folder_that_exists_is_opened_whatever_its_name_looks_like(name: str) -> None:
    Path(name).mkdir(parents=True)
    store = open_store(name)
    assert isinstance(store, RocksDBStore)
    store.close()
    assert (Path(name) / "CURRENT").exists()


@pytest.mark.parametrize("name", ["data/host=web1", "./host=web1", "user=ann", "postgres", "postgres/orders", "ann@home", "'a'"])
def test_a_name_that_is_only_a_little_like_a_database_is_a_folder(name: str) -> None:
    assert not is_database(name)
    assert folder_of(name) == Path(name)
    assert without_password(name) == name


@pytest.mark.parametrize("name", ["rocksdb:ann@work/orders", "leveldb:///home/ann@work/orders", "C:/Users/ann@work/orders"])
def test_a_path_with_an_at_sign_is_not_a_database(name: str) -> None:
    assert not is_database(name)


@colons
def test_a_path_object_is_a_path(here: Path) -> None:
    for path in (Path("memory:"), Path("redis://x"), Path("~")):
        open_store(path).close()
        asyncio.run(opened(path))  # type: ignore[arg-type]
        assert (here / str(path) / "CURRENT").exists()
    open_store(b"bytes").close()
    assert (here / "bytes" / "CURRENT").exists()
    with pytest.raises(TypeError, match="NoneType"):
        open_store(None)  # type: ignore[arg-type]


def test_tilde_expands_to_the_home_folder(here: Path) -> None:
    open_store("~/orders.db").close()
    open_store("rocksdb:~/others.db").close()
    assert sorted(path.name for path in (here / "home").iterdir()) == ["orders.db", "others.db"]
    assert [path.name for path in here.iterdir()] == ["home"]
    assert isinstance(open_store("memory://"), InMemoryStore)


if WINDOWS:  # no other system has drives

    def test_missing_drive_is_not_reported_as_a_damaged_store() -> None:
        drive = next(f"{letter}:" for letter in "QRSTUVW" if not Path(f"{letter}:/").exists())
        with pytest.raises(durable.errors.StoreError, match=f"there is no drive {drive}"):
            open_store(f"{drive}/orders")


@pytest.mark.skipif(WINDOWS, reason="on Windows, a file's name is text, and not bytes")
def test_a_path_that_is_not_utf_8_is_refused_and_makes_no_folder(here: Path) -> None:
    for name in (b"caf\xe9", os.fsdecode(b"caf\xe9"), Path(os.fsdecode(b"caf\xe9")), "rocksdb:" + os.fsdecode(b"caf\xe9")):
        with pytest.raises(ValueError, match="is not UTF-8"):
            open_store(name)
    assert [path.name for path in here.iterdir()] == ["home"]
