"""A host and its guest: two real processes, one folder, and a real kill. Run as a program, this file is the first process."""

from __future__ import annotations

import logging
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import durable

WAIT_S = 60


@durable.function
def charge() -> int:
    return os.getpid()


@durable.function
def ship() -> int:
    return os.getpid()


@durable.workflow("takeover-order")
async def order(ctx: durable.Context) -> None:
    await ctx.call(charge)
    await ctx.receive("address")
    await ctx.call(ship)


def frames(folder: Path, first: subprocess.Popen[bytes]) -> Iterator[tuple[object, str]]:
    from places import Place, Thing, picture  # the first process draws nothing

    names = {first.pid: "A", os.getpid(): "B"}

    def draw(host: str, journal: list[durable.JournalEntry], asks: str = "", *, has_guest: bool = True) -> object:
        def process(name: str) -> Place:
            if name == "A" and first.poll() is not None:
                return Place("Process A", "killed", look="dead")
            things = [Thing("the lock", "safe", "lock"), Thing("runs order-7", "new", "order") if journal else Thing("", "words")]
            role = "host" if name == host else "guest" if has_guest else "not started"
            return Place(f"Process {name}", role, things if name == host else [])

        calls = [entry for entry in journal if entry.name != "address" and entry.output_json]
        rows = [Thing(f"{entry.name}: run by {names[int(entry.output_json or 0)]}", "", entry.name) for entry in calls]
        free = [] if host else [Thing("the lock is free", "held", "lock")]
        disk = Place("The folder", "orders.db", [*free, *rows], "solid")
        return picture(process("A")._replace(way=asks), process("B"), disk, narrow_px=62)

    assert first.stdout, "the first process has not opened the folder"
    assert first.stdout.readline(), "the first process has not opened the folder"
    yield draw("A", [], has_guest=False), "Process A opens the folder first, and takes its lock. That makes it the host."
    with durable.open(folder) as runtime:
        assert runtime.host
        assert names[runtime.host.pid] == "A"
        yield draw("A", []), "Process B finds the folder locked, and becomes a guest."
        handle = runtime.submit(order, workflow_id="order-7")
        while len(journal := handle.journal()) < 2:  # until it waits for the address
            pass
        yield draw("A", journal, "↑ submit order-7"), "B passes its order to the host, which runs it and charges the customer."
        first.kill()
        first.wait()
        yield draw("", journal), "A is killed while the order waits, and the operating system releases its lock."
        assert handle.journal() == journal
        assert runtime.host
        assert names[runtime.host.pid] == "B"
        yield draw("B", journal), "B notices at once, takes the lock, and finds the order in the folder."
        handle.send("address")
        handle.result(timeout=WAIT_S)
        assert [names[int(entry.output_json or 0)] for entry in handle.journal()[::2]] == ["A", "B"]
        yield draw("B", handle.journal()), "The order carries on in B, which ships it without charging again."


def host_and_guest() -> object:
    from durable.notebook import steps

    logging.disable()  # the lost host is intended
    with TemporaryDirectory() as scratch:
        folder = Path(scratch, "orders.db")
        with subprocess.Popen([sys.executable, __file__, folder], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as first:
            return steps(frames(folder, first), "The host dies, and its guest takes over", opens_at=-1)


if __name__ == "__main__":
    with durable.open(sys.argv[1]):
        print("open", flush=True)  # noqa: T201
        sys.stdin.read()  # until the figure's process ends
