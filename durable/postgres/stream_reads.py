"""Reads a page of a stream from the database. It fetches rows by their keys, so its cost does not grow with the stream."""

from __future__ import annotations

from durable.journal import keys
from durable.postgres.reconnecting import ReconnectingConnection
from durable.runtime.watchers import BYTES_MAX

_ROWS = """
    select 'rows', json_build_object('workflow_id', workflow_id, 'key', durable.base64(key), 'value', durable.base64(value))::text
    from (
        select r.*, sum(length(value)) over (order by n) - length(value) as before
        from unnest(%s::bytea[]) with ordinality as wanted (key, n), lateral (
            select workflow_id, key, value from durable.rows where workflow_id = %s and digest = sha256(wanted.key)
            offset 0  -- keeps the planner from merging this into the join: one index scan for each key
        ) r
    ) found where before < %s"""


async def head_row(connection: ReconnectingConnection, head: bytes) -> list[tuple[str, str]]:
    """Return the head and the base of a stream, in the form that `durable.postgres.snapshot_reads.Reading` takes."""
    return await connection.run(_ROWS, [[head, keys.stream_base(head)], keys.parse_id(head), BYTES_MAX])


async def value_rows(connection: ReconnectingConnection, head: bytes, positions: range) -> list[tuple[str, str]]:
    """The same for the values at these positions, or as many of the first as fit into a page."""
    return await connection.run(_ROWS, [[keys.stream_value(head, each) for each in positions], "", BYTES_MAX]) if positions else []
