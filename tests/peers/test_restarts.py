"""What a restart repeats, and what it does not."""

import asyncio
from collections import Counter

import pytest
from support.deployments import PATIENCE_S, until

import durable
from durable import Context, current_call

RAN = Counter()


@durable.function("restarts-step")
async def step(name: str) -> str:
    RAN[current_call().workflow_id, name] += 1
    if name == "fails":
        raise KeyError("no such customer")
    return name


@durable.function("restarts-wire", once=True)
async def wire() -> None:
    RAN[current_call().workflow_id, "wire"] += 1
    await asyncio.Event().wait()


@durable.function("restarts-copy")
async def copy_rows() -> int:
    if current_call().last_heartbeat is None:
        current_call().heartbeat(700)
        await asyncio.Event().wait()
    return current_call().last_heartbeat


@durable.workflow("restarts-order")
async def order(ctx: Context) -> list[str]:
    seen = [await ctx.call(step, "succeeds")]
    try:
        await ctx.call(step, "fails")
    except KeyError as error:
        seen.append(error.args[0])
    ctx.state["drawn"] = drawn = str(ctx.uuid4())
    await ctx.receive("go")
    return [*seen, await ctx.call(step, "later"), drawn]


@durable.workflow("restarts-pay")
async def pay(ctx: Context) -> str:
    try:
        await ctx.call(wire)
    except durable.OutcomeUnknown:
        return "ask the bank"
    return "paid"


@durable.workflow("restarts-migrate")
async def migrate(ctx: Context) -> int:
    return await ctx.call(copy_rows)


@durable.workflow("restarts-nap")
async def nap(ctx: Context) -> float:
    began = ctx.now()
    await ctx.sleep(1)
    return (ctx.now() - began).total_seconds()


@pytest.fixture(scope="module")
def drawn(store):
    """Leaves four executions halfway, and restarts everything. Returns what ``order`` had drawn."""
    RAN.clear()
    for workflow in order, pay, migrate, nap:
        store.client.submit(workflow, workflow_id=workflow.__name__)
    value = until(lambda: store.client.handle("order").state().get("drawn"))
    until(lambda: RAN["pay", "wire"])
    next(each for each in store.client.handle("migrate").follow() if isinstance(each, durable.Heartbeat))
    store.restart()
    store.client.handle("order").send("go")
    return value


def test_a_step_that_succeeded_is_replayed_and_not_run(store, drawn):
    assert store.client.handle("order").result(PATIENCE_S)[0] == "succeeds"
    assert RAN["order", "succeeds"] == RAN["order", "later"] == 1


def test_a_step_that_failed_raises_again_and_is_not_run(store, drawn):
    assert store.client.handle("order").result(PATIENCE_S)[1] == "no such customer"
    assert RAN["order", "fails"] == 1


def test_a_random_value_is_the_same_after_a_restart(store, drawn):
    assert store.client.handle("order").result(PATIENCE_S)[-1] == drawn


def test_an_at_most_once_step_is_not_run_again(store, drawn):
    assert store.client.handle("pay").result(PATIENCE_S) == "ask the bank"
    assert RAN["pay", "wire"] == 1


def test_the_next_attempt_finds_the_last_heartbeat(store, drawn):
    assert store.client.handle("migrate").result(PATIENCE_S) == 700


def test_a_sleep_lasts_through_a_restart(store, drawn):
    assert store.client.handle("nap").result(PATIENCE_S) >= 1
