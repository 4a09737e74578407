"""The end of part I: the reader's engine, unchanged, with a real file, a real clock and two real kills.

`demonstrate` starts this module three times as a program of its own, and kills the first two.
"""

from __future__ import annotations

import json
import os
import queue
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from types import ModuleType
from typing import IO, Any

from byo.timeline import printable
from byo.workspace import read

SLEEP_S = 3
SLACK_S = 0.5
PATIENCE_S = 60  # for one process
CUE = "@kill"  # a process prints this line when the moment for its kill has come


async def order(ctx: Any) -> object:
    await ctx.call("charge", 42)
    await ctx.sleep(SLEEP_S)
    return await ctx.call("ship", await ctx.receive("address"))


class RealWorld:
    """The journal is a file, the bank is a ledger, and the inbox is a file for each message."""

    def __init__(self, folder: Path, doom: str) -> None:
        self.folder = folder
        self.doom = doom  # where this process is killed: in a "call", in a "wait", or nowhere
        self.journal = (folder / "journal").open("ab", buffering=0)
        if os.name == "posix":  # the file's name has to survive a power cut too
            descriptor = os.open(folder, os.O_RDONLY)
            os.fsync(descriptor)
            os.close(descriptor)

    def read(self) -> bytes:
        return (self.folder / "journal").read_bytes()

    def append(self, data: bytes) -> None:
        while data:
            data = data[self.journal.write(data) :]

    def sync(self) -> None:
        os.fsync(self.journal.fileno())

    def truncate(self, size: int) -> None:
        if size < len(self.read()):
            self.journal.truncate(size)

    def call(self, name: str, args: Sequence[object], key: str | None = None) -> str:
        repeat = key and any(each["key"] == key for each in ledger(self.folder))
        if not repeat:
            with (self.folder / "ledger").open("a", encoding="utf8") as file:
                print(json.dumps({"call": name, "args": args, "key": key}), file=file)
        print(f"{name}({', '.join(map(repr, args))}) is {'recognised as a repeat' if repeat else 'done'}")
        self.hold("call")
        return "ok"

    def inbox(self) -> list[tuple[str, str, object]]:
        messages = {path.stem: json.loads(path.read_bytes()) for path in sorted(self.folder.glob("*.message"))}
        return [(id, topic, body) for id, (topic, body) in messages.items()]

    def ack(self, id: str) -> None:
        (self.folder / f"{id}.message").unlink(missing_ok=True)

    def now(self) -> float:
        return time.time()

    def wait(self, until: float | None = None) -> None:
        """No message arrives while the order runs, so only the time can end a wait."""
        left = PATIENCE_S if until is None else max(0, until - time.time())
        with (self.folder / "waits").open("a", encoding="utf8") as file:
            print(json.dumps([time.time(), until]), file=file)
        if left > 0.05:
            print(f"waiting, with {left:.1f} s to go")
        if self.doom == "wait":
            time.sleep(left / 3)
            self.hold("wait")
        time.sleep(left)

    def hold(self, place: str) -> None:
        """If this is the place for the kill, ask for it, and stay here until it comes."""
        if place == self.doom:
            print(f"\n{CUE}")
            time.sleep(PATIENCE_S)
            os._exit(1)  # the process that should have killed this one is gone


def ledger(folder: Path) -> list[dict[str, Any]]:
    path = folder / "ledger"
    return [json.loads(line) for line in path.read_bytes().splitlines()] if path.exists() else []


def demonstrate(engine: Path, folder: Path) -> bool:
    """Run one order in an empty folder, print what happens, and return whether all went well."""
    (folder / "m1.message").write_text(json.dumps(["address", "12 Mill Lane"]), "utf8")
    for number, doom in enumerate(("call", "wait", "nowhere"), 1):
        if not supervise(f"process {number}", [str(engine), str(folder), doom]):
            return False
    done = ledger(folder)
    print(f"\nThe journal has {(folder / 'journal').stat().st_size} bytes.")
    print("The ledger:", *(f"  {json.dumps(line)}" for line in done), sep="\n")
    right = [line["call"] for line in done] == ["charge", "ship"]
    print("One payment, one parcel." if right else "That should have been one payment and one parcel.")
    return right and slept_once(folder / "waits")


def slept_once(path: Path) -> bool:
    """Return whether no process meant to wait beyond the end of the first one's sleep, and say so if one did."""
    waits = [json.loads(line) for line in path.read_bytes().splitlines()] if path.exists() else []
    if again := any(until and until > max(began, waits[0][0] + SLEEP_S + SLACK_S) for began, until in waits):
        print("But the sleep began again after the kill. It should have gone on for what was left.")
    return not again


def supervise(name: str, arguments: list[str]) -> bool:
    """Run one process, repeat what it prints, and kill it at its cue. Return False if it fails or hangs."""
    path = os.pathsep.join(filter(None, [str(Path(__file__).parents[1]), os.environ.get("PYTHONPATH")]))
    environment = os.environ | {"PYTHONPATH": path, "PYTHONIOENCODING": "utf8:backslashreplace"}
    command = [sys.executable, "-u", "-P", "-m", __name__, *arguments]
    lines: queue.Queue[str | None] = queue.Queue(100)
    deadline = time.monotonic() + PATIENCE_S
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env=environment)
    threading.Thread(target=relay, args=(process.stdout, lines), daemon=True).start()
    try:
        while (line := lines.get(timeout=deadline - time.monotonic())) not in (None, CUE):
            if line:
                print(f"{name}: {printable(line)}", flush=True)
        if line == CUE:
            print(f"{name} is killed", flush=True)
        return line == CUE or process.wait() == 0
    except (queue.Empty, ValueError):  # the second if the time was up already
        print(f"{name} is still running after {PATIENCE_S} s, and is stopped")
        return False
    finally:
        process.kill()  # SIGKILL, or TerminateProcess on Windows: no program can catch either
        process.wait()


def relay(output: IO[bytes], lines: queue.Queue[str | None]) -> None:
    with output:
        for line in output:
            lines.put(line.decode("utf8", "replace").rstrip())
    lines.put(None)


if __name__ == "__main__":
    file, place, fate = sys.argv[1:]
    module = sys.modules["engine"] = ModuleType("engine")
    exec(compile(read(Path(file)), file, "exec", dont_inherit=True), vars(module))
    print(f"the order returns {module.run(RealWorld(Path(place), fate), 'order-7', order)!r}")
