"""How `stores/` was made, by the commit that README.md names."""

import asyncio
import multiprocessing
import os
import signal
import sys
import tarfile
import tempfile
from contextlib import suppress
from pathlib import Path

sys.dont_write_bytecode = True

import app  # noqa: E402

import durable  # noqa: E402

STORES = Path(__file__).resolve().parent / "stores"


async def run_until_waiting(store: Path) -> None:
    app.BROKEN.update(["charge", "refund"])
    async with durable.open(store) as runtime:
        await (await runtime.submit(app.sale, workflow_id="sale-7"))
        handle = await runtime.submit(app.order, workflow_id="order-7")
        with suppress(durable.WorkflowFailed):
            await handle
        app.BROKEN.clear()
        await handle.retry(despite="mark_failed")
        while [entry.name for entry in await handle.journal()][-1:] != ["go"]:
            await asyncio.sleep(0.05)
        await asyncio.sleep(1)  # for the last rows to be durable
        os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        store = Path(folder) / "shop.db"
        worker = multiprocessing.get_context("fork").Process(target=lambda: asyncio.run(run_until_waiting(store)))
        worker.start()
        worker.join()
        with tarfile.open(STORES / "folder.tar.xz", "w:xz") as archive:
            for path in sorted(store.iterdir()):
                if path.is_file() and not path.name.startswith(("LOG", "HOST")):  # those tell of the machine
                    archive.add(path, f"shop.db/{path.name}")
