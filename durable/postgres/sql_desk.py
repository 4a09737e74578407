"""The whole database as one `Desk`.

`PostgresDesk` reads with SQL, and changes things by leaving requests for their owners. That is all a client needs. `WorkerDesk`
adds a shortcut: it asks its own engine about the executions that run in this process.
"""

from __future__ import annotations

import asyncio
import json
import logging
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from hashlib import blake2b
from typing import Any

from msgspec import msgpack
from msgspec.structs import astuple, replace

from durable.client.arguments import NUMBER_MAX
from durable.client.following import Position, Recorded, StreamPage
from durable.client.listing import Found, Purged, Totals
from durable.client.requests import (
    A,
    Change,
    Listing,
    Metadata,
    OutcomeOf,
    Post,
    Purge,
    Request,
    Reserve,
    Search,
    Submit,
    TakeCalls,
)
from durable.client.versions import VersionInUse, summed, use_of
from durable.errors import ClusterError, JournalCorrupted, OutcomeUnknown, Overloaded, Unreachable
from durable.journal import forks, keys
from durable.journal.entries import FAILURES, OPEN, Attempt, Envelope, Failure, Row, Status, StatusRow, WorkflowMetadata
from durable.ports import Entropy
from durable.postgres.columns import EXCERPT, LOAD, text, whole_tables
from durable.postgres.id_reservations import Reservations, token_of
from durable.postgres.log import PostgresLog
from durable.postgres.query_batching import AT_ONCE_MAX, PAUSE_MAX_S, PAUSE_MIN_S, BackgroundTasks, Gathering, Watch, closed
from durable.postgres.reconnecting import ReconnectingConnection
from durable.postgres.request_queue import Asking, QueuedRequest, value_of
from durable.postgres.row_cache import RowCache
from durable.postgres.snapshot_reads import Reading
from durable.postgres.stream_reads import head_row, value_rows
from durable.postgres.submit_checks import ANNOUNCED_S, WorkersCache
from durable.runtime import inspection, purging, streams, time_index, watchers
from durable.runtime.engine import Engine
from durable.runtime.local_desk import LocalDesk
from durable.runtime.time_slices import Slices
from durable.storage.queries import awaited_limits
from durable.workflows.registry import REGISTRY, SCHEDULE_WORKFLOW
from durable.world import SystemClock, check_loop

log = logging.getLogger("durable")
FIRST_LOOK_S = 1.0
"""However short the caller's timeout, the database gets this long to say whether a result already exists."""
VERDICT_S = 5.0
"""How long a submit waits for a worker that seems to be alive. After that, it counts as accepted, as if no worker were running."""
PURGED_AT_ONCE = 8
"""How many partitions are purged at a time."""

_ENDED = """
    select asked from unnest(%s::text[]) as asked where not coalesce(
        (select true from durable.executions where workflow_id = asked and status in ('PENDING', 'RUNNING', 'WAITING', 'PAUSED')),
        (select true from durable.requests where workflow_id = asked and workflow is not null and answer is null limit 1),
        false)"""
_QUEUED = "select workflow_id from durable.requests where workflow_id = any(%s::text[]) and answer is null"
_AMONG = "(%(partitions)s::smallint[] is null or partition = any(%(partitions)s::smallint[]))"
_PAGE = f"""
    (partition, workflow_id) > (%(partition)s, %(after)s) and (%(workflow)s::text is null or workflow = %(workflow)s)
    and {_AMONG} order by 1, 2 limit %(limit)s"""
_LIST = f"""
    (select partition, workflow_id from durable.executions where (%(status)s::text is null or status = %(status)s) and {_PAGE})
    union
    (select distinct partition, workflow_id from durable.requests
     where workflow is not null and answer is null and coalesce(%(status)s, 'PENDING') = 'PENDING' and {_PAGE})
    order by 1, 2 limit %(limit)s"""
_UNBORN = """(
    select (extract(epoch from min(at)) * 1000)::bigint as created_at, 0 as updated_at, workflow_id, partition,
           min(workflow) as workflow, 'PENDING' as status
    from durable.requests r
    where workflow is not null and answer is null and not exists (select from durable.executions where workflow_id = r.workflow_id)
    group by workflow_id, partition) unborn"""
