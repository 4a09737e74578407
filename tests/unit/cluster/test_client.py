"""`ClusterClient` offers a node's API from outside, for as long as one node of the cluster lives."""

from __future__ import annotations

import asyncio
import inspect
from typing import Any

import pytest
from support.memory_nodes import asynchronous, until
from support.ports import free_port, refusing_port
from support.rpc_endpoints import LOOPBACK
from support.socket_nodes import SocketCluster, in_socket_cluster

from durable import Context, workflow
from durable.address import NodeAddress
from durable.cli.cluster_admin import _Cluster
from durable.cluster.admin import ask_node, seal_of
from durable.cluster.client import ClusterClient, gather_answers
from durable.cluster.config import ClusterConfig
from durable.cluster.local.observations import Observations
from durable.cluster.membership.member import MemberStatus
from durable.cluster.node import ClusterNode
from durable.errors import ClusterError, DurableError, NoQuorum, NotRegistered, Unreachable, WorkflowFailed
from durable.journal.entries import Status
from durable.net.transports.sockets import SocketTransport

THREE = ("node-1", "node-2", "node-3")
NOBODY = NodeAddress("127.0.0.1", refusing_port())


@workflow
async def collects(ctx: Context, most: int = 3) -> list[str]:
    found: list[str] = []
    while len(found) < most and (word := await ctx.receive("words", str)):
        found.append(word)
    return found


def client(servers: SocketCluster, *names: str, **how: Any) -> ClusterClient:
    return ClusterClient([servers[name].rpc.address for name in names or THREE], **{"rpc_timeout": 5.0, **how})


@in_socket_cluster(*THREE)
async def test_one_address_is_enough_to_reach_all(servers: SocketCluster) -> None:
    async with client(servers, "node-3") as cluster:
        assert [one.node_id for one in await cluster.members()] == list(THREE)
        for owner in THREE:
            workflow_id = servers.id_at(owner)[0]
            assert await cluster.owner(workflow_id) == owner
            handle = await cluster.submit(collects, 2, workflow_id=workflow_id)
            await handle.send("words", "a")
            await handle.send("words", "b")
            assert await handle.result() == ["a", "b"]
            assert (await handle.metadata()).owner == owner
            assert len(await handle.journal()) == 2
        assert len(await cluster.list()) == 3
        assert "node" not in repr(cluster)
        assert str(servers["node-3"].rpc.address) in repr(cluster)


@pytest.mark.parametrize("name", ["members", "owner"])
def test_node_queries_are_sync_and_client_queries_are_async_as_documented(name: str) -> None:
    at_once = getattr(ClusterNode, name)
    asks = getattr(ClusterClient, name)
    assert not inspect.iscoroutinefunction(at_once)
    assert not inspect.iscoroutinefunction(getattr(Observations, name))
    assert inspect.iscoroutinefunction(asks)
    assert f"await client.{name}(" in asks.__doc__
    assert f"node.{name}(" in asks.__doc__
    assert "await client.owner(" in (ClusterNode.owner.__doc__ or "")
    assert "`members`" in (ClusterNode.owner.__doc__ or "")


@in_socket_cluster(*THREE)
async def test_client_can_submit_a_workflow_by_name(servers: SocketCluster) -> None:
    async with client(servers) as cluster:
        handle = await cluster.submit("collects", 0)
        assert await handle.result() == []
        with pytest.raises(NotRegistered):
            await cluster.submit("nobody_has_this", 1)


@in_socket_cluster(*THREE)
async def test_client_survives_the_death_of_its_seed_node(servers: SocketCluster) -> None:
    async with client(servers, "node-2") as cluster:
        handles = [await cluster.submit(collects, 2, workflow_id=one) for name in THREE for one in servers.id_at(name, 3)]
        waiting = [asyncio.create_task(handle.result()) for handle in handles]
        await until(lambda: sum(len(servers[name].rpc.server) for name in THREE) == 9)
        for handle in handles:
            await handle.send("words", "before", key="before")
        await servers.kill("node-2")
        for handle in handles:
            await handle.send("words", "before", key="before")
            await handle.send("words", "after")
        assert await asyncio.gather(*waiting) == [["before", "after"]] * 9
        await cluster.members()
        alive = [one.node_id for one in await cluster.members() if one.status is MemberStatus.ALIVE]
        assert alive == ["node-1", "node-3"]
        assert cluster._router.ring.nodes == ("node-1", "node-3")
        assert {one.owner for one in await cluster.list()} == {"node-1", "node-3"}
        await servers.kill("node-1")
        assert await (await cluster.submit(collects, 0, workflow_id="late")).result() == []
        assert await cluster.owner("late") == "node-3"


