"""A transaction that commits gets its compensation, whatever arrives during the commit."""

import asyncio
from contextlib import nullcontext
from functools import partial

import pytest
from support import postgres_servers
from support.memory_nodes import PATIENCE_S, Gate, asynchronous, held, open_node, until

import durable

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("own_registrations")]
LEDGER = """
    create table durable.ledger (number serial, amount int);
    create function durable.wait() returns trigger language plpgsql as 'begin perform pg_advisory_xact_lock(7); return null; end';
    create constraint trigger wait after insert on durable.ledger initially deferred for each row execute function durable.wait()"""


class Bank:
    """A ledger whose commits wait for `let_commit`, and a saga that withdraws from it."""

    def __init__(self):
        self.schema = postgres_servers.Schema()
        self.schema.sql(LEDGER)
        self.schema.sql("select pg_advisory_lock(7)")

        @durable.transaction("sagas-add", database=self.schema.url)
        def add(db, amount: int) -> int:
            db.execute(f"insert into {self.schema.name}.ledger (amount) values (%s)", [amount])
            return amount

        @durable.workflow("sagas-order")
        async def order(ctx: durable.Context) -> str:
            async with ctx.saga() as saga:
                withdrawal = saga.call(add, -30, undo=partial(add, 30))
                return (await ctx.first(withdrawal=withdrawal, stop=ctx.receive("stop"))).name

        self.add = add
        self.order = order

    def is_committing(self):
        return self.schema.sql("select 1 from pg_locks where locktype = 'advisory' and objid = 7 and not granted")

    def let_commit(self):
        self.schema.sql("select pg_advisory_unlock_all()")

    def amounts(self):
        return [amount for (amount,) in self.schema.sql("select amount from durable.ledger order by number")]


@pytest.fixture
def bank():
    bank = Bank()
    yield bank
    bank.let_commit()


def time_out_withdrawal(node):
    node._engine.runner.time_out_attempt(node._engine.live["order"].running_calls[0], 1)


async def give_up_withdrawal(handle, trouble):
    await (handle.cancel() if trouble == "cancel" else handle.send("stop"))


async def check_end(handle, trouble):
    with pytest.raises(durable.WorkflowCancelled) if trouble == "cancel" else nullcontext():
        assert await handle == "stop"


@pytest.mark.parametrize("has_timed_out", [False, True])
@pytest.mark.parametrize("trouble", ["cancel", "lost race"])
@asynchronous
async def test_transaction_that_is_committing_is_undone(bank, trouble, has_timed_out):
    async with await open_node() as node:
        handle = await node.submit(bank.order, workflow_id="order")
        await until(bank.is_committing)
        if has_timed_out:
            time_out_withdrawal(node)
        await give_up_withdrawal(handle, trouble)
        bank.let_commit()
        await check_end(handle, trouble)
    assert bank.amounts() == [-30, 30]


@asynchronous
async def test_transaction_that_times_out_in_its_commit_has_succeeded(bank):
    async with await open_node() as node:
        handle = await node.submit(bank.order, workflow_id="order")
        await until(bank.is_committing)
        time_out_withdrawal(node)
        bank.let_commit()
        assert await handle == "withdrawal"
    assert bank.amounts() == [-30]


@pytest.mark.parametrize("has_committed", [True, False])
@pytest.mark.parametrize("trouble", ["cancel", "lost race"])
@asynchronous
async def test_transaction_is_undone_after_a_crash_only_if_it_has_committed(bank, trouble, has_committed):
    log = held()
    async with await open_node(log=log) as node:
        handle = await node.submit(bank.order, workflow_id="order")
        await until(bank.is_committing)
        await give_up_withdrawal(handle, trouble)
        store_at_crash = log.survivors()
    if not has_committed:
        bank.schema.sql("select pg_terminate_backend(pid) from pg_locks where objid = 7 and not granted")
        await until(lambda: not bank.is_committing())
    bank.let_commit()
    async with await open_node(store_at_crash) as node:
        await check_end(node.handle("order"), trouble)
    assert bank.amounts() == ([-30, 30] if has_committed else [])


@asynchronous
async def test_commit_that_waits_for_its_retry_is_undone_if_a_sibling_fails_in_a_pause(bank):
    gate = Gate()

    @durable.function("sagas-decline")
    async def decline() -> None:
        await gate.wait()
        raise LookupError("sold out")

    @durable.workflow("sagas-sibling")
    async def order(ctx: durable.Context) -> None:
        async with ctx.saga() as saga:
            retry = durable.RetryPolicy(initial_delay=3600, max_delay=3600)
            await asyncio.gather(saga.call(bank.add, -30, retry=retry, undo=partial(bank.add, 30)), ctx.call(decline))

    async with await open_node(drain=PATIENCE_S) as node:
        handle = await node.submit(order, workflow_id="order")
        await until(bank.is_committing)
        time_out_withdrawal(node)
        bank.let_commit()
        await until(bank.amounts)
        await handle.pause()
        execution = node._engine.live["order"]  # it leaves that table once it is paused and runs nothing
        gate.open()
        await until(lambda: not execution.running_calls)
        await handle.resume()
        with pytest.raises(durable.WorkflowFailed, match="sold out"):
            await handle
    assert bank.amounts() == [-30, 30]
