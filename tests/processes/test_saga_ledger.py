"""Sagas are cancelled, timed out, stopped and killed at random moments, on all three stores. Each keeps all steps, or none."""

import asyncio
import random
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
from support import postgres_servers
from support.deployments import KINDS, PATIENCE_S
from support.ports import free_port

import durable

pytestmark = pytest.mark.slow
SEED = 1
STEP_KINDS = ["thread", "async", "routed", "child", "transaction", "async-transaction"]
TROUBLES = ["cancel", "cancel", "deadline", "timeout", "step timeout", "gather", "task group", "none", "last step", "race"]
ORDERS_PER_ROUND = 30
SLOW_LEDGER = """
    create table durable.ledger (booking text, amount int);
    create function durable.slow() returns trigger language plpgsql as 'begin perform pg_sleep(0.08); return null; end';
    create constraint trigger slow after insert on durable.ledger initially deferred for each row execute function durable.slow()"""
"""Each commit takes a while, so that many troubles arrive during one."""


@contextmanager
def workers(store, *arguments, stops=False):
    """Run a worker, and a server of routed calls. Both get SIGKILL at the end, unless the worker ``stops`` first."""
    processes = {}
    with ExitStack() as stack:
        for role in store, "server":
            command = [sys.executable, "-m", "support.saga_app", role, *arguments]
            process = subprocess.Popen(command, cwd=Path(__file__).parents[1], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            stack.enter_context(process)
            stack.callback(process.kill)
            assert process.stdout.readline() == b"ready\n"
            processes[role] = process
        yield
        if stops:
            processes[store].stdin.close()
            assert processes[store].wait(PATIENCE_S) == 0


def kinds_of(order_id):
    """Return an order's steps. The first orders of a round also have the kinds that are costly, or fail after a kill."""
    number = int(order_id.rpartition("-")[2])
    return STEP_KINDS + (["once", "limited", "process"] if number < TROUBLES.index("none") else [])


async def place_order(client, order_id, trouble):
    draw = random.Random(f"{SEED} {order_id}")
    after_s = draw.uniform(0.01, 0.6)
    kinds = kinds_of(order_id)
    plan = draw.sample(kinds, len(kinds)), trouble, after_s
    await asyncio.sleep(draw.uniform(0, 0.3))
    handle = await client.submit("order", plan, order_id, timeout=after_s if trouble == "deadline" else None)
    if trouble == "cancel":
        await asyncio.sleep(after_s / 2)
        await handle.cancel()


async def place_orders(client, round_name):
    troubles_by_id = {f"{round_name}-{number}": TROUBLES[number % len(TROUBLES)] for number in range(ORDERS_PER_ROUND)}
    await asyncio.gather(*(place_order(client, order_id, trouble) for order_id, trouble in troubles_by_id.items()))
    return list(troubles_by_id)


async def completed_among(client, order_ids):
    completed_ids = []
    for order_id in order_ids:
        with suppress(durable.WorkflowFailed, durable.WorkflowCancelled):
            await client.handle(order_id).result(PATIENCE_S)
            completed_ids.append(order_id)
    return completed_ids


@pytest.mark.parametrize("store", KINDS)
def test_every_ledger_balances(store, tmp_path):
    check_ledger(store, tmp_path, ["killed"])


@pytest.mark.parametrize("store", KINDS)
def test_two_hundred_sagas_balance_through_stops_and_kills(store, tmp_path):
    check_ledger(store, tmp_path, ["killed", *["stopped", "killed"] * 4])


def check_ledger(store, tmp_path, endings):
    """Each of ``endings`` interrupts one round of orders. A calm round follows."""
    schema = postgres_servers.Schema()
    schema.sql(SLOW_LEDGER)
    (tmp_path / "booked").mkdir()
    addresses = {"folder": str(tmp_path / "store"), "postgres": f"{schema.url}&lease=3", "cluster": f"127.0.0.1:{free_port()}"}
    address = addresses[store]

    async def run_orders():
        order_ids = []
        for index, ending in enumerate(endings):
            with workers(store, address, tmp_path, schema.url, stops=ending == "stopped"):
                async with durable.connect(address) as client:
                    await completed_among(client, order_ids)
                    order_ids += await place_orders(client, f"{ending}{index}")
        with workers(store, address, tmp_path, schema.url):
            async with durable.connect(address) as client:
                order_ids += await place_orders(client, "calm")
                return await completed_among(client, order_ids)

    completed_ids = asyncio.run(run_orders())

    ledger = Counter(file.name for file in (tmp_path / "booked").iterdir())
    ledger.update(dict(schema.sql("select booking, sum(amount) from durable.ledger group by 1 having sum(amount) <> 0")))
    assert dict(ledger) == {f"{order_id} {kind}": 1 for order_id in completed_ids for kind in kinds_of(order_id)}
    assert {"calm-7", "killed0-7", "calm-9", "killed0-9"} <= set(completed_ids)  # these have no trouble, or only lose races
    assert not {"calm-8", "killed0-8"} & set(completed_ids)  # these are cancelled in their last step
    assert schema.sql("select 1 from durable.ledger where amount < 0")