@in_socket_cluster(*THREE)
async def test_a_node_that_came_later_is_found_when_it_is_needed(servers: SocketCluster) -> None:
    servers.views(without="node-3")
    async with client(servers, "node-1") as cluster:
        assert [one.node_id for one in await cluster.members()] == ["node-1", "node-2"]
        servers.views()
        handle = await cluster.submit(collects, 0, workflow_id=servers.id_at("node-3")[0])
        assert await handle.result() == []
        assert (await handle.metadata()).owner == "node-3"


@in_socket_cluster(*THREE)
async def test_client_raises_when_all_nodes_are_gone(servers: SocketCluster) -> None:
    async with client(servers, rpc_timeout=0.5) as cluster:
        for name in THREE:
            await servers[name].stop()
        with pytest.raises(NoQuorum):
            await cluster.submit(collects, 0)
        with pytest.raises(Unreachable, match="none of"):
            await cluster.members()
        with pytest.raises(NoQuorum):
            await cluster.owner("x")


@in_socket_cluster(*THREE)
async def test_client_skips_seeds_that_hang(servers: SocketCluster) -> None:
    silent = await asyncio.start_server({}.setdefault, "127.0.0.1", 0)  # holds its streams: Python 3.13 closes forgotten ones
    deaf = NodeAddress("127.0.0.1", silent.sockets[0].getsockname()[1])
    async with ClusterClient([deaf, NOBODY, servers["node-1"].rpc.address], rpc_timeout=5.0) as cluster:
        assert await (await cluster.submit(collects, 0)).result() == []
    silent.close()


@asynchronous
async def test_client_requires_valid_arguments_and_a_reachable_seed() -> None:
    with pytest.raises(ValueError, match="at least one node"):
        ClusterClient([])
    with pytest.raises(ValueError, match="host:port"):
        ClusterClient(["nowhere"])
    with pytest.raises(ValueError, match="rpc_timeout"):
        ClusterClient(["a:1"], rpc_timeout=0)
    with pytest.raises(Unreachable, match=f"none of {NOBODY} answers"):
        async with ClusterClient([NOBODY]):
            raise AssertionError("nobody is there")


@in_socket_cluster(*THREE)
async def test_closed_client_fails_pending_and_new_calls_and_drops_its_links(servers: SocketCluster) -> None:
    cluster = client(servers, "node-1", rpc_timeout=20.0)
    await cluster.open()
    handles = [await cluster.submit(collects, 2, workflow_id=servers.id_at(name)[0]) for name in THREE]
    waiting = [asyncio.create_task(handle.result()) for handle in handles]
    await until(lambda: sum(len(servers[name].rpc.server) for name in THREE) == 3)
    looking = asyncio.create_task(cluster.members())
    await asyncio.sleep(0)
    await asyncio.gather(cluster.close(), cluster.close())
    await cluster.close()
    for ended in await asyncio.wait_for(asyncio.gather(*waiting, looking, return_exceptions=True), 2.0):
        assert type(ended) is ClusterError
        assert "this client is closed" in str(ended)
    for ask in (
        lambda: cluster.submit(collects, 0),
        lambda: handles[0].status(),
        lambda: cluster.list(),
        lambda: cluster.purge(3600.0),
        lambda: cluster.members(),
        lambda: cluster.views(),
        lambda: cluster.owner("x"),
        lambda: cluster.open(),
    ):
        with pytest.raises(ClusterError, match="this client is closed") as caught:
            await asyncio.wait_for(ask(), 2.0)
        assert type(caught.value) is ClusterError
    await until(lambda: not any(len(servers[name].rpc.server) for name in THREE))
    assert not cluster._transport._streams.links  # type: ignore[attr-defined]
    assert not cluster._peers._dialling  # type: ignore[attr-defined]
    assert await servers["node-1"].client.handle(handles[0].workflow_id).status() is not Status.CANCELLED, "it goes on"


