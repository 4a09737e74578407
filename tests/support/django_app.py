"""A Django project whose steps are transactions. Django's settings belong to a process, so only workers import this.

DATABASE is the URL of the tests' schema, which has the table ``entries``. FOLDER is where the steps leave notes.
"""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

import django
import psycopg
from asgiref.sync import sync_to_async
from django.conf import settings
from django.db import IntegrityError, connection, connections, models, transaction
from sqlalchemy import text
from sqlalchemy.orm import Session

import durable
import durable.postgres

FOLDER = Path(os.environ["FOLDER"])
QUERY = {name: value for name, [value] in parse_qs(urlsplit(os.environ["DATABASE"]).query).items()}
SCHEMA = QUERY["schema"]
DEFAULT = {"ENGINE": "django.db.backends.postgresql", "HOST": QUERY["host"], "PORT": 5432, "USER": "app", "NAME": "postgres"}
DEFAULT["OPTIONS"] = {} if "POOLED" in os.environ else {"options": f"-csearch_path={SCHEMA}"}  # PgBouncer refuses options
settings.configure(
    DATABASES={
        "default": DEFAULT,
        "clerk": DEFAULT | {"USER": f"{SCHEMA}_clerk"},
        "strict": DEFAULT | {"OPTIONS": DEFAULT["OPTIONS"] | {"isolation_level": psycopg.IsolationLevel.SERIALIZABLE}},
        "tenant": DEFAULT | {"OPTIONS": {"options": "-c app.tenant=7 -clock_timeout=3s -c synchronous_commit=off"}},
        "replica": DEFAULT | {"OPTIONS": {"options": f"-csearch_path={SCHEMA} -cdefault_transaction_read_only=on"}},
        "other": DEFAULT | {"NAME": "template1"},
        "file": {"ENGINE": "django.db.backends.sqlite3", "NAME": FOLDER / "file.sqlite3"},
    }
)
django.setup()


class Entry(models.Model):
    name = models.TextField(unique=True)
    details = models.JSONField(null=True)
    at = models.DateTimeField(null=True)

    class Meta:
        app_label = "shop"
        db_table = "entries"


def add(name: str) -> None:
    Entry.objects.create(name=name)


def note(line: str) -> int:
    """Leave a note that no rollback removes, and return how often it is there."""
    with (FOLDER / "notes").open("a") as notes:
        print(line, file=notes)
    return (FOLDER / "notes").read_text().splitlines().count(line)


def run_sql(alias: str, statement: str) -> Any:
    with connections[alias].cursor() as cursor:
        cursor.execute(statement)
        return cursor.fetchone()[0] if cursor.description else None


def counts() -> int:
    note("ran")
    return run_sql("default", f"select count(*) from {SCHEMA}.entries")


def writes() -> None:
    add("a")


def fails() -> None:
    connection.connect()
    add("a")
    with suppress(psycopg.ProgrammingError):
        connection.connection.commit()
    with transaction.atomic(durable=True):
        add("b")
    transaction.commit()
    transaction.on_commit(lambda: note("hook"))
    raise KeyError


def nests() -> None:
    add("a")
    with suppress(IntegrityError), transaction.atomic():
        add("b")
        transaction.on_commit(lambda: note("undone"))
        add("a")
    transaction.commit()
    add("c")
    transaction.on_commit(lambda: note("undone"))
    transaction.rollback()
    connection.close()
    add("d")


def commits_inside_atomic() -> None:
    add("a")
    with transaction.atomic():
        transaction.set_autocommit(True)


def swallows() -> None:
    add("a")
    transaction.set_rollback(True)


def hooks() -> None:
    add("a")
    transaction.on_commit(lambda: 1 / 0)
    transaction.on_commit(lambda: note(f"sees {Entry.objects.count()}, in a transaction: {connection.in_atomic_block}"))


def conflicts() -> int:
    add("a")
    transaction.on_commit(lambda: note("hook"))
    if note("ran") == 1:
        run_sql("default", "do 'begin raise serialization_failure; end'")
    return durable.current_call().attempt


