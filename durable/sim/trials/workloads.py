"""The workloads of a simulated cluster: production nodes, running workflows of every shape.

===========  ==================================================================================================
workflow     what it exercises
===========  ==================================================================================================
steps        calls, one after another
sleeper      a durable timer between two calls
ledger       messages from outside, in order, each once, until `END`
parent       a child in another partition, and its result
postman      messages to a child in another partition, in order, each once
===========  ==================================================================================================

Worlds vary with their seeds:

=================  ==================================================================================
one in             is a world
=================  ==================================================================================
`ALL_EVERY`        with all partitions; the others have `FEW`
`SHORT_EVERY`      whose logs are so short that a lagging replica needs a snapshot, in several pieces
`SHRINKING_EVERY`  that replaces a dead voter during the storm, rather than long after it
`WITNESSED_EVERY`  in which `WITNESS`, one of the founders, keeps logs and owns nothing
=================  ==================================================================================
"""

from __future__ import annotations

import asyncio
from dataclasses import fields, replace
from typing import TYPE_CHECKING, Any

from durable.cluster.config import ClusterConfig
from durable.cluster.node import ClusterNode
from durable.cluster.replication.tuning import ReplicationTuning
from durable.journal.keys import PARTITIONS, partition_of
from durable.sim.trials.client_history import END
from durable.storage.queries import NodeStorage
from durable.workflows.call_context import current_call
from durable.workflows.context import Context
from durable.workflows.definition import function, workflow
from durable.workflows.workflow_definition import Workflow

if TYPE_CHECKING:
    from durable.ports import Clock, Entropy, Store, Transport
    from durable.sim.process import SimProcess
    from durable.sim.world import SimWorld
    from durable.storage.syncer import Syncs

FEW = 16
ALL_EVERY = 16
SHORT_EVERY = 4
SHRINKING_EVERY = 7
WITNESSED_EVERY = 11
REPLACE_AFTER_S = 10.0
WITNESS = "node-3"
SHORT_TAIL = 4
"""How many applied entries a world with short logs keeps."""
SHORT_PIECE_BYTES = 200


def partitions_in(world: SimWorld) -> int:
    """How many partitions a world has. Most have `FEW`: partitions share only the voter set, so more mainly add idle traffic."""
    return FEW if world.seed % ALL_EVERY else PARTITIONS


def placed(name: str, partitions: int) -> str:
    """An id that starts with ``name`` and falls in one of the first ``partitions`` partitions."""
    number = 0
    while partition_of(f"{name}.{number}") >= partitions:
        number += 1
    return f"{name}.{number}"


# --- where it runs


def tuning_of(world: SimWorld) -> dict[str, Any]:
    """The replication settings that this world overrides."""
    told: dict[str, Any] = {"partitions": partitions_in(world)}
    if world.seed % SHORT_EVERY == SHORT_EVERY - 1:
        told |= {"tail_entries": SHORT_TAIL, "piece_bytes": SHORT_PIECE_BYTES}
    if world.seed % SHRINKING_EVERY == 4:
        told["replace_after_s"] = REPLACE_AFTER_S
    return told


def tuned(told: ClusterConfig, tuning: dict[str, Any]) -> ClusterConfig:
    """A copy of the configuration with some replication settings overridden."""

    class Tuned(ClusterConfig):
        def replication(self) -> ReplicationTuning:
            return replace(super().replication(), **tuning)

    return Tuned(**{field.name: getattr(told, field.name) for field in fields(told)})


def make_runner(
    world: SimWorld,
    name: str,
    transport: Transport,
    clock: Clock,
    entropy: Entropy,
    store: Store,
    *,
    tuning: dict[str, Any] | None = None,
    syncer: Syncs | None = None,
) -> ClusterNode:
    """Create a production node that runs workflows. ``tuning`` defaults to `tuning_of` the world, ``syncer`` to the process's."""
    process = world.machine(name).process
    assert process is not None
    ports: Any = {"transport": transport, "clock": clock, "entropy": entropy, "syncer": syncer or process.syncer}
    told = replace(world.config_of(name), witness=name == WITNESS and world.seed % WITNESSED_EVERY == 7)
    return ClusterNode(tuned(told, tuning_of(world) if tuning is None else tuning), NodeStorage.make(store), **ports)


# --- what is run


def ran(process: SimProcess, workflow_id: str, sequence_number: int) -> None:
    """Tell the interested watchers that a function body is running."""
    for watcher in process.world.watchers:
        heard = getattr(watcher, "ran", None)
        if heard is not None:
            heard(process, workflow_id, sequence_number)


@function("sim-add")
async def add(n: int) -> int:
    process: SimProcess = asyncio.get_running_loop().process  # type: ignore[attr-defined]
    ran(process, current_call().workflow_id, current_call().sequence_number)
    await asyncio.sleep(0.01)
    return n + 1


@workflow("sim-steps")
async def steps(ctx: Context, n: int) -> int:
    for _ in range(3):
        n = await ctx.call(add, n)
    return n


@workflow("sim-sleeper")
async def sleeper(ctx: Context, n: int) -> int:
    n = await ctx.call(add, n)
    await ctx.sleep(5.0)
    return await ctx.call(add, n)


@workflow("sim-ledger")
async def ledger(ctx: Context, n: int) -> list[str]:
    words: list[str] = []
    while True:
        word = await ctx.receive("words", str)
        if word == END:
            return words
        words.append(word)


@workflow("sim-parent")
async def parent(ctx: Context, n: int) -> int:
    n = await ctx.call(add, n)
    return await ctx.start(steps, n, workflow_id=placed(f"{ctx.workflow_id}-child", FEW))


@workflow("sim-postman")
async def postman(ctx: Context, n: int) -> int:
    sent = [f"{ctx.workflow_id}/{number}" for number in range(3)]
    child = ctx.start(ledger, n, workflow_id=placed(f"{ctx.workflow_id}-ledger", FEW))
    for word in [*sent, END]:
        await child.send("words", word)
        n = await ctx.call(add, n)
    words = await child
    return n if words == sent else -1


KINDS: dict[str, tuple[Workflow[Any, Any], int]] = {
    "steps": (steps, 3),
    "sleeper": (sleeper, 2),
    "ledger": (ledger, 0),
    "parent": (parent, 4),
    "postman": (postman, 4),
}
"""Each kind of workflow, with the amount that it adds to its input."""
