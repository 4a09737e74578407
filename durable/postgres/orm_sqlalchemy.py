"""A SQLAlchemy session inside the transaction of a step. Only a step with ``session=`` imports this module.

The session gets an engine of its own, whose only connection is the step's. In that engine's dialect, a transaction is a savepoint.
Of the engine that a ``sessionmaker`` is bound to, the step keeps the isolation level and the execution options.
"""

from __future__ import annotations

import functools
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from contextvars import ContextVar
from typing import Any
from weakref import WeakSet

import psycopg
import sqlalchemy
from sqlalchemy.dialects import registry
from sqlalchemy.dialects.postgresql.psycopg import PGDialect_psycopg, PGDialectAsync_psycopg
from sqlalchemy.exc import SQLAlchemyError
from sqlalchemy.orm import Session

from durable.errors import NotAllowedHere
from durable.postgres.database import AsyncConnection, isolation_level

_OFFERED: ContextVar[Any] = ContextVar("durable_connection", default=None)
"""The connection that the engine gets when it next connects."""
_BEGUN: WeakSet[Any] = WeakSet()
"""The connections on which SQLAlchemy has an open savepoint."""


class _Savepoints:
    """Keeps a dialect from committing, rolling back, configuring or closing a connection that it does not own."""

    def do_begin(self, dbapi_connection: Any) -> None:
        dbapi_connection.cursor().execute("savepoint sqlalchemy")
        _BEGUN.add(dbapi_connection.driver_connection)

    def do_commit(self, dbapi_connection: Any) -> None:
        dbapi_connection.cursor().execute("release sqlalchemy")
        _BEGUN.discard(dbapi_connection.driver_connection)

    def do_rollback(self, dbapi_connection: Any) -> None:
        if dbapi_connection.driver_connection in _BEGUN:  # SQLAlchemy also rolls back as a precaution
            _BEGUN.discard(dbapi_connection.driver_connection)
            dbapi_connection.cursor().execute("rollback to sqlalchemy; release sqlalchemy")

    def do_close(self, dbapi_connection: Any) -> None:
        pass

    def do_terminate(self, dbapi_connection: Any) -> None:
        dbapi_connection.close()  # SQLAlchemy counts on this to undo the writes of a connection that it has invalidated

    def on_connect(self) -> None:
        return None


class StepDialect(_Savepoints, PGDialect_psycopg):
    supports_statement_cache = True

    @classmethod
    def get_async_dialect_cls(cls, url: sqlalchemy.URL) -> type[AsyncStepDialect]:
        return AsyncStepDialect


class AsyncStepDialect(_Savepoints, PGDialectAsync_psycopg):
    supports_statement_cache = True


registry.register("postgresql.durable", __name__, "StepDialect")


def _take_offered() -> Any:
    if (db := _OFFERED.get()) is None:
        raise NotAllowedHere("a transaction has only one connection. Use session.connection() instead of opening another.")
    return db


@functools.cache
def _engine(dsn: str, *, is_async: bool) -> Any:
    """Return the engine for a database. It keeps compiled statements, and what it has found out about the server."""
    options: dict[str, Any] = {"poolclass": sqlalchemy.NullPool, "use_native_hstore": False}
    if not is_async:
        return sqlalchemy.create_engine("postgresql+durable://", creator=_take_offered, **options)
    from sqlalchemy.ext.asyncio import create_async_engine  # it needs greenlet, which blocking programs may lack

    async def take() -> Any:
        return _take_offered()

    return create_async_engine("postgresql+durable://", async_creator=take, **options)


@contextmanager
def _offering(db: Any) -> Iterator[Any]:
    _BEGUN.discard(db)
    token = _OFFERED.set(db)
    try:
        yield _engine(db.info.dsn, is_async=isinstance(db, psycopg.AsyncConnection))
    finally:
        _OFFERED.reset(token)


def check_factory(factory: Any, *, is_async: bool) -> None:
    """Raise `TypeError` unless this makes the kind of session that the function can use."""
    maker = getattr(factory, "session_factory", factory)
    made = getattr(maker, "class_", maker)
    if not isinstance(made, type) or not (hasattr(made, "sync_session_class") if is_async else issubclass(made, Session)):
        wanted = "an async def takes AsyncSession or an async_sessionmaker" if is_async else "a def takes Session or a sessionmaker"
        raise TypeError(f"as its session=, {wanted}, not {made.__name__ if isinstance(made, type) else f'a {type(made).__name__}'}")