"""The submits that no worker has taken yet, with the columns of an execution."""
_COUNT = f"""
    select status, count(*) from durable.executions where {_AMONG} group by 1
    union all select 'PENDING', count(*) from {_UNBORN} where {_AMONG}"""
_UNFINISHED = f"""
    select workflow_id from durable.executions where status not in ('COMPLETED', 'FAILED', 'CANCELLED') and {_AMONG}
    union select workflow_id from {_UNBORN} where {_AMONG}"""
_PATCHES = """
    select workflow_id, array_agg(name) from durable.executions join durable.journal using (workflow_id, incarnation, run)
    where workflow_id = any(%s::text[]) and operation = 'PATCH' group by 1"""
_REPLY = "select value from durable.rows where workflow_id = %s and digest = sha256(%s)"
_TICKETS = """
    select workflow_id, array_agg(key), array_agg(value) from durable.rows
    where workflow_id = any(%s::text[]) and get_byte(key, 2) = ascii('o') and position(%s in key) > 0 group by 1"""
_OWNERS = """
    select partition, name, epoch from durable.partitions join durable.workers using (session)
    where partition = any(%s::smallint[])"""
_WORTH_PURGING = """
    select each from unnest(%s::smallint[]) as each where (
        select true from durable.executions where partition = each and status in ('COMPLETED', 'FAILED', 'CANCELLED') limit 1)
    union
    select get_byte(key, 1) from durable.ranges(%s::bytea[], %s::bytea[])
    order by 1"""
_TO_PURGE = """
    select workflow_id from durable.executions
    where partition = %s and status in ('COMPLETED', 'FAILED', 'CANCELLED')
      and updated_at <= (coalesce(%s::text::jsonb -> workflow, %s::text::jsonb) ->> (status = 'FAILED')::int)::bigint
    union
    select workflow_id from durable.ranges(%s::bytea[], %s::bytea[]) where substr(key, 3, 1) = 'p' or value <= %s"""


def _newest(request: Search) -> str:
    """The query for the candidates of a search. Its statuses are literals, so that the planner can use the partial indexes."""
    time = "updated_at" if request.of_failures else "created_at"
    statuses = ", ".join(f"'{status.value}'" for status in request.statuses or Status)
    order = "order by 1 desc, 2 desc limit %(limit)s"
    where = f"""
        status in ({statuses}) and {time} >= %(since)s and ({time}, workflow_id) < (%(until)s, %(before)s)
        and (%(workflow)s::text is null or workflow = %(workflow)s) and {_AMONG}"""
    parts = [f"(select {time}, workflow_id from {table} where {where} {order})" for table in ("durable.executions", _UNBORN)]
    return f"{' union all '.join(parts)} {order}"


