"""A long-lived client that only reads, as a dashboard does.

It connects before the storm, and asks only about many partitions at once. So unlike the clients of `durable.sim.trials.clients`,
it never learns of a new node from a request about one execution.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING

from durable.client.requests import Count
from durable.cluster.client import ClusterClient
from durable.errors import DurableError
from durable.sim.invariants import Law
from durable.sim.trials.clients import PATIENCE_S, Clients
from durable.sim.trials.workloads import partitions_in
from durable.sim.world import SECRET

if TYPE_CHECKING:
    from durable.sim.process import SimProcess
    from durable.sim.world import SimWorld

REFRESH_S = 3.0


class Dashboard(Law):
    """After the storm, the reader counts every workflow that was accepted from ``clients``."""

    def __init__(self, world: SimWorld, clients: Clients) -> None:
        super().__init__(world)
        self._clients = clients
        self._problem: str | None = None
        """What was wrong with the latest count."""

    def begins(self) -> None:
        process = self.world.enter("dashboard")
        process.spawn(self._keep_counting(process))

    def healed(self) -> None:
        self._problem = "the dashboard has had no answer since the storm"

    def missing(self) -> str | None:
        return self._problem

    async def _keep_counting(self, process: SimProcess) -> None:
        seeds = [self.world.machine(name).address for name in self.world.seeds]
        client = ClusterClient(seeds, SECRET, rpc_timeout=PATIENCE_S, transport=process.transport, entropy=process.entropy)
        is_open = False
        while True:
            with suppress(DurableError):
                if not is_open:
                    await client.open()
                    is_open = True
                self._problem = await self._count(client)
            await asyncio.sleep(REFRESH_S)

    async def _count(self, client: ClusterClient) -> str | None:
        accepted_count = len(self._clients.accepted)
        totals = await client._desk.ask(Count(list(range(partitions_in(self.world)))))
        if totals.missing or totals.all < accepted_count:
            return f"the dashboard counts {totals.all} of {accepted_count} workflows, and lacks {len(totals.missing)} partitions"
        return None
