"""A saga of ten times the size costs about ten times as much. The cost is counted in calls, which a busy machine leaves alone."""

import asyncio
import cProfile
import pstats
from contextlib import suppress

import pytest
from support.memory_nodes import in_virtual_time

import durable
from durable import Context, WorkflowCancelled, WorkflowFailed

RATIO_MAX = 11
REFUNDED: list[int] = []
OUTAGE = asyncio.Event()


@durable.function("cost-charge")
async def charge(number: int, seconds: float = 1) -> None:
    await asyncio.sleep(seconds)


@durable.function("cost-notify")
async def notify(seconds: float = 1) -> None:
    await asyncio.sleep(seconds)


@durable.function("cost-refund")
async def refund(number: int) -> None:
    if OUTAGE.is_set():
        raise KeyError(number)
    REFUNDED.append(number)


@durable.workflow("cost-fails")
async def fails_at_the_end(ctx: Context, count: int) -> None:
    async with ctx.saga() as saga:
        await asyncio.gather(*(saga.call(charge, number, undo=refund) for number in range(count)))
        raise RuntimeError("the batch does not add up")


@durable.workflow("cost-many-sagas")
async def many_sagas(ctx: Context, count: int) -> None:
    async def buy(number: int) -> None:
        async with ctx.saga() as saga:
            await saga.call(charge, number, undo=refund)
            await ctx.call(notify, 1000)

    await asyncio.gather(*map(buy, range(count)))


@durable.workflow("cost-races")
async def many_races(ctx: Context, count: int) -> None:
    async def race(number: int) -> None:
        await ctx.first(quick=saga.call(charge, count + number, undo=refund), slow=saga.call(charge, number, 30, undo=refund))
        await saga.call(charge, 2 * count + number, undo=refund)  # these two begin while every loser is still under way
        await ctx.call(notify)

    async with ctx.saga() as saga:
        await asyncio.gather(*map(race, range(count)))


async def cost_of(workflow, repair: str | None, count: int) -> int:
    """Return how many calls the modules about sagas make, from the repair to the end."""
    REFUNDED.clear()
    if repair == "retry":
        OUTAGE.set()
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(workflow, count)
        if repair is not None:
            await asyncio.sleep(100)
        OUTAGE.clear()
        with cProfile.Profile() as profile, suppress(WorkflowFailed, WorkflowCancelled):
            if repair is not None:
                await getattr(handle, repair)()
            await handle.result()
    assert sorted(REFUNDED) == list(range(count))
    return sum(
        call_count
        for *_, callers in pstats.Stats(profile).stats.values()
        for (filename, _, _), (call_count, *_) in callers.items()
        if filename.endswith(("saga.py", "saga_scopes.py", "saga_waits.py", "stragglers.py"))
    )


@pytest.mark.parametrize(("workflow", "repair"), [(fails_at_the_end, "retry"), (many_sagas, "cancel"), (many_races, None)])
@in_virtual_time
async def test_cost_of_sagas_is_in_proportion_to_their_size(workflow, repair):
    small_cost = await cost_of(workflow, repair, 15)
    large_cost = await cost_of(workflow, repair, 150)
    assert large_cost <= RATIO_MAX * small_cost
