"""Temporal's development server, from conda-forge, and a worker of its Python SDK in the driver's process. Steps are activities.

The server keeps its data in a SQLite file, listens on 127.0.0.1, and has its version check turned off. It is made for development:
a production server, on PostgreSQL or Cassandra, is faster. It takes part only in the workloads that need `run`.
"""

from __future__ import annotations

import asyncio
import shutil
import subprocess
import time
from importlib.metadata import version
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from support.ports import free_port

from bench import bodies
from bench.peer import Kind
from bench.processes import spawn

CACHE = Path(".bench/cache/temporal")
QUEUE = "bench"
READY_S = 60.0
SYNC = "SQLite, as the development server sets it up"


def absent() -> str | None:
    if not find_spec("temporalio"):
        return "the package `temporalio` is not installed (extra `bench`)"
    if not _binary().exists():
        if not shutil.which("micromamba"):
            return "micromamba is not installed, so Temporal's server cannot be fetched"
        command = ["micromamba", "create", "-q", "-y", "-p", str(CACHE.resolve()), "-c", "conda-forge", "temporalio-cli"]
        subprocess.run(command, capture_output=True, check=False)
    return None if _binary().exists() else "micromamba could not fetch Temporal's server"


def about() -> dict[str, str]:
    said = subprocess.run([_binary(), "--version"], capture_output=True, text=True, check=True).stdout
    server = said.partition("Server ")[2].partition(",")[0]
    return {"version": f"SDK {version('temporalio')}, development server {server}", "sync": SYNC}


def _binary() -> Path:
    return (CACHE / "bin" / "temporal").resolve()


class Adapter:
    is_local = False

    def __init__(self) -> None:
        self._server: subprocess.Popen[bytes] | None = None
        self._worker: Any = None

    async def open(self, folder: Path) -> None:
        from temporalio.worker import Worker

        from bench.temporal_workflows import Orders, Steps, order_step, step

        port = free_port()
        command = [str(_binary()), "server", "start-dev", "--headless", "--disable-config-file", "--disable-config-env"]
        command += ["--ip", "127.0.0.1", "--port", str(port), "--db-filename", str(folder / "temporal.sqlite")]
        command += ["--dynamic-config-value", "frontend.enableServerVersionCheck=false"]
        self._server = spawn(command, folder / "server.log", {"TEMPORAL_VERSION_CHECK_DISABLED": "1"})
        self._client = await _connected(port)
        self._worker = Worker(self._client, task_queue=QUEUE, workflows=[Steps, Orders], activities=[step, order_step])
        self._working = asyncio.create_task(self._worker.run())

    async def run(self, kind: Kind, workflow_id: str, count: int) -> int:
        return int(await self._client.execute_workflow(kind, args=[count, self.is_local], id=workflow_id, task_queue=QUEUE))

    async def bodies(self) -> list[float]:
        return bodies.taken_times()

    async def close(self) -> None:
        if self._worker is not None:
            await self._worker.shutdown()  # first: without its server, a worker tries to shut down for ever
        if self._server is not None:
            self._server.kill()
            self._server.wait(timeout=10)


async def _connected(port: int) -> Any:
    from temporalio.client import Client
    from temporalio.contrib.pydantic import pydantic_data_converter

    deadline = time.monotonic() + READY_S
    while True:
        try:
            client = await Client.connect(f"127.0.0.1:{port}", data_converter=pydantic_data_converter)
            await client.count_workflows()  # it fails until the namespace exists
            return client
        except Exception:
            if time.monotonic() > deadline:
                raise
            await asyncio.sleep(0.1)
