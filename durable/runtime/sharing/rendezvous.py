"""`FolderRendezvous`: processes meet at a store's folder. It has the lock (`durable.storage.folder_lock`) and the host's address
(`durable.storage.host_file`).

Limits: one folder serves one machine. If the system or a test forbids a program to listen, its folder is not shared.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import datetime
from typing import TYPE_CHECKING

from durable.errors import StoreError, StoreLocked, StoreReadOnly, Unreachable
from durable.net.transports.local_listener import LocalListener
from durable.os_compat import WINDOWS
from durable.storage import open_store
from durable.storage.diskstore import DiskStore, EngineLeft
from durable.storage.engines import DEFAULT_SCHEME
from durable.storage.folder import moved_notice, refuse_if_shut_out
from durable.storage.folder_lock import is_held, locked
from durable.storage.host_file import (
    PROTOCOL,
    HostFile,
    Surroundings,
    holders_host_file,
    is_stopped,
    read_host_file,
    remove_host_file,
    say_busy,
    write_host_file,
)
from durable.storage.urls import engine_and_path, named_folder
from durable.world import no_fork

if TYPE_CHECKING:
    from durable.ports import Entropy, Link, Receiver, Store

log = logging.getLogger("durable")
KEY_BYTES = 32


class FolderRendezvous:
    """Implements `durable.ports.Rendezvous`."""

    def __init__(self, url_or_path: str | bytes | os.PathLike[str], entropy: Entropy) -> None:
        self.folder = named_folder(url_or_path).resolve()
        refuse_if_shut_out(self.folder)
        self.failure: StoreError | None = None
        self._store_name = url_or_path
        self._entropy = entropy
        self._listener = LocalListener(self.folder, entropy)
        self._store: Store | None = None

    def __str__(self) -> str:
        return str(self.folder)

    def is_free(self) -> bool:
        return self.folder.exists() and not is_held(self.folder)  # if it was moved away, no empty store may take its place

    def heir(self) -> str | None:
        host = self._host_file()
        return host.heir if host is not None and not host.port else None

    def take(self) -> Store:
        store_name = self._store_name
        scheme, _ = engine_and_path(store_name)
        self._store_name = f"{scheme or DEFAULT_SCHEME}:{self.folder}"  # the working directory may change
        try:
            with no_fork:  # a child would keep the lock of a store that is half open
                self._store = open_store(store_name)
        except StoreLocked:
            raise
        except StoreError as error:
            self.failure = error
            if isinstance(error, EngineLeft | StoreReadOnly) and self._is_in_use():
                raise StoreLocked(str(error)) from error  # a forked process or another user cannot host, but can be a guest
            raise
        self.failure = None
        return self._store

    def _is_in_use(self) -> bool:
        """Whether the folder has a host, or may be between hosts."""
        host = self._host_file()
        return host is not None and (bool(host.port or host.heir) or is_held(self.folder))

    async def listen(self, greet: Callable[[], Awaitable[Receiver]]) -> None:
        say_busy(self.folder)  # at once: without a host file, the folder looks unshared
        key = self._entropy.random_bytes(KEY_BYTES)
        try:
            port = await self._listener.listen(key, greet)
            write_host_file(self.folder, port, key)
        except Exception as error:  # test tools that forbid sockets raise errors of their own
            remove_host_file(self.folder)
            await self._listener.close()
            log.info("other processes cannot use %s: %s", self.folder, error)

    async def dial(self, receiver: Receiver) -> Link:
        host = self._holders_host_file()
        if not host.port:
            raise Unreachable(f"{host} is opening or closing {self.folder}")
        key = bytes.fromhex(host.key)
        if WINDOWS or host.surroundings.network == Surroundings.here().network:
            return await self._listener.dial(host.port, key, receiver)
        return await self._listener.ask_for_call(key, receiver, lambda: self._host_file() == host and is_held(self.folder))

    async def leave(self, heir: str) -> None:
        store, self._store = self._store, None
        if isinstance(store, DiskStore) and store.is_at(self.folder):  # otherwise this would overwrite another host's file
            say_busy(self.folder, heir)
        await self._listener.close()

    def problem(self) -> str:
        try:
            host = self._holders_host_file()
        except (StoreLocked, Unreachable) as error:
            return str(error)
        if (bind_error := self._listener.bind_error) is not None:
            return (
                f"{host} runs the workflows of {self.folder} in another container, and this process cannot put a socket into that "
                f"folder to reach it ({bind_error}). Use a named volume, not a bind mount of Docker Desktop."
            )
        symptom = "is stopped" if is_stopped(host) else "does not answer"
        return f"{host} runs the workflows of {self.folder}, and {symptom}"

    def _host_file(self) -> HostFile | None:
        with suppress(PermissionError):
            return read_host_file(self.folder)
        return None

    def _holders_host_file(self) -> HostFile:
        """Raises `Unreachable` if the folder has no host, and `StoreLocked` if this process cannot be its guest."""
        if not is_held(self.folder):
            raise Unreachable(self._describe_missing_host())
        try:
            host = holders_host_file(self.folder)
        except PermissionError:
            raise StoreLocked(f"{self.folder} is in use, and only users who may write to that folder can share it") from None
        if host is None:
            raise locked(self.folder)
        if not host.is_on_this_machine:
            raise StoreLocked(f"{self.folder} is hosted by {host}. One folder serves one machine; several machines need a cluster.")
        if host.protocol != PROTOCOL:
            raise StoreLocked(f"{self.folder} is hosted by {host}, whose version of durable cannot share a folder with this one")
        return host

    def _describe_missing_host(self) -> str:
        if (notice := moved_notice(self.folder)) is not None:
            return f"{self.folder}: {notice}"
        message = f"nobody runs the workflows of {self.folder} now. Start the program that does, or `durable serve`."
        if (last_host := self._host_file()) is not None:
            how_it_ended = (
                "which did not close it" if last_host.port else f"until {datetime.fromtimestamp(last_host.at_ms // 1000)}"
            )
            message += f" The last to have it was {last_host}, {how_it_ended}."
        return message if self.failure is None else f"{message} This process cannot take over: {self.failure}"
