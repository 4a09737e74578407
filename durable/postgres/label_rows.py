"""The rows of `keys.LABEL` in a schema. Workers write them; `migrate` adds those of the executions of releases before 0.3."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from durable.journal.codec import CorruptRow, unpack_row
from durable.journal.entries import Start
from durable.postgres.encryption import PROOFS, Run
from durable.storage.search_rows import label_keys

PAGE_ROWS = 1_000
_STARTS = """
    select workflow_id, created_at, (
        select rest from durable.journal where (workflow_id, incarnation, run, n) = (e.workflow_id, e.incarnation, e.run, 0))
    from durable.executions e where workflow_id > %s order by workflow_id limit %s"""
_ADD = """
    insert into durable.rows select workflow_id, sha256(key), key, '' from unnest(%s::text[], %s::bytea[]) as new (workflow_id, key)
    on conflict do nothing"""
_DROP = "delete from durable.rows r where substr(key, 3, 1) = 'l'"
_DROP_STALE = f"""{_DROP} and not exists (
    select from durable.executions where workflow_id = r.workflow_id and int8send(created_at) = substr(r.key, 15, 8))"""
_INDEXES = """
    select indexrelid::regclass::text, pg_get_indexdef(indexrelid) from pg_index
    where indexrelid in (to_regclass('durable.labels_by_time'), to_regclass('durable.labels_by_id'))"""


def complete(run: Run) -> None:
    """Make the rows agree with the executions, unless the schema is encrypted. Workers of this release may write meanwhile."""
    if run(PROOFS).fetchone()[0] is None:
        after = ""
        while page := run(_STARTS, after, PAGE_ROWS).fetchall():
            if rows := [(workflow_id, key) for workflow_id, *start in page for key in _keys_of(workflow_id, *start)]:
                run(_ADD, *map(list, zip(*rows, strict=True)))
            after = page[-1][0]
        run(_DROP_STALE)


def _keys_of(workflow_id: str, created_at: int | None, data: bytes | None) -> Iterator[bytes]:
    with suppress(CorruptRow):
        if isinstance(start := unpack_row(data or b""), Start) and start.terms is not None:
            yield from label_keys(workflow_id, created_at or 0, start.terms.labels)


def drop(run: Run) -> None:
    """Delete the rows, whose hashes could be guessed. Only dropping an index removes its statistics, which hold some of them."""
    run(_DROP)
    for name, definition in run(_INDEXES).fetchall():
        run(f"drop index {name}; {definition}")
