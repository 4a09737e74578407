"""What happens to a cluster in production: restarts, crowds of clients, firewalls, restored disks, replaced machines.

These are real processes. `tests/simulation/test_operations.py` has the variants, and the bounds on time.
"""

from __future__ import annotations

import asyncio
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from signal import SIGTERM
from typing import Any

import pytest
from support.node_processes import DURABLE, PATIENCE_S, SECRET, Fleet, eventually, order

import durable
from durable.cluster import ClusterClient
from durable.errors import TooManyClients
from durable.os_compat import KILL, raise_file_limit

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="needs many loopback addresses, and prlimit"),
]


@pytest.fixture
def fleet(tmp_path: Path) -> Iterator[Fleet]:
    with Fleet(tmp_path) as made:
        yield made


def test_a_rolling_restart_with_a_crash_in_the_middle_does_every_order(fleet: Fleet) -> None:
    done: list[str] = []

    def orders_flow() -> None:
        before = len(done)
        eventually(lambda: len(done) >= before + 10)

    def operate() -> None:
        orders_flow()
        assert fleet.end(1, SIGTERM) == 0
        fleet.end(3, KILL)
        fleet.start(1)
        orders_flow()  # n1 and n2 are a majority only if n1 has kept its vote
        fleet.start(3)
        for number in (2, 3):
            fleet.until_healthy()
            assert fleet.end(number, SIGTERM) == 0
            orders_flow()
            fleet.start(number)

    async def run() -> None:
        async with fleet.client() as client:
            operating = asyncio.create_task(asyncio.to_thread(operate))
            while not operating.done():
                await order(client, name := f"order-{len(done)}")
                done.append(name)
                await asyncio.wait([operating], timeout=0.02)
            await operating
            assert {one.workflow_id for one in await client.list(status="COMPLETED", limit=100_000)} == set(done)

    for number in (1, 2, 3):
        fleet.start(number)
    fleet.until_healthy()
    asyncio.run(run())
    log = fleet.log(2)
    assert "voter set 1" in log
    assert "voter set 2" not in log
    assert "stays a voter" in log
    assert all(re.match(r"\d{4}-\d\d-\d\dT[\d:.]{12}Z (INFO|WARNING|ERROR) ", line) for line in log.splitlines())


def test_orders_flow_with_a_thousand_clients_and_a_node_that_dies(fleet: Fleet, request: pytest.FixtureRequest) -> None:
    resource = pytest.importorskip("resource")
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    request.addfinalizer(lambda: resource.setrlimit(resource.RLIMIT_NOFILE, limits))
    if raise_file_limit() < 4_096:
        pytest.skip("a thousand clients need more descriptors than this machine allows")

    async def run() -> None:
        async with AsyncExitStack() as stack:
            clients = [ClusterClient(fleet.seeds[:1], SECRET, rpc_timeout=PATIENCE_S) for _ in range(1_000)]
            for client in clients:
                await stack.enter_async_context(client)
            for first in range(0, 1_000, 100):  # only to n1: keeping 3,000 links alive would swamp this one process
                await asyncio.gather(*(client._peers.link(client._seeds[0]) for client in clients[first : first + 100]))
            fleet.end(2, KILL)
            fleet.start(2, "--preset", "default")  # it needs new links to the crowded node
            fleet.end(3, KILL)
            await asyncio.gather(*(order(client, f"order-{number}") for number, client in enumerate(clients[::20])))
            await order(await stack.enter_async_context(fleet.client()), *"newcomer")

    for number in (1, 2, 3):
        fleet.start(number, "--preset", "default", through=["prlimit", "--nofile=256:4096"])
    fleet.until_healthy()
    asyncio.run(run())
    assert "may open 4096 files" in fleet.log(1)
    assert "too many" not in fleet.log(1)


def test_a_node_at_its_limit_of_descriptors_refuses_clients_says_so_once_and_lets_members_in(fleet: Fleet) -> None:
    async def run() -> None:
        async with AsyncExitStack() as stack:
            with pytest.raises(TooManyClients, match="too many clients: it is near its limit of 120 open files"):
                for _ in range(120):
                    client = await stack.enter_async_context(fleet.client())
                    await client._peers.link(client._seeds[0])
            fleet.start(2)
            await asyncio.to_thread(eventually, lambda: fleet.until_healthy()["voters"] == ["n1", "n2"])
            for number in range(5):  # n1 owns about half of these, and is reached through n2
                await order(await stack.enter_async_context(fleet.client()), *(f"{number}-{each}" for each in range(10)))

    fleet.seeds = fleet.seeds[:1]
    fleet.start(1, "--bootstrap", through=["prlimit", "--nofile=120:120"])
    fleet.until_healthy()
    asyncio.run(run())
    assert fleet.nodes[1].poll() is None
    assert fleet.log(1).count("too many clients") == 1


