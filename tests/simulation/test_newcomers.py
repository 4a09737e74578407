"""A node joins while a client only reads, or while all nodes keep pausing together."""

from __future__ import annotations

from functools import partial

import pytest

from durable.cluster.client import ClusterClient
from durable.cluster.config import PRESETS
from durable.sim.trials.seed_runner import play
from durable.sim.trials.workloads import FEW, make_runner
from durable.sim.world import SECRET, SimWorld

FOUNDERS = ("node-1", "node-2", "node-3")


def stall_everybody(world: SimWorld) -> None:
    """Pause every node for longer than an owner may be silent, and then let it run for a moment."""
    for name in world.machines:
        world.pause(name)
    world.run(0.7)
    for name in world.machines:
        world.resume(name)
    world.run(0.3)


def lan_world() -> SimWorld:
    return SimWorld(1, make_node=partial(make_runner, tuning={"partitions": FEW}), config=PRESETS["lan"])


def test_owners_keep_their_partitions_while_all_nodes_pause_together() -> None:
    with lan_world() as world:
        world.start_converged(3)
        epochs = [world.node(name).owned() for name in FOUNDERS]
        assert sum(map(len, epochs)) == FEW
        for _ in range(10):
            stall_everybody(world)
        assert [world.node(name).owned() for name in FOUNDERS] == epochs


def test_a_newcomer_becomes_a_voter_while_all_nodes_pause_together() -> None:
    with lan_world() as world:
        world.start_converged(3)
        world.start("node-4")
        for _ in range(15):
            stall_everybody(world)
        assert "node-4" in world.node("node-1")._host.core.voter_set.voters


@pytest.mark.slow
def test_clients_that_only_read_reach_the_partitions_of_a_newcomer() -> None:
    with SimWorld(1, make_node=partial(make_runner, tuning={})) as world:
        world.start_converged(3)
        seeds = [world.machine(name).address for name in FOUNDERS]
        clients = {}
        for verb in ("totals", "list", "latest", "limits"):
            process = world.enter(verb)
            clients[verb] = ClusterClient(seeds, SECRET, rpc_timeout=5, transport=process.transport, entropy=process.entropy)
            world.call(verb, clients[verb].open())
        world.start("node-4")
        world.run(60)
        assert world.node("node-4").owned()
        for verb, client in clients.items():
            began = world.now
            assert not world.call(verb, getattr(client, verb)()).missing
            assert world.now - began < 1


@pytest.mark.slow
@pytest.mark.parametrize("seed", [2, 3])
def test_every_invariant_holds_in_the_scene_of_growth(seed: int) -> None:
    result = play(seed, "growth")
    assert result.broken is None
    assert result.faults["stalls of all"]
    assert result.faults["grow"]
