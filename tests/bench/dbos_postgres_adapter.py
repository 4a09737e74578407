"""DBOS Transact again, with its journal in PostgreSQL (`bench.postgres`)."""

from __future__ import annotations

from pathlib import Path

from support import postgres_servers

from bench import dbos_adapter, postgres

server = postgres.server


def absent() -> str | None:
    return dbos_adapter.absent() or postgres_servers.absent()


def about() -> dict[str, str]:
    return postgres.about(dbos_adapter.about().get("version", ""))


class Adapter(dbos_adapter.Adapter):
    async def open(self, folder: Path) -> None:
        await self.launch(postgres.url(folder))
