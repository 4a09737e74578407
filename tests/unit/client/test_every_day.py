"""The verbs of every day through each kind of client, at the command line, and on a store of version 0.1.0."""

from __future__ import annotations

import asyncio
import json
import math
import tarfile
from contextlib import nullcontext
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from support.memory_nodes import asynchronous, open_node
from support.postgres_servers import Schema
from support.steering_workflows import OUTSIDE, failed, family, fresh_outside, pages, saga, step, step_once, steps, stock, totals

import durable
from durable import (
    NodeConfig,
    NodeStorage,
    Status,
    WorkflowError,
    WorkflowNotFound,
)
from durable.cli import main
from durable.cluster import ClusterConfig, ClusterNode
from durable.journal.entries import FAILURES, OPEN
from durable.runtime.offline import unattended
from durable.storage import InMemoryStore

pytestmark = pytest.mark.usefixtures(fresh_outside.__name__)


async def tour(client: Any) -> None:
    order = await failed(client, family, [["charge", "ship"]], "order")
    violins = await client.submit(stock, 5, "violins")
    assert await violins.ask("take", 2) == 3
    assert await violins.state() == {"left": 3}
    assert sorted(await pages(client, 1, status="failed", since=3_600)) == ["order", "order/0"]
    assert (await client.latest(status="open")).doing["violins"].name == "take"
    assert await totals(client) == (3, 1, 2)
    OUTSIDE.broken.clear()
    assert await client.retry(text="is down") == ["order"]
    assert await order == [["charge", "ship"]]
    with pytest.raises(WorkflowError, match="is COMPLETED"):
        await order.retry()
    await violins.terminate("sold out")
    assert [entry.name async for entry in violins.follow()] == ["left", "take"]
    await violins.forget()
    assert await totals(client) == (2, 0, 0)


def test_everyday_operations_work_through_a_cluster() -> None:
    async def scenario() -> None:
        configs = [
            ClusterConfig.lan(f"node-{n}", bind_address="127.0.0.1:0", rpc_timeout=120, suspect_timeout=30) for n in range(3)
        ]
        nodes = [ClusterNode(config, NodeStorage.make(InMemoryStore.open())) for config in configs]
        try:
            seeds = [await node.start() for node in nodes]
            await asyncio.gather(*(node.join(seeds=seeds) for node in nodes))
            await tour(nodes[0])
        finally:
            await asyncio.gather(*(node.close() for node in nodes))

    asyncio.run(asyncio.wait_for(scenario(), 180))


def test_cluster_node_deletes_finished_executions_after_the_keep_period() -> None:
    async def scenario() -> None:
        config = ClusterConfig.lan("alone", bind_address="127.0.0.1:0")
        storage = NodeStorage.make(InMemoryStore.open())
        node = ClusterNode(config, storage, node_config=NodeConfig(keep=0.001))
        try:
            await node.start()
            await node.bootstrap()
            handle = await node.submit(steps, [])
            position = None
            with pytest.raises(WorkflowNotFound):
                while True:
                    position = (await handle.rows_after(position)).position
        finally:
            await node.close()

    asyncio.run(asyncio.wait_for(scenario(), 180))


@asynchronous
async def test_everyday_operations_work_from_a_guest(tmp_path: Path) -> None:
    async with durable.open(tmp_path), durable.connect(tmp_path) as guest:
        assert guest._backing.worker is None
        await tour(guest)


@pytest.mark.slow
def test_everyday_operations_work_from_a_database_client() -> None:
    async def scenario(url: str) -> None:
        async with durable.connect(url) as client:
            violins = await client.submit(stock, 5, "violins")  # no worker has taken it yet
            assert await pages(client, 5, status="open") == ["violins"]
            assert await totals(client) == (1, 1, 0)
            assert await violins.state() == {}
            async with durable.open(url):
                await tour(client)

    asyncio.run(asyncio.wait_for(scenario(Schema().url), 180))


def test_everyday_operations_work_through_the_blocking_client(tmp_path: Path) -> None:
    with durable.open(tmp_path) as shop:
        order = shop.submit(steps, ["ship"], "order")
        violins = shop.submit(stock, 5)
        assert [entry.error is None for entry in order.follow()] == [True, False]
        assert [one.workflow_id for one in shop.latest(status="FAILED")] == ["order"]
        assert shop.totals().failed == 1
        OUTSIDE.broken.clear()
        assert shop.retry() == ["order"]
        assert order.result() == ["ship"]
        order.forget()
        violins.terminate()
        violins.retry()
        assert violins.ask("take", 5) == 0
        assert list(violins.states()) == [violins.state()] == [{"left": 0}]
        assert shop.totals().all == 1


