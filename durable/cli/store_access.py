"""How a command reaches the store that its options name: a folder, that folder's host, a cluster or a database."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import functools
import os
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

from durable.cli import encryption, postgres
from durable.cli.options import seeds_of
from durable.cli.output import (
    UsageError,
    complain,
)
from durable.client.base import Client
from durable.client.outcomes import Outcome
from durable.errors import StoreError, StoreLocked
from durable.opening import connect
from durable.storage.format import moved_to
from durable.storage.queries import NodeStorage, decrypted
from durable.storage.urls import is_database

if TYPE_CHECKING:
    from durable.address import NodeAddress


T = TypeVar("T")
BUSY_S = 10.0
"""How long a command waits while a folder is being opened or closed, or another command has it."""


def steer(options: argparse.Namespace, ask: Callable[[Client], Awaitable[T]]) -> T:
    """Return what ``ask`` returns, and say so if its request waits for a process to run the workflows.

    A command that only reads or deletes has the option ``is_immediate``: it leaves nothing for that process to do.
    """

    async def ask_and_tell(client: Client) -> T:
        operators_client = await client._for_operator(BUSY_S)
        answer = await ask(operators_client)
        has_left_work = not getattr(options, "is_immediate", False) and answer is not Outcome.NEEDLESS and answer != []
        # The second look is for a worker that has started meanwhile.
        if has_left_work and operators_client._is_unattended and (await client._for_operator(0))._is_unattended:
            complain(f"recorded. Nobody runs the workflows of {where} now; they continue when a program opens it")
        return answer

    if is_remote(options):
        where = "this database"
        return ask_remote(options, ask_and_tell)
    folder = given_folder(options.store).resolve()
    where = str(folder)
    return asyncio.run(_ask_folder(folder, ask_and_tell, needs_host=getattr(options, "wait", False)))


async def _ask_folder(folder: Path, ask: Callable[[Client], Awaitable[T]], *, needs_host: bool) -> T:
    """Ask the folder's host. If it has none, record the request in the folder."""
    from durable.runtime.offline import unattended
    from durable.storage.folder_lock import is_held
    from durable.storage.host_file import holders_host_file

    until = asyncio.get_running_loop().time() + BUSY_S
    while not needs_host and asyncio.get_running_loop().time() < until:
        if not is_held(folder):
            with contextlib.suppress(StoreLocked):  # another process was quicker
                async with unattended(folder, encryption.given_keyring()) as client:
                    return await ask(client)
        elif (card := holders_host_file(folder)) is not None and card.port:
            break
        await asyncio.sleep(0.05)
    async with connect(folder) as runtime:
        return await ask(runtime)


def is_remote(options: argparse.Namespace) -> bool:
    """Whether the command goes to a cluster or a database, and not to a folder."""
    return is_database(getattr(options, "store", None)) or bool(given_seeds(options))


def given_seeds(options: argparse.Namespace) -> list[NodeAddress]:
    """Nodes of the cluster to ask, from --seeds, or from the environment if no store is named; empty if there is none."""
    text = os.environ.get("CLUSTER_SEED_NODES", "")
    if options.seeds or not text or getattr(options, "store", None):
        return options.seeds or []
    try:
        return seeds_of(text)
    except argparse.ArgumentTypeError as error:
        raise UsageError(f"CLUSTER_SEED_NODES: {error}") from error


def ask_remote(options: argparse.Namespace, ask: Callable[[Client], Awaitable[T]]) -> T:
    if is_database(getattr(options, "store", None)) and not options.seeds:
        return postgres.ask(options.store, ask)
    from durable.cli.cluster import ask_cluster, credentials_of

    seeds = given_seeds(options)
    if not seeds:
        raise UsageError("no cluster named: name some of its nodes with --seeds HOST:PORT,... or CLUSTER_SEED_NODES")
    try:
        credentials = credentials_of(options.cluster)
    except ValueError as error:
        raise UsageError(str(error)) from error
    return asyncio.run(ask_cluster(seeds, credentials, ask))


def given_folder(path: str | None) -> Path:
    from durable.storage.folder import refuse_if_shut_out
    from durable.storage.urls import named_folder

    try:
        folder = named_folder(path or "durable-data")
    except ValueError as error:
        raise UsageError(f"--store: {error}") from error
    refuse_if_shut_out(folder)
    return folder


_complain_once = functools.cache(complain)


@contextlib.contextmanager
def read_folder(path: str | None) -> Iterator[NodeStorage]:
    from durable.storage import open_read_only

    folder = given_folder(path)
    reader = open_read_only(folder)
    try:
        storage = NodeStorage(decrypted(reader, encryption.given_keyring()))
        if (database := moved_to(reader)) is not None:
            _complain_once(f"{folder} was moved to {database}. This is what it held at that time.")
        elif storage.check_format() is None:
            raise StoreError(f"{folder} is a store, but not one of durable's. Nothing was touched. Check the path.")
        yield storage
    finally:
        reader.close()
