"""A transaction that commits gets its compensation, whatever arrives during the commit."""

import asyncio
from contextlib import nullcontext, suppress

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
        async def order(ctx: durable.Context) -> None:
            async def withdraw():
                async with ctx.saga() as saga:
                    saga.on_rollback(add, -await ctx.call(add, -30))
                    await ctx.receive("never")

            await ctx.first(withdrawal=withdraw(), stop=ctx.receive("stop"))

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


@pytest.mark.parametrize("trouble", ["cancel", "message", "timeout"])
@asynchronous
async def test_transaction_that_is_committing_is_undone(bank, trouble):
    async with await open_node(drain=PATIENCE_S) as node:
        handle = await node.submit(bank.order, workflow_id="order")
        await until(bank.is_committing)
        execution = node._engine.live["order"]
        if trouble == "timeout":
            [running_call] = execution.running_calls.values()
            node._engine.runner.time_out_attempt(running_call, 1)
        await (handle.cancel() if trouble == "cancel" else handle.send("stop"))
        await until(lambda: execution.has_held_event or execution.status.finished)
        bank.let_commit()
        with suppress(durable.WorkflowCancelled):
            await handle
    assert bank.amounts() == [-30, 30]


@pytest.mark.parametrize("registration", ["before", "after", "never"])
@asynchronous
async def test_saga_that_is_cancelled_in_its_last_commit_is_whole(bank, registration, caplog):
    @durable.workflow("sagas-last")
    async def pays(ctx: durable.Context) -> None:
        async with ctx.saga() as saga:
            if registration == "before":
                saga.on_rollback(bank.add, 30)
            await ctx.call(bank.add, -30)
            if registration == "after":
                saga.on_rollback(bank.add, 30)

    async with await open_node(drain=PATIENCE_S) as node:
        handle = await node.submit(pays)
        await until(bank.is_committing)
        await handle.cancel()
        bank.let_commit()
        with pytest.raises(durable.WorkflowCancelled) if registration == "before" else nullcontext():
            await handle
    assert bank.amounts() == ([-30, 30] if registration == "before" else [-30])
    assert ("the saga is complete" in caplog.text) == (registration != "before")
    assert ("transaction 'sagas-add' (entry 0)" in caplog.text) == (registration == "before")


@pytest.mark.parametrize("has_committed", [True, False])
@asynchronous
async def test_cancel_after_a_crash_undoes_a_transaction_only_if_it_has_committed(bank, has_committed):
    log = held()
    async with await open_node(log=log) as node:
        handle = await node.submit(bank.order, workflow_id="order")
        await until(bank.is_committing)
        await handle.cancel()
        store_at_crash = log.survivors()
    if not has_committed:
        bank.schema.sql("select pg_terminate_backend(pid) from pg_locks where objid = 7 and not granted")
        await until(lambda: not bank.is_committing())
    bank.let_commit()
    async with await open_node(store_at_crash, drain=PATIENCE_S) as node:
        with pytest.raises(durable.WorkflowCancelled):
            await node.handle("order")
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
            withdrawal = ctx.call(bank.add, -30, retry=durable.RetryPolicy(initial_delay=3600, max_delay=3600))
            failure = ctx.call(decline)
            await ctx.first(withdrawal=withdrawal, failure=asyncio.shield(failure))
            saga.on_rollback(bank.add, 30)
            await failure

    async with await open_node(drain=PATIENCE_S) as node:
        handle = await node.submit(order, workflow_id="order")
        await until(bank.is_committing)
        running_calls = node._engine.live["order"].running_calls
        node._engine.runner.time_out_attempt(running_calls[0], 1)
        bank.let_commit()
        await until(bank.amounts)
        await handle.pause()
        gate.open()
        await until(lambda: not running_calls)
        await handle.resume()
        with pytest.raises(durable.WorkflowFailed, match="sold out"):
            await handle
    assert bank.amounts() == [-30, 30]
