"""Users' values travel as parameters, because the server shows and logs the text of statements."""

from __future__ import annotations

from typing import Any

import pytest
from support.postgres_servers import Schema, require

import durable

require()
import psycopg

PRIVATE = "reset-code-5521"
NOTE_STATEMENTS = """
    create table durable.statements (text text, target text);
    create function durable.note() returns trigger language plpgsql
    as $$ begin insert into durable.statements values (current_query(), tg_table_name); return null; end $$"""
TABLES = {"requests", "executions", "journal", "outputs"}


@durable.transaction
def pg_echoes_in_a_thread(connection: Any, text: str) -> str:
    return text


@durable.transaction
async def pg_echoes_on_the_loop(connection: Any, text: str) -> str:
    return text


@durable.workflow
async def pg_passes_on(ctx: durable.Context, text: str) -> list[str]:
    message = await ctx.receive("more", str)
    return [await ctx.call(pg_echoes_in_a_thread, text), await ctx.call(pg_echoes_on_the_loop, message)]


def pass_values_through(url: str) -> None:
    with durable.open(url), durable.connect(url) as client:
        handle = client.submit(pg_passes_on, PRIVATE)
        handle.send("more", PRIVATE)
        assert handle.result(90) == [PRIVATE, PRIVATE]


@pytest.mark.parametrize("is_pooled", [False, True])
def test_no_statement_holds_an_input_a_message_or_a_result(db: Schema, pooler: Any, is_pooled: bool) -> None:
    db.sql(NOTE_STATEMENTS)
    for table in TABLES:
        db.sql(f"create trigger note after insert or update on durable.{table} execute function durable.note()")
    pass_values_through(pooler().before(db.url) if is_pooled else db.url)
    assert set(db.one("select array_agg(target) from durable.statements")) == TABLES
    for (text,) in db.sql("select text from durable.statements"):
        assert PRIVATE not in text
        assert PRIVATE.encode().hex() not in text


def test_a_libpq_without_pipelines_still_works(db: Schema, pooler: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(psycopg.Pipeline, "is_supported", lambda: False)
    pass_values_through(pooler().before(db.url))
