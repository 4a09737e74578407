"""`Pool`: the connections on which `durable.transaction` runs. They carry no session state, so a pooler may share them.

A thread watches the pool for as long as it has connections. It is not a task, because a pool for ``database=`` belongs to no
runtime, and may serve no event loop.

- **Idle connections are closed**, and at once if a transaction is waiting for its first answer. A pooler in session mode accepts
  more connections than it has sessions, and makes the extra ones wait until another closes.
- **A transaction on a hung server is cut off.** Its statements may take any time, so silence proves nothing. After each lease, a
  new connection asks whether the URL still leads to the server that runs the transaction. If it leads to another, the transaction
  begins again there. If it leads nowhere, there is nothing better to do than wait.
"""

from __future__ import annotations

import asyncio
import logging
import threading
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import psycopg
from psycopg import errors
from psycopg.pq import TransactionStatus
from psycopg.rows import tuple_row

from durable.errors import StoreError, Unreachable
from durable.postgres import schema
from durable.postgres.database import VERSION, Database, cut
from durable.workflows.call_context import Call
from durable.world import monotonic_s

log = logging.getLogger("durable")

IDLE_S = 5.0
"""How long an unused connection stays open."""
LIFETIME_S = 60.0
"""A busy connection is replaced at this age, so that other processes get their turn at a pooler."""
STALLED_S = 3.0
"""A worker is stalled once its transactions have failed to begin for this long."""
TURN_S = 0.25
"""A transaction that has had no answer for this long may be waiting for a session of a pooler."""
BACKEND = "pid || ' ' || extract(epoch from pg_postmaster_start_time())"
"""Identifies the server process ``pid``, even among several servers."""


@dataclass(eq=False)
class Loan:
    """One transaction's use of a connection. Times are those of `monotonic_s`."""

    call: Call
    connection: Any = None
    backend: str | None = None
    """The `BACKEND` that runs the transaction. The borrower sets it from its first answer."""
    opened_s: float = field(default_factory=monotonic_s)
    """When the connection was made."""
    since_s: float = field(default_factory=monotonic_s)
    """When the loan began, was last checked, or ended."""
    is_lost: bool = False
    """Whether the connection was closed by the time that the loan ended."""


class _Outage(NamedTuple):
    """The first and the latest failure of a transaction to begin, in the time of `monotonic_s`."""

    first_s: float
    last_s: float
    why: str


