"""A node that owns: what it does with a partition that comes and goes, and how it ends."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from support.memory_nodes import until

import durable
from durable import Context, NodeConfig
from durable.cli import main
from durable.client.requests import OutcomeOf
from durable.cluster import ClusterClient, ClusterConfig, ClusterNode
from durable.cluster.membership.member import NodeId
from durable.cluster.replication.log_transfer import Transfer
from durable.cluster.replication.messages import Append, SnapshotPiece, encode
from durable.cluster.replication.tuning import ReplicationTuning
from durable.errors import (
    ClusterError,
    DurableError,
    JoinRejected,
    NoQuorum,
    OutcomeUnknown,
    StoreCorrupted,
    StoreError,
    Unreachable,
)
from durable.journal.keys import PARTITIONS, partition_of
from durable.net.transports.links import LINK_BYTES_MAX
from durable.storage import RocksDBStore
from durable.storage.folder import DISTRUSTED, distrusted
from durable.storage.memory import InMemoryStore
from durable.storage.queries import NodeStorage

pytestmark = pytest.mark.slow

EVERY = set(range(PARTITIONS))


@durable.function("host-double")
async def double(number: int) -> int:
    return 2 * number


@durable.workflow("host-doubling")
async def doubling(ctx: Context, number: int) -> int:
    return await ctx.call(double, number)


@durable.workflow("host-relay")
async def relay(ctx: Context, to: str) -> str:
    await ctx.send(to, "news", ctx.workflow_id)
    return await ctx.receive("answer", str)


@durable.workflow("host-answering")
async def answering(ctx: Context) -> str:
    sender = await ctx.receive("news", str)
    await ctx.send(sender, "answer", f"heard by {ctx.workflow_id}")
    return sender


CHARGING: list[asyncio.Event] = []


@durable.function("host-charge", once=True)
async def charge(number: int) -> int:
    """Begins, and ends when it may."""
    begun, may_end = CHARGING
    begun.set()
    await may_end.wait()
    return number


@durable.workflow("host-paying")
async def paying(ctx: Context, number: int) -> int:
    return await ctx.call(double, await ctx.call(charge, number))


def node_of(name: str, storage: NodeStorage | None = None, **changes: Any) -> ClusterNode:
    config = ClusterConfig.lan(name, bind_address="127.0.0.1:0", **changes)
    return ClusterNode(config, storage or NodeStorage.make(InMemoryStore.open()))


def with_quick_failover(count: int, body: Callable[[list[ClusterNode]], Awaitable[None]], **changes: Any) -> None:
    """For a test in which nodes fail or join. A short pause of the machine may move partitions too, so prefer `with_nodes`."""

    async def run() -> None:
        async with asyncio.timeout(120):
            nodes = [node_of(f"host-{number}", **changes) for number in range(1, count + 1)]
            seeds = [await node.start() for node in nodes]
            await asyncio.gather(*(node.join(seeds=seeds) for node in nodes))
            await owned_by_all(nodes)
            await body(nodes)
            await asyncio.gather(*(node.close() for node in nodes))

    asyncio.run(run())


async def finish_despite_pauses(node: ClusterNode, workflow_id: str) -> None:
    """Run a workflow to its end. With quick failover, a busy machine can cost a submit its answer, and the same id asks again."""
    while True:
        with suppress(NoQuorum, OutcomeUnknown, Unreachable):
            handle = await node.submit(doubling, 1, workflow_id=workflow_id)
            await handle.result()
            return


def with_nodes(count: int, body: Callable[[list[ClusterNode]], Awaitable[None]], **changes: Any) -> None:
    """The body begins when all partitions are where the ring wants them, and no pause of the machine causes a failover in it."""
    ids = {partition_of(name): name for name in map(str, range(5_000))}

    def is_settled(node: Any) -> bool:
        wanted = {partition: node.ring.get_node(name) for partition, name in ids.items()}
        own = {partition for partition, owner in wanted.items() if owner == node.config.node_id}
        campaigns = {partition for partition, replica in node._host.core.replicas.items() if replica.election.stage}
        return campaigns <= set(node._host.owned_epoch_by_partition) == own and all(
            node.owner(ids[each]) == wanted[each] for each in ids
        )

    async def steadily(nodes: list[ClusterNode]) -> None:
        while not all(map(is_settled, nodes)):
            await asyncio.sleep(0.02)
        with patch.object(ReplicationTuning, "owner_timeout_s", 120.0):
            await body(nodes)

    with_quick_failover(count, steadily, suspect_timeout=30, **changes)


async def owned_by_all(nodes: list[ClusterNode], wanted: set[int] = EVERY) -> None:
    """Until every partition, or these and no others, have an owner among them; looked at whenever one says what it owns."""
    owned: dict[int, dict[int, int]] = {}
    done = asyncio.Event()

    async def watch(number: int, node: ClusterNode) -> None:
        async for partitions in node.ownership():
            owned[number] = partitions
            if {partition for each in owned.values() for partition in each} == wanted:
                done.set()

    tasks = [asyncio.ensure_future(watch(number, node)) for number, node in enumerate(nodes)]
    await done.wait()
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


def test_workflow_submitted_at_any_node_runs_on_its_owner_and_is_visible_everywhere() -> None:
    async def body(nodes: list[ClusterNode]) -> None:
        for number in range(12):
            name = f"spread-{number}"
            handle = await nodes[number % 3].submit(doubling, number, workflow_id=name)
            assert await handle.result(timeout=10) == 2 * number
            owner = nodes[0].owner(name)
            for node in nodes:
                metadata = await node.handle(name).metadata()
                assert metadata.owner == owner
                assert metadata.epoch > 0
                assert node.ring.get_node(name) == nodes[0].ring.get_node(name)
        assert [one.workflow_id for one in await nodes[1].list(workflow="host-doubling")] == sorted(
            (f"spread-{number}" for number in range(12)), key=lambda name: (partition_of(name), name)
        )

    with_nodes(3, body)


def test_leaving_node_keeps_a_partition_until_its_running_function_ends() -> None:
    async def body(nodes: list[ClusterNode]) -> None:
        CHARGING[:] = begun, may_end = asyncio.Event(), asyncio.Event()
        await nodes[0].submit(paying, 7, workflow_id="paid")
        await begun.wait()
        owner = next(node for node in nodes if node.config.node_id == nodes[0].owner("paid"))
        leaving = asyncio.ensure_future(owner.leave())
        await owned_by_all([owner], {partition_of("paid")})  # the others have everything else by now
        may_end.set()
        other = next(node for node in nodes if node is not owner)
        assert await other.handle("paid").result(timeout=10) == 14
        await leaving

    with_nodes(3, body)


def test_replica_serves_a_result_only_if_it_cannot_have_missed_a_purge(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def body(nodes: list[ClusterNode]) -> None:
        handle = await nodes[0].submit(doubling, 4, workflow_id="told")
        assert await handle.result(timeout=10) == 8
        asked: list[ClusterNode] = []
        for node in nodes:
            call = node._host.calls.call
            monkeypatch.setattr(node._host.calls, "call", lambda *args, node=node, call=call: asked.append(node) or call(*args))
        others = [node for node in nodes if node.owner("told") != node.config.node_id]
        while not all((row := node._host.desk._read_final_status("told")) and row.status.finished for node in others):
            await asyncio.sleep(0)
        asked.clear()
        for node in nodes:
            assert await node.handle("told").result(timeout=10) == 8
        assert asked == []
        for node in nodes:
            now_ms = node._host.engine.clock.now_ms
            monkeypatch.setattr(node._host.engine.clock, "now_ms", lambda now_ms=now_ms: now_ms() + 3_600_000)
        for node in nodes:
            assert await node.handle("told").result(timeout=10) == 8
        assert set(asked) == set(others)

    with_nodes(3, body)


@pytest.mark.parametrize("role", ["joiner", "witness", "founder"])
def test_a_new_node_without_keys_ends_when_it_meets_an_encrypted_one(role: str) -> None:
    async def run() -> None:
        encrypted = node_of("a", NodeStorage.make(InMemoryStore.open(), durable.Keyring({1: bytes(32)})))
        plain = node_of("b", witness=role == "witness")
        seeds = [await encrypted.start(), await plain.start()]
        try:
            async with asyncio.timeout(20):
                await encrypted.join(seeds=seeds if role == "founder" else [])
                with pytest.raises(JoinRejected, match="DURABLE_KEYS"):
                    await plain.join(seeds=seeds)
                    await plain.closed()  # a seed may have answered before the first frame came
            assert not plain.view().cluster_id
        finally:
            await asyncio.gather(encrypted.close(), plain.close())

    asyncio.run(run())


def test_with_one_replica_a_node_that_returns_alone_runs_its_partitions(monkeypatch) -> None:
    monkeypatch.setattr("durable.cluster.clock.ALONE_S", 0.2)
    storages = {name: NodeStorage.make(InMemoryStore.open()) for name in "ab"}

    async def run() -> None:
        nodes = [node_of(name, storage, replicas=1) for name, storage in storages.items()]
        seeds = [await node.start() for node in nodes]
        await asyncio.gather(*(node.join(seeds=seeds) for node in nodes))
        await until(lambda: all(node._host.engine.ownerships for node in nodes))
        await asyncio.gather(*(node.close() for node in nodes))
        alone = node_of("a", storages["a"], replicas=1)
        try:
            await alone.start()
            await until(lambda: alone._host.engine.ownerships)
        finally:
            await alone.close()

    asyncio.run(run())


def test_nodes_that_advertise_names_found_a_cluster() -> None:
    async def body(nodes: list[ClusterNode]) -> None:
        assert {member.address.host for member in nodes[0].members()} == {"localhost"}
        for number, node in enumerate(nodes):
            handle = await node.submit(doubling, number, workflow_id=f"named-{number}")
            assert await handle.result(timeout=10) == 2 * number

    with_nodes(2, body, advertise_address="localhost:0")


def test_executions_on_two_nodes_write_to_each_other() -> None:
    async def body(nodes: list[ClusterNode]) -> None:
        names = (f"answering-{number}" for number in range(1_000))
        far = next(name for name in names if nodes[0].owner(name) != nodes[0].owner("relay"))
        answerer = await nodes[0].submit(answering, workflow_id=far)
        sender = await nodes[1].submit(relay, far, workflow_id="relay")
        assert await sender.result(timeout=10) == f"heard by {far}"
        assert await answerer.result(timeout=10) == "relay"

    with_nodes(3, body)


def test_member_without_storage_refuses_submits() -> None:
    async def run() -> None:
        async with ClusterNode(ClusterConfig.lan("bare", bind_address="127.0.0.1:0")) as node:
            with pytest.raises(ClusterError, match="has no storage"):
                await node.submit(doubling, 1)
        fresh = node_of("fresh")
        with pytest.raises(ClusterError, match="has not been started"):
            await fresh.submit(doubling, 1)

    asyncio.run(run())


def test_a_node_alone_keeps_what_was_accepted_over_a_restart() -> None:
    async def run() -> None:
        store = InMemoryStore.open()
        async with asyncio.timeout(30):
            for life in range(2):
                node = node_of("alone", NodeStorage.make(store))
                await node.join()
                await owned_by_all([node])
                if life == 0:
                    await node.submit(answering, workflow_id="waits")
                else:
                    await node.handle("waits").send("news", "nobody")
                    assert (await node.handle("waits").metadata()).epoch == 2, "R6: no epoch is continued"
                await node.close()

    asyncio.run(run())


def test_node_without_a_quorum_refuses_submits_and_still_closes() -> None:
    async def body(nodes: list[ClusterNode]) -> None:
        first, second = nodes
        mine = next(f"mine-{number}" for number in range(1_000) if first.owner(f"mine-{number}") == "host-1")
        await second.close()
        with pytest.raises((NoQuorum, OutcomeUnknown)):
            await first.submit(doubling, 1, workflow_id=mine)
        with pytest.raises(NoQuorum) as refused:
            await first.submit(doubling, 1, workflow_id=f"{mine}-again")
        assert refused.value.need == 2

    with_quick_failover(2, body, rpc_timeout=2.0)


def test_truncated_frames_are_counted_as_unreadable() -> None:
    async def body(nodes: list[ClusterNode]) -> None:
        host: Any = nodes[0]._host
        before = host._drop_counts["unreadable"]
        for data in (b"r", b"r\x05ab", b"r\x01\xff"):
            host.frame(None, data)
        assert host._drop_counts["unreadable"] == before + 3

    with_nodes(1, body)


def test_view_counts_refused_appends_of_an_older_epoch() -> None:
    async def body(nodes: list[ClusterNode]) -> None:
        host: Any = nodes[1]._host
        late = Append(0, host.core.replicas[0].generation, (0, NodeId("host-1")), 0, [], 0)
        assert "append of an older epoch" not in nodes[1].view().dropped
        for times in (1, 2):
            host.log.receive(NodeId("host-1"), encode([nodes[0]._host.core.hello, late]))
            assert nodes[1].view().dropped["append of an older epoch"] == times

    with_nodes(2, body)


def test_node_with_a_store_requires_256_partitions() -> None:
    with pytest.raises(ValueError, match="partitions is 8"):
        node_of("few", partitions=8)


def test_list_and_purge_return_partial_results_and_name_ownerless_partitions(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two of five are gone at once: of some partitions two of the three replicas."""

    async def body(nodes: list[ClusterNode]) -> None:
        first = nodes[0]
        ids = [f"part-{number}" for number in range(60)]
        await asyncio.gather(*(finish_despite_pauses(first, name) for name in ids))
        core: Any = first._host.core  # type: ignore[union-attr]
        gone = {node.config.node_id for node in nodes[3:]}
        await asyncio.gather(*(node.close() for node in nodes[3:]))
        lost = {each for each in range(PARTITIONS) if len(gone & set(core.replica_set(each))) == 2}
        assert lost
        await owned_by_all(nodes[:3], EVERY - lost)

        def others(missing: Collection[int]) -> list[str]:
            assert lost <= set(missing) < EVERY
            return sorted(name for name in ids if partition_of(name) not in missing)

        async def once_answered(ask: Any) -> Any:
            """A pause of the machine can cost the survivors their partitions for a moment."""
            async with asyncio.timeout(60):
                while not (answer := await ask()):
                    await owned_by_all(nodes[:3], EVERY - lost)
            return answer

        found = await once_answered(nodes[1].list)
        assert sorted(one.workflow_id for one in found) == others(found.missing) != []
        assert all(isinstance(why, DurableError) for why in found.missing.values())
        code = await asyncio.to_thread(main, ["list", "--json", "--seeds", str(first.members()[0].address)])
        shown = capsys.readouterr()
        assert code == 3
        assert " partitions did not answer: " in shown.err
        assert json.loads(shown.out) != []

        purged = await once_answered(lambda: nodes[2].purge(0, request_id="clean"))
        assert sorted(purged) == others(purged.missing) != []
        assert purged.request_id == "clean"
        again = await first.purge(0, request_id="clean")
        assert set(others({*purged.missing, *again.missing})) <= set(again), "who did not get the answer asks again"

    monkeypatch.setattr("durable.cli.cluster.credentials_of", lambda cluster: {"rpc_timeout": 4.0})
    with_quick_failover(5, body, rpc_timeout=4.0)


