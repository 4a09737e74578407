"""``durable seal`` for a database: rewrites every value with the newest key, so that older keys can be dropped.

It is one transaction, so an interruption changes nothing. Workers must be stopped, and clients wait until it has committed.

PostgreSQL keeps the old form of a value in two more places, and both are cleared: in the planner's statistics, and in the files of
a table, for as long as any transaction might still see it.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

from durable.errors import StoreError
from durable.postgres import columns, label_rows, schema
from durable.postgres.database import Database
from durable.postgres.encryption import DROP_PROOFS, Cipher, Run
from durable.postgres.log import APPEND
from durable.postgres.move import batches
from durable.postgres.query_batching import PAUSE_MAX_S
from durable.postgres.worker_session import REGISTER
from durable.world import monotonic_s

log = logging.getLogger("durable")
SEAL_S = 86_400.0
PAGE_ROWS = 100
READERS_S = 10.0
"""How long it waits for the transactions that can still see the old values."""
_SESSION = 1
_TABLES = "durable.executions, durable.journal, durable.rows, durable.requests, durable.outputs"
_NOT_OWNED = """
    select string_agg(distinct relowner::regrole::text, ', ') from pg_class
    where oid = any(%s::text[]::regclass[]) and not pg_has_role(relowner, 'usage')"""
_BLANK_ROWS = {
    "executions": "(workflow_id, partition) select '', 0",
    "journal": "(workflow_id, incarnation, run, n, kind) select '', '', 0, 0, '?'",
    "requests": "(token, partition, workflow_id, body) select '', 0, '', ''",
    "outputs": "(key) select ''",
}
_IS_OUT_OF_SIGHT = "select age(relfrozenxid) < age(%s::text::xid) from pg_class where oid = 'durable.logs'::regclass"
"""After a rewrite, ``relfrozenxid`` is the oldest transaction whose deleted rows the server had to keep."""
_IDS = """
    select workflow_id from durable.executions union select workflow_id from durable.journal
    union select workflow_id from durable.rows where workflow_id <> ''"""
_OF_NO_ID = "select key, value from durable.rows where workflow_id = '' and get_byte(key, 0) = 0"
_OUTPUTS = "select key, output::text from durable.outputs where output is not null and key <> 'durable move'"


def seal_all(database: Database) -> int:
    """Return how many values were rewritten. Raises `StoreError` if a key is missing, workers are running, the role does not own
    the tables, or old values remain in the files."""
    cipher = database.cipher
    what = schema.name_of(database)
    with schema.connected(database) as connection:
        schema.check_version(schema.version_of(database, connection), what)
    with schema.transaction(database, SEAL_S) as run:
        run("set local idle_in_transaction_session_timeout = 60000")
        if owners := run(_NOT_OWNED, database.sql(_TABLES).split(", ")).fetchone()[0]:
            raise StoreError(
                f"only the owner of {what} can remove old values from its files. Nothing was changed; connect as {owners}."
            )
        if not cipher.prove(run, what):
            raise StoreError(f"{what} has workers. Nothing was changed. Stop them until it is sealed.")
        run(f"lock table {_TABLES} in exclusive mode")
        label_rows.drop(run)
        count = _seal_rows(run, cipher) + _seal_requests(run, cipher)
        for key, output in run(_OUTPUTS).fetchall():
            sealed = cipher.seal_json(key, cipher.open_json(key, output))
            run("update durable.outputs set output = %s::json where key = %s", sealed, key)
        run(DROP_PROOFS)
        cipher.prove(run, what)
        _replace_statistics(run)
        [(sealed_in,)] = run("select pg_current_xact_id()::xid::text")
    _rewrite_files(database, sealed_in)
    return count


def _replace_statistics(run: Run) -> None:
    """ANALYZE leaves the statistics of an empty table as they are, so such a table gets a blank row for a moment."""
    empty = [table for table in _BLANK_ROWS if not run(f"select from durable.{table} limit 1").rowcount]
    for table in empty:
        run(f"insert into durable.{table} {_BLANK_ROWS[table]}")
    run(f"analyze {_TABLES}")
    for table in empty:
        run(f"delete from durable.{table}")


def _rewrite_files(database: Database, sealed_in: str) -> None:
    """Remove the rows that the transaction ``sealed_in`` has replaced. A rewrite of a tiny table shows whether that is possible."""
    until_s = monotonic_s() + READERS_S
    with schema.connected(database, SEAL_S) as connection:
        connection.add_notice_handler(lambda notice: log.warning("%s", notice.message_primary))
        while True:
            connection.execute(database.sql("vacuum full durable.logs"))
            if connection.execute(database.sql(_IS_OUT_OF_SIGHT), [sealed_in]).fetchone() == (True,):
                break
            if monotonic_s() > until_s:
                raise StoreError(
                    f"{schema.name_of(database)} is sealed, but its files keep the old values for a transaction, a backup or a "
                    "standby that began to read earlier. Run `durable seal` again when that has ended."
                )
            time.sleep(PAUSE_MAX_S)
        connection.execute(database.sql(f"vacuum full {_TABLES}, pg_catalog.pg_statistic"))


def _pages(run: Run, query: str) -> Iterator[list[Any]]:
    """Yield the rows of a query as they were when it began."""
    run(f"declare pages cursor for {query}")
    while page := run(f"fetch {PAGE_ROWS} from pages").fetchall():
        yield page
    run("close pages")


def _stored(run: Run, cipher: Cipher) -> Iterator[tuple[bytes, bytes]]:
    """Yield every row, decrypted. Journal rows are deleted on the way, because they cannot be overwritten."""
    for page in _pages(run, _OF_NO_ID):
        yield from [(key, cipher.open(key, value)) for key, value in page]
    for page in _pages(run, _IDS):
        writes, _ = columns.decode(run(columns.LOAD, ids := [each for (each,) in page], True).fetchall(), cipher)
        run("delete from durable.journal where workflow_id = any(%s::text[])", ids)
        yield from writes


def _seal_rows(run: Run, cipher: Cipher) -> int:
    """Write the rows again as a worker would, under a session that nobody else ever sees."""
    run(REGISTER, _SESSION, "durable seal", timedelta(0))
    count = 0
    for group, batch in enumerate(batches(_stored(run, cipher)), start=1):
        run(APPEND, _SESSION, group, "{}", *columns.encode(batch, cipher))
        count += sum(map(bool, batch.values()))
    run("delete from durable.workers where session = %s", _SESSION)
    return count


def _seal_requests(run: Run, cipher: Cipher) -> int:
    found = run("select id, workflow_id from durable.requests").fetchall()
    for number, workflow_id in found:
        body, answer = run("select body, answer from durable.requests where id = %s", number).fetchone()
        place = columns.request_place(workflow_id)
        body = cipher.seal(place, cipher.open(place, body))
        answer = answer and cipher.seal(columns.ANSWER, cipher.open(columns.ANSWER, answer))
        run("update durable.requests set body = %s, answer = %s where id = %s", body, answer, number)
    return len(found)
