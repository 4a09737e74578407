"""Sends several statements in one round trip, with their values as parameters.

A value in the text of a statement would show in ``pg_stat_activity``, and in the server's log after any error. psycopg's own
pipeline writes each statement separately, so a process that froze between two writes would keep its locks. Here libpq's buffer
collects the statements, and they leave together.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import psycopg
from psycopg import errors, generators
from psycopg.abc import PQGen
from psycopg.adapt import PyFormat, Transformer
from psycopg.pq import ConnStatus, ExecStatus, Format
from psycopg.pq.abc import PGconn, PGresult

from durable.postgres.database import Arguments, AsyncConnection

Statement = tuple[str, Arguments]
"""One statement with psycopg's placeholders, and their values."""


async def run(connection: AsyncConnection, statements: Sequence[Statement]) -> list[list[Any]]:
    """Return the rows of each statement. They share a transaction, unless one of them commits. An error skips the rest.

    The connection must be in autocommit mode. If this raises and the connection is not idle, close it.
    """
    if not psycopg.Pipeline.is_supported():
        return await _run_as_text(connection, statements)
    transformer = Transformer(connection)
    requests = [_encode(connection, *statement) for statement in statements]
    results = await connection.wait(_exchange(connection.pgconn, requests))
    rows = []
    for result in results:
        if result.status == ExecStatus.FATAL_ERROR:
            raise errors.error_from_result(result, connection.info.encoding)
        transformer.set_pgresult(result)
        rows.append(transformer.load_rows(0, result.ntuples, tuple))
    return rows


def _encode(connection: AsyncConnection, text: str, arguments: Arguments) -> tuple[Any, ...]:
    """Return the arguments of libpq's ``PQsendQueryParams``."""
    placeholders = tuple(f"${number + 1}" for number in range(len(arguments)))
    if isinstance(arguments, Mapping):
        names = [name for name in arguments if f"%({name})s" in text]
        text %= dict(zip(names, placeholders, strict=False))
        values = [arguments[name] for name in names]
    else:
        text %= placeholders
        values = list(arguments)
    transformer = Transformer(connection)
    parameters = transformer.dump_sequence(values, [PyFormat.AUTO] * len(values))
    return text.encode(transformer.encoding), parameters, transformer.types, transformer.formats, Format.BINARY


def _exchange(pgconn: PGconn, requests: Sequence[tuple[Any, ...]]) -> PQGen[list[PGresult]]:
    pgconn.enter_pipeline_mode()
    for request in requests:
        pgconn.send_query_params(*request)
    pgconn.pipeline_sync()
    yield from generators.send(pgconn)
    results: list[PGresult] = []
    while not results or results[-1].status != ExecStatus.PIPELINE_SYNC:
        results += yield from generators.fetch_many(pgconn)
        if pgconn.status == ConnStatus.BAD:
            raise psycopg.OperationalError(pgconn.get_error_message())
    pgconn.exit_pipeline_mode()
    return results[:-1]


async def _run_as_text(connection: AsyncConnection, statements: Sequence[Statement]) -> list[list[Any]]:
    """libpq 13 has no pipelines, so the values have to be part of the text."""
    cursor = psycopg.AsyncClientCursor(connection)
    await cursor.execute("; ".join(cursor.mogrify(*statement) for statement in statements))
    rows = [await rows_of(cursor)]
    while cursor.nextset():
        rows.append(await rows_of(cursor))
    return rows


async def rows_of(cursor: psycopg.AsyncCursor[Any]) -> list[Any]:
    """Like ``fetchall``, but also for a statement that returns no rows."""
    return await cursor.fetchall() if cursor.rownumber is not None else []