class Firewall(asyncio.DatagramProtocol):
    """Stands in front of one node. UDP always passes; TCP passes until ``drops``."""

    def __init__(self, behind: str) -> None:
        self.drops = False
        self._behind = behind, 7800
        self._callers: set[Any] = set()

    def connection_made(self, transport: Any) -> None:
        self._udp = transport

    def datagram_received(self, data: bytes, sender: Any) -> None:
        self._callers |= {sender} - {self._behind}
        for to in self._callers if sender == self._behind else [self._behind]:  # a node ignores an answer meant for another
            self._udp.sendto(data, to)

    async def connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError, asyncio.CancelledError):
            far_reader, far_writer = await asyncio.open_connection(*self._behind)
            await asyncio.gather(self._pipe(reader, far_writer), self._pipe(far_reader, writer))
        writer.close()

    async def _pipe(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while (data := await reader.read(65_536)) and not self.drops:
                writer.write(data)
        finally:
            writer.close()


def test_health_members_and_the_log_name_a_node_whose_tcp_is_cut_while_udp_passes(fleet: Fleet) -> None:
    firewall = Firewall(fleet.host(2))

    def is_named() -> bool:
        health = fleet.health()
        return "n2" in health["lag_s"] and any(problem["kind"] == "no tcp" for problem in health["problems"])

    def operate() -> None:
        seeds = ",".join(map(fleet.address, (1, 9, 3)))
        for number, advertised in ((1, 1), (2, 9), (3, 3)):
            fleet.start(number, "--seeds", seeds, "--advertise", fleet.address(advertised))
        fleet.until_healthy()
        firewall.drops = True
        eventually(is_named)
        eventually(lambda: re.search(r"n2 .* 0 whole, 256 lagging .*ALIVE(.|\n)*over TCP", fleet.run("members").stdout))
        eventually(lambda: "WARNING n2 lags" in fleet.log(1) and "has not reached n2 over TCP" in fleet.log(2))
        assert fleet.run("health", "--local", "--seed", fleet.address(2)).returncode == 1
        assert "durable_cluster_healthy 0\n" in fleet.run("health", "--prometheus").stdout
        firewall.drops = False
        fleet.until_healthy()

    async def run() -> None:
        udp, _ = await asyncio.get_running_loop().create_datagram_endpoint(lambda: firewall, (fleet.host(9), 7800))
        tcp = await asyncio.start_server(firewall.connection, fleet.host(9), 7800)
        try:
            await asyncio.to_thread(operate)
        finally:
            udp.close()
            tcp.close()

    asyncio.run(run())


def test_health_names_a_node_that_was_restarted_without_its_workflows(fleet: Fleet) -> None:
    async def submit() -> None:
        async with fleet.client() as client:
            await asyncio.gather(*(client.submit(unknown, workflow_id=f"unknown-{number}") for number in range(30)))

    @durable.workflow("fleet-unknown")
    async def unknown(ctx: durable.Context) -> None:
        """Only the client has this workflow, as at the start of an upgrade."""

    for number in (1, 2, 3):
        fleet.start(number)
    fleet.until_healthy()
    asyncio.run(submit())
    eventually(lambda: "n1 has executions of workflows that it does not know: fleet-unknown" in fleet.until_healthy()["notes"])

    fleet.end(2, SIGTERM)
    bare = [*DURABLE, "node", "--id", "n2", "--bind", fleet.address(2), "--data", "n2.db", "--preset", "lan"]
    fleet.launch(2, bare, {})
    eventually(lambda: [(one["kind"], one["node"]) for one in fleet.health()["problems"]] == [("no workflows", "n2")])

    fleet.end(2, SIGTERM)
    fleet.launch(2, [*bare, "--witness"], {})  # as the advice says
    eventually(lambda: fleet.health()["status"] == "healthy")


def test_health_ends_while_a_name_server_is_silent() -> None:
    program = """
import socket, sys, threading
from durable.cli import main
socket.getaddrinfo = lambda *_, **__: threading.Event().wait()
sys.exit(main(["health", "--seeds", "silent.invalid:7800"]))
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 1
    assert "silent.invalid:7800 did not answer" in done.stdout


def test_an_operator_restores_a_folder_replaces_a_dead_node_and_lets_another_leave(fleet: Fleet) -> None:
    for number in (1, 2, 3):
        fleet.start(number)
    fleet.until_healthy()
    fleet.end(1, SIGTERM)
    backup = shutil.copytree(fleet.folder / "n1.db", fleet.folder / "backup")
    fleet.start(1)
    fleet.until_healthy()
    fleet.start(4)
    eventually(lambda: len(fleet.until_healthy()["voters"]) == 4)

    fleet.end(1, KILL)
    shutil.rmtree(fleet.folder / "n1.db")
    backup.rename(fleet.folder / "n1.db")
    fleet.start(1)
    assert fleet.nodes[1].wait(120) == 1
    assert "holds less than it had acknowledged" in fleet.log(1)
    assert (fleet.folder / "n1.db" / "DISTRUSTED").exists()
    assert fleet.log(1).count("is a copy of the folder") == 1

    assert "no voter is named 'n7'" in fleet.run("remove", "n7").stderr
    eventually(lambda: "use `durable leave n2`" in fleet.run("remove", "n2").stderr)
    eventually(lambda: "n1 is out of the cluster" in fleet.run("remove", "n1").stdout)
    assert fleet.until_healthy()["voters"] == ["n2", "n3", "n4"]
    eventually(lambda: "n2 is out of the cluster" in fleet.run("leave", "--seed", fleet.address(2)).stdout)
    assert fleet.nodes[2].wait(120) == 0
    assert " s to go" in fleet.log(2)