class PostgresDesk:
    """Implements `durable.client.desk.Desk`.

    After ``patience_s`` without an answer, a call raises `Unreachable` if it has written nothing, and `OutcomeUnknown` otherwise.
    Only the wait for a result lasts as long as its caller likes.
    """

    def __init__(
        self, connection: ReconnectingConnection, background: BackgroundTasks, entropy: Entropy, patience_s: float
    ) -> None:
        self.asking = Asking(connection, background)
        self._connection = connection
        self._cipher = connection.database.cipher
        self._reading = partial(Reading, cipher=self._cipher)
        self._background = background
        self._entropy = entropy
        self._patience_s = patience_s
        self._counts = Gathering(background, self._read_counts)
        """The page stops waiting for a slow count. That must not cancel the statement, which would close the connection."""
        self._heads = Gathering(background, partial(self._load, whole=False))
        self._journals = Gathering(background, partial(self._load, whole=True))
        self._owners = Gathering(background, self._load_owners)
        self._tickets = Gathering(background, self._load_tickets)
        self._endings = Watch(background, self._ended)
        self._workers = WorkersCache(connection, background)

    def ask(self, request: Request[A]) -> Awaitable[A]:
        """A change to one execution goes to its owner. Every other request has a method here."""
        return self._change(request.repeatable(self._entropy)) if isinstance(request, Change) else request.of(self)

    # --- reading

    async def outcome(self, workflow_id: str, timeout_s: float | None) -> StatusRow | None:
        self._check_open()
        deadline = None if timeout_s is None else self._background.loop.time() + timeout_s
        row = None
        with suppress(TimeoutError):
            async with asyncio.timeout(None if timeout_s is None else max(timeout_s, FIRST_LOOK_S)) as limit:
                while (row := (await self._heads.add(workflow_id)).ending(workflow_id)) is None:
                    limit.reschedule(deadline)
                    await self._endings.wait(workflow_id)
        return row

    async def metadata(self, workflow_id: str) -> WorkflowMetadata:
        async with self._patiently():
            reading = await self._heads.add(workflow_id)
            return await self._with_owner(reading.metadata(workflow_id, reading.existing(workflow_id)))

    async def journal(self, workflow_id: str) -> tuple[list[Row], list[Attempt]]:
        reading, address = await self._current_run(workflow_id)
        return reading.rows(*address), reading.attempts(*address)

    async def rows_before(self, workflow_id: str, at: int) -> list[Row]:
        reading, address = await self._current_run(workflow_id)
        return forks.rows_before(workflow_id, reading.raw_rows(*address), at)

    async def export(self, workflow_id: str) -> str:
        reading, _ = await self._current_run(workflow_id)
        return inspection.export(reading, workflow_id)

    async def listing(self, *fields: Any) -> list[WorkflowMetadata]:
        partitions, status, workflow, limit, after, labels = astuple(Listing(*fields))
        wanted = {"partitions": partitions, "status": status and status.value, "workflow": workflow and text(workflow)}
        last = (-1, "") if after is None else (keys.partition_of(after), text(after))
        found: list[WorkflowMetadata] = []
        while len(found) < limit:
            count = AT_ONCE_MAX if labels else min(limit - len(found), AT_ONCE_MAX)
            async with self._patiently():
                await self._own_writes()
                page = await self._connection.run(_LIST, {**wanted, "partition": last[0], "after": last[1], "limit": count})
                reading, matches = await self._load([workflow_id for _, workflow_id in page], whole=False), []
                slices = Slices()
                for workflow_id, row in reading.statuses():
                    if slices.used_up:
                        await slices.turn()
                    try:
                        if status in (None, row.status):  # it may have moved on since the first query
                            matches.append(reading.metadata(workflow_id, row))
                    except JournalCorrupted as error:
                        log.error("execution %r is not listed: %s", workflow_id, error)
                matches = [one for one in matches if one.has_labels(labels)][: limit - len(found)]
                found += await asyncio.gather(*map(self._with_owner, matches))
            if len(page) < count:
                break
            last = page[-1]
        return found

    async def search(self, *fields: Any) -> Found:
        request, found = Search(*fields), Found()
        most = AT_ONCE_MAX if request.text or request.labels else min(request.limit, AT_ONCE_MAX)
        until_ms, before = request.before or (NUMBER_MAX, "")
        wanted = {"partitions": request.partitions, "workflow": request.workflow and text(request.workflow), "limit": most + 1}
        span = {"since": request.earliest_ms(self._now_ms()), "until": until_ms, "before": before}
        async with self._patiently():
            await self._own_writes()
            marks = await self._connection.run(_newest(request), {**wanted, **span})
            if len(marks) > most:
                found.stopped_at = (marks := marks[:most])[-1]
            heads = await self._load([workflow_id for _, workflow_id in marks], whole=False)

            def look(workflow_id: str) -> WorkflowMetadata | None:
                return None if (row := heads.status(workflow_id)) is None else heads.metadata(workflow_id, row)

            await Slices().run(time_index.sift(request, marks, look, found))
            found.rows = await asyncio.gather(*map(self._with_owner, found.rows))
            if open_ids := [one.workflow_id for one in found.rows if one.status in OPEN]:
                tails = self._reading(await self._connection.run(EXCERPT, [open_ids, None, time_index.TAIL_ROWS]))
                await Slices().run(time_index.add_doing(tails, found))
        return found

    async def count(self, partitions: Sequence[int] | None) -> Totals:
        async with self._patiently():
            await self._own_writes()
            wanted = None if partitions is None else tuple(partitions)
            counts = (await self._counts.add(wanted))[wanted]

        def total(statuses: Iterable[Status]) -> int:
            return sum(count for status in statuses for name, count in counts if name == status.value)

        return Totals(total(Status), total(OPEN), total(FAILURES))

    async def versions(self, partitions: Sequence[int] | None) -> list[VersionInUse]:
        async with self._patiently():
            await self._own_writes()
            ids = [workflow_id for (workflow_id,) in await self._connection.run(_UNFINISHED, {"partitions": partitions})]
        found: list[VersionInUse] = []
        for begin in range(0, len(ids), AT_ONCE_MAX):
            async with self._patiently():
                heads = await self._load(page := ids[begin : begin + AT_ONCE_MAX], whole=False)
                patches = dict(await self._connection.run(_PATCHES, [page]))
            for workflow_id, row in heads.statuses():
                try:
                    if not row.status.finished and row.workflow != SCHEDULE_WORKFLOW:
                        found.append(use_of(workflow_id, heads.start(workflow_id, row), patches.get(workflow_id, ())))
                except JournalCorrupted as error:
                    log.error("execution %r is not counted: %s", workflow_id, error)
            found = summed(found)
        return found

    async def _read_counts(self, wanted: list[tuple[int, ...] | None]) -> dict[tuple[int, ...] | None, list[Any]]:
        return {each: await self._connection.run(_COUNT, {"partitions": None if each is None else [*each]}) for each in {*wanted}}

    async def rows_after(self, workflow_id: str, timeout_s: float | None, position: Position | None) -> Recorded | None:
        async def look(after: Position | None = position) -> Recorded | None:
            await self._own_writes([keys.partition_of(workflow_id)])
            reading = self._reading(
                await self._connection.run(EXCERPT, [[workflow_id], after.rows if after else 0, watchers.ROWS_MAX + 1])
            )
            row = reading.existing(workflow_id)
            if after is not None and after.edition != watchers.edition_of(reading, workflow_id, row):
                return await look(None)
            return watchers.recorded(reading, workflow_id, row, after)

        return await self._poll(look, timeout_s)

    async def stream_after(self, workflow_id: str, timeout_s: float | None, after: int) -> StreamPage | None:
        async def look() -> StreamPage | None:
            row = (await self._heads.add(workflow_id)).existing(workflow_id)  # first, because it may emit and then finish
            rows = await head_row(self._connection, head := keys.stream_head(workflow_id, row.incarnation))
            rows += await value_rows(self._connection, head, streams.wanted(self._reading(rows), head, after))
            return streams.page(self._reading(rows), workflow_id, row, after)

        return await self._poll(look, timeout_s)

    async def reply_to(self, workflow_id: str, timeout_s: float | None, key: str) -> bytes | None:
        async def look() -> bytes | None:
            row = (await self._heads.add(workflow_id)).existing(workflow_id)  # first, because it may reply and then finish
            found = await self._connection.run(_REPLY, [workflow_id, row_key := keys.reply(workflow_id, row.incarnation, key)])
            return watchers.replied(workflow_id, row, self._cipher.open(row_key, found[0][0]) if found else None)

        return await self._poll(look, timeout_s)

    async def _poll(self, look: Callable[[], Awaitable[A | None]], timeout_s: float | None) -> A | None:
        """Poll at growing intervals, until something is found or the time is up."""
        now, pause_s = self._background.loop.time, PAUSE_MIN_S
        deadline = math.inf if timeout_s is None else now() + timeout_s
        while True:
            async with self._patiently():
                found = await look()
            if found is not None or now() >= deadline:
                return found
            await asyncio.sleep(min(pause_s, deadline - now()))
            pause_s = min(1.5 * pause_s, PAUSE_MAX_S)

    def _now_ms(self) -> int:
        return SystemClock().now_ms()

    async def _current_run(self, workflow_id: str) -> tuple[Reading, tuple[str, bytes, int]]:
        async with self._patiently():
            reading = await self._journals.add(workflow_id)
        row = reading.existing(workflow_id)
        return reading, (workflow_id, row.incarnation, row.run)

    async def _with_owner(self, found: WorkflowMetadata) -> WorkflowMetadata:
        partition = keys.partition_of(found.workflow_id)
        owner, epoch = (await self._owners.add(partition)).get(partition, (found.owner, 0))
        tickets = () if found.status.finished else (await self._tickets.add(found.workflow_id)).get(found.workflow_id, ())
        return replace(found, owner=owner, epoch=epoch, waits_for_limits=awaited_limits(tickets))

    async def _own_writes(self, partitions: Iterable[int] = range(keys.PARTITIONS)) -> None:
        """Wait until this process's writes have committed, so that a query sees them. A client has none under way."""

    async def _load(self, ids: list[str], *, whole: bool) -> Reading:
        await self._own_writes(set(map(keys.partition_of, ids)))
        return self._reading(await self._connection.run(LOAD, [ids, whole]))

    async def _load_owners(self, partitions: list[int]) -> dict[int, tuple[str, int]]:
        return {partition: (name, epoch) for partition, name, epoch in await self._connection.run(_OWNERS, [partitions])}

    async def _load_tickets(self, ids: list[str]) -> dict[str, list[bytes]]:
        found = await self._connection.run(_TICKETS, [ids, keys.TICKETS])
        return {workflow_id: list(map(self._cipher.open, *rows)) for workflow_id, *rows in found}

    async def _ended(self, ids: list[str]) -> dict[str, None]:
        return {workflow_id: None for (workflow_id,) in await self._connection.run(_ENDED, [ids])}

    # --- changing

    async def post(self, envelope: Envelope) -> Failure | None:
        named = replace(envelope, name="", body_json=b"", error=None) if self._cipher.is_on else envelope  # a hash can be guessed
        token = blake2b(msgpack.encode(named), digest_size=16).digest()  # however often it is carried, it has one row
        async with self._patiently():
            why: Failure | None = await self._ask(Post(envelope), keys.partition_of(envelope.receiver), envelope.receiver, token)
        return why

    async def take_calls(self, *fields: Any) -> Any:
        request = TakeCalls(*fields)
        async with self._patiently():
            return await self._ask(request, keys.partition_of(request.about), request.about)

    async def purge(self, *fields: Any) -> Purged:
        request = Purge(*fields)
        partitions, request_id = request.partitions, request.request_id
        wanted, purged = list(range(keys.PARTITIONS) if partitions is None else partitions), list[str]()
        async with self._patiently():
            await self._own_writes()
            found = await self._connection.run(_WORTH_PURGING, [wanted, *whole_tables(wanted, keys.PURGE, keys.TOMBSTONE)])
        wanted = [partition for (partition,) in found]
        for begin in range(0, len(wanted), PURGED_AT_ONCE):
            some = wanted[begin : begin + PURGED_AT_ONCE]
            try:
                async with self._patiently(request_id):
                    for ids in await asyncio.gather(*(self._ask(replace(request, partitions=[each]), each) for each in some)):
                        purged += ids
            except OutcomeUnknown as error:
                if not begin:
                    raise
                return Purged(purged, request_id, dict.fromkeys(wanted[begin:], error))
        return Purged(purged, request_id)

    async def _change(self, request: Change[Any]) -> Any:
        workflow_id, partition = request.about, keys.partition_of(request.about)
        async with self._patiently(request.repeat_id):
            if not isinstance(request, Submit):
                return await self._ask(request, partition, workflow_id)
            reading = await self._heads.add(workflow_id)
            # A submit that is already queued is left again, because its first commit may not have reached the replicas.
            if not (is_known := reading.knows(request)):
                await self._check_submit(request, reading.status(workflow_id))
            if request.options is not None and request.options.needs_key:
                await self._leave_keyed(request)
            elif not is_known or reading.is_queued(workflow_id):
                await self._leave_submit(request)
                if request.version is None:
                    await self._hear_refusal(request)
            return None

    async def _check_submit(self, request: Submit, row: StatusRow | None) -> None:
        """Raise `NotRegistered` or `Overloaded` for a new execution or run, if the workers would."""
        if not self._connection.database.checks_submits or (row is not None and not row.status.finished):
            return
        workers = await self._workers.recent()
        if workers.lack(request):
            await asyncio.sleep(ANNOUNCED_S)  # one of them may just have imported it
            (workers := await self._workers.read()).check_name(request)
        if (partition := keys.partition_of(request.workflow_id)) in workers.nearly_full:
            with suppress(TimeoutError):
                async with asyncio.timeout(min(VERDICT_S, self._patience_s / 4)):
                    if problem := await self._ask(Reserve(request.workflow_id), partition, request.workflow_id):
                        raise Overloaded(problem)

    async def _leave_keyed(self, request: Submit) -> None:
        """Such submits are no rivals, so each gets a row of its own. Only the owner can tell whether its message is accepted."""
        workflow_id, token = request.workflow_id, self._entropy.random_bytes(16)
        partition, asker = keys.partition_of(workflow_id), None
        if partition in await self._owners.add(partition):
            asker = self._asker()
            with suppress(TimeoutError):
                async with asyncio.timeout(min(VERDICT_S, self._patience_s / 4)):
                    await self._ask(request, partition, workflow_id, token)
                    return
        await self.asking.leave(QueuedRequest.of(request, token, partition, workflow_id, asker))

    async def _leave_submit(self, request: Submit) -> None:
        """Return when this submit or an equal one has the id. Raises `WorkflowAlreadyExists` if a rival has won it."""
        workflow_id = request.workflow_id
        queued = QueuedRequest.of(request, token_of(workflow_id), keys.partition_of(workflow_id), workflow_id)
        pause_s = PAUSE_MIN_S
        while True:
            await self.asking.leave(queued)
            reading = await self._heads.add(workflow_id)
            if reading.knows(request) or reading.has_refused(workflow_id, queued.body):
                return
            await asyncio.sleep(pause_s)  # a worker has reserved the id, and its own submit may yet fail
            pause_s = min(2 * pause_s, PAUSE_MAX_S)

    async def _hear_refusal(self, request: Submit) -> None:
        """Give a worker a moment to check an input that this process cannot check. A later refusal is raised by ``result``."""
        workflow_id = request.workflow_id
        partition = keys.partition_of(workflow_id)

        async def look() -> bool | None:
            reading = await self._heads.add(workflow_id)
            is_queued = reading.is_queued(workflow_id)
            if is_queued:
                reading.knows(request)  # it may have been refused, and replaced by a rival
            return None if is_queued and partition in await self._owners.add(partition) else True

        await self._poll(look, min(FIRST_LOOK_S, self._patience_s / 2))

    async def _ask(self, request: Request[Any], partition: int, workflow_id: str = "", token: bytes = b"") -> Any:
        queued = QueuedRequest.of(request, token or self._entropy.random_bytes(16), partition, workflow_id, self._asker())
        return value_of(await self.asking.ask(queued), type(request))

    def _asker(self) -> int:
        return 0

    def _check_open(self) -> None:
        check_loop(self._background.loop)
        if self._background.closed:
            raise closed()

    @asynccontextmanager
    async def _patiently(self, request_id: str | None = None) -> AsyncIterator[None]:
        """Put a time limit on a call. A call that writes has a ``request_id``, which makes it safe to repeat."""
        self._check_open()
        try:
            async with asyncio.timeout(self._patience_s):
                yield
        except TimeoutError:
            silence = f"no answer from {self._connection.database} within {self._patience_s:g} s"
            if request_id is None:
                raise Unreachable(silence) from None
            raise OutcomeUnknown(
                f"{silence}: the database is away, or no worker is running. The request may still take effect. It is safe to "
                f"repeat with the same id, {request_id!r}.",
                request_id,
            ) from None


