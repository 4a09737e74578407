"""Runs a statement on whatever connection the application has in hand, inside the application's transaction.

=========== ==================================================================================================================
blocking    psycopg 3 and 2; ``django.db.connection``; SQLAlchemy's ``Session``, ``scoped_session`` and ``Connection``
async       psycopg 3; asyncpg; SQLAlchemy's ``AsyncSession``, ``async_scoped_session`` and ``AsyncConnection``
=========== ==================================================================================================================

A library that the program has not imported cannot have made the connection, so none is imported here. Statements go through
SQLAlchemy and not around it, because it begins its transaction only when it runs one.
"""

from __future__ import annotations

import inspect
import itertools
import re
import sys
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from typing import Any

import psycopg
from psycopg.rows import tuple_row

from durable.errors import NotAllowedHere

Run = Callable[[str, Sequence[Any]], list[Any]]
"""Runs a statement whose placeholders are ``%s``, and returns its rows."""
RunAsync = Callable[[str, Sequence[Any]], Awaitable[list[Any]]]

_REQUESTS: ContextVar[list[Coroutine[Any, Any, Any]] | None] = ContextVar("durable_requests", default=None)
"""The requests that the body of the current step has made."""


def _is(connection: object, module: str, *classes: str) -> bool:
    return module in sys.modules and isinstance(connection, tuple(getattr(sys.modules[module], name) for name in classes))


def _async_runner(connection: Any) -> RunAsync | None:
    if isinstance(connection, psycopg.AsyncConnection):
        return partial(_on_async_psycopg, connection)
    if _is(connection, "sqlalchemy.ext.asyncio", "AsyncSession", "AsyncConnection"):
        return partial(connection.run_sync, _on_sqlalchemy)
    if _is(connection, "sqlalchemy.ext.asyncio", "async_scoped_session"):
        return _async_runner(connection())
    return partial(_on_asyncpg, connection) if _is(connection, "asyncpg", "Connection") else None


def _runner(connection: Any) -> Run | None:
    if _is(connection, "sqlalchemy.orm", "Session", "scoped_session") or _is(connection, "sqlalchemy", "Connection"):
        return partial(_on_sqlalchemy, connection)
    return partial(_on_dbapi, connection) if hasattr(connection, "cursor") else None


def runner(connection: object, verb: str) -> Run:
    """Return the way to run statements on a blocking connection. Raises `TypeError` for anything else."""
    if _async_runner(connection) is not None:
        raise TypeError(f"this {type(connection).__name__} is async. Write: await durable.postgres.{verb}_async(...)")
    return _runner(connection) or _refuse(connection)


def async_runner(connection: object, verb: str) -> RunAsync:
    """Return the way to run statements on an async connection. Raises `TypeError` for anything else."""
    if (run := _async_runner(connection)) is None and _runner(connection) is not None:
        raise TypeError(f"this {type(connection).__name__} is blocking. Write, without await: durable.postgres.{verb}(...)")
    return run or _refuse(connection)


def _refuse(connection: object) -> Any:
    if inspect.isawaitable(connection):
        raise TypeError("expected a connection, but got something that has to be awaited first")
    raise TypeError(f"expected a connection or session of psycopg, asyncpg, SQLAlchemy or Django, not {type(connection).__name__}")


def _check_vendor(vendor: str) -> None:
    if vendor != "postgresql":
        raise TypeError(f"expected a connection to PostgreSQL, not to {vendor}")


@contextmanager
def _unprepared(driver: Any) -> Iterator[None]:
    """Keep psycopg from preparing a statement that repeats. Behind a pooler, that would stay in somebody else's session."""
    if (threshold := getattr(driver, "prepare_threshold", None)) is None or not isinstance(driver, psycopg.BaseConnection):
        yield
        return
    driver.prepare_threshold = None
    try:
        yield
    finally:
        driver.prepare_threshold = threshold


def _numbered(statement: str, placeholder: str) -> str:
    numbers = itertools.count(1)
    return re.sub("%s", lambda _: placeholder.format(next(numbers)), statement)


def _for_cursor(cursor: object, statement: str) -> str:
    return _numbered(statement, "${}") if isinstance(cursor, psycopg.RawCursor | psycopg.AsyncRawCursor) else statement


