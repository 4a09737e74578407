"""``durable compact``: gives the disk space of purged executions back."""

from __future__ import annotations

import argparse
from contextlib import closing
from typing import Any

from durable.cli.output import put_lines, usage
from durable.errors import StoreError
from durable.storage import open_store
from durable.storage.compaction import size_of
from durable.storage.diskstore import DiskStore
from durable.storage.folder import engine_of
from durable.storage.urls import is_database, named_folder


def add_commands(commands: Any) -> None:
    text = "Rewrites a store's files without what was deleted. Stop the host or the workers first."
    compacting = commands.add_parser("compact", help="give the disk space of purged executions back", description=text)
    compacting.add_argument(
        "--store", metavar="PATH", default="durable-data", help="a folder or a database (default: durable-data)"
    )
    compacting.set_defaults(command=_compact)


def _compact(options: argparse.Namespace) -> int:
    with usage():
        if is_database(options.store):
            from durable.postgres import purging
            from durable.postgres.database import Database

            database = Database(options.store)
            return _report(database, *purging.compact(database))
        folder = named_folder(options.store)
    engine = engine_of(folder) if folder.is_dir() else None
    if engine is None:
        raise StoreError(f"{folder} holds no store. Nothing was touched. Check the path.")
    before = size_of(folder)
    with closing(open_store(f"{engine.lower()}:{folder}")) as store:
        assert isinstance(store, DiskStore)
        store.compact()
    return _report(folder, before, size_of(folder))


def _report(store: object, before: int, after: int) -> int:
    put_lines([f"{store} took {before / 1e6:,.1f} MB, and now takes {after / 1e6:,.1f} MB"])
    return 0
