"""The three ways to run workflows, behind one interface. Each runs on an event loop in a thread, and tests come as clients."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any, TypeVar

from anyio.from_thread import BlockingPortal, start_blocking_portal

import durable
from durable import NodeConfig, NodeStorage
from durable.cluster import ClusterConfig, ClusterNode
from durable.cluster.replication.tuning import ReplicationTuning
from support import postgres_servers

T = TypeVar("T")
KINDS = ["folder", "postgres", "cluster"]
PATIENCE_S = 90.0


class _Patient(ReplicationTuning):
    """Three gossip intervals of silence usually cause a failover, and a busy machine is silent for that long."""

    owner_timeout_s = PATIENCE_S


class Deployment:
    """A folder with its host, PostgreSQL with two workers, or a cluster of three nodes.

    ``configs`` are dealt out to the workers in turn, so a folder gets only the first.
    """

    def __init__(self, kind: str, folder: Path, portal: BlockingPortal, configs: tuple[NodeConfig, ...]) -> None:
        self.kind = kind
        self._portal = portal
        self._configs = configs or (NodeConfig(),)
        self.schema = postgres_servers.Schema() if kind == "postgres" else None
        self.address = self.schema.url if self.schema else str(folder)
        """What `durable.connect` takes. A cluster's is known once it has started."""
        self.workers: list[Any] = []
        """The runtimes or nodes. They belong to the thread's event loop: use them inside `on_workers_loop`."""
        self.disks = [durable.InMemoryStore.open() for _ in range(3)] if kind == "cluster" else []
        self.client: Any = None
        """A blocking client. On a folder, it is a guest."""

    def start(self) -> None:
        self._portal.call(self._start_cluster if self.kind == "cluster" else self._start_runtimes)
        self.client = self._connect()

    def stop(self) -> None:
        """Running functions are cut off, and run again after `start`."""

        async def close() -> None:
            await asyncio.gather(*(each.stop() if self.kind == "cluster" else each.close() for each in self.workers))

        if self.client is not None:
            self.client.close()
        self._portal.call(close)
        self.client = None
        self.workers = []

    def restart(self) -> None:
        self.stop()
        self.start()

    def run(self, work: Callable[[Any], Awaitable[T]]) -> T:
        """Await ``work(client)`` with an async client."""

        async def connected() -> T:
            async with asyncio.timeout(PATIENCE_S), self._connect() as client:
                return await work(client)

        return asyncio.run(connected())

    def on_workers_loop(self, work: Callable[[Any], Awaitable[T]]) -> T:
        """Await ``work(worker)`` with the first worker itself."""
        return self._portal.call(work, self.workers[0])

    def _connect(self) -> Any:
        return durable.connect(self.address, keyring=self._configs[0].keyring if self.schema else None)

    def _config(self, number: int) -> NodeConfig:
        return replace(self._configs[number % len(self._configs)], drain=0)

    async def _start_runtimes(self) -> None:
        if self.schema is None:
            self.workers.append(await durable.open(self.address, self._config(0)))
            return
        from durable.postgres.runtime import start

        for number in range(2):
            self.workers.append(await start(self.address, self._config(number), PATIENCE_S, works=True))
        async with asyncio.timeout(PATIENCE_S):  # a partition that moved during a test would run its functions twice
            while [len(each._engine.ownerships) for each in self.workers] != [128, 128]:
                await asyncio.sleep(0.02)

    async def _start_cluster(self) -> None:
        for number, store in enumerate(self.disks):
            config = ClusterConfig(f"node-{number}", "127.0.0.1:0", gossip_interval=0.2, suspect_timeout=30)
            self.workers.append(
                ClusterNode(config, NodeStorage.make(store, self._config(number).keyring), node_config=self._config(number))
            )
        seeds = [await node.start() for node in self.workers]
        for node in self.workers:  # before the founding, whose elections a busy machine would keep upsetting
            shared = node._host.core.shared
            shared.tuning = _Patient(**asdict(shared.tuning))
        await asyncio.gather(*(node.join(seeds=seeds) for node in self.workers))
        self.address = ",".join(map(str, seeds))
        async with asyncio.timeout(PATIENCE_S):
            while not self._is_balanced():
                await asyncio.sleep(0.02)

    def _is_balanced(self) -> bool:
        """Whether every partition is owned by the node that the ring prefers, so that none is about to move."""
        hosts = {node.config.node_id: node._host for node in self.workers}
        if None in hosts.values():
            return False
        return (
            sum(
                [*host.router.candidates(each, 1)] == [name]
                for name, host in hosts.items()
                for each in host.owned_epoch_by_partition
            )
            == 256
        )


@contextmanager
def deployed(kind: str, folder: Path, *configs: NodeConfig) -> Iterator[Deployment]:
    with start_blocking_portal() as portal:
        deployment = Deployment(kind, folder, portal, configs)
        try:
            deployment.start()
            yield deployment
        finally:
            deployment.stop()


@contextmanager
def running(kind: str, folder: Path, config: NodeConfig | None = None) -> Iterator[str]:
    """Run the registered workflows on one worker, which starts sooner than a `Deployment`. Yields its address."""
    if kind != "cluster":
        where = str(folder) if kind == "folder" else postgres_servers.Schema().url
        with durable.open(where, config):
            yield where
        return
    storage = NodeStorage.make(durable.InMemoryStore.open())
    node = ClusterNode(ClusterConfig.lan("node-1", bind_address="127.0.0.1:0"), storage, node_config=config)
    with start_blocking_portal() as portal:
        try:
            portal.call(node.bootstrap)
            yield str(portal.call(node.start))
        finally:
            portal.call(node.close)


def until(condition: Callable[[], T]) -> T:
    """Wait until ``condition()`` is true, and return it."""
    return postgres_servers.wait_for(condition, "a condition of the test", PATIENCE_S)
