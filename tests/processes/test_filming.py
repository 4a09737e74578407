"""A film of real processes agrees with their journals and with the cluster's own history."""

import asyncio
import re
import sys
from collections import Counter

import pytest

import durable
from durable.cluster import LocalCluster
from durable.cluster.local.trace_events import Began
from durable.errors import ClusterError
from durable.net.transports.links import KEEPALIVE_S, SILENT_TICKS
from durable.notebook import Film, Gate, current_node, refused_appends

pytestmark = pytest.mark.slow

cloudpickle = pytest.importorskip("cloudpickle", reason="needs cloudpickle (durable-book[notebook])")

SETTINGS = {"gossip_interval": 0.5, "suspect_timeout": 1.0, "virtual_nodes_per_node": 1}


@pytest.fixture(autouse=True)
def as_in_a_notebook(own_registrations):
    cloudpickle.register_pickle_by_value(sys.modules[__name__])
    yield
    cloudpickle.unregister_pickle_by_value(sys.modules[__name__])


def shipping(gate):
    @durable.function("film-pack")
    def pack() -> str:
        return current_node()

    @durable.function("film-weigh")
    def weigh() -> str:
        gate.wait(timeout=None)
        return current_node()

    @durable.workflow("film-ship")
    async def ship(ctx: durable.Context) -> None:
        await ctx.call(pack)
        await ctx.call(weigh)

    return ship


async def kill_and_restart(cluster, owner, gate):
    await cluster.kill(owner)
    gate.open()
    await cluster.wait_converged()
    await cluster.restart(owner)
    await cluster.wait_converged()


async def make_a_zombie(cluster, owner, gate):
    await cluster.cut([], deaf=[(owner, node) for node in cluster.nodes])
    await cluster.pause(owner)
    gate.open()
    await cluster.wait_converged()
    await cluster.result("parcel-5", at=cluster.running[0])
    await asyncio.sleep((SILENT_TICKS + 1) * KEEPALIVE_S)  # an ordinary link would have been closed by now
    refusals = await refused_appends(cluster)
    await cluster.resume(owner)
    await refused_appends(cluster, nodes=2, than=refusals)
    await cluster.heal()
    await cluster.wait_converged()


@pytest.mark.parametrize(("failure", "outcome"), [(kill_and_restart, "lost"), (make_a_zombie, "refused")])
def test_film_agrees_with_the_journals_the_gate_and_the_membership_history(failure, outcome):
    async def main():
        gate = Gate()
        ship = shipping(gate)
        async with LocalCluster(3, app=[ship], **SETTINGS) as cluster:
            await cluster.wait_balanced()
            async with Film(cluster) as film:
                first_index = len(cluster.history)
                handles = [await cluster.submit(ship, workflow_id=f"parcel-{number}") for number in (1, 4, 5)]
                await gate.came(len(handles))
                owner = cluster.owner("parcel-5")
                await failure(cluster, owner, gate)
                await asyncio.gather(*(handle.result() for handle in handles))
                history_in_block = list(cluster.history)[first_index:]
            journals = {handle.workflow_id: await handle.journal() for handle in handles}

        attempts = film.failover().records
        answers = [
            (each["workflow_id"], each["function"], f'"{each["node"]}"') for each in attempts if each["outcome"] == "returned"
        ]
        assert answers == [(name, entry.name, entry.output_json) for name, journal in journals.items() for entry in journal]
        assert sorted(each["node"] for each in attempts if each["function"] == "film-weigh") == sorted(await gate.came())
        assert ("parcel-5", owner, outcome) in [(each["workflow_id"], each["node"], each["outcome"]) for each in attempts]
        beliefs = Counter((each["observer"], each["member"], each["status"]) for each in film.gossip().records)
        assert counted(history_in_block) <= beliefs <= counted(cluster.history)
        assert f"in vain for {owner}" in str(film.failover())

    asyncio.run(main())


def test_film_has_a_step_that_was_under_way_when_it_began():
    async def main():
        gate = Gate()
        ship = shipping(gate)
        async with LocalCluster(1, app=[ship]) as cluster:
            handle = await cluster.submit(ship)
            await gate.came()
            async with Film(cluster) as film:
                gate.open()
                await handle.result()
        assert [(each["function"], each["outcome"]) for each in film.failover().records] == [("film-weigh", "returned")]

    asyncio.run(main())


def counted(history):
    return Counter((note.observer, note.member.node_id, note.member.status.name) for note in history)


def test_nodes_report_events_only_while_somebody_films(monkeypatch):
    async def main():
        gate = Gate()
        gate.open()
        ship = shipping(gate)
        events = []
        cluster = LocalCluster(1, app=[ship])
        monkeypatch.setattr(cluster, "_on_event", events.append)

        async def events_of(workflow_id):
            events.clear()
            await cluster.submit(ship, workflow_id=workflow_id, at="node-1")
            await cluster.result(workflow_id, at="node-1")
            return events

        with pytest.raises(ClusterError, match="start the cluster first"):
            await Film(cluster).__aenter__()
        async with cluster:
            assert await events_of("before") == []
            async with Film(cluster):
                assert await events_of("during") != []
                async with Film(cluster):
                    pass
                assert await events_of("after the inner film") != []
                await cluster.pause("node-1")
            await cluster.resume("node-1")
            await cluster.view("node-1")  # it has now read the order to stop reporting
            assert await events_of("after") == []

    asyncio.run(main())


def test_an_awaited_film_goes_on_and_a_later_watcher_adds_no_attempt_to_it():
    async def main():
        gate = Gate()
        ship = shipping(gate)
        async with LocalCluster(1, app=[ship]) as cluster:
            film = await Film(cluster)
            handle = await cluster.submit(ship, workflow_id="vase")
            await gate.came()
            async with Film(cluster) as later_film:
                pass
            gate.open()
            await handle.result()
            await cluster.view("node-1")  # its earlier reports have now arrived
        assert [record["outcome"] for record in later_film.failover().records] == ["running"]
        assert {record["outcome"] for record in film.failover().records} == {"returned"}
        assert "again" not in str(film.failover())
        assert "1 of 1 have finished, and no step ran more than once" in str(film.failover())

    asyncio.run(main())


def test_a_report_that_was_under_way_when_the_film_began_follows_its_nodes_description():
    async def main():
        gate = Gate()
        ship = shipping(gate)
        async with LocalCluster(1, app=[ship]) as cluster:
            await cluster.submit(ship, workflow_id="vase")
            await gate.came()
            earlier_s = asyncio.get_running_loop().time()
            async with Film(cluster) as film:
                film._record(Began(earlier_s, "node-1", "lamp", (0, 0, "pack"), 1))
            gate.open()
        assert {record["workflow_id"] for record in film.failover().records} == {"vase", "lamp"}

    asyncio.run(main())


def test_a_newcomer_joins_through_its_seed_and_the_film_knows_who_told_whom():
    async def main():
        async with LocalCluster(2, seeds=1, **SETTINGS) as cluster:
            await cluster.wait_converged()
            with pytest.raises(ValueError, match=r"running nodes \(node-1, node-2\), and is 'node-9'"):
                await cluster.add(seed="node-9")
            async with Film(cluster) as film:
                await cluster.add(seed="node-2")
                await cluster.wait_converged()
                await cluster.add()
        return str(film.gossip())

    story = asyncio.run(main())
    assert "node-3 has just started, and asks its seed, node-2," in story
    assert "node-4 has just started, and asks its seed, node-1," in story
    assert re.search(r"The news of node-3 reaches node-1. It was told by node-[23]", story)
