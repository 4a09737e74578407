"""Catching the nodes of a `LocalCluster` in the act: where a function runs, a gate that holds it, and a zombie's refused writes."""

from __future__ import annotations

import asyncio
import math
import os
import time
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from durable.notebook.playground.child_process import PATIENCE_S
from durable.notebook.playground.temp_folders import temporary_folder
from durable.os_compat import append

if TYPE_CHECKING:
    from durable.cluster.local.local_cluster import LocalCluster

REFUSED = "append of an older epoch"
"""The name under which a node counts it (`durable.cluster.replication.follower`)."""
POLL_S_MAX = 0.2
"""The longest sleep of a function at a gate. Its sleeps grow, so that a short wait ends promptly and a long wait costs little."""


def current_node() -> str:
    """In a function, return the name of the `LocalCluster` node that runs it; elsewhere, "the notebook"."""
    return os.environ.get("CLUSTER_NODE_ID", "the notebook")


class Gate:
    """A barrier that holds running functions, in any process, until the notebook opens it. A new gate is closed.

    Use it to kill a process in the middle of a function. The function calls ``gate.wait()``. The notebook awaits ``gate.came()``,
    which returns once the function is waiting, then kills the process, and calls ``gate.open()``.
    """

    def __init__(self) -> None:
        self._folder = Path(temporary_folder("gate"))
        self._folder.mkdir()

    def __repr__(self) -> str:
        return f"<gate, {self._state}>"

    @property
    def _state(self) -> str:
        return "open" if self._opened.exists() else "closed"

    @property
    def _opened(self) -> Path:
        return self._folder / "open"

    def wait(self, timeout: float | None = PATIENCE_S) -> None:
        """Block until the gate is open. Call it in a plain `def` function, which has a thread to wait in.

        Args:
            timeout: the most seconds to wait. After that, the call returns without an error, even if the gate is still closed. None
                means no limit. Pass None if a later notebook cell opens the gate, because any amount of time may pass before
                someone runs that cell.
        """
        self._note("came")
        until = math.inf if timeout is None else time.monotonic() + timeout
        poll_s = 0.005
        while not self._opened.exists() and time.monotonic() < until:
            time.sleep(poll_s)
            poll_s = min(poll_s * 1.05, POLL_S_MAX)
        self._note("went")

    def open(self) -> None:
        """Open the gate: the functions that wait at it continue, and later ones pass without waiting."""
        self._opened.touch()

    def close(self) -> None:
        """Close the gate, so that functions wait at it again, and reset the records that `came` and `went` count. Call it while no
        function is at the gate."""
        for name in ("open", "came", "went"):
            (self._folder / name).unlink(missing_ok=True)

    async def came(self, times: int = 1, node: str | None = None) -> list[str]:
        """Wait until functions have arrived at the gate, and return the node of each. Raises `TimeoutError` after 50 seconds.

        Args:
            times: how many must have arrived.
            node: count only the functions on this node.
        """
        return await self._seen("came", times, node)

    async def went(self, times: int = 1, node: str | None = None) -> list[str]:
        """Wait until functions have passed through the gate, and return the node of each. Raises `TimeoutError` after 50 seconds.

        Args:
            times: how many must have gone through.
            node: count only the functions on this node.
        """
        return await self._seen("went", times, node)

    def _note(self, what: str) -> None:
        append(self._folder / what, f"{current_node()}\n".encode())

    async def _seen(self, what: str, times: int, node: str | None) -> list[str]:
        lines = self._folder / what
        until = time.monotonic() + PATIENCE_S
        while True:
            nodes = lines.read_text("utf-8").splitlines() if lines.exists() else []
            seen = [name for name in nodes if node in (None, name)]
            if len(seen) >= times:
                return seen
            if time.monotonic() >= until:
                functions = f"functions on {node}" if node else "functions"
                verb = "came to" if what == "came" else "went through"
                raise TimeoutError(
                    f"only {len(seen)} of {times} {functions} {verb} the gate within {PATIENCE_S:g} s; the gate is {self._state}"
                )
            await asyncio.sleep(0.01)


async def refused_appends(cluster: LocalCluster, nodes: int = 0, than: Mapping[str, int] | None = None) -> dict[str, int]:
    """Count, for each running node, the writes that it has refused because their sender no longer owned the partition.

    Args:
        cluster: a running `LocalCluster`.
        nodes: first wait until the count has risen above the baseline on this many nodes. Raises `TimeoutError` after 50 seconds.
        than: the baseline: an earlier result of this function. By default, it is 0 for every node.
    """
    before = than or {}
    refusing_count = 0
    try:
        async with asyncio.timeout(PATIENCE_S):
            while True:
                views = [await cluster.view(node) for node in cluster.running]
                counts = {str(view.node_id): view.dropped.get(REFUSED, 0) for view in views}
                refusing_count = sum(count > before.get(node, 0) for node, count in counts.items())
                if refusing_count >= nodes:
                    return counts
                await asyncio.sleep(0.02)
    except TimeoutError:
        message = f"only {refusing_count} of {nodes} nodes refused a former owner's write within {PATIENCE_S:g} s"
        raise TimeoutError(message) from None