def test_a_partition_that_no_link_could_hold_at_once_arrives_piece_by_piece(monkeypatch: pytest.MonkeyPatch) -> None:
    """Over real sockets: more than `LINK_BYTES_MAX`, past which a link drops what it is told to send."""
    pieces: list[int] = []
    take = Transfer.on_snapshot

    def counted(self: Transfer, piece: SnapshotPiece) -> None:
        pieces.append(sum(len(key) + len(value) for key, value in piece.rows))
        take(self, piece)

    monkeypatch.setattr(Transfer, "on_snapshot", counted)
    rows = 1_100
    row_bytes = 64 << 10

    async def body(nodes: list[ClusterNode]) -> None:
        large = partition_of("large")
        owner: Any = next(node for node in nodes if large in node._host.owned_epoch_by_partition)._host  # type: ignore[union-attr]
        keys = [large.to_bytes(2, "big") + b"~%06d" % number for number in range(rows)]
        for begin in range(0, rows, 16):
            await owner.log.append(large, [(key, key * (row_bytes // len(key))) for key in keys[begin : begin + 16]])
        newcomer = node_of("newcomer")
        await newcomer.join(seeds=[node.members()[0].address for node in nodes])
        host: Any = newcomer._host
        assert await host.log.wait_until(lambda: host.core.voter, 60)
        store: Any = newcomer._storage.store  # type: ignore[union-attr]
        here = dict(store.scan(large.to_bytes(2, "big") + b"~"))
        assert list(here) == keys
        assert all(value == key * (row_bytes // len(key)) for key, value in here.items())
        assert sum(map(len, here.values())) > LINK_BYTES_MAX
        assert max(pieces) < 1 << 20
        assert len(pieces) > 200
        assert host.core.dropped["transfer put off"] == host.core.dropped["transfer too large"] == 0
        await newcomer.close()

    with_quick_failover(2, body)


def test_view_distinguishes_voters_witnesses_and_nodes_waiting_for_a_vote(capsys: pytest.CaptureFixture[str]) -> None:
    async def body(nodes: list[ClusterNode]) -> None:
        first = nodes[0]
        seeds = [node.members()[0].address for node in nodes]
        address = str(seeds[0])
        witness = node_of("witness", witness=True)
        bare = ClusterNode(ClusterConfig.lan("bare", bind_address="127.0.0.1:0"))
        for node in (witness, bare):
            await node.join(seeds=seeds)
        host: Any = witness._host
        core = host.core
        assert await host.log.wait_until(lambda: "not a voter yet" in (witness.waits_for() or ""), 60)
        assert await host.log.wait_until(lambda: core.voter, 60)
        assert witness.waits_for() is None
        assert str(witness.view().copies).startswith("0 owned")
        assert not str(first.view().copies).startswith("0 owned")
        await asyncio.gather(nodes[2].close(), witness.close())  # two of four voters: nobody is let in any more
        empty = node_of("host-3")
        await empty.join(seeds=seeds)
        other: Any = empty._host
        assert await other.log.wait_until(lambda: "its disk is not the one" in (empty.waits_for() or ""), 60)
        roles = {"host-1": "voter", "host-2": "voter", "host-3": "new disk", "witness": "witness", "bare": "member"}
        assert empty.view().roles == roles

        async with ClusterClient([address]) as client:
            views = await client.views()
        assert set(views) == set(roles) - {"witness"}
        assert views["bare"].copies is None
        copies = views["host-3"].copies
        wanted = sum("host-3" in core.replica_set(each) for each in range(PARTITIONS))
        assert copies is not None
        assert copies.owned == 0
        assert copies.lacking == wanted
        code = await asyncio.to_thread(main, ["members", "--seed", address])
        shown = capsys.readouterr().out
        assert code == 0
        assert "new disk" in shown
        assert f"{copies.lacking} to come" in shown
        await asyncio.gather(*(node.close() for node in (bare, empty)))

    with_quick_failover(3, body)


# R7, over a restart


def failing(store: RocksDBStore, error: OSError) -> None:
    def sync() -> None:
        raise error

    store._sync = sync  # type: ignore[method-assign]


def test_folder_with_a_failed_fsync_rejoins_as_a_new_disk_and_votes_once_refilled(tmp_path: Path) -> None:
    folder = tmp_path / "rocks"

    async def body(nodes: list[ClusterNode]) -> None:
        seeds = [node.members()[0].address for node in nodes]
        store = RocksDBStore.open(folder)
        node = node_of("host-disk", NodeStorage.make(store))
        await node.join(seeds=seeds)
        host: Any = node._host
        assert await host.log.wait_until(lambda: host.core.voter, 60)
        handle = await nodes[0].submit(doubling, 4, workflow_id="before")
        await handle.result(timeout=10)
        old = host.core.shared.store_id
        failing(store, OSError(5, "Input/output error"))
        with pytest.raises(StoreError, match="Input/output error"):
            await node.closed()
        await node.close()
        store.abandon()

        again = node_of("host-disk", NodeStorage.make(RocksDBStore.open(folder)))
        await again.start()
        host = again._host
        assert host.core.shared.store_id == distrusted(folder) != old
        assert not host.core.voter
        assert not any(replica.may_vote() for replica in host.core.replicas.values())
        await again.join(seeds=seeds)
        assert await host.log.wait_until(lambda: host.core.voter, 60), "a voter set change lets it back"
        assert await again.handle("before").result(timeout=10) == 8
        await again.close()

    with_quick_failover(3, body)


@pytest.mark.parametrize(("error", "voters"), [(OSError(28, "No space left on device"), 2), (OSError(5, "Input/output error"), 1)])
def test_full_disk_or_sole_voter_is_not_marked_as_distrusted(error: OSError, voters: int, tmp_path: Path) -> None:
    """Three disks that are full at once must not cost a cluster its majority; and nobody could fill the only one."""

    async def body(nodes: list[ClusterNode]) -> None:
        await nodes[-1].leave()
        store = RocksDBStore.open(tmp_path)
        node = node_of("host-disk", NodeStorage.make(store))
        await node.join(seeds=[node.members()[0].address for node in nodes[:-1]])
        host: Any = node._host
        if voters == 2:
            assert await host.log.wait_until(lambda: host.core.voter, 60)
        else:
            assert await host.log.wait_until(lambda: list(host.core.voter_set.voters) == ["host-disk"], 60)
        failing(store, error)
        with pytest.raises(StoreError):
            store.sync()
        assert distrusted(tmp_path) is None
        await node.close()
        store.abandon()

    with_quick_failover(voters, body)


def test_failure_to_write_the_distrust_mark_is_logged_as_critical(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def body(nodes: list[ClusterNode]) -> None:
        store = RocksDBStore.open(tmp_path)
        node = node_of("host-disk", NodeStorage.make(store))
        await node.join(seeds=[nodes[0].members()[0].address])
        host: Any = node._host
        assert await host.log.wait_until(lambda: host.core.voter, 60)
        (tmp_path / f"{DISTRUSTED}.new").mkdir()
        failing(store, OSError(5, "Input/output error"))
        with caplog.at_level(logging.CRITICAL, "durable"), pytest.raises(StoreError):
            await node.closed()
        assert "Do not start a node on it again" in caplog.text
        await node.close()
        store.abandon()

    with_quick_failover(2, body)


def test_unreadable_distrust_mark_is_treated_as_corruption(tmp_path: Path) -> None:
    for text in ("half a ma", "", "\n"):
        (tmp_path / DISTRUSTED).write_text(text)
        with pytest.raises(StoreCorrupted, match="empty folder"):
            distrusted(tmp_path)


def test_the_last_node_beside_a_witness_leaves_at_once() -> None:
    """A witness runs nothing, and what the node holds stays in its folder: there is nobody to wait for."""

    async def run() -> None:
        nodes = [node_of("host-1", rpc_timeout=60.0), node_of("host-2", rpc_timeout=60.0, witness=True)]
        seeds = [await node.start() for node in nodes]
        await asyncio.gather(*(node.join(seeds=seeds) for node in nodes))
        await owned_by_all(nodes)
        async with asyncio.timeout(20):
            await nodes[0].leave()
        await nodes[1].close()

    asyncio.run(run())


def test_a_folder_is_not_opened_with_other_settings_than_its_cluster_was_founded_with(tmp_path: Path) -> None:
    async def run() -> None:
        store = RocksDBStore.open(tmp_path)
        async with node_of("host-1", NodeStorage.make(store)) as node:
            await owned_by_all([node])
        store.close()
        store = RocksDBStore.open(tmp_path)
        with pytest.raises(JoinRejected, match="replicas is 2 here and 3 there"):
            async with node_of("host-1", NodeStorage.make(store), replicas=2):
                pytest.fail("it was opened")
        store.close()

    asyncio.run(run())


@durable.function("host-size")
async def size(text: str) -> int:
    return len(text)


@durable.workflow("host-wide")
async def wide(ctx: Context, count: int) -> int:
    return sum([await each for each in [ctx.call(size, "x" * 4_000_000) for _ in range(count)]])


def test_a_step_that_records_more_than_an_entry_takes_is_recorded_in_several(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("durable.cluster.replication.owner.ENTRY_BYTES_MAX", 10 << 20)

    async def body(nodes: list[ClusterNode]) -> None:
        raised: list[Any] = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: raised.append(context))
        handle = await nodes[0].submit(wide, 3, workflow_id="wide-1")
        assert await handle.result(timeout=15) == 12_000_000
        assert await (await nodes[0].submit(doubling, 4)).result(timeout=30) == 8
        assert not raised

    with_nodes(3, body)


def test_cluster_node_refuses_a_value_limit_larger_than_a_frame() -> None:
    async def run() -> None:
        config = ClusterConfig.lan("host-large", bind_address="127.0.0.1:0")
        node = ClusterNode(
            config, NodeStorage.make(InMemoryStore.open()), node_config=NodeConfig(node_id="host-large", value_bytes_max=1 << 25)
        )
        with pytest.raises(ValueError, match="value_bytes_max"):
            await node.start()

    asyncio.run(run())


def test_another_cluster_on_a_remembered_port_is_not_mistaken_for_the_old_node() -> None:
    """Without a key: a client, or a node, that remembers an address must not take whoever listens there now for whom it knew."""

    async def run() -> None:
        def at(address: str, cluster: str, storage: NodeStorage) -> ClusterNode:
            config = ClusterConfig.lan("host-1", bind_address=address, cluster_name=cluster)
            return ClusterNode(config, storage)

        kept = NodeStorage.make(InMemoryStore.open())
        async with asyncio.timeout(60):
            first = at("127.0.0.1:0", "prod", kept)
            await first.bootstrap()
            await owned_by_all([first])
            address = str(first.members()[0].address)
            async with ClusterClient([address], cluster_name="prod", rpc_timeout=1.0) as client:
                handle = await client.submit(doubling, 4, workflow_id="host-prod")
                assert await handle.result() == 8
                await first.close()
                stranger = at(address, "staging", NodeStorage.make(InMemoryStore.open()))
                await stranger.bootstrap()
                await owned_by_all([stranger])
                for ask in (handle.status, lambda: client.submit(doubling, 5, workflow_id="host-lost")):
                    with pytest.raises((NoQuorum, OutcomeUnknown)):
                        await ask()
                assert await stranger.list() == []
                assert stranger.dropped()["another cluster"] > 0
                await stranger.close()
                second = at(address, "prod", kept)
                await second.join()
                await owned_by_all([second])
                assert await handle.result() == 8
                await second.close()

    asyncio.run(run())


def test_node_without_storage_refuses_a_request_instead_of_staying_silent() -> None:
    """Its silence would cost seconds, and would count as "perhaps"."""

    async def body(nodes: list[ClusterNode]) -> None:
        bare = ClusterNode(ClusterConfig.lan("bare", bind_address="127.0.0.1:0"))
        there = await bare.start()
        seed = nodes[0].members()[0].address
        await bare.join(seeds=[seed])
        async with ClusterClient([seed]) as client:
            with pytest.raises(Unreachable, match="bare keeps no journals") as caught:
                await client._calls.call(there, OutcomeOf("order-7", 0.0), 5.0)
            assert type(caught.value) is Unreachable
        await bare.close()

    with_nodes(3, body)


def test_leaving_node_fails_its_remote_waits_and_stops_dialling() -> None:
    async def body(nodes: list[ClusterNode]) -> None:
        here = nodes[0]
        numbers = (f"elsewhere-{number}" for number in range(1_000))
        ids = [name for name in numbers if here.owner(name) not in (None, here.config.node_id)][:8]
        handles = [await here.submit(answering, workflow_id=name) for name in ids]
        waiting = [asyncio.create_task(handle.result()) for handle in handles]
        while sum(len(node._host.server) for node in nodes[1:]) < len(ids):
            await asyncio.sleep(0)
        await here.leave()
        for ended in await asyncio.wait_for(asyncio.gather(*waiting, return_exceptions=True), 5.0):
            assert isinstance(ended, DurableError), ended
        assert len(here._transport._streams.links) == 0

    with_nodes(3, body)
