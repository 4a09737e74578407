"""A node finds its own cluster and no other, also on a replaced disk or a copied folder."""

from __future__ import annotations

import logging
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from durable.cluster import ClusterClient, ClusterNode, Health, keep_log
from durable.cluster.admin import survey
from durable.cluster.diagnosis import diagnose
from durable.cluster.node import LISTEN_S
from durable.errors import Unreachable
from durable.sim.trials.workloads import FEW, make_runner, placed, steps
from durable.sim.world import SimWorld

A = "node-1"
B = "node-2"
C = "node-3"
D = "node-4"
E = "node-5"
CHAPTERS = Path(__file__).parents[2] / "book" / "chapters"
WITH_BOOTSTRAP: set[str] = set()
"""The machines whose next start has ``--bootstrap``."""


def make_command_line_node(world: SimWorld, machine: str, *ports: Any) -> ClusterNode:
    """Make a node that joins as ``durable node`` does. The machine ``copy-1`` runs a node named ``node-1``."""
    has_flag = machine in WITH_BOOTSTRAP
    WITH_BOOTSTRAP.discard(machine)
    node = make_runner(world, machine, *ports)
    object.__setattr__(node.config, "node_id", machine.replace("copy", "node"))

    async def join_after_listening() -> None:
        del node.join
        await node._join_after_listening(bootstrap=has_flag)

    node.join = join_after_listening
    return node


@pytest.fixture
def world(caplog: pytest.LogCaptureFixture) -> Iterator[SimWorld]:
    caplog.set_level(logging.INFO, "durable")
    with SimWorld(5, make_node=make_command_line_node) as made:
        yield made
        assert made.errors == []


def cluster_id(world: SimWorld, machine: str) -> bytes:
    return world.node(machine)._host.cluster_id


def health(world: SimWorld, machine: str) -> Health:
    return world.call(machine, world.node(machine).health())


def until_healthy(world: SimWorld, machine: str, voter_count: int) -> None:
    def is_healthy() -> bool:
        verdict = health(world, machine)
        return verdict.ok and len(verdict.voters) == voter_count

    world.run(1.0)
    assert world.run_until(is_healthy, 90.0, 1.0), health(world, machine)


def start_cluster(world: SimWorld, machines: Sequence[str], seeds: Sequence[str]) -> None:
    if len(seeds) < 2:
        WITH_BOOTSTRAP.add(machines[0])
    for machine in machines:
        world.start(machine, seeds=seeds)
    until_healthy(world, machines[0], len(machines))


def refusal(world: SimWorld) -> str:
    (ending,) = [line for line in world.trace if "JoinRejected" in line]
    return ending


def destroy_disk(world: SimWorld, machine: str) -> None:
    world.crash(machine, power=True)
    world.wipe(machine)


# A replaced disk


@pytest.mark.parametrize("down_s", [0.0, 15.0, 120.0])
@pytest.mark.parametrize("seeds", [(), (A,)], ids=["no seeds", "its own seed"])
def test_the_first_node_rejoins_its_cluster_on_a_new_disk(world: SimWorld, seeds: Sequence[str], down_s: float) -> None:
    start_cluster(world, (A, B, C), seeds=(A,))
    order_id = placed("order", FEW)
    world.call(A, world.node(A).submit(steps, 1, workflow_id=order_id))
    destroy_disk(world, A)
    world.run(down_s)
    world.start(A, seeds=seeds)
    until_healthy(world, A, 3)
    assert cluster_id(world, A) == cluster_id(world, B)
    assert world.call(A, world.node(A).handle(order_id).metadata()).workflow_id == order_id


def test_two_seeds_on_new_disks_found_no_cluster_beside_the_surviving_nodes(world: SimWorld) -> None:
    start_cluster(world, (A, B, C, D, E), seeds=(A, B))
    destroy_disk(world, A)
    destroy_disk(world, B)
    world.run(15.0)
    world.start(A, seeds=(A, B))
    world.start(B, seeds=(A, B))
    world.run(3 * LISTEN_S)
    assert cluster_id(world, A) == cluster_id(world, B) == cluster_id(world, C)


