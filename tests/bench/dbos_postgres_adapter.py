"""DBOS Transact again, with its journal in PostgreSQL (`bench.postgres`)."""

from __future__ import annotations

import asyncio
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

    async def open_for_clients(self, folder: Path) -> None:
        from dbos import DBOS, DBOSClient, SQLAlchemyDatasource
        from sqlalchemy import text

        url = postgres.url(folder)
        source = SQLAlchemyDatasource.create(url.replace("postgresql:", "postgresql+psycopg:"))

        @source.transaction
        def pay(number: int) -> None:
            source.sql_session().execute(text("insert into paid values (:number)"), {"number": number})

        @DBOS.workflow()
        async def transactions(count: int) -> int:
            for number in range(count):
                await asyncio.to_thread(pay, number)
            return count

        await self.open(folder)
        self._workflows["transactions"] = transactions
        await DBOS.register_queue_async("bench")
        self._client = DBOSClient(system_database_url=url)

    async def enqueue(self, workflow_id: str) -> None:
        name = self._workflows["steps"].__qualname__
        await self._client.enqueue_async({"workflow_name": name, "queue_name": "bench", "workflow_id": workflow_id}, 1)
