"""Real processes on this machine find each other, bury each other, and find each other again.

Waits are for what the nodes report, never for a time; each cluster is small, and all of it takes well under a minute.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
import select
import signal
import socket
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from support.child_processes import child
from support.kernels import Kernel

from durable.cluster import LocalCluster, MemberStatus
from durable.errors import ClusterError

pytestmark = pytest.mark.slow

ALIVE, SUSPECT, DEAD, LEFT = MemberStatus
SECRET = "a-secret-of-the-tests-1"


def with_cluster(n: int, body: Callable[[LocalCluster], Awaitable[None]], **changes: Any) -> None:
    async def run() -> None:
        async with asyncio.timeout(60), LocalCluster(n, **changes) as cluster:
            await body(cluster)
        assert [node for node in cluster.nodes if is_running(cluster.process_id(node))] == []

    asyncio.run(run())


def is_running(process_id: int) -> bool:
    with contextlib.suppress(ProcessLookupError):
        os.kill(process_id, 0)
        return True
    return False


def all_believe(cluster: LocalCluster, node: str, status: MemberStatus) -> Callable[[], bool]:
    return lambda: set(cluster.beliefs_about(node).values()) == {status}


def test_five_nodes_converge_and_notice_a_kill_a_leave_and_a_join() -> None:
    async def body(cluster: LocalCluster) -> None:
        assert cluster.nodes == ("node-1", "node-2", "node-3", "node-4", "node-5")
        assert {len(seen) for seen in cluster.members().values()} == {5}

        await cluster.kill("node-3")
        await cluster.wait_until(all_believe(cluster, "node-3", DEAD))
        await cluster.wait_converged()

        before = len(cluster.history)  # a busy machine may have made it a suspect earlier
        await cluster.leave("node-2")
        await cluster.wait_until(all_believe(cluster, "node-2", LEFT))
        assert not any(
            belief.member.node_id == "node-2" and belief.member.status in (SUSPECT, DEAD)
            for belief in list(cluster.history)[before:]
        ), "who leaves is never suspected"

        assert await cluster.add() == "node-6"
        await cluster.wait_until(all_believe(cluster, "node-6", ALIVE))
        await cluster.wait_converged()
        assert cluster.running == ("node-1", "node-4", "node-5", "node-6")

    with_cluster(5, body)


def test_a_node_killed_and_restarted_at_once_is_let_in_at_once_and_stays() -> None:
    async def body(cluster: LocalCluster) -> None:
        address = cluster.address("node-2")
        for _ in range(3):
            await cluster.restart("node-2")
            assert cluster.address("node-2") == address
            await cluster.wait_converged(timeout_s=3)
        heard = [belief for belief in cluster.history if belief.member.node_id == "node-2"]
        assert len({belief.member.boot for belief in heard}) == 4
        # Nothing that was said of an earlier life is believed of the present one.
        await cluster.kill("node-2")
        await cluster.wait_until(all_believe(cluster, "node-2", DEAD))
        await cluster.restart("node-2")
        await cluster.wait_converged(timeout_s=3)

    with_cluster(3, body)


def test_split_halves_declare_each_other_dead_and_rejoin_without_an_operator() -> None:
    async def body(cluster: LocalCluster) -> None:
        await cluster.partition([["node-1", "node-2", "node-3"], ["node-4", "node-5"]])
        await cluster.wait_converged()
        assert cluster.members()["node-1"][cluster.nodes[4]].status is DEAD
        assert cluster.members()["node-5"][cluster.nodes[0]].status is DEAD
        assert (await cluster.view("node-1")).dropped["cut"] > 0
        lives = {node: cluster.members()[node][node].boot for node in cluster.nodes}
        await cluster.heal()
        await cluster.wait_converged()
        assert {node: cluster.members()[node][node].boot for node in cluster.nodes} == lives

    with_cluster(5, body)


def test_paused_node_is_declared_dead_and_refutes_it_after_resuming() -> None:
    async def body(cluster: LocalCluster) -> None:
        await cluster.pause("node-2")
        with pytest.raises(ClusterError, match="paused"):
            await cluster.view("node-2")
        await cluster.wait_until(all_believe(cluster, "node-2", DEAD))
        await cluster.resume("node-2")
        await cluster.wait_converged()
        member = cluster.members()["node-1"][cluster.nodes[1]]
        assert member.incarnation > 0, "it refuted, it was not started again"
        view = await cluster.view("node-2")
        assert [one.status for one in view.members] == [ALIVE] * 3

    with_cluster(3, body)


def test_intruders_change_nothing_and_are_counted() -> None:
    async def body(cluster: LocalCluster) -> None:
        chance = random.Random(1)
        beliefs = len(cluster.history)
        target = cluster.address("node-1")
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as intruder:
            for _ in range(500):
                junk = bytes((chance.randrange(2),)) + chance.randbytes(chance.randrange(1_450))
                intruder.sendto(junk, (target.host, target.port))
        for _ in range(20):
            with socket.create_connection((target.host, target.port)) as intruder:
                intruder.sendall(chance.randbytes(41))
        uncounted = expected = Counter({"not sealed": 51, "another key or cluster": 51, "not one of ours": 1})
        with suppress(TimeoutError):
            async with asyncio.timeout(10):
                while uncounted:  # datagrams and connections are read in no particular order
                    uncounted = expected - Counter((await cluster.view("node-1")).dropped)
        assert not uncounted
        assert cluster.converged()
        assert len(cluster.history) == beliefs

    with_cluster(3, body, secret_key=SECRET, preset="default")  # with "lan", a busy machine causes suspicions


def test_a_node_that_cannot_start_says_why() -> None:
    async def body(cluster: LocalCluster) -> None:
        with pytest.raises(ClusterError, match="there is no 'node-9'"):
            await cluster.kill("node-9")
        with pytest.raises(ValueError, match="started already"):
            await cluster.add("node-1")
        with socket.socket() as taken:
            await cluster.kill("node-1")
            taken.bind(("127.0.0.1", cluster.address("node-1").port))
            with pytest.raises(ClusterError, match=r"node-1 did not start: .*in use"):
                await cluster.restart("node-1")

    with_cluster(1, body)
    for wrong in ({"n": 0}, {"n": 1, "preset": "wan"}):
        with pytest.raises(ValueError, match="must be"):
            LocalCluster(**wrong)  # type: ignore[arg-type]


PARENT = """
import asyncio, sys
from durable.cluster import LocalCluster

