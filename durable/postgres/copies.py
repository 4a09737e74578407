"""How a worker knows that its database is a copy, in which it would repeat the original's schedules and unfinished orders.

Each worker ends its announcement with its *home*: the number of the transaction that writes the row, and the name of its database.
A standby and ``pg_upgrade`` keep both. A restore writes the row in another transaction, and a database that is made from a template
has another name. So a row with another home was copied here. Such a row stays until a person deletes it, which says that the copy
replaces the original.

So every statement that updates a worker's row must write `OWN_HOME`, and not inside a savepoint, which has a number of its own.

Limits: this misses a physical copy of the server, and a copy that was made while no worker was registered.
"""

from __future__ import annotations

from durable.errors import StoreError

TRANSACTION = "(stalled) (transaction) "
"""Begins the last entry but one. Release 0.13 ignores it because of its first word."""
DATABASE = "(stalled) (home) "
"""Begins the last entry, which also has the oid of the table. Release 0.13 writes and reads this entry alone, so each release knows
the other's dumps. The oid is not enough, because every new server counts its oids from the same number."""
_OWN_DATABASE = f"('{DATABASE}' || current_database() || ':' || workers.tableoid)"
OWN_HOME = f"array['{TRANSACTION}' || pg_current_xact_id()::xid, {_OWN_DATABASE}]"
WITH_OWN_HOME = f"workflows[:cardinality(workflows) - 2] || {OWN_HOME}"
"""A running worker's home follows it to another database, as in a switchover after logical replication."""
IS_COPIED = f"""exists (
    select from unnest(workflows) as entry
    where starts_with(entry, '{TRANSACTION}') and entry <> '{TRANSACTION}' || workers.xmin
       or starts_with(entry, '{DATABASE}') and entry <> {_OWN_DATABASE})"""
COPIED_WORKER = f"select name, workflows[cardinality(workflows)] from durable.workers where {IS_COPIED} limit 1"


def copy_error(what: str, schema_name: str, worker_name: str, entry: str) -> StoreError:
    """Return the refusal of a schema. The last two arguments are the answer to `COPIED_WORKER`."""
    original = entry.removeprefix(DATABASE).rpartition(":")[0]
    return StoreError(
        f"{what} is a copy from the database {original!r}, where the worker {worker_name!r} ran. A worker here would repeat its "
        "schedules and unfinished orders, so nothing was run. Check whether the original is still in use. If this copy replaces "
        f'it, stop its workers, and run here: delete from "{schema_name}".workers. For staging, copy again with pg_dump '
        f"--exclude-schema={schema_name}."
    )
