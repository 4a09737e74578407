"""A SQLAlchemy session inside ``durable.transaction`` commits with the step."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from support.child_processes import child, output_of
from support.postgres_servers import Schema, require

import durable
from durable import Context

require()
import sqlalchemy
from sqlalchemy import JSON, event, text
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker

from durable import postgres

SEEN: list[Any] = []


class Base(DeclarativeBase):
    pass


class Entry(Base):
    __tablename__ = "entries"
    name: Mapped[str] = mapped_column(primary_key=True)
    details: Mapped[Any] = mapped_column(JSON, nullable=True)


@pytest.fixture(autouse=True)
def table(db: Schema) -> None:
    SEEN.clear()
    db.sql("create table durable.entries (name text primary key, details json)")


def url_of(db: Schema) -> str:
    return f"{db.url}&options=-csearch_path%3D{db.name}"


def entries(db: Schema) -> list[str]:
    return [name for (name,) in db.sql("select name from durable.entries order by 1")]


def outcome_of(db: Schema, function: Any) -> Any:
    @durable.workflow
    async def sqlalchemy_calls(ctx: Context) -> Any:
        try:
            return await ctx.call(function)
        except Exception as error:
            return type(error).__name__

    with durable.open(url_of(db)) as worker:
        return worker.submit(sqlalchemy_calls).result(90)


def add(session: Session, name: str) -> None:
    session.add(Entry(name=name))
    session.flush()


def leaves_it_pending(session: Session) -> None:
    session.add(Entry(name="a"))


def fails(session: Session) -> None:
    event.listen(session, "after_commit", lambda _: SEEN.append("hook"))
    add(session, "a")
    session.commit()
    with session.begin():
        add(session, "b")
    raise KeyError


def nests(session: Session) -> None:
    add(session, "a")
    with suppress(IntegrityError), session.begin_nested():
        add(session, "b")
        session.execute(text("insert into entries values ('a')"))
    session.commit()
    add(session, "c")
    session.rollback()
    add(session, "d")
    session.close()
    add(session, "e")


def is_refused_at_the_end(session: Session) -> None:
    session.execute(text("insert into entries values ('a')"))
    session.add(Entry(name="a"))


def conflicts(session: Session) -> int:
    event.listen(session, "after_commit", lambda _: SEEN.append("hook"))
    add(session, "a")
    session.commit()
    SEEN.append("ran")
    if len(SEEN) == 1:
        session.execute(text("do 'begin raise deadlock_detected; end'"))
    return durable.current_call().attempt


def converts(session: Session) -> Any:
    session.add(Entry(name="a", details={"text": "100%"}))
    session.commit()
    return session.get_one(Entry, "a").details, sqlalchemy.inspect(session.bind).has_table("entries")


def connects_again(session: Session) -> None:
    session.connection().engine.connect()


def invalidates(session: Session) -> None:
    SEEN.append("ran")
    add(session, "a")
    session.invalidate()


@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
@pytest.mark.parametrize(
    ("body", "outcome", "rows", "seen"),
    [
        (leaves_it_pending, None, ["a"], []),
        (fails, "KeyError", [], []),
        (nests, None, ["a", "e"], []),
        (is_refused_at_the_end, "IntegrityError", [], []),
        (conflicts, 1, ["a"], ["ran", "ran", "hook"]),
        (converts, ({"text": "100%"}, True), ["a"], []),
        (connects_again, "NotAllowedHere", [], []),
        (invalidates, "OperationalError", [], ["ran"] * 3),
    ],
)
def test_a_step_commits_all_of_a_sessions_writes_or_none(
    db: Schema, is_async: bool, body: Callable[[Session], Any], outcome: Any, rows: list[str], seen: list[str]
) -> None:
    @durable.transaction(session=Session)
    def blocking(session: Session) -> Any:
        return body(session)

    @durable.transaction(session=AsyncSession)
    async def on_loop(session: AsyncSession) -> Any:
        return await session.run_sync(body)

    assert outcome_of(db, on_loop if is_async else blocking) == outcome
    assert entries(db) == rows
    assert seen == SEEN


def test_a_sessionmaker_keeps_its_options_and_listeners_but_not_its_engine(db: Schema) -> None:
    maker = sessionmaker(sqlalchemy.create_engine("sqlite://"), info={"shop": 7})
    event.listen(maker, "after_commit", lambda _: SEEN.append(entries(db)))

    @durable.transaction(session=maker)
    def writes(session: Session) -> int:
        add(session, "a")
        session.commit()
        return session.info["shop"]

    assert outcome_of(db, writes) == 7
    assert SEEN == [["a"]]


@pytest.mark.parametrize("is_async", [False, True], ids=["blocking", "async"])
def test_a_step_has_the_isolation_level_and_the_schemas_of_its_sessions_engine(db: Schema, is_async: bool) -> None:
    db.sql(f"create schema {db.name}_tenant; create table {db.name}_tenant.entries (name text primary key, details json)")
    schemas = {"schema_translate_map": {None: f"{db.name}_tenant"}}
    engine = sqlalchemy.create_engine("postgresql+psycopg://", isolation_level="SERIALIZABLE", execution_options=schemas)
    async_engine = create_async_engine("postgresql+asyncpg://").execution_options(isolation_level="SERIALIZABLE", **schemas)

    @durable.transaction(session=sessionmaker(engine))
    def blocking(session: Session) -> Any:
        add(session, "a")
        return session.scalar(text("show transaction_isolation"))

    @durable.transaction(session=async_sessionmaker(async_engine), isolation="repeatable read")
    async def on_loop(session: AsyncSession) -> Any:
        return await session.run_sync(blocking)

    assert outcome_of(db, on_loop if is_async else blocking) == "serializable"
    assert entries(db) == []
    assert db.sql(f"select name from {db.name}_tenant.entries") == [("a",)]


def test_a_scoped_session_stands_for_the_steps_session(db: Schema) -> None:
    scoped = scoped_session(sessionmaker())
    scoped_async = async_scoped_session(async_sessionmaker(), asyncio.current_task)

    @durable.transaction(session=scoped)
    def blocking(session: Session) -> None:
        scoped.add(Entry(name="a"))

    @durable.transaction(session=scoped_async)
    async def on_loop(session: AsyncSession) -> None:
        scoped_async.add(Entry(name="b"))
        await postgres.submit_async(scoped_async, "nobody's", workflow_id="submitted", schema=db.name)

    assert outcome_of(db, blocking) is None
    assert outcome_of(db, on_loop) is None
    assert entries(db) == ["a", "b"]
    assert not scoped_async.registry.registry
    with durable.connect(db.url) as client:
        assert not client.handle("submitted").status().finished


def test_a_session_that_chooses_another_engine_is_refused(db: Schema) -> None:
    url = db.server.url.replace("postgresql:", "postgresql+psycopg:") + f"&options=-csearch_path%3D{db.name}"

    @durable.transaction(session=sessionmaker(binds={Entry: sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool)}))
    def strays(session: Session) -> None:
        add(session, "a")

    assert outcome_of(db, strays) == "NotAllowedHere"
    assert entries(db) == []


@pytest.mark.parametrize("wrong", [AsyncSession, async_sessionmaker(), Session(), sqlalchemy.create_engine("sqlite://"), True])
def test_a_wrong_kind_of_session_is_refused_at_once(wrong: Any) -> None:
    async def on_loop(session: Any) -> None: ...

    with pytest.raises(TypeError, match="a def takes Session"):
        durable.transaction(session=wrong)(add)
    with pytest.raises(TypeError, match="an async def takes AsyncSession"):
        durable.transaction(session=sessionmaker())(on_loop)


DIES = """
    import os, pathlib, signal, sys, durable, sqlalchemy
    from sqlalchemy.ext.asyncio import AsyncSession
    from sqlalchemy.orm import Session
    url, kind, notes = sys.argv[1], sys.argv[2], pathlib.Path(sys.argv[3])

    def die(*_):
        os.kill(os.getpid(), signal.SIGKILL)

    def body(session):
        notes.write_text(runs := notes.read_text() + "x")
        session.execute(sqlalchemy.text("insert into entries values (:runs)"), {"runs": runs})
        session.commit()
        die() if runs == "x" else sqlalchemy.event.listen(session, "after_commit", die)
        return runs

    @durable.transaction(session=AsyncSession)
    async def on_loop(session):
        return await session.run_sync(body)

    step = on_loop if kind == "async" else durable.transaction(session=Session)(body)

    @durable.workflow
    async def pays(ctx):
        return await ctx.call(step)

    with durable.open(url) as worker:
        print(worker.submit(pays, workflow_id="order-7").result())
"""


@pytest.mark.parametrize("kind", ["blocking", "async"])
def test_a_write_happens_once_when_workers_are_killed_before_and_after_the_commit(db: Schema, kind: str, tmp_path: Path) -> None:
    (notes := tmp_path / "notes").write_text("")
    for rows in ([], ["xx"]):
        with child(DIES, url_of(db), kind, notes) as worker:
            assert worker.process.wait(90) == -signal.SIGKILL
            assert entries(db) == rows
    assert output_of(DIES, url_of(db), kind, notes) == "xx\n"
    assert entries(db) == ["xx"]
    assert notes.read_text() == "xx"


def test_no_orm_is_imported_unless_it_is_used(db: Schema) -> None:
    program = """
        import sys, durable, durable.postgres

        @durable.transaction
        def step(db):
            durable.postgres.submit(db, "nobody's", schema=sys.argv[2])

        @durable.workflow
        async def steps(ctx):
            await ctx.call(step)

        with durable.open(sys.argv[1]) as worker:
            worker.submit(steps).result()
        print({"sqlalchemy", "django", "asgiref", "asyncpg", "psycopg2"} & set(sys.modules))
    """
    assert output_of(program, db.url, db.name) == "set()\n"