class Pool:
    """Makes connections on demand: at most ``database.pool`` for threads, and as many for an event loop."""

    def __init__(self, database: Database, *, has_journal: bool) -> None:
        self.database = database
        self.has_journal = has_journal
        self.is_checked = has_journal
        """Whether the database has been reached, and its schema fits."""
        self._slots: dict[asyncio.AbstractEventLoop, asyncio.Semaphore] = {}
        self._slots_blocking = threading.Semaphore(database.pool)
        self._lock = threading.Lock()
        """Guards the fields below."""
        self._lent: set[Loan] = set()
        self._idle: list[Loan] = []
        """The loans that have ended and whose connections are still open, oldest first."""
        self._is_watched = self._closed = False
        self._outage: _Outage | None = None
        """None once a transaction has begun. It is replaced as a whole, because threads share it."""

    def note_begin(self) -> None:
        self._outage = None

    def note_failure_to_begin(self, why: str) -> None:
        outage = self._current_outage()
        now_s = monotonic_s()
        self._outage = _Outage(now_s if outage is None else outage.first_s, now_s, why)

    def _current_outage(self) -> _Outage | None:
        """An outage is over if no transaction has tried to begin for a while: those that waited may have been cancelled."""
        outage = self._outage
        return outage if outage and monotonic_s() - outage.last_s < STALLED_S + self.database.deadline_s else None

    @property
    def stalled(self) -> str:
        """Why no transaction can begin; empty if that is not so."""
        outage = self._current_outage()
        return f"its transaction steps cannot begin: {outage.why}" if outage and outage.last_s - outage.first_s >= STALLED_S else ""

    def _check(self) -> None:
        with schema.connected(self.database) as connection:
            version = schema.version_of(self.database, connection)
        # A folder keeps running if its move is interrupted.
        if not (schema.OLDEST <= version % schema.MOVING <= VERSION):
            schema.check(self.database, create=True)
        self.is_checked = True

    @asynccontextmanager
    async def lend(self, call: Call) -> AsyncIterator[Loan]:
        if (loop := asyncio.get_running_loop()) not in self._slots:
            self._slots[loop] = asyncio.Semaphore(self.database.pool)
        async with self._slots[loop]:
            if not self.is_checked:
                await asyncio.to_thread(self._check)
            with self._loan(call, psycopg.AsyncConnection) as loan:
                loan.connection = loan.connection or await self.database.connect(for_steps=True)
                yield loan

    @contextmanager
    def lend_blocking(self, call: Call) -> Iterator[Loan]:
        with self._slots_blocking:
            if not self.is_checked:
                self._check()
            with self._loan(call, psycopg.Connection) as loan:
                loan.connection = loan.connection or self.database.connect_blocking(for_steps=True)
                yield loan

    @contextmanager
    def _loan(self, call: Call, kind: type) -> Iterator[Loan]:
        """Keep the books for a loan. It comes with a connection of this kind if one is idle."""
        loan = Loan(call)
        with self._lock:
            if last := next((each for each in reversed(self._idle) if isinstance(each.connection, kind)), None):
                self._idle.remove(last)
                loan.connection = last.connection
                loan.opened_s = last.opened_s
            self._lent.add(loan)
            if not self._is_watched:
                threading.Thread(target=self._watch, name="durable-pool", daemon=True).start()
                self._is_watched = True
        is_writable = True
        try:
            yield loan
        except errors.ReadOnlySqlTransaction:
            is_writable = False  # this session may stay read-only, and a new one may reach another server
            raise
        finally:
            self._take_back(loan, is_writable)

    def _take_back(self, loan: Loan, is_writable: bool) -> None:
        with self._lock:
            self._lent.remove(loan)
            if loan.connection is not None:
                loan.connection.row_factory = tuple_row
                loan.since_s = monotonic_s()
                loan.is_lost = loan.connection.closed
                is_fit = is_writable and loan.connection.info.transaction_status == TransactionStatus.IDLE
                if is_fit and loan.since_s - loan.opened_s < LIFETIME_S and not self._must_yield():
                    self._idle.append(loan)
                else:
                    loan.connection.pgconn.finish()

    def _must_yield(self) -> bool:
        """Whether no connection may stay idle."""
        late_s = monotonic_s() - TURN_S
        return self._closed or any(each.backend is None and each.since_s < late_s for each in self._lent)

    def _close_idle(self) -> None:
        while self._idle and (self._idle[0].since_s < monotonic_s() - IDLE_S or self._must_yield()):
            self._idle.pop(0).connection.pgconn.finish()

    def close(self) -> None:
        """Close the idle connections now, and the others when they come back."""
        with self._lock:
            self._closed = True
            self._close_idle()

    def _watch(self) -> None:
        while True:
            time.sleep(TURN_S)
            with self._lock:
                self._close_idle()
                if not self._lent and not self._idle:
                    self._is_watched = False
                    return
                overdue = {each: each.backend for each in self._lent if each.since_s < monotonic_s() - self.database.lease_s}
            self._cut_off([each for each, backend in overdue.items() if backend is None or each.call.cancelled])
            running = [each for each, backend in overdue.items() if backend is not None and not each.call.cancelled]
            if running and (backends := self._backends()) is not None:
                self._cut_off([each for each in running if each.backend not in backends])
            with self._lock:
                for each in self._lent.intersection(running):
                    each.since_s = monotonic_s()

    def _backends(self) -> set[str] | None:
        """Return every `BACKEND` of the server that the URL leads to now, or None if no server answers."""
        with suppress(Unreachable, StoreError), schema.connected(self.database) as probe:
            return {backend for (backend,) in probe.execute(f"select {BACKEND} from pg_stat_activity")}
        return None

    def _cut_off(self, loans: list[Loan]) -> None:
        with self._lock:
            for loan in self._lent.intersection(loans):
                if loan.connection is not None and loan.connection.info.transaction_status == TransactionStatus.ACTIVE:
                    log.warning("a transaction of %r gives up waiting for %s", loan.call.workflow_id, self.database)
                    cut(loan.connection)
