"""A `Fleet`: processes of ``durable node``, handled as an operator handles them, by signals and the command line."""

from __future__ import annotations

import asyncio
import itertools
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from durable.cluster import ClusterClient

SECRET = "a-secret-of-the-tests-1"
PATIENCE_S = 120
DURABLE = [sys.executable, "-m", "durable"]
APP = """
import durable

@durable.function
async def charge(name: str) -> str:
    return f"paid {name}"

@durable.workflow("fleet-order")
async def order(ctx, name: str) -> str:
    return await ctx.call(charge, name)
"""
_fleets = itertools.count()


class Fleet:
    """Nodes named n1, n2, ... Each has a loopback address of its own, so no other test takes its port while it restarts."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.nodes: dict[int, subprocess.Popen[bytes]] = {}
        self._first = next(_fleets) % 25 * 10
        self.seeds = [self.address(number) for number in (1, 2, 3)]
        (folder / "orders.py").write_text(APP)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for number in self.nodes:
            self.end(number, signal.SIGKILL)
            print(self.log(number))  # pytest shows it if the test fails

    def host(self, number: int) -> str:
        return f"127.{100 + os.getpid() // 256 % 150}.{os.getpid() % 256}.{self._first + number}"

    def address(self, number: int) -> str:
        return f"{self.host(number)}:7800"

    def start(self, number: int, *options: str, through: Sequence[str] = ()) -> None:
        told = ["--id", f"n{number}", "--bind", self.address(number), "--data", f"n{number}.db", "--app", "orders"]
        self.launch(number, [*through, *DURABLE, "node", *told, "--preset", "lan", *options], {})

    def launch(self, number: int, command: Sequence[str], environment: Mapping[str, str]) -> None:
        with (self.folder / f"n{number}.log").open("ab") as log:
            self.nodes[number] = subprocess.Popen(command, stdout=log, stderr=log, cwd=self.folder, env=self._with(environment))

    def end(self, number: int, by: signal.Signals) -> int:
        self.nodes[number].send_signal(by)
        return self.nodes[number].wait(PATIENCE_S)

    def log(self, number: int) -> str:
        return (self.folder / f"n{number}.log").read_text()

    def run(self, *arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
        given = self._with(environment)
        return subprocess.run([*DURABLE, *arguments], capture_output=True, text=True, env=given, timeout=300, check=False)

    def health(self, *options: str) -> Any:
        done = self.run("health", "--json", "--timeout", "10", *options)
        health = json.loads(done.stdout)
        assert done.returncode == (health["status"] != "healthy")
        return health

    def until_healthy(self) -> Any:
        health = self.health("--wait", str(PATIENCE_S))
        assert health["status"] == "healthy", health["problems"]
        return health

    def client(self, rpc_timeout: float = PATIENCE_S) -> ClusterClient:
        return ClusterClient(self.seeds, SECRET, rpc_timeout=rpc_timeout)

    def _with(self, environment: Mapping[str, str]) -> dict[str, str]:
        return {**os.environ, "CLUSTER_SECRET_KEY": SECRET, "CLUSTER_SEED_NODES": ",".join(self.seeds), **environment}


def eventually(holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not holds():
        assert time.monotonic() < deadline, "it never came true"
        time.sleep(0.05)


async def order(client: ClusterClient, *names: str) -> None:
    """Place these orders, and check their results."""

    async def one(name: str) -> None:
        assert await (await client.submit("fleet-order", name, workflow_id=name)).result(timeout=PATIENCE_S) == f"paid {name}"

    await asyncio.gather(*map(one, names))
