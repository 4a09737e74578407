"""Makes a schema old in a moment, by copying one finished execution in SQL."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from durable.journal import keys


def clone(sql: Callable[..., Any], model: str, ids: list[str], *, labels: bool = True, apart_ms: int = 1_000) -> None:
    """Copy the execution ``model`` under each of these ids, each ``apart_ms`` further back. ``sql(statement, *arguments)`` runs a
    statement. The rows of its ``labels`` are copied too, unless the schema is to look as an earlier release has left it."""
    new = "unnest(%s::text[], %s::int[]) with ordinality as new (id, part, age)"
    given = ids[::-1], [keys.partition_of(each) for each in reversed(ids)]
    back = f"{apart_ms} * ({len(ids) + 1} - age)"
    sql(
        f"""insert into durable.executions
        select id, part, workflow, status, created_at - {back}, updated_at - {back}, owner, output, error, incarnation, run,
               paused, rest
        from {new}, durable.executions where workflow_id = %s order by age""",
        *given,
        model,
    )
    sql(
        f"""insert into durable.journal
        select id, incarnation, run, n, kind, sequence, operation, name, value, error, at, place, rest
        from {new}, durable.journal where workflow_id = %s""",
        *given,
        model,
    )
    if labels:
        sql(
            f"""insert into durable.rows select id, sha256(copy), copy, value
            from {new}, durable.rows join durable.executions using (workflow_id), lateral (
                select int2send(part::smallint) || substr(key, 3, 12) || int8send(created_at - {back}) || convert_to(id, 'utf8')
            ) made (copy) where workflow_id = %s and substr(key, 3, 1) = 'l'""",
            *given,
            model,
        )
