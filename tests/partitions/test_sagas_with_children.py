"""A compensation does not overtake the step of a child or a grandchild, on whichever node that runs."""

import asyncio
from contextlib import nullcontext, suppress
from functools import partial

import pytest
from support.memory_nodes import in_virtual_time
from support.shared_store_nodes import SharedStoreCluster

from durable import FunctionTimeout, function, workflow
from durable.journal import keys

pytestmark = pytest.mark.usefixtures("own_registrations")
EVENTS = []


@function("children-note")
async def note(event: str) -> None:
    EVENTS.append(f"{event} {asyncio.get_running_loop().time():.0f}")


@function("children-charge")
async def charge(overrun_s: int) -> None:
    """Like a thread, it works on after a cancel or a timeout."""
    try:
        await asyncio.Event().wait()
    finally:
        await asyncio.sleep(overrun_s)
        await note.body("charge")


async def timeline(ending, *, nodes="bb", overrun_s=3, has_saga=True, detached=False, meanwhile=lambda cluster: None):
    """A grandchild's charge is given up in second 10. ``nodes`` has the owners of the child and the grandchild."""

    @workflow("children-grandchild")
    async def grandchild(ctx, is_first_run: bool) -> None:
        if is_first_run:
            ctx.continue_as_new(False)
        with suppress(FunctionTimeout) if ending == "caught timeout" else nullcontext():
            await ctx.call(charge, overrun_s, timeout=None if ending == "cancel" else 10)

    @workflow("children-child")
    async def child(ctx) -> None:
        await ctx.start(grandchild, True, workflow_id="grandchild", detached=detached)

    @workflow("children-order")
    async def order(ctx) -> None:
        if not has_saga:
            await ctx.start(child, workflow_id="child")
            await ctx.call(note, "ship")
            return
        async with ctx.saga() as saga:
            await saga.start(child, workflow_id="child", undo=partial(note, "refund"))
            raise LookupError("sold out")

    EVENTS.clear()
    cluster = SharedStoreCluster("abc", drain=5)
    cluster.give("a")
    for workflow_id, node in zip(["child", "grandchild"], nodes, strict=True):
        cluster.move(keys.partition_of(workflow_id), node)
    handle = await cluster.client.submit(order, workflow_id="order")
    await asyncio.sleep(10)
    if ending == "cancel":
        await handle.cancel()
    await asyncio.sleep(1)
    meanwhile(cluster)
    await asyncio.sleep(100)
    assert (await handle.status()).finished
    await cluster.close()
    return ", ".join(EVENTS)


@pytest.mark.parametrize("nodes", ["aa", "ab", "ba", "bb", "bc"])
@pytest.mark.parametrize("ending", ["cancel", "timeout", "caught timeout"])
@in_virtual_time
async def test_refund_follows_the_charge(ending, nodes, caplog):
    assert await timeline(ending, nodes=nodes) == "charge 13, refund 13"
    assert "still under way" not in caplog.text


@pytest.mark.parametrize("nodes", ["bb", "bc"])
@pytest.mark.parametrize("ending", ["cancel", "timeout", "caught timeout"])
@in_virtual_time
async def test_wait_for_another_node_runs_out_and_is_logged(ending, nodes, caplog):
    assert await timeline(ending, nodes=nodes, overrun_s=30) == "refund 15, charge 40"
    assert "still under way after a wait of 5 s" in caplog.text


@in_virtual_time
async def test_wait_on_the_same_node_outlasts_drain():
    assert await timeline("cancel", nodes="aa", overrun_s=30) == "charge 40, refund 40"


@pytest.mark.parametrize("next_owner", ["b", "c"])
@in_virtual_time
async def test_refund_follows_the_charge_after_a_failover_of_the_parent(next_owner):
    events = await timeline("cancel", meanwhile=lambda cluster: cluster.move(keys.partition_of("order"), next_owner))
    assert events == "charge 13, refund 13"


@in_virtual_time
async def test_parent_without_a_saga_hears_of_its_child_at_once():
    assert await timeline("caught timeout", has_saga=False) == "ship 10, charge 13"


@pytest.mark.parametrize("nodes", ["aa", "bc"])
@in_virtual_time
async def test_saga_does_not_wait_for_the_step_of_a_detached_child(nodes):
    assert await timeline("timeout", nodes=nodes, detached=True) == "refund 10, charge 13"
