"""How the page asks its store: through a runtime that the application has, or as a visitor at a folder."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from starlette.concurrency import run_in_threadpool

from durable.client.base import Client
from durable.errors import StoreLocked
from durable.opening import Opening, connect
from durable.runtime.offline import unattended
from durable.runtime.runtime import NodeRuntime
from durable.storage.folder_lock import is_held
from durable.storage.host_file import HostFile, read_host_file

if TYPE_CHECKING:
    from durable.storage.keyring import Keyring

T = TypeVar("T")


class Source(Protocol):
    @property
    def is_unattended(self) -> bool:
        """Whether it is known that no process runs the workflows, so that nothing changes by itself."""

    async def ask(self, question: Callable[[Client], Coroutine[Any, Any, T]]) -> T:
        """Run ``question`` on the event loop that its client belongs to."""


class Runtime:
    """A runtime of the application, which also opens and closes it."""

    is_unattended = False

    def __init__(self, orders: Client | Opening) -> None:
        self._orders = orders

    async def ask(self, question: Callable[[Client], Coroutine[Any, Any, T]]) -> T:
        if isinstance(self._orders, Client):
            return await question(self._orders)
        if self._orders._runtime is not None:  # the application's lifespan has entered it with ``async with``
            return await question(self._orders._runtime)
        return await run_in_threadpool(self._orders._wait, question)


class Folder:
    """A guest of the folder's host. While there is no host, it takes the folder for each question, and runs no workflow."""

    def __init__(self, folder: Path, keyring: Keyring | None) -> None:
        self._folder = folder
        self._keyring = keyring
        self._guest: NodeRuntime | None = None
        self._turn = asyncio.Lock()
        self._has_folder = False
        self._counts: dict[int, dict[bytes, int]] = {}
        self._host_file: HostFile | None = None
        """The card that the last visit left in the folder. While it is there, nobody else has written, and `_counts` hold."""

    @property
    def is_unattended(self) -> bool:
        return self._has_folder or not is_held(self._folder)

    async def ask(self, question: Callable[[Client], Coroutine[Any, Any, T]]) -> T:
        async with self._turn:
            if self.is_unattended:
                await self.aclose()
                with suppress(StoreLocked):  # a host was quicker
                    return await self._ask_alone(question)
            guest = self._guest = self._guest or await connect(self._folder)
        return await question(guest)

    async def _ask_alone(self, question: Callable[[Client], Coroutine[Any, Any, T]]) -> T:
        self._has_folder = True
        try:
            if self._host_file is None or read_host_file(self._folder) != self._host_file:
                self._counts.clear()
            async with unattended(self._folder, self._keyring, self._counts) as client:
                self._host_file = read_host_file(self._folder)
                return await question(client)
        finally:
            self._has_folder = False

    async def aclose(self) -> None:
        guest, self._guest = self._guest, None
        if guest is not None:
            await guest.close()
