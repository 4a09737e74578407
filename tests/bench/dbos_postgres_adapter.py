"""DBOS Transact again, with its journal in PostgreSQL (`bench.postgres`)."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

from support import postgres_servers

from bench import dbos_adapter, postgres

server = postgres.server


def absent() -> str | None:
    return dbos_adapter.absent() or postgres_servers.absent()


def about() -> dict[str, str]:
    return postgres.about(dbos_adapter.about().get("version", ""))


class Adapter(dbos_adapter.Adapter):
    def age(self, execute: Callable[..., Any], model: str, ids: list[str]) -> None:
        """Copy the finished workflow ``model`` under these ids, in every table that has rows of it."""
        self._execute = execute
        tables = """
            select table_name, array_agg(column_name::text order by ordinal_position) from information_schema.columns
            where table_schema = 'dbos' group by 1 having bool_or(column_name = 'workflow_uuid')
            order by table_name <> 'workflow_status'"""
        for table, columns in execute(tables).fetchall():
            values = ", ".join("new_id" if each == "workflow_uuid" else f'"{each}"' for each in columns)
            copies = f"select {values} from unnest(%s::text[]) as new_id, dbos.{table} where workflow_uuid = %s"
            execute(f"insert into dbos.{table} {copies}", [ids, model])

    async def latest(self, kind: str | None = None, *, failed: bool = False) -> int:
        filters = {"name": kind and self._workflows[kind].__qualname__, "status": "ERROR" if failed else None}
        return len(await self._dbos.list_workflows_async(limit=20, sort_desc=True, **filters))

    async def total(self) -> int:
        return sum(count for _, count in self._execute("select status, count(*) from dbos.workflow_status group by 1"))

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
