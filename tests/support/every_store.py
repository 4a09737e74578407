"""Runs the registered workflows on each kind of store, in a thread, for tests that come as clients."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from anyio.from_thread import start_blocking_portal

import durable
from durable.cluster import ClusterConfig, ClusterNode
from support import postgres_servers

STORES = ["folder", "cluster", "postgres"]


@contextmanager
def running(store: str, folder: Path, config: durable.NodeConfig | None = None) -> Iterator[str]:
    """Yields the address for `durable.connect`."""
    if store != "cluster":
        where = str(folder) if store == "folder" else postgres_servers.Schema().url
        with durable.open(where, config):
            yield where
        return
    storage = durable.NodeStorage.make(durable.InMemoryStore.open())
    node = ClusterNode(ClusterConfig.lan("node-1", bind_address="127.0.0.1:0"), storage, node_config=config)
    with start_blocking_portal() as portal:
        try:
            portal.call(node.bootstrap)
            yield str(portal.call(node.start))
        finally:
            portal.call(node.close)
