"""What callers wait for costs few round trips to the database. A proxy counts them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
from bench.slow_link import SlowLink
from support.postgres_servers import Schema, require

import durable
from durable import Context

require()

STEPS = 10


@pytest.fixture
def link(db: Schema) -> Iterator[SlowLink]:
    with closing(SlowLink(db.server.folder)) as started:
        yield started


@pytest.mark.parametrize("kind", ["blocking", "async"])
def test_a_transaction_takes_two_round_trips_besides_its_own_and_the_journals(db: Schema, link: SlowLink, kind: str) -> None:
    @durable.transaction(database=link.before(db.url), isolation="repeatable read")  # only the steps go through the proxy
    def blocking(connection: Any) -> int:
        connection.execute("select 1")
        return len(link.trips)

    @durable.transaction(database=link.before(db.url), isolation="repeatable read")
    async def on_loop(connection: Any) -> int:
        await connection.execute("select 1")
        return len(link.trips)

    @durable.workflow
    async def pg_counts_trips(ctx: Context) -> list[int]:
        return [await ctx.call(blocking if kind == "blocking" else on_loop) for _ in range(STEPS)]

    with durable.open(db.url) as worker:
        first, *_, last = worker.submit(pg_counts_trips).result(90)
    assert last - first == 3 * (STEPS - 1)
