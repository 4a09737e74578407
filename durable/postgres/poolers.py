"""Tells a pooler that leaves each client its session from one that shares sessions between transactions.

A worker needs no session of its own. With one, it can listen for requests and hold the lock that shows it to be alive, and both
save time. But it must do neither in a shared session, so only evidence counts: the session of a test connection stays the same
and unused for as long as that connection is open, and is reset or closed as soon as it has gone.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

import psycopg

from durable.errors import Unreachable
from durable.postgres.database import deadline
from durable.postgres.reconnecting import ReconnectingConnection

LOOKS = 10
_MARKED = "select pg_backend_pid() -- is this session durable's own?"
_LAST_QUERY = "select query from pg_stat_activity where pid = %s"


async def keeps_sessions(connection: ReconnectingConnection) -> bool:
    """Whether the pooler in front of this connection is known to give each client a session of its own."""
    with suppress(Unreachable, psycopg.Error):
        async with await connection.database.connect() as probe:
            seen = set()
            for _ in range(LOOKS):
                with deadline(probe, connection.database.deadline_s):
                    [(process,)] = await (await probe.execute(_MARKED)).fetchall()
                seen.add(process)
                if len(seen) > 1 or await connection.run(_LAST_QUERY, [process]) != [(_MARKED,)]:
                    return False
        for _ in range(LOOKS):
            if await connection.run(_LAST_QUERY, [process]) in ([], [("DISCARD ALL",)]):
                return True
            await asyncio.sleep(0.05)
    return False