def test_a_node_that_stalls_while_it_listens_still_hears_its_cluster(world: SimWorld) -> None:
    start_cluster(world, (A, B, C), seeds=(A,))
    destroy_disk(world, A)
    world.partition([[A], [B, C]])  # a frozen machine takes no connections
    world.start(A, seeds=())
    world.run(0.5)
    world.pause(A)
    world.run(4 * LISTEN_S)
    world.heal()
    world.resume(A)
    until_healthy(world, A, 3)


@pytest.mark.parametrize("seeds", [(), (A,)], ids=["no seeds", "its own seed"])
def test_a_node_that_nobody_calls_says_why_it_waits_and_then_asks_for_bootstrap(
    world: SimWorld, seeds: Sequence[str], caplog: pytest.LogCaptureFixture
) -> None:
    world.start(A, seeds=seeds)
    world.run(0.1)
    world.spawn(A, keep_log(world.node(A)))
    world.run(LISTEN_S - 1.0)
    assert not cluster_id(world, A)
    assert "node-1 waits: its folder is empty, so it listens for 5 s" in caplog.text
    world.run(2.0)
    assert "pass --bootstrap" in refusal(world)
    start_cluster(world, (A,), seeds=seeds)


def test_bootstrap_on_an_empty_disk_with_other_seeds_is_refused(world: SimWorld) -> None:
    WITH_BOOTSTRAP.add(A)
    world.start(A, seeds=(A, B, C))
    world.run(0.5)
    assert "Leave out --bootstrap" in refusal(world)
    start_cluster(world, (A, B, C), seeds=(A, B, C))


def test_bootstrap_is_refused_once_a_node_without_other_seeds_has_peers(world: SimWorld) -> None:
    start_cluster(world, (A, B, C), seeds=(A,))
    WITH_BOOTSTRAP.add(A)
    world.restart(A, seeds=(A,))
    world.run(0.5)
    assert "Start it without --bootstrap" in refusal(world)


@pytest.mark.parametrize("machines", [(A,), (A, B, C)], ids=["alone", "with other seeds"])
def test_bootstrap_may_stay_where_it_cannot_found_a_second_cluster(world: SimWorld, machines: Sequence[str]) -> None:
    start_cluster(world, machines, seeds=machines)
    WITH_BOOTSTRAP.add(A)
    world.restart(A, seeds=machines)
    until_healthy(world, A, len(machines))


def test_a_founder_does_not_take_the_other_founder_for_its_old_cluster(world: SimWorld) -> None:
    world.start(A, seeds=(A, B))
    world.run(2 * LISTEN_S)
    world.start(B, seeds=(A, B))
    until_healthy(world, A, 2)


def test_three_founders_do_not_listen(world: SimWorld) -> None:
    for machine in (A, B, C):
        world.start(machine, seeds=(A, B, C))
    world.run(LISTEN_S - 1.0)
    assert cluster_id(world, A)


def test_a_node_that_only_joins_does_not_listen(world: SimWorld) -> None:
    start_cluster(world, (A,), seeds=())
    world.start(B, seeds=(A,))
    world.run(LISTEN_S - 1.0)
    assert cluster_id(world, B)


def test_a_node_that_has_its_disk_does_not_listen(world: SimWorld) -> None:
    start_cluster(world, (A,), seeds=())
    world.restart(A, seeds=())
    world.run(0.5)
    assert world.node(A).waits_for() is None


# Two clusters


@pytest.fixture
def two_clusters(world: SimWorld) -> SimWorld:
    """The first node has founded a cluster of its own on a new disk, because it had ``--bootstrap`` and no seeds."""
    start_cluster(world, (A, B, C), seeds=(A,))
    destroy_disk(world, A)
    world.partition([[A], [B, C]])
    world.run(15.0)
    start_cluster(world, (A,), seeds=())
    world.heal()
    world.run(90.0)
    assert cluster_id(world, A) != cluster_id(world, B)
    return world


