"""The control: with the epoch check switched off, the harness must find contradictions; with it on, under the same faults, none.

``python -m chaos --control`` runs both. Each takes seconds and does not wait for stragglers, so only contradictions count
(`chaos.losses`): a healthy cluster has none, however slow it is.

**How it works.** While the usual load runs, one body is held at a gate. Its owner is paused, or cut off, until a successor has run
that body again and a client has been told the result. Then the old owner comes back and its body returns another value. With the
epoch check it cannot commit that value, and reports its successor's. Without the check it reports its own.

The load alone is not enough. A fault may find no body at work, and a later election may overwrite the copies that disagreed.

**Limits.** Only one rule is switched off, R1 for entries. The mutations of the model and of the simulator show that each of the
others is needed.

Read next: `chaos.sabotage`.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing, suppress

from chaos import history
from chaos.cluster import Stage, perform
from chaos.faults import Hit
from chaos.load import Load
from chaos.losses import contradictions
from chaos.report import Report

FAULTS = ("pause", "isolate")
CLIENT = "client-1"
PATIENCE_S = 60.0
"""How long one fault may take, from the submit to the old owner's answer."""
ENDS = 20
AFTER_S = 3.0
"""Before each fault, and after the last, the load runs until `ENDS` more executions have ended, or for this long."""
FINISH_S = 4.0
"""How long to wait for the executions under way at the end, and then again for reading each result back."""


async def run(seed: int = 1, store: str = "rocksdb", *, sabotaged: bool, say: Callable[[str], None] = print) -> Report:
    """Run one cluster under the control's faults. Stop at the first contradiction that clients see."""
    report = Report(store, seed, owed=["an answer from each owner, after each fault"])

    async def play(stage: Stage) -> None:
        for kind in FAULTS:
            await stage.load.more_ends(ENDS, AFTER_S)
            await ask_two_owners(stage, kind)
            if seen := evidence(stage.load):
                say(f"seen after the fault {kind!r}: {seen[0][:160]}")
                report.owed.clear()
                return
        report.owed.clear()
        await stage.load.more_ends(ENDS, AFTER_S)
        stage.load.stop(FINISH_S)
        with suppress(TimeoutError):
            async with asyncio.timeout(2 * FINISH_S):
                await stage.loaded()
                await stage.load.read_again(stage.clients, finished_only=True)

    return await perform(report, play, sabotage="epochs" if sabotaged else "")


async def ask_two_owners(stage: Stage, kind: str) -> None:
    """Make an owner and its successor run the same body, and ask each of them for the result."""
    cluster, load, workflow_id = stage.cluster, stage.load, f"held-{kind}"
    async with asyncio.timeout(PATIENCE_S), gate() as (port, first), asyncio.TaskGroup() as group:
        await load.submit(CLIENT, "chaos-held", port, workflow_id)
        with closing(await first):
            await cluster.wait_until(lambda: cluster.owner(workflow_id) is not None)
            owner = cluster.owner(workflow_id)
            old_answer = group.create_task(cluster.result(workflow_id, at=owner))
            await group.create_task(cluster.view(owner))  # sent second, so its answer shows that the question has arrived
            async with misled(stage, owner, kind):
                await load.result(CLIENT, stage.clients[CLIENT], workflow_id)
        load.hear(owner, workflow_id, await old_answer)


@asynccontextmanager
async def gate() -> AsyncIterator[tuple[int, asyncio.Future[asyncio.StreamWriter]]]:
    """Yield a port and its first caller, who waits until that connection is closed. Later callers pass straight through."""
    first: asyncio.Future[asyncio.StreamWriter] = asyncio.get_running_loop().create_future()

    def arrive(_: asyncio.StreamReader, caller: asyncio.StreamWriter) -> None:
        if first.done():
            caller.close()
        else:
            first.set_result(caller)

    with closing(await asyncio.start_server(arrive, "127.0.0.1", 0)) as server:
        yield server.sockets[0].getsockname()[1], first


@asynccontextmanager
async def misled(stage: Stage, node: str, kind: str) -> AsyncIterator[None]:
    """Keep a node from learning what the others decide."""
    cluster, hit = stage.cluster, Hit(kind, (node,), time.monotonic())
    stage.faults.hits.append(hit)
    if kind == "pause":
        await cluster.pause(node)
        yield
        await cluster.resume(node)
    else:
        await cluster.cut([(node, other) for other in cluster.nodes if other != node])
        yield
        await cluster.heal()
    hit.ended = time.monotonic()


def evidence(load: Load) -> list[str]:
    """The contradictions in what clients have been told so far."""
    return [*contradictions(load.losses), *history.judge(load.history)]


def main(seed: int, store: str) -> bool:
    """Do both runs. Return whether the first found nothing and the second found something."""
    good = True
    for sabotaged in (False, True):
        began = time.monotonic()
        report = asyncio.run(run(seed, store, sabotaged=sabotaged))
        found = len(report.contradictions)
        print(report)
        right = bool(found) is sabotaged and not report.owed
        words = "without the epoch check" if sabotaged else "with the epoch check"
        verdict = "as expected" if right else "THE CONTROL FAILED"
        print(f"control {words}: {found} contradictions in {time.monotonic() - began:.0f} s, {verdict}", flush=True)
        good = good and right
    return good
