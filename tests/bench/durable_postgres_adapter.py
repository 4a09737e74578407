"""The library as one worker on PostgreSQL (`bench.postgres`), with everything at its default."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from support import old_stores, postgres_servers

import durable
from bench import durable_adapter, postgres

absent = postgres_servers.absent
server = postgres.server


def about() -> dict[str, str]:
    return postgres.about(durable_adapter.version())


class Adapter(durable_adapter.Adapter):
    def age(self, execute: Callable[..., Any], model: str, ids: list[str]) -> None:
        """Copy the finished workflow ``model`` under these ids."""
        old_stores.clone(lambda statement, *given: execute(statement, given), model, ids, apart_ms=0)

    async def latest(self, kind: str | None = None, *, failed: bool = False) -> int:
        return len(await self.runtime.latest(20, workflow=kind and self._workflows[kind].name, status="FAILED" if failed else None))

    async def total(self) -> int:
        return int((await self.runtime.totals()).all)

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
