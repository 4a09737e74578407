"""``durable seal`` for a database: rewrites every value with the newest key, so that older keys can be dropped.

It is one transaction, so an interruption changes nothing. Workers must be stopped, and clients wait until it has committed.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from datetime import timedelta
from typing import Any

from durable.errors import StoreError
from durable.postgres import columns, label_rows, schema
from durable.postgres.database import Database
from durable.postgres.encryption import DROP_PROOFS, Cipher, Run
from durable.postgres.log import APPEND
from durable.postgres.move import batches
from durable.postgres.worker_session import REGISTER

log = logging.getLogger("durable")
SEAL_S = 86_400.0
PAGE_ROWS = 100
_SESSION = 1
_TABLES = "durable.executions, durable.journal, durable.rows, durable.requests, durable.outputs"
_IDS = """
    select workflow_id from durable.executions union select workflow_id from durable.journal
    union select workflow_id from durable.rows where workflow_id <> ''"""
_OF_NO_ID = "select key, value from durable.rows where workflow_id = '' and get_byte(key, 0) = 0"
_OUTPUTS = "select key, output::text from durable.outputs where output is not null and key <> 'durable move'"


def seal_all(database: Database) -> int:
    """Return how many values were rewritten. Raises `StoreError` if a key is missing, or workers are running."""
    cipher, what = database.cipher, schema.name_of(database)
    with schema.connected(database) as connection:
        schema.check_version(schema.version_of(database, connection), what)
    with schema.transaction(database, SEAL_S) as run:
        run("set local idle_in_transaction_session_timeout = 60000")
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
    with schema.connected(database, SEAL_S) as connection:  # the files still hold the old form of each row, and so may statistics
        connection.add_notice_handler(lambda notice: log.warning("%s", notice.message_primary))
        connection.execute(database.sql(f"vacuum (full, analyze) {_TABLES}"))
    return count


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
    run("delete from durable.workers")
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
