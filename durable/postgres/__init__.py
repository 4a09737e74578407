"""The same workflows on PostgreSQL: any number of workers, on any number of machines.

::

    async with durable.open("postgresql://app@db/shop") as runtime: ...       # a worker
    async with durable.connect("postgresql://app@db/shop") as client: ...     # submits and asks, but runs nothing
    durable.postgres.submit(connection, "process_order", order, "order-7")    # in the caller's own transaction

A worker is the engine of `durable.runtime` with the database as its log. Workers never connect to each other. In reading order:

1. `schema` and `columns`: the tables, and how the engine's keys and values become columns; `encryption` hides the values.
2. `log`: one fenced transaction for all appends that arrive together.
3. `row_cache`: the rows that a worker keeps in memory for its current work.
4. `startup_checks`, `copies`, `worker_session` and `assignment`: which workers may start, which are alive, and which partitions
   each of them runs.
5. `request_queue`, `id_reservations`, `submit_checks`, `snapshot_reads`, `followed_rows` and `sql_desk`: how any process reaches an
   execution. `searches` and `label_rows` find and count executions, and `purging` deletes them. `surveys` lists the limits,
   the workers and the waiting requests. `operator_desk` answers an operator if no worker runs.
6. `runtime` wires these together.
7. `caller_transaction` and `driver_adapters`: requests in the application's own transaction.
8. `transactions`, `pool`, `orm_sqlalchemy` and `orm_django`: steps that commit together with their result.
9. `move`: from a folder to a schema; `sealing`: from old keys to the newest.

`connection_string`, `database`, `reconnecting`, `pipeline`, `poolers` and `query_batching` are the plumbing: addresses, connections
that reconnect, and background tasks.
"""

try:
    import psycopg  # noqa: F401
except ImportError as missing:
    raise ImportError("PostgreSQL needs psycopg: run pip install '.[postgres]' in the clone of durable") from missing

from durable.postgres.caller_transaction import cancel, cancel_async, result, result_async, send, send_async, submit, submit_async
from durable.postgres.schema import migrate

__all__ = ["cancel", "cancel_async", "migrate", "result", "result_async", "send", "send_async", "submit", "submit_async"]
