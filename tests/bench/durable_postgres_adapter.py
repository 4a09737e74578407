"""The library as one worker on PostgreSQL (`bench.postgres`), with everything at its default."""

from __future__ import annotations

from pathlib import Path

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
