"""Sends several statements in one round trip, with their values as parameters.

A value in the text of a statement would show in ``pg_stat_activity``, and in the server's log after any error. psycopg's own
pipeline writes each statement separately, so a process that froze between two writes would keep its locks. Here libpq's buffer
collects the statements, and they leave together.

A statement that begins with `PLAN_ONCE` is prepared at its first use in a session, which costs one more round trip.
"""

from __future__ import annotations

import itertools
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import psycopg
from psycopg import errors, generators
from psycopg.abc import Buffer, PQGen
from psycopg.adapt import PyFormat, Transformer
from psycopg.pq import ConnStatus, ExecStatus, Format
from psycopg.pq.abc import PGconn, PGresult

from durable.postgres.database import Arguments, AsyncConnection

Statement = tuple[str, Arguments]
"""One statement with psycopg's placeholders, and their values."""
PLAN_ONCE = "/* plan once */"
"""Begins a statement whose plan a direct connection keeps. A plan that was made for empty tables must also suit large ones."""
Prepared = dict[tuple[bytes, tuple[int, ...]], bytes]
"""The name of each statement that a session has prepared, by its text and the types of its parameters."""
_numbers = itertools.count()


class _Request(NamedTuple):
    """A statement as libpq takes it."""

    text: bytes
    parameters: Sequence[Buffer | None]
    types: tuple[int, ...]
    formats: Sequence[Format] | None


async def run(connection: AsyncConnection, statements: Sequence[Statement], prepared: Prepared | None = None) -> list[list[Any]]:
    """Return the rows of each statement. They share a transaction, unless one of them commits. An error skips the rest.

    The connection must be in autocommit mode. If this raises and the connection is not idle, close it. Without ``prepared``, to
    which it adds, it leaves nothing behind in the session.
    """
    if not psycopg.Pipeline.is_supported():
        return await _run_as_text(connection, statements)
    transformer = Transformer(connection)
    requests = [_encode(connection, *statement) for statement in statements]
    if prepared is not None:
        await _prepare(connection, requests, prepared)
    results = await connection.wait(_exchange(connection.pgconn, requests, prepared or {}))
    rows = []
    for result in results:
        _check(connection, result)
        transformer.set_pgresult(result)
        rows.append(transformer.load_rows(0, result.ntuples, tuple))
    return rows


def _encode(connection: AsyncConnection, text: str, arguments: Arguments) -> _Request:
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
    return _Request(text.encode(transformer.encoding), parameters, transformer.types or (), transformer.formats)


async def _prepare(connection: AsyncConnection, requests: Sequence[_Request], prepared: Prepared) -> None:
    for text, _, types, _ in requests:
        if text.startswith(PLAN_ONCE.encode()) and (text, types) not in prepared:
            name = b"durable_%d" % next(_numbers)  # never used twice: a try that is cancelled late may leave its name taken
            connection.pgconn.send_prepare(name, text, types)
            for result in await connection.wait(generators.execute(connection.pgconn)):
                _check(connection, result)
            prepared[text, types] = name


def _check(connection: AsyncConnection, result: PGresult) -> None:
    if result.status == ExecStatus.FATAL_ERROR:
        raise errors.error_from_result(result, connection.info.encoding)


def _exchange(pgconn: PGconn, requests: Sequence[_Request], prepared: Prepared) -> PQGen[list[PGresult]]:
    pgconn.enter_pipeline_mode()
    for text, parameters, types, formats in requests:
        if name := prepared.get((text, types)):
            pgconn.send_query_prepared(name, parameters, formats, Format.BINARY)
        else:
            pgconn.send_query_params(text, parameters, types, formats, Format.BINARY)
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
