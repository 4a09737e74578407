"""The port `Rendezvous`: over the loopback address, through a socket in the folder, and in the simulator."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from support import skip_marks

from durable import StoreLocked, Unreachable
from durable.os_compat import WINDOWS
from durable.ports import Link, Rendezvous
from durable.runtime.sharing import rendezvous as rendezvous_module
from durable.runtime.sharing.rendezvous import FolderRendezvous
from durable.sim.shared_folder import SimFolder, SimRendezvous
from durable.sim.world import SimWorld
from durable.world import SystemEntropy


class End:
    """A process: its place, a way to run a coroutine in it, and what arrives there."""

    def __init__(self, rendezvous: Rendezvous, run: Callable[[Any], Any]) -> None:
        self.rendezvous = rendezvous
        self.run = run
        self.heard = asyncio.Queue[tuple[Link, bytes | None]]()

    async def greet(self) -> End:
        return self

    def frame(self, link: Link, data: bytes) -> None:
        self.heard.put_nowait((link, data))

    def link_lost(self, link: Link) -> None:
        self.heard.put_nowait((link, None))

    def next(self) -> tuple[Link, bytes | None]:
        return self.run(asyncio.wait_for(self.heard.get(), 30))


@pytest.fixture(params=["loopback", pytest.param("socket", marks=skip_marks.linux), "simulated"])
def ends(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[End]]:
    if request.param == "simulated":
        with SimWorld(0) as world:
            shared = SimFolder(0)
            yield [End(SimRendezvous(shared, world.enter(name)), lambda work, name=name: world.call(name, work)) for name in "ab"]
        return
    if request.param == "socket":
        elsewhere = replace(rendezvous_module.Surroundings.here(), network="another container's")
        monkeypatch.setattr(rendezvous_module, "Surroundings", type("Elsewhere", (), {"here": lambda: elsewhere}))
        monkeypatch.delattr(asyncio, "open_connection")

    async def rendezvous() -> Rendezvous:
        name = "longer than the name of a socket may be" * (1 if WINDOWS else 3)  # Windows limits a path to 260 characters
        return FolderRendezvous(tmp_path / "store" / name, SystemEntropy())

    with asyncio.Runner() as runner:
        yield [End(runner.run(rendezvous()), runner.run) for _ in "ab"]


def test_two_processes_host_in_turn_and_reach_each_other(ends: list[End], tmp_path: Path) -> None:
    for host, guest in (ends, ends[::-1], ends):
        with pytest.raises(Unreachable, match="nobody runs"):
            guest.run(guest.rendezvous.dial(guest))
        store = host.rendezvous.take()
        host.run(host.rendezvous.listen(host.greet))
        assert not guest.rendezvous.is_free()
        assert guest.rendezvous.heir() is None
        with pytest.raises(StoreLocked):
            guest.rendezvous.take()

        link = guest.run(guest.rendezvous.dial(guest))
        link.send(b"question")
        back, question = host.next()
        back.send(b"answer")
        assert question == b"question"
        assert guest.next() == (link, b"answer")
        if (tmp_path / "store").exists():
            shutil.copytree(tmp_path / "store", tmp_path / "backup", dirs_exist_ok=True, ignore=shutil.ignore_patterns("LOCK"))

        host.run(host.rendezvous.leave("the heir"))
        assert guest.next() == (link, None)
        assert host.next() == (back, None)
        assert not guest.rendezvous.is_free()
        with pytest.raises(Unreachable):
            guest.run(guest.rendezvous.dial(guest))
        store.close()
        assert guest.rendezvous.is_free()
        assert guest.rendezvous.heir() == "the heir"