@pytest.mark.parametrize("hosted", [False, True])
def test_everyday_operations_work_from_the_command_line(hosted: bool, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    def command(*words: str, code: int = 0) -> str:
        assert main([*words, "--store", str(tmp_path)]) == code
        return "".join(capsys.readouterr())

    with durable.open(tmp_path, NodeConfig(park_after=600)) as shop:
        assert shop.submit(stock, 5, "violins").ask("take", 1) == 4
        for handle in (shop.submit(steps, ["ship"], "order"), shop.submit(saga, None, "saga")):
            list(handle.states())
    OUTSIDE.broken.clear()
    with durable.open(tmp_path) if hosted else nullcontext():
        assert command("latest", "--status", "failed", "--since", "1h").count("ConnectionError: ship is down") == 2
        assert "RECEIVE take" in command("latest", "--status", "open")
        assert len(json.loads(command("latest", "--json", "--limit", "2", "--since", "2020-01-01"))) == 2
        said = command("retry", "--status", "failed", code=1)
        assert said.startswith("order\n")
        assert "'saga' did more after the failure" in said
        assert "not with an id" in command("retry", "saga", "--text", "x", code=2)
        command("retry", "saga", "--from-start")
        assert "terminate it" in command("forget", "violins", code=1)
        command("terminate", "violins", "--reason", "sold out")
        assert "sold out" in command("latest", "--status", "cancelled")
        command("forget", "violins")
    with durable.open(tmp_path) as shop:
        assert shop.handle("order").result() == ["ship"]
        assert shop.handle("saga").result() == "ship"
        assert shop.totals().all == 2


@asynchronous
async def test_store_of_the_first_release_is_listed_by_time_and_counted(tmp_path: Path) -> None:
    with tarfile.open(Path(__file__).parents[2] / "released/v1/stores/closed.tar.gz") as archive:
        archive.extractall(tmp_path, **({"filter": "data"} if hasattr(tarfile, "data_filter") else {}))
    async with unattended(next(tmp_path.rglob("CURRENT")).parent) as client:
        listed = sorted(await client.list(limit=1_000), key=lambda one: (one.created_at, one.workflow_id), reverse=True)
        assert await pages(client, 25) == [one.workflow_id for one in listed]
        counted = tuple(sum(one.status in group for one in listed) for group in (Status, OPEN, FAILURES))
        assert await totals(client) == counted
        assert all(counted)


@pytest.mark.parametrize(
    "wrong", [{"limit": 0}, {"status": "broken"}, {"text": 7}, {"since": -1}, {"until": datetime.min}, {"before": "yesterday"}]
)
@asynchronous
async def test_a_wrong_filter_is_refused_by_its_name(wrong: dict[str, Any]) -> None:
    async with await open_node() as node:
        with pytest.raises((TypeError, ValueError), match=f"^{next(iter(wrong))} is "):
            await node.latest(**wrong)


@pytest.mark.parametrize("wrong", [0, -1, True, "30d", math.nan])
def test_invalid_keep_duration_is_refused(wrong: Any) -> None:
    with pytest.raises(ValueError, match="keep_failed must be a positive duration"):
        NodeConfig(keep_failed=wrong)


@durable.workflow("every-day-buggy-saga")
async def buggy_saga(ctx: durable.Context, then: str) -> None:
    try:
        async with ctx.saga() as order:
            await order.call(step, "charge", undo=partial(step_once, "refund"))
            raise KeyError("a bug")
    except KeyError:
        if then == "raises":
            raise
        if then == "wraps":
            raise RuntimeError("no sale") from None
    raise ValueError("an unrelated bug")


@asynchronous
async def test_a_saga_that_rolled_back_after_its_own_code_raised_is_not_retried() -> None:
    async with await open_node() as node:
        for then in ("raises", "wraps"):
            with pytest.raises(WorkflowError, match=r"did more after the failure \(steered-step-once\)"):
                await (await failed(node, buggy_saga, then)).retry()
        with pytest.raises(WorkflowError, match="would fail again at once, with ValueError: an unrelated bug"):
            await (await failed(node, buggy_saga, "carries on")).retry()
