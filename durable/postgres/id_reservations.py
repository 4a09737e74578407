"""How the database picks one of several submits that want the same id.

The row of a submit in ``durable.requests`` has a token that depends only on its id, and tokens are unique. A rival's insert
therefore changes nothing, and the rival then reads who has won.

A worker gives its own submits straight to its engine, without such a row. Until the execution has committed, it holds the token
with a *reservation*: a row that counts as answered, so that nobody serves it. That costs no round trip, because it travels with the
statement that loads the id.

A submit in the application's own transaction is invisible until that commits. It must not take the token, or the insert of a rival
would wait, and hold up everything else on a shared connection. It takes an advisory lock on the id instead (`LOCK_ID`). Rivals only
try that lock (`IS_ID_FREE`), and come back later.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import blake2b
from typing import Any

from durable.postgres.columns import LOAD
from durable.postgres.log import PostgresLog
from durable.postgres.pipeline import PLAN_ONCE
from durable.postgres.reconnecting import LIGHTLY, ReconnectingConnection
from durable.postgres.worker_session import HAS_LEASE

TAKE_OVER = f"""
    on conflict (token) do update
    set (id, at) = (default, default),
        (workflow, body, asker, answer) = (excluded.workflow, excluded.body, excluded.asker, excluded.answer)
    where r.answer is not null
      and (r.asker = excluded.asker or not exists (select from durable.workers where session = r.asker and {HAS_LEASE}))"""
"""Takes a token from a submit that was refused, or from the reservation of a worker that is gone or whose lease has run out."""
_LOCK_KEY = "hashtextextended(wanted.id, 'durable.requests'::regclass::oid::bigint)"
LOCK_ID = f"""
    select pg_advisory_xact_lock({_LOCK_KEY})::text, set_config('durable_library.id_locks', (locks + 1)::text, true)
    from (select %s::text as id, concat('0', current_setting('durable_library.id_locks', true))::int as locks) as wanted
    where locks < current_setting('max_locks_per_transaction')::int"""
"""A transaction takes no more than its share of the server's table of locks, which a bulk import would otherwise fill."""
IS_ID_FREE = f"pg_try_advisory_xact_lock_shared({_LOCK_KEY})"
"""Whether no open transaction has submitted ``wanted.id``. If so, none can until this one has ended."""
# A select around an array hides its length from the planner, which would otherwise prefer a new plan for each call.
_RESERVE = f"""{PLAN_ONCE}
    insert into durable.requests as r (token, partition, workflow_id, body, asker, answer)
    select token, 0, id, '', %s, '' from unnest((select %s::bytea[]), (select %s::text[])) as wanted (token, id)
    where {IS_ID_FREE} {TAKE_OVER}
    returning workflow_id, {LIGHTLY}"""
_LOAD_IF_USED = f"""{PLAN_ONCE}
    select source, columns from (select (select %s::text[]) as ids offset 0) as asked, durable.load(ids, true)
    where (select true from durable.executions where workflow_id = any(ids) order by workflow_id limit 1)
       or (select true from durable.journal where workflow_id = any(ids) limit 1)
       or (select true from durable.rows where workflow_id = any(ids) limit 1)
       or (select true from durable.requests where workflow_id = any(ids) and workflow is not null limit 1)"""
"""`LOAD` for ids that are probably new. The server plans ``durable.load`` at every call, which costs far more than its reads, so
this first asks each table that the function reads."""
_WITHOUT_SORTS = f"{PLAN_ONCE} select set_config('enable_sort', 'off', true)"
"""Leaves only the primary key to serve the ``order by`` of `_LOAD_IF_USED`. A plan that is made while ``executions`` is nearly
empty would otherwise walk another index from end to end."""
_RELEASE = f"""
    with released as (delete from durable.requests where token = any(%s::bytea[]) and asker = %s) select {LIGHTLY}"""


def token_of(workflow_id: str) -> bytes:
    return blake2b(workflow_id.encode(), digest_size=16, person=b"submit").digest()


class Reservations:
    """The reservations of one worker. ``connection`` is that of its log, on which statements keep their order."""

    def __init__(self, connection: ReconnectingConnection, durable_log: PostgresLog) -> None:
        self._connection = connection
        self._log = durable_log
        self._wanted: Counter[str] = Counter()
        """How many submits of each id are under way."""
        self._held: dict[str, int] = {}
        """The session that has reserved each id."""

    @contextmanager
    def wanting(self, workflow_id: str) -> Iterator[None]:
        """Have `load` reserve this id, and keep it reserved until the block ends."""
        self._wanted[workflow_id] += 1
        try:
            yield
        finally:
            self._wanted[workflow_id] -= 1
            if not self._wanted[workflow_id]:
                del self._wanted[workflow_id]

    def holds(self, workflow_id: str) -> bool:
        return self._held.get(workflow_id, 0) == self._log.session

    async def load(self, ids: list[str]) -> list[Any]:
        """Return the result of `LOAD` for these ids, and try to reserve those that are wanted."""
        session = self._log.session
        wanted = [each for each in ids if each in self._wanted]
        if session is None or not wanted:
            return await self._connection.run(LOAD, [ids, True])
        reserve = _RESERVE, [session, list(map(token_of, wanted)), wanted]
        reservations, rows = await self._connection.write_and_read(reserve, (_WITHOUT_SORTS, ()), (_LOAD_IF_USED, [ids]))
        self._held.update({workflow_id: session for workflow_id, _ in reservations})
        return rows

    async def release(self) -> None:
        """Delete the reservations that are no longer wanted. Those of an earlier session are left for anybody to take."""
        if unwanted := self._held.keys() - self._wanted.keys():
            await self._log.drained()  # a submit whose caller has given up may still be on its way
            if done := [each for each in unwanted if each not in self._wanted and self._held.pop(each, 0) == self._log.session]:
                await self._connection.run(_RELEASE, [list(map(token_of, done)), self._log.session])
