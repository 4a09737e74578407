"""Plays deploys, reused ids, deadlines, streams and limits on one store, and returns every broken invariant.

An exact model of these features would be as large as the engine. So this trial checks only what must hold whatever their timing.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from random import Random
from typing import Any
from unittest.mock import patch

from durable import DurableError, NodeConfig, Status, WorkflowError, WorkflowMetadata, WorkflowNotFound
from durable.testing import check_replay
from histories import shop
from histories.program import TICK_S
from histories.shop import LEDGER, ORDER, ORDERS
from histories.stores import Store
from histories.trial import KEPT_TICKS, PARKING

TICKS = 14
"""For how many ticks events are drawn."""
LAST_TICKS = 25
"""How many more ticks the work may then take."""
FEATURES = (
    *("rollback", "old one retired", "missing code", "code that diverges", "restart", "kill", "retention"),
    *("deadline", "child", "routing", "fork", "pause", "cancel", "terminate", "schedule made again"),
    *("id reuse", "failure before a read", "stream", "slow body", "slow clean-up"),
)
"""What a run of several seeds must have drawn."""

ANSWERS = "a caller gets the result of a run that read its message"
RUNS = "an accepted submit runs"
COMPENSATES = "a step is compensated, unless the execution was terminated"
VERSIONS = "no execution runs on an older version than its own"
LIMITS = "no limit is exceeded"
STREAMS = "a reader of a stream misses nothing"
ENDS = "nothing waits for ever"
REPLAYS = "unchanged code passes check_replay"
REQUESTS = "a valid request is accepted"


@dataclass
class Printer:
    id: str
    page: int | None = None
    """The message of the last submit; None if a cancel has come since."""
    position: int = 0
    words: set[str] = field(default_factory=set)
    """What its reader has seen."""


class DeployTrial:
    def __init__(self, store: Store, seed: int, size: int) -> None:
        self.drawn: Counter[str] = Counter()
        self._store = store
        self._random = Random(seed)
        self._size = size
        self._config = NodeConfig(drain=0, keep=KEPT_TICKS * TICK_S, serves=["labels"], **PARKING[(seed + 1) % len(PARKING)])
        self._numbers = count(1)
        self._outages = dict(zip(self._random.sample(range(2, TICKS), 2), ("kill", "restart"), strict=True))
        """The ticks at which every process is replaced, and how."""
        self._releases: list[str] = []
        """The releases that are left of this round."""
        self._orders: dict[str, int] = {}
        """The version that each open order was submitted or forked with."""
        self._terminated: set[str] = set()
        self._printers = [Printer(f"printer-{number}") for number in range(size // 10)]
        self._imports: dict[str, str | None] = {f"import-{number}": None for number in range(size // 10)}
        """The name of the job that was submitted last under each id."""
        self._seen: set[tuple[str, str, int]] = set()
        """The finished runs that have been checked."""
        self._unfinished: list[str] = []
        self._problems: dict[tuple[str, str], str] = {}

    def play(self) -> list[str]:
        store = self._store
        LEDGER.__init__(store.poll_s)
        shop.deploy("new")
        store.start(self._config)
        LEDGER.working = {}
        try:
            for _ in range(TICKS):
                self._next_tick()
                self._interrupt()
                store.call(self._act)
            self._finish()
        finally:
            LEDGER.tick = 10**9
            LEDGER.working = None
            shop.deploy("new")
        return list(self._problems.values())

    def _next_tick(self) -> None:
        next(self._store.settling())
        LEDGER.tick += 1
        self._store.next_tick()
        next(self._store.settling())
        self._store.call(self._check)

    def _finish(self) -> None:
        """Bring all code back, and let everything run to its end."""

        async def let_go(client: Any) -> None:
            await client.schedule("reports", None)
            await self._each({each: client.handle(each).resume for each in self._orders})

        shop.deploy("new")
        self._store.call(let_go)
        for _ in range(LAST_TICKS):
            self._next_tick()
            if not self._unfinished:
                return
        # Some waits are in real time, however quickly the ticks pass: a routed call stays reserved for a worker that has just
        # stopped. The order needs further ticks after that.
        for _ in self._store.settling():
            self._next_tick()
            if not self._unfinished:
                return
        self._store.call(self._report_unfinished)

    async def _report_unfinished(self, client: Any) -> None:
        """A run on PostgreSQL cannot be repeated from its seed, so the report has the whole journal."""
        for workflow_id in self._unfinished:
            status = await client.handle(workflow_id).status()
            journal = await client.export(workflow_id)
            self._report(ENDS, workflow_id, f"it has not finished, although all code is back. It is {status.value}:\n{journal}")

    # --- events

    def _draws(self, feature: str, chance: float) -> bool:
        is_drawn = self._random.random() < chance
        self.drawn[feature] += is_drawn
        return is_drawn

    def _interrupt(self) -> None:
        store = self._store
        random = self._random
        if self._draws("retention", 0.7):
            store.sweep()
        if random.random() < 0.6:
            self._releases = self._releases or random.sample(list(shop.RELEASES), len(shop.RELEASES))
            shop.deploy(release := self._releases.pop())
            self.drawn["rollback" if release == "old" else release] += 1
        if outage := self._outages.get(LEDGER.tick):
            self.drawn[outage] += 1
            LEDGER.working = None
            store.stop(kill=outage == "kill")
            store.start(self._config)
            LEDGER.working = {}

    async def _act(self, client: Any) -> None:
        events: dict[str, Callable[[], Awaitable[object]] | None] = {}
        for workflow_id in list(self._orders):
            events[workflow_id] = self._steer(client.handle(workflow_id))
        for _ in range(self._size // TICKS):
            workflow_id = f"order-{next(self._numbers)}"
            events[workflow_id] = self._order(client, workflow_id)
        events |= {printer.id: self._print(client, printer) for printer in self._printers}
        events |= {workflow_id: self._import(client, workflow_id) for workflow_id in self._imports}
        if LEDGER.tick == 1 or self._draws("schedule made again", 0.25):
            events["schedule:reports"] = lambda: _make_again(client)
        await self._each(events)

    def _order(self, client: Any, workflow_id: str) -> Callable[[], Awaitable[object]]:
        """The caller may have another release than the workers."""
        random = self._random
        self._orders[workflow_id] = version = random.choice([1, 2])
        plan = shop.Plan(random.randint(1, 4), self._draws("routing", 0.2), self._draws("child", 0.3))
        timeout = (random.randint(1, 4) + 0.5) * TICK_S if self._draws("deadline", 0.4) else None
        return lambda: client.submit(ORDERS[version], plan, workflow_id, timeout=timeout)

    def _steer(self, handle: Any) -> Callable[[], Awaitable[object]] | None:
        async def fork() -> None:
            await handle.fork(min(2, len(await handle.journal())) // 2, fork_id, force=True)
            self._orders[fork_id] = version

        async def unless_finished(request: Callable[[], Awaitable[None]]) -> None:
            try:
                await request()
            except WorkflowError:
                if (status := await handle.status()) is not Status.DIVERGED and not status.finished:
                    raise

        if self._draws("cancel", 0.06):
            return handle.cancel
        if self._draws("terminate", 0.02):
            self._terminated.add(handle.workflow_id)
            return handle.terminate
        if self._draws("fork", 0.03):
            fork_id = f"order-{next(self._numbers)}"
            version = self._orders[handle.workflow_id]
            return fork
        if self._draws("pause", 0.05):
            return lambda: unless_finished(handle.pause)
        return self._random.choice([None, None, handle.resume, lambda: unless_finished(lambda: handle.send("go"))])

    def _print(self, client: Any, printer: Printer) -> Callable[[], Awaitable[object]] | None:
        if not self._draws("id reuse", 0.35):
            if printer.page is None or not self._draws("cancel", 0.1):
                return None
            printer.page = None
            return lambda: _cancel(client, printer.id)
        (LEDGER.jammed.add if self._draws("failure before a read", 0.25) else LEDGER.jammed.discard)(printer.id)
        printer.page = page = next(self._numbers)
        return lambda: client.submit(shop.printer, workflow_id=printer.id, again=True, send=("page", page))

    def _import(self, client: Any, workflow_id: str) -> Callable[[], Awaitable[object]] | None:
        """Replace the run under way. Two ids share each supplier."""

        async def replace() -> None:
            await _cancel(client, workflow_id)
            await client.submit(shop.import_catalogue, job, workflow_id, again=True)

        if not self._draws("id reuse", 0.35):
            return None
        supplier = f"supplier-{int(workflow_id.split('-')[1]) // 2}"
        name = f"job-{next(self._numbers)}"
        ticks = self._random.randint(2, 3) if self._draws("slow body", 0.7) else 0
        in_thread = self._store.has_threads and self._random.random() < 0.5
        job = shop.Import(supplier, name, ticks, in_thread, self._draws("slow clean-up", 0.5))
        self._imports[workflow_id] = name
        return replace

    async def _each(self, requests: dict[str, Callable[[], Awaitable[object]] | None]) -> None:
        async def one(workflow_id: str, request: Callable[[], Awaitable[object]]) -> None:
            try:
                await asyncio.wait_for(request(), self._store.patience_s)
            except (DurableError, TimeoutError) as error:
                self._report(REQUESTS, workflow_id, repr(error))

        await asyncio.gather(*(one(workflow_id, request) for workflow_id, request in requests.items() if request is not None))

    # --- invariants

    async def _check(self, client: Any) -> None:
        listed = {one.workflow_id: one for one in await client.list(limit=100_000)}
        self._unfinished = [workflow_id for workflow_id, one in listed.items() if not one.status.finished]
        await asyncio.gather(*(self._check_printer(client, printer, listed.get(printer.id)) for printer in self._printers))
        for name, others in LEDGER.overlaps.items():
            self._report(LIMITS, name, f"it began beside {others}")
        for one in listed.values():
            if one.status.finished and (run := (one.workflow_id, one.incarnation, one.run)) not in self._seen:
                self._seen.add(run)
                self._check_replay(one, await client.export(one.workflow_id))
                if one.workflow == ORDER:
                    self._check_order(one)
            if one.status.finished and (name := self._imports.get(one.workflow_id)) and name not in LEDGER.done[one.workflow_id]:
                self._report(RUNS, one.workflow_id, f"it is {one.status.value}, and {name} has never begun")

    def _check_order(self, one: WorkflowMetadata) -> None:
        done = LEDGER.done[one.workflow_id]
        versions = [self._orders.pop(one.workflow_id, 1), *LEDGER.versions[one.workflow_id]]
        is_undone = one.status is not Status.COMPLETED and one.workflow_id not in self._terminated
        if is_undone and "has a compensation" in done and "refund" not in done:
            self._report(COMPENSATES, one.workflow_id, f"it is {one.status.value} ({one.error and one.error.message}): {done}")
        if versions != sorted(versions):
            self._report(VERSIONS, one.workflow_id, f"it began on version {versions[0]}, and was shipped by {versions[1:]}")

    def _check_replay(self, one: WorkflowMetadata, export: str) -> None:
        try:
            with patch.object(LEDGER, "release", "new"):
                check_replay(ORDERS[one.version] if one.workflow == ORDER else None, export)
        except DurableError as error:
            self._report(REPLAYS, one.workflow_id, " ".join(str(error).split()[:40]))

    async def _check_printer(self, client: Any, printer: Printer, one: WorkflowMetadata | None) -> None:
        if one is None:
            return
        try:
            while (page := await client.handle(printer.id)._stream_page(printer.position, 0.0)) is not None and page.values:
                printer.words |= {each.value_json.decode().strip('"') for each in page.values}
                printer.position = page.first + len(page.values) - 1
                self.drawn["stream"] += 1
        except WorkflowError as error:
            self._report(STREAMS, printer.id, repr(error))
        if one.status is Status.COMPLETED:
            if printer.page not in (None, result := int(one.output_json)):
                self._report(ANSWERS, printer.id, f"the last submit sent page {printer.page}, and the result is {result}")
            if missed := {f"{result}.{word}" for word in range(shop.WORDS)} - printer.words:
                self._report(STREAMS, printer.id, f"its reader is at position {printer.position}, and lacks {sorted(missed)}")

    def _report(self, invariant: str, about: str, problem: str) -> None:
        self._problems.setdefault((invariant, about), f"{invariant}: {about} at tick {LEDGER.tick}: {problem}")


async def _cancel(client: Any, workflow_id: str) -> None:
    with suppress(WorkflowNotFound):
        await client.handle(workflow_id).cancel()


async def _make_again(client: Any) -> None:
    await client.schedule("reports", None)
    await client.schedule("reports", shop.report, every=TICK_S)