@in_socket_cluster(*THREE)
async def test_unopened_client_explains_its_use_and_can_retry_a_failed_open(servers: SocketCluster) -> None:
    cluster = client(servers, "node-1", rpc_timeout=20.0)
    for ask in (
        lambda: cluster.submit(collects, 0),
        lambda: cluster.handle("x").status(),
        lambda: cluster.list(),
        lambda: cluster.owner("x"),
        lambda: cluster.members(),
    ):
        with pytest.raises(ClusterError, match=r"not open: .*`async with .*`await client\.open\(\)`"):
            await asyncio.wait_for(ask(), 2.0)
    seeds, cluster._seeds = cluster._seeds, [NOBODY]
    with pytest.raises(Unreachable):
        await cluster.open()
    with pytest.raises(ClusterError, match="not open"):
        await cluster.list()
    cluster._seeds = seeds
    await cluster.open()
    assert await cluster.list() == []
    await cluster.close()
    never = client(servers)
    await never.close()
    with pytest.raises(ClusterError, match="closed"):
        await never.open()


@asynchronous
async def test_client_needs_the_right_key_and_cluster_name() -> None:
    secret = "a-secret-of-the-tests-1"
    other = "another-secret-of-tests"
    transport = SocketTransport(LOOPBACK, seal_of([secret], "durable"))
    node = ClusterNode(ClusterConfig(node_id="node-1", bind_address=LOOPBACK, secret_key=secret), transport=transport)
    address = await node.start()
    try:
        async with ClusterClient([address], secret_key=f"{secret},{other}") as cluster:
            assert [one.node_id for one in await cluster.members()] == ["node-1"]
        for wrong in ({"secret_key": other}, {"secret_key": None}, {"secret_key": secret, "cluster_name": "other"}):
            with pytest.raises(Unreachable):
                async with ClusterClient([str(address)], **wrong):  # type: ignore[arg-type]
                    raise AssertionError("this was a stranger")
    finally:
        await node.close()


@asynchronous
async def test_a_cluster_of_another_name_is_not_asked_also_without_a_key(monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = [ClusterNode(ClusterConfig(node_id="node-1", bind_address=LOOPBACK, cluster_name=name)) for name in ("prod", "staging")]
    prod, staging = [await node.start() for node in nodes]
    try:
        with pytest.raises(Unreachable, match="of the cluster 'staging', and not of 'prod'"):
            async with ClusterClient([staging], cluster_name="prod"):
                raise AssertionError("this was another cluster")
        async with ClusterClient([staging, prod], cluster_name="prod") as cluster:
            assert [one.address for one in await cluster.members()] == [prod]
        with pytest.raises(Unreachable, match="of the cluster 'staging', and not of 'prod'"):
            await ask_node(staging, cluster_name="prod")
        assert (await ask_node(staging, cluster_name="staging")).cluster_name == "staging"
        monkeypatch.setenv("CLUSTER_NAME", "prod")
        (view,), _ = await _Cluster(f"{staging},{prod}", None).look()
        assert view.cluster_name == "prod"
    finally:
        for node in nodes:
            await node.close()


@in_socket_cluster(*THREE)
async def test_workflow_error_reaches_the_client_with_its_class(servers: SocketCluster) -> None:
    @workflow("breaks")
    async def breaks(ctx: Context) -> None:
        raise LookupError("no such thing")

    async with client(servers) as cluster:
        handle = await cluster.submit("breaks")
        with pytest.raises(WorkflowFailed) as caught:
            await handle.result()
        assert isinstance(caught.value.__cause__, LookupError)
        assert await handle.status() is Status.FAILED


@asynchronous
async def test_gathering_answers_skips_nodes_that_hang_or_refuse() -> None:
    async def answer(value: int) -> int:
        return value

    async def refuse(error: Exception) -> int:
        raise error

    async def hang() -> int:
        await asyncio.sleep(3600)
        return 0

    assert await gather_answers([hang(), answer(1), refuse(ClusterError("no")), answer(2)]) == [1, 2]
    assert await gather_answers([refuse(DurableError("no")), refuse(ClusterError("no"))]) == []
    assert await gather_answers([]) == []
    with pytest.raises(ZeroDivisionError):
        await gather_answers([refuse(ZeroDivisionError())])


@pytest.mark.parametrize(
    "ask",
    [lambda cluster: cluster.submit(collects), lambda cluster: cluster.list(), lambda cluster: cluster.owner("order-7")],
    ids=["submit", "list", "owner"],
)
@asynchronous
async def test_a_client_names_the_advertised_address_that_it_cannot_reach(ask: Any) -> None:
    seed = NodeAddress("127.0.0.1", free_port())
    node = ClusterNode(ClusterConfig.lan("node-1", bind_address=seed, advertise_address=NOBODY))
    await node.join()
    try:
        async with ClusterClient([seed], rpc_timeout=0.2) as cluster:
            with pytest.raises(NoQuorum, match=rf"an address that they advertise: .*{NOBODY}\b"):
                await ask(cluster)
    finally:
        await node.close()