def check_advice(text: str) -> None:
    assert "on an empty folder" in text
    assert "Keep the folders of both clusters" in text
    section, page = re.findall(r'"([^"]+)"', text)
    manual = (CHAPTERS / "when-a-cluster-breaks.md").read_text("utf8")
    assert manual.startswith(f"# {page}\n")
    assert f"\n## {section}\n" in manual


def test_the_log_says_to_keep_the_folders_of_two_clusters(two_clusters: SimWorld, caplog: pytest.LogCaptureFixture) -> None:
    messages = [record.getMessage() for record in caplog.get_records("setup")]
    (warning,) = [message for message in messages if message.startswith("node-1 hears")]
    check_advice(warning)


def test_a_refusal_says_to_keep_the_folders_of_two_clusters(two_clusters: SimWorld) -> None:
    two_clusters.restart(A, seeds=(A, B, C))
    two_clusters.run(5.0)
    check_advice(refusal(two_clusters))


def test_a_client_says_to_keep_the_folders_of_two_clusters(two_clusters: SimWorld) -> None:
    process = two_clusters.enter("client")

    async def connect() -> None:
        await ClusterClient([f"{A}:7800", f"{B}:7800"], transport=process.transport, entropy=process.entropy).open()

    with pytest.raises(Unreachable) as caught:
        two_clusters.call("client", connect())
    check_advice(str(caught.value))


def health_through(world: SimWorld, *seeds: str) -> Health:
    addresses = [world.machine(seed).address for seed in seeds]
    return diagnose(world.call(B, survey(world.node(B)._transport, addresses, "durable")), FEW)


def test_health_says_only_to_keep_the_folders_of_two_clusters(two_clusters: SimWorld) -> None:
    (problem,) = health_through(two_clusters, A, B, C).problems
    check_advice(problem.advice)


def test_frames_of_another_cluster_are_not_taken_for_blocked_udp(two_clusters: SimWorld) -> None:
    assert health(two_clusters, A).problems == []


def test_health_notes_a_dead_seed_that_the_cluster_has_removed(world: SimWorld) -> None:
    start_cluster(world, (A, B, C, D), seeds=(A, B, C))
    assert health_through(world, A, B, C).notes == []
    world.crash(A)
    world.run(300.0)
    until_healthy(world, B, 3)
    (note,) = health_through(world, A, B, C).notes
    assert "node-1:7800" in note


def test_too_few_voters_are_not_healthy_while_a_seed_is_silent(world: SimWorld) -> None:
    start_cluster(world, (A, B), seeds=(A,))
    assert health_through(world, A, B).ok
    (problem,) = health_through(world, A, B, C).problems
    assert "only 2 voters" in problem.text
    assert "node-3:7800" in problem.text


# Copied folders


def copy_disk(world: SimWorld, source: str, target: str) -> None:
    store = world.machine(target).disk.open()
    store.write(list(world.machine(source).disk.rows().items()))
    store.close()


def test_copies_that_have_found_each_other_do_not_replace_a_node_that_stops(world: SimWorld) -> None:
    originals = A, B, C
    copies = "copy-1", "copy-2", "copy-3"
    start_cluster(world, originals, seeds=originals)
    for original in originals:
        world.crash(original)
    for original, copy in zip(originals, copies, strict=True):
        copy_disk(world, original, copy)
    start_cluster(world, originals, seeds=originals)
    start_cluster(world, copies, seeds=copies)
    world.stop(A)
    world.run(90.0)
    assert [member.address.host for member in world.node(B).members()] == [B, C]
    world.start(A)
    until_healthy(world, A, 3)


def test_a_node_keeps_asking_for_a_member_that_it_has_not_found(world: SimWorld) -> None:
    """The third node comes back late, without seeds, and remembers only addresses that the others have left."""
    start_cluster(world, (A, B, C), seeds=(A, B, C))
    for machine in (A, B, C):
        world.crash(machine)
    copy_disk(world, A, "copy-1")
    copy_disk(world, B, "copy-2")
    world.start("copy-1", seeds=("copy-2",))
    world.start("copy-2", seeds=("copy-1",))
    world.run(20.0)
    world.start(C, seeds=())
    until_healthy(world, C, 3)