async def main():
    cluster = LocalCluster(2)
    await cluster.start()
    await cluster.pause("node-2")
    print(*[cluster.process_id(node) for node in cluster.nodes], flush=True)
    await asyncio.Event().wait()

asyncio.run(main())
"""


on_linux = pytest.mark.skipif(not hasattr(os, "pidfd_open"), reason="a stopped process ends with its parent on Linux only")


@contextlib.contextmanager
def all_end(process_ids: str) -> Iterator[None]:
    """Check that the block ends both processes, whose ids a parent has printed."""
    watched = [os.pidfd_open(int(word)) for word in process_ids.split()]
    try:
        assert len(watched) == 2
        yield
        for descriptor in watched:
            assert select.select([descriptor], [], [], 10)[0], "a child outlived its parent"
    finally:
        for descriptor in watched:
            os.close(descriptor)


@on_linux
@pytest.mark.parametrize("signal_name", ["SIGKILL", "SIGINT"])
def test_children_end_with_their_parent_also_those_that_are_paused(signal_name: str) -> None:
    with child(PARENT) as parent, all_end(parent.line()):
        parent.process.send_signal(getattr(signal, signal_name))
        parent.process.wait(30)


@on_linux
def test_nodes_outlive_the_stop_button_and_end_with_a_killed_kernel(tmp_path: Path) -> None:
    with contextlib.closing(Kernel(tmp_path)) as kernel:
        kernel.run("import time; from durable.cluster import LocalCluster; cluster = LocalCluster(2); await cluster.start()")
        stopped = kernel.interrupt("print('reading', flush=True); time.sleep(60)", at="reading")
        assert "KeyboardInterrupt" in stopped.error
        kernel.run("for node in cluster.nodes: await cluster.view(node)")
        kernel.run("await cluster.pause('node-2')")
        with all_end(kernel.run("print(*map(cluster.process_id, cluster.nodes))").printed):
            os.kill(int(kernel.run("import os; print(os.getpid())").printed), signal.SIGKILL)