def _bound_engine(factory: Any) -> Any:
    bind = getattr(getattr(factory, "session_factory", factory), "kw", {}).get("bind")
    return getattr(bind, "sync_engine", bind)


def level_of(factory: Any) -> psycopg.IsolationLevel | None:
    """Return the isolation level of the engine that a factory is bound to, if it has chosen one."""
    if (engine := _bound_engine(factory)) is None:
        return None
    name = engine.get_execution_options().get("isolation_level") or engine.dialect._on_connect_isolation_level
    return None if name is None or name.upper() == "AUTOCOMMIT" else isolation_level(name)


def _execution_options(factory: Any) -> dict[str, Any]:
    """Return the options of that engine, such as ``schema_translate_map``, except those that would configure the connection."""
    options = {} if (engine := _bound_engine(factory)) is None else engine.get_execution_options()
    return {name: value for name, value in options.items() if name not in StepDialect.connection_characteristics}


@contextmanager
def session_on(db: psycopg.Connection[Any], factory: Any, hooks: list[Callable[[], Any]]) -> Iterator[Session]:
    """Yield a session on ``db``, and commit it unless the block raises. What must wait for the real commit goes into ``hooks``."""
    with _offering(db) as engine:
        connection = engine.connect().execution_options(**_execution_options(factory))
    with _session(factory, connection) as session:
        listeners = _confine(session, connection)
        try:
            yield session
            session.commit()
            connection.commit()
        finally:
            _close(session, connection)
    hooks.append(functools.partial(listeners, session))


@asynccontextmanager
async def async_session_on(db: AsyncConnection, factory: Any, hooks: list[Callable[[], Any]]) -> AsyncIterator[Any]:
    """Like `session_on`, for an ``async def``."""
    with _offering(db) as engine:
        connection = await (await engine.connect()).execution_options(**_execution_options(factory))
    with _session(factory, connection) as session:
        listeners = _confine(session.sync_session, connection.sync_connection)
        try:
            yield session
            await session.commit()
            await connection.commit()
        finally:
            await session.run_sync(_close, connection.sync_connection)
    hooks.append(functools.partial(session.run_sync, listeners))


@contextmanager
def _session(factory: Any, connection: Any) -> Iterator[Any]:
    """Make a session. If the factory is a scoped session, that stands for this one until the block ends."""
    session = getattr(factory, "session_factory", factory)(bind=connection, join_transaction_mode="control_fully")
    if (scope := getattr(factory, "registry", None)) is None:
        yield session
        return
    before = scope() if scope.has() else None
    scope.set(session)
    try:
        yield session
    finally:
        scope.clear() if before is None else scope.set(before)


def _confine(session: Session, connection: sqlalchemy.Connection) -> Callable[[Session], Any]:
    """Keep a session from using other connections and from announcing a commit. Returns its ``after_commit`` listeners."""

    @sqlalchemy.event.listens_for(session, "after_begin")
    def refuse_others(_session: Session, _transaction: object, begun: sqlalchemy.Connection) -> None:
        if begun is not connection:
            begun.invalidate()  # the session has already adopted it
            raise NotAllowedHere(
                "this session chooses an engine of its own, through binds= or get_bind, and its writes there would not be part of "
                "the transaction. Use session=Session."
            )

    dispatch: Any = session.dispatch
    listeners: Callable[[Session], Any] = dispatch.after_commit.for_modify(dispatch)
    dispatch.after_commit = _Muted(listeners)
    return listeners


class _Muted:
    """Stands in for the listeners of an event. More can be added, but none is called."""

    def __init__(self, listeners: object) -> None:
        self._listeners = listeners

    def __call__(self, session: Session) -> None:
        pass

    def __getattr__(self, name: str) -> Any:
        return getattr(self._listeners, name)


def _close(session: Session, connection: sqlalchemy.Connection) -> None:
    for each in (session, connection):
        with suppress(SQLAlchemyError):  # the step is being rolled back, and its own error matters more
            each.close()
