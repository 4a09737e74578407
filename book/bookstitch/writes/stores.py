"""Recognises a *store*: a database that consists of several files, which its engine changes unseen.

An old file among newer ones would damage such a database, so no file of a store is ever put back. A store is either

- a folder of RocksDB or LevelDB, as `durable.open` makes it, or
- a file of SQLite or DuckDB, if a log beside it has some of its data. Without a log, it is an ordinary file.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from pathlib import Path

from bookstitch.caching.file_tracer import version_of
from bookstitch.caching.traces import Version
from bookstitch.files import files

FIRST_FILES = ("IDENTITY", "LOCK")  # an engine makes them with its folder
CURRENT = "CURRENT"  # an engine replaces it whenever it opens the store for writing
FOLDER_SIGNS = ("LOCK", CURRENT)
LOG_SUFFIXES = ("-wal", "-journal", ".wal")
ENGINE_SUFFIXES = (*LOG_SUFFIXES, "-shm")
ENGINE_SUFFIX = re.compile(f"({'|'.join(map(re.escape, ENGINE_SUFFIXES))})$")


def is_store_folder(folder: Path, earlier_versions: Mapping[Path, Version]) -> bool:
    return all(version_of(folder / name) or earlier_versions.get(folder / name) for name in FOLDER_SIGNS)


def first_files(folder: Path) -> list[Path]:
    """Return the `FIRST_FILES` that a store has. If one of them is older than a run, so is the store.

    Neither is enough alone: on Windows, RocksDB rewrites LOCK. LevelDB has no IDENTITY, and RocksDB adds a missing one.
    """
    return [folder / name for name in FIRST_FILES if version_of(folder / name)]


def store_of(path: Path, earlier_versions: Mapping[Path, Version]) -> Path | None:
    """Return the folder or the database that a file belongs to, if that is a store now or was one earlier."""
    if is_store_folder(path.parent, earlier_versions):
        return path.parent
    database = ENGINE_SUFFIX.sub("", str(path))
    logs = [Path(database + suffix) for suffix in LOG_SUFFIXES]
    log_versions = filter(None, [*map(version_of, logs), *map(earlier_versions.get, logs)])
    return Path(database) if any(size for size, _ in log_versions) else None


def engine_files(store: Path, earlier_paths: Iterable[Path]) -> set[Path]:
    """Return the files that an engine keeps in its folder or beside its database, with those that it has deleted."""
    if store.is_file():
        return {Path(f"{store}{suffix}") for suffix in ENGINE_SUFFIXES}
    return {path for path in (*files(store), *earlier_paths) if path.parent == store}
