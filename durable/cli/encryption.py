"""``durable seal``, and the keys that the other commands use.

Keys come only from the environment, because every user of the machine can read a command line.
"""

from __future__ import annotations

import argparse
import base64
import os
import secrets
import sys
from contextlib import closing
from typing import TYPE_CHECKING, Any

from durable.cli.output import usage
from durable.errors import StoreError
from durable.storage import open_store
from durable.storage.diskstore import DiskStore
from durable.storage.environment_keys import KEYS, environment_keyring
from durable.storage.folder import engine_of
from durable.storage.urls import is_database, named_folder

if TYPE_CHECKING:
    from durable.storage.keyring import Keyring


def add_commands(commands: Any) -> None:
    text = f"Rewrites every value with the newest key in {KEYS}, so that older keys can be dropped. Stop the host or workers first."
    sealing = commands.add_parser("seal", help="encrypt all of a store with the newest key", description=text)
    sealing.add_argument("--store", metavar="PATH", default="durable-data", help="a folder or a database (default: durable-data)")
    sealing.add_argument("--new-key", action="store_true", help=f"only print a new key, to be added to {KEYS}")
    sealing.set_defaults(command=_seal)


def given_keyring() -> Keyring | None:
    with usage():
        return environment_keyring()


def _seal(options: argparse.Namespace) -> int:
    with usage():
        from durable.storage.encrypted import seal_all
        from durable.storage.keyring import KEY_BYTES, Keyring

        if options.new_key:
            number = Keyring.from_env(KEYS).newest + 1 if os.environ.get(KEYS) else 1
            sys.stdout.write(f"{number}:{base64.b64encode(secrets.token_bytes(KEY_BYTES)).decode()}\n")
            return 0
        keyring = Keyring.from_env(KEYS)
        if is_database(options.store):
            from durable.postgres import sealing
            from durable.postgres.database import Database

            database = Database(options.store, keyring)
            return _report(database, sealing.seal_all(database), keyring)
        folder = named_folder(options.store)
    engine = engine_of(folder) if folder.is_dir() else None
    if engine is None:
        raise StoreError(f"{folder} holds no store. Nothing was touched. Check the path.")
    with closing(open_store(f"{engine.lower()}:{folder}")) as store:
        assert isinstance(store, DiskStore)
        return _report(folder, seal_all(store, keyring), keyring)


def _report(store: object, count: int, keyring: Keyring) -> int:
    sys.stdout.write(f"{store}: {count:,} values are sealed with key {keyring.newest}, and no other key is needed\n")
    return 0
