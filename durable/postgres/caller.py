"""Requests in the caller's own transaction: they commit with the application's rows, or not at all.

::

    with connection.transaction():
        connection.execute("insert into orders values (%s, %s)", [7, "paid"])
        durable.postgres.submit(connection, "process_order", 7, "order-7")

``connection`` is a blocking psycopg 3 connection, or a wrapper such as ``django.db.connection``. Nothing here commits. A
worker finds a request within `durable.postgres.slips.LOOK_S` of the commit. Nobody waits for its answer, so a worker that
refuses one logs a warning.

Read next: `durable.postgres.transactions`.
"""

from __future__ import annotations

import math
import time
from datetime import datetime, timedelta
from typing import Any, Protocol

import psycopg
from psycopg.rows import tuple_row

from durable.desk.arguments import check_id, check_name, checked_seconds
from durable.desk.face import delayed, submission
from durable.desk.handle import result_of
from durable.desk.requests import Cancel, OfOne, SendMessage
from durable.errors import MailRefused, NotAllowedHere
from durable.journal import keys
from durable.journal.codec import ANY, MISSING, VALUE_BYTES_MAX, encode_value
from durable.postgres.chores import PAUSE_MAX_S, PAUSE_MIN_S
from durable.postgres.columns import LOAD
from durable.postgres.database import Arguments, in_schema
from durable.postgres.reading import Reading
from durable.postgres.schema import check_version
from durable.postgres.slips import INSERT, Slip, columns
from durable.workflows.definition import Workflow
from durable.world import SystemEntropy

_ENTROPY = SystemEntropy()
_WOULD_HANG = """
    select current_setting('transaction_isolation') <> 'read committed' and now() <> statement_timestamp() as is_frozen,
           pg_current_xact_id_if_assigned() is not null as has_written"""


class Connection(Protocol):
    def cursor(self) -> Any: ...


def submit(
    connection: Connection,
    workflow: Workflow[Any, Any] | str,
    input: Any = MISSING,
    workflow_id: str | None = None,
    *,
    delay: float | timedelta | None = None,
    at: datetime | None = None,
    schema: str = "durable",
) -> str:
    """Start an execution when the transaction commits, and return its id. Raises `WorkflowAlreadyExists` as ``runtime.submit``
    does; the transaction stays usable."""
    request, _ = submission(workflow, input, workflow_id, _ENTROPY, VALUE_BYTES_MAX, runs_code=False)
    request = delayed(request, delay, at)
    tables = _Tables(connection, schema)
    if not tables.read(request.workflow_id).knows(request):
        tables.leave(request)
    return request.workflow_id


def send(
    connection: Connection, workflow_id: str, channel: str, value: Any = None, key: str | None = None, *, schema: str = "durable"
) -> None:
    """Send a message when the transaction commits. Raises `MailRefused` if the execution does not exist, or if it has finished
    and there is no ``key`` to mark the message as a possible repeat.
    """
    check_name("channel", channel)
    check_name("key", key, or_none=True)
    value_json, tables = encode_value(value, f"message to {workflow_id}/{channel}"), _Tables(connection, schema)
    row = tables.read(workflow_id).status(workflow_id)
    if row is None or (row.status.finished and key is None):
        why = "does not exist" if row is None else "has finished"
        raise MailRefused(f"{workflow_id!r} {why}: the message to its channel {channel!r} was not accepted")
    tables.leave(SendMessage(workflow_id, channel, value_json, key).repeatable(_ENTROPY))


def cancel(connection: Connection, workflow_id: str, *, schema: str = "durable") -> None:
    """Ask an execution to stop when the transaction commits. Raises `WorkflowNotFound`."""
    tables = _Tables(connection, schema)
    tables.read(workflow_id).existing(workflow_id)
    tables.leave(Cancel(workflow_id))


def result(connection: Connection, workflow_id: str, timeout: float | timedelta | None = None, *, schema: str = "durable") -> Any:
    """Wait for a result, as ``handle.result`` does, and return it as plain JSON values.

    Raises `NotAllowedHere` rather than wait in a transaction that has written something or that cannot see later commits.
    """
    deadline = math.inf if timeout is None else time.monotonic() + checked_seconds(timeout)
    tables, pause_s = _Tables(connection, schema), PAUSE_MIN_S
    while (row := tables.read(workflow_id).ending(workflow_id)) is None:
        if time.monotonic() >= deadline:
            raise TimeoutError(f"{workflow_id!r} has not finished within {timeout}; it goes on")
        if pause_s == PAUSE_MIN_S and any(tables.run(_WOULD_HANG)[0]):
            raise NotAllowedHere(f"waiting for {workflow_id!r} inside this transaction might never end. Commit it first.")
        time.sleep(max(0.0, min(pause_s, deadline - time.monotonic())))
        pause_s = min(1.5 * pause_s, PAUSE_MAX_S)
    return result_of(workflow_id, row, ANY)


class _Tables:
    """A schema, seen through the caller's connection."""

    def __init__(self, connection: Connection, schema: str) -> None:
        if isinstance(connection, psycopg.AsyncConnection) or not hasattr(connection, "cursor"):
            raise TypeError(f"expected a blocking connection of psycopg or Django, not {type(connection).__name__}")
        self._connection = connection
        self._schema = schema
        [(exists,)] = self.run("select to_regclass('durable.durable_version') is not null")
        check_version(self.run("select version from durable.durable_version")[0][0] if exists else 0, f"the schema {schema!r}")

    def run(self, statement: str, arguments: Arguments | None = None) -> list[Any]:
        with self._connection.cursor() as cursor:
            if isinstance(cursor, psycopg.Cursor):
                cursor.row_factory = tuple_row
            cursor.execute(in_schema(statement, self._schema), arguments)
            return list(cursor.fetchall()) if cursor.description else []

    def read(self, workflow_id: str) -> Reading:
        check_id(workflow_id)
        return Reading(self.run(LOAD, [[workflow_id], False]))

    def leave(self, request: OfOne[Any]) -> None:
        self.run(INSERT, columns([Slip.of(request, _ENTROPY.random_bytes(16), keys.partition_of(request.about), request.about)]))
