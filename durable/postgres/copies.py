"""How a worker knows that its database is a copy, in which it would repeat the original's schedules and unfinished orders.

Each worker ends its announcement with its *home*: the name of its database, and the oid of the table of workers. A standby and
``pg_upgrade`` keep both. A restored dump gets new oids, and a database that is made from a template has another name. So a row with
another home was copied here. Such a row stays until a person deletes it, which says that the copy replaces the original.

Limits: this misses a physical copy of the server, and a copy that was made while no worker was registered.
"""

from __future__ import annotations

from durable.errors import StoreError

HOME = "(stalled) (home) "
"""Begins the entry. Release 0.12 would take it for a workflow without the first word."""
OWN_HOME = f"('{HOME}' || current_database() || ':' || workers.tableoid)"
_LAST_ENTRY = "workflows[cardinality(workflows)]"
WITH_OWN_HOME = f"case when {_LAST_ENTRY} = {OWN_HOME} then workflows else workflows[:cardinality(workflows) - 1] || {OWN_HOME} end"
"""A running worker's home follows it to another database, as in a switchover after logical replication."""
IS_COPIED = f"coalesce(starts_with({_LAST_ENTRY}, '{HOME}') and {_LAST_ENTRY} <> {OWN_HOME}, false)"
COPIED_WORKER = f"select name, {_LAST_ENTRY} from durable.workers where {IS_COPIED} limit 1"


def copy_error(what: str, schema_name: str, worker_name: str, home: str) -> StoreError:
    """Return the refusal of a schema. The last two arguments are the answer to `COPIED_WORKER`."""
    original = home.removeprefix(HOME).rpartition(":")[0]
    return StoreError(
        f"{what} is a copy from the database {original!r}, where the worker {worker_name!r} ran. A worker here would repeat its "
        "schedules and unfinished orders, so nothing was run. Check whether the original is still in use. If this copy replaces "
        f'it, stop its workers, and run here: delete from "{schema_name}".workers. For staging, copy again with pg_dump '
        f"--exclude-schema={schema_name}."
    )