class WorkerDesk(PostgresDesk):
    """The desk of a worker. Whenever its own engine cannot answer, it falls back on the database."""

    def __init__(
        self,
        connection: ReconnectingConnection,
        background: BackgroundTasks,
        patience_s: float,
        engine: Engine,
        durable_log: PostgresLog,
        cache: RowCache,
        reservations: Reservations,
    ) -> None:
        super().__init__(connection, background, engine.entropy, patience_s)
        self._engine = engine
        self._log = durable_log
        self._cache = cache
        self._reservations = reservations
        self._local = LocalDesk(engine)
        self._queues = Gathering(background, self._with_requests)

    async def ask_locally(self, request: Request[Any], workflow_id: str) -> Any:
        """Put a request to this worker's engine. Raises a `ClusterError` if the partition is elsewhere."""
        if isinstance(request, Purge):
            return [each for partition in request.partitions or () for each in await self._purge_here(partition, request)]
        if isinstance(request, Submit):
            self._local.places.release(workflow_id)
        if isinstance(request, Submit) and request.version is None and request.workflow not in REGISTRY.workflows:
            request = replace(
                request, version=request.planned_version or 1
            )  # it has been accepted, so it waits for its code: a deploy may be under way
        with self._cache.holding([workflow_id]):
            await self._cache.bring_all([workflow_id])
            return await request.of(self._local)

    async def _purge_here(self, partition: int, request: Purge) -> list[str]:
        """The engine purges only cached ids, so load the candidates and the remains of earlier purges, page by page."""
        now_ms, purged = self._engine.now_ms(partition), dict[str, None]()
        remains = *whole_tables([partition], keys.PURGE, keys.TOMBSTONE), keys.number(max(0, now_ms - purging.FORGOTTEN_MS), 8)
        own = {text(name): request.until_ms(now_ms, name) for name in request.by_workflow}
        found = await self._connection.run(_TO_PURGE, [partition, json.dumps(own), json.dumps(request.until_ms(now_ms)), *remains])
        for begin in range(0, len(found), AT_ONCE_MAX):
            ids = [workflow_id for (workflow_id,) in found[begin : begin + AT_ONCE_MAX]]
            with self._cache.holding(ids + self._cache.ids(partition)):
                await self._cache.bring_all(ids)
                if not all(map(self._cache.is_cached, ids)):
                    raise ClusterError(f"partition {partition} has moved during a purge")
                purged |= dict.fromkeys(await replace(request, partitions=[partition]).of(self._local))
        return list(purged)

    async def outcome(self, workflow_id: str, timeout_s: float | None) -> StatusRow | None:
        engine = self._engine
        self._check_open()
        began = engine.loop.time()
        if workflow_id in engine.live:
            with suppress(ClusterError):
                row: StatusRow | None = await self.ask_locally(OutcomeOf(workflow_id, timeout_s), workflow_id)
                return row
        with engine.calls.lend_slot():
            return await super().outcome(workflow_id, None if timeout_s is None else began + timeout_s - engine.loop.time())

    async def metadata(self, workflow_id: str) -> WorkflowMetadata:
        if workflow_id in self._engine.live:
            async with self._patiently():
                with suppress(ClusterError):
                    found: WorkflowMetadata = await self.ask_locally(Metadata(workflow_id), workflow_id)
                    return found
        return await super().metadata(workflow_id)

    async def _change(self, request: Change[Any]) -> Any:
        workflow_id = request.about
        self._log.check(keys.partition_of(workflow_id))
        if self._engine.owned.runs(workflow_id):
            async with self._patiently(request.repeat_id):
                with suppress(ClusterError, OutcomeUnknown), self._cache.holding([workflow_id]):
                    # The shortcut must not overtake requests in the table.
                    if isinstance(request, Submit) and not self._is_known(workflow_id):
                        with self._reservations.wanting(workflow_id):
                            await asyncio.shield(self._cache.bring(workflow_id))
                            if self._reservations.holds(workflow_id) and workflow_id not in self._cache.queued:
                                return await request.of(self._local)
                    else:
                        await self._cache.bring_all([workflow_id])
                        if workflow_id not in await self._queues.add(workflow_id):
                            return await request.of(self._local)
        return await super()._change(request)

    async def _poll(self, look: Callable[[], Awaitable[A | None]], timeout_s: float | None) -> A | None:
        with self._engine.calls.lend_slot():
            return await super()._poll(look, timeout_s)

    def _now_ms(self) -> int:
        return self._engine.clock.now_ms()

    def _is_known(self, workflow_id: str) -> bool:
        """Whether an execution exists, as far as this worker can tell without asking the database."""
        status = keys.of(keys.partition_of(workflow_id), keys.STATUS, workflow_id)
        return workflow_id in self._engine.live or (self._cache.is_cached(workflow_id) and self._cache.get(status) is not None)

    async def _with_requests(self, ids: list[str]) -> set[str]:
        return {workflow_id for (workflow_id,) in await self._connection.run(_QUEUED, [ids])}

    async def _own_writes(self, partitions: Iterable[int] = range(keys.PARTITIONS)) -> None:
        await self._engine.batches.barriers(partitions)

    def _asker(self) -> int:
        return self._log.session or 0

    def _check_open(self) -> None:
        self._engine.check_open()