def _has_rows(cursor: Any) -> bool:
    """In psycopg's pipeline mode only a fetch waits for the answer, so each statement must return rows. To synchronise the
    pipeline instead would commit the caller's implicit transaction."""
    pgconn = getattr(getattr(cursor, "connection", None), "pgconn", None)
    return bool(cursor.description or (pgconn is not None and pgconn.pipeline_status))


def _on_dbapi(connection: Any, statement: str, arguments: Sequence[Any]) -> list[Any]:
    _check_vendor(getattr(connection, "vendor", "postgresql"))
    with connection.cursor() as cursor, _unprepared(getattr(cursor, "connection", None)):
        if isinstance(cursor, psycopg.Cursor):
            cursor.row_factory = tuple_row
        cursor.execute(_for_cursor(cursor, statement), arguments or None)
        rows = cursor.fetchall() if _has_rows(cursor) else []
    return [tuple(row.values()) if isinstance(row, Mapping) else row for row in rows]


def _on_sqlalchemy(given: Any, statement: str, arguments: Sequence[Any]) -> list[Any]:
    connection = given if _is(given, "sqlalchemy", "Connection") else given.connection()
    _check_vendor(connection.dialect.name)
    text = sys.modules["sqlalchemy"].text(_numbered(statement, "(:p{})"))
    with _unprepared(connection.connection.driver_connection):
        result = connection.execute(text, {f"p{number}": each for number, each in enumerate(arguments, 1)})
    return [tuple(row) for row in result] if result.returns_rows else []


async def _on_async_psycopg(connection: psycopg.AsyncConnection[Any], statement: str, arguments: Sequence[Any]) -> list[Any]:
    async with connection.cursor(row_factory=tuple_row) as cursor:
        await cursor.execute(_for_cursor(cursor, statement), arguments or None, prepare=False)
        return await cursor.fetchall() if _has_rows(cursor) else []


async def _on_asyncpg(connection: Any, statement: str, arguments: Sequence[Any]) -> list[Any]:
    return [tuple(row) for row in await connection.fetch(_numbered(statement, "${}"), *arguments)]


# --- a forgotten await, which would commit the application's rows without their request


def demand_await(connection: Any, request: Coroutine[Any, Any, Any]) -> None:
    """Make the commit fail if this request has not been awaited by then. A step and SQLAlchemy offer a place for that check.
    A bare driver does not, which leaves Python's own warning."""
    if (of_step := _REQUESTS.get()) is not None:
        of_step.append(request)
    elif _is(connection, "sqlalchemy.ext.asyncio", "async_scoped_session"):
        demand_await(connection(), request)
    elif _is(connection, "sqlalchemy.ext.asyncio", "AsyncSession"):
        _before(connection.sync_session, "before_commit", request)
    elif _is(connection, "sqlalchemy.ext.asyncio", "AsyncConnection") and connection.sync_connection is not None:
        _before(connection.sync_connection, "commit", request)


def _before(target: Any, event: str, request: Coroutine[Any, Any, Any]) -> None:
    def check(committing: Any) -> None:
        try:
            _check_awaited(requests)
        except NotAllowedHere:
            if event == "commit":  # a Connection assumes that a failed commit has ended the transaction
                committing.connection.rollback()
            raise

    if (requests := vars(target).get("_durable_requests")) is None:  # one listener, however long the session lives
        requests = target._durable_requests = []
        sys.modules["sqlalchemy"].event.listen(target, event, check)
    requests.append(request)


@contextmanager
def requests_awaited() -> Iterator[None]:
    """Raise `NotAllowedHere` at the end of the block if it has made a request and not awaited it."""
    requests: list[Any] = []
    token = _REQUESTS.set(requests)
    try:
        yield
    finally:
        _REQUESTS.reset(token)
    _check_awaited(requests)


def _check_awaited(requests: list[Any]) -> None:
    forgotten = [each for each in requests if inspect.getcoroutinestate(each) == inspect.CORO_CREATED]
    requests.clear()
    for each in forgotten:
        each.close()
    if forgotten:
        raise NotAllowedHere(f"durable.postgres.{forgotten[0].__name__}(...) was not awaited, so the transaction does not commit")