def converts() -> bool:
    given = {"name": "a", "details": {"text": "100%", "list": [1]}, "at": datetime(2024, 3, 31, 1, tzinfo=UTC)}
    Entry.objects.bulk_create([Entry(**given)])
    return list(Entry.objects.select_for_update().values(*given).iterator()) == [given]


def submits() -> None:
    durable.postgres.submit(connection, "nobody's", workflow_id="submitted", schema=SCHEMA)
    raise KeyError


def has_roles() -> list[str]:
    with suppress(KeyError), transaction.atomic():
        Entry.objects.using("clerk").create(name="undone")
        raise KeyError
    Entry.objects.using("clerk").create(name="a")
    return [run_sql(alias, "select current_user").removeprefix(SCHEMA) for alias in ("clerk", "default", "clerk")]


def is_strict() -> str:
    add("a")
    with suppress(Exception):
        Entry.objects.using("strict").create(name="b")
    return f"{run_sql('default', 'show transaction_isolation')} in attempt {durable.current_call().attempt}"


def has_settings() -> list[str]:
    names = ("app.tenant", "app.desk", "lock_timeout", "synchronous_commit")
    values = ", ".join(f"current_setting('{name}', true)" for name in names)
    return [run_sql(alias, f"select concat({values})") for alias in ("tenant", "clerk", "default")]


def writes_to_a_replica() -> None:
    add("a")
    note(f"sees {Entry.objects.using('replica').count()}")
    Entry.objects.using("replica").create(name="b")


def reads_elsewhere() -> list[Any]:
    with transaction.atomic("other"), transaction.atomic("file"):
        return [run_sql("other", "select current_database()"), run_sql("file", "select 7")]


def writes_elsewhere() -> None:
    Entry.objects.using("other").create(name="a")


def writes_to_a_file() -> None:
    run_sql("file", "/* a comment */ create table survivor (n int)")


def writes_in_disguise() -> None:
    run_sql("other", "select 1 into survivor")


def dies() -> None:
    """Die once before the commit, and once after it."""
    add(f"run {(runs := note('ran'))}")
    if runs == 1:
        os.kill(os.getpid(), signal.SIGKILL)
    transaction.on_commit(lambda: os.kill(os.getpid(), signal.SIGKILL))


def body(name: str) -> Callable[[], Any]:
    return globals()[name]


@durable.transaction
def blocking(db: Any, name: str) -> Any:
    return body(name)()


@durable.transaction
async def on_loop(db: Any, name: str) -> Any:
    return await sync_to_async(body(name))()


@durable.transaction(session=Session)
def with_a_session(session: Session, name: str) -> Any:
    with session:  # closing it rolls back to a savepoint
        session.execute(text("select 1"))
        return body(name)()


@durable.transaction
async def mixes(db: Any, name: str) -> Any:
    """Use both connections at once, and hold a row that the other steps are waiting for."""
    entry, _ = await Entry.objects.select_for_update().aget_or_create(name=name, defaults={"details": 0})
    plain = [db.execute("""select '{"a": 1}'::jsonb from pg_sleep(0.01)""") for _ in range(3)]
    *cursors, _, _ = await asyncio.gather(*plain, Entry.objects.acount(), asyncio.to_thread(Entry.objects.count))
    entry.details += (await cursors[0].fetchone())[0]["a"]
    await entry.asave()


@durable.transaction(timeout=1)
async def outlives(db: Any, name: str) -> None:
    """Leave a thread behind that writes after the step has timed out."""

    def late() -> None:
        while not (FOLDER / "go").exists():
            time.sleep(0.01)
        try:
            add(name)
        except Exception as error:
            note(type(error).__name__)

    await asyncio.to_thread(late)


@durable.workflow
async def calls(ctx: durable.Context, what: tuple[str, str]) -> Any:
    try:
        return await ctx.call(body(what[0]), what[1])
    except Exception as error:
        return type(error).__name__
