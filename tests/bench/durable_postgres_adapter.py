"""The library as one worker on PostgreSQL (`bench.postgres`), with everything at its default."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from support import postgres_servers

import durable
from bench import durable_adapter, postgres

absent = postgres_servers.absent
server = postgres.server


def about() -> dict[str, str]:
    return postgres.about(durable_adapter.version())


class Adapter(durable_adapter.Adapter):
    async def open(self, folder: Path) -> None:
        self.runtime = await durable.open(postgres.url(folder))

    async def open_for_clients(self, folder: Path) -> None:
        @durable.transaction("pay")
        def pay(db: Any, number: int) -> None:
            db.execute("insert into paid values (%s)", [number])

        @durable.workflow("transactions")
        async def transactions(ctx: durable.Context, count: int) -> int:
            for number in range(count):
                await ctx.call(pay, number)
            return count

        self._workflows["transactions"] = transactions
        await self.open(folder)
        self._client = await durable.connect(postgres.url(folder))

    async def enqueue(self, workflow_id: str) -> None:
        await self._client.submit(self._workflows["steps"], 1, workflow_id)
