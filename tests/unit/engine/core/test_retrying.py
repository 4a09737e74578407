"""An execution shows the error of the call that it is retrying, for exactly as long as that lasts."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from support.memory_nodes import in_virtual_time, open_node

import durable
from durable import Context, RetryPolicy, Status, TryAgain, current_call
from durable.client.requests import CountRetrying
from durable.engine.executions import time_index
from durable.storage.queries import NodeStorage

EVERY_MINUTE = RetryPolicy(initial_delay=60, factor=1, jitter=0)
SCRIPTS: dict[str, list[str]] = {}
"""What each service answers next, by name. The last answer is repeated."""


@durable.function("retrying-ask", retry=EVERY_MINUTE)
async def ask(service: str) -> None:
    await asyncio.sleep(5)
    script = SCRIPTS[service]
    answer = script.pop(0) if len(script) > 1 else script[0]
    if answer == "later":
        raise TryAgain(after=60)
    if answer != "ok":
        raise ConnectionError(answer)


@durable.workflow("retrying-order")
async def order(ctx: Context, services: list[str]) -> None:
    await asyncio.gather(*(ctx.call(ask, service) for service in services))
    await ctx.receive("archive")


@durable.workflow("retrying-impatient")
async def impatient(ctx: Context, ending: str) -> None:
    if ending != "second run":
        call = ctx.call(ask, "bank")
        await ctx.sleep(30)
        if ending == "continue":
            ctx.continue_as_new("second run")
        call.cancel()
    await ctx.receive("archive")


@durable.workflow("retrying-twice")
async def twice(ctx: Context) -> None:
    await ctx.call(ask, "bank", retry=RetryPolicy(initial_delay=60, factor=1, jitter=0, max_attempts=2))


@durable.function("retrying-charge")
async def charge(service: str) -> None:
    pass


@durable.function("retrying-refund", retry=EVERY_MINUTE)
async def refund(service: str) -> None:
    raise ConnectionError(f"refund {current_call().attempt} refused")


@durable.workflow("retrying-saga")
async def rolled_back(ctx: Context) -> None:
    async with ctx.saga() as saga:
        await saga.call(charge, "bank", undo=refund)
        raise ValueError("out of stock")


@pytest.fixture(params=[0, 3_600], ids=["parked", "in memory"])
def park_after(request: pytest.FixtureRequest) -> float:
    return request.param


async def shown(node: Any) -> str | None:
    """Return the message that the only execution shows as retrying, after checking that the search and the count agree."""
    [execution] = await node.list()
    expected_ids = [execution.workflow_id] if execution.retrying else []
    assert [each.workflow_id for each in await node.latest(status="retrying")] == expected_ids
    assert await node._desk.ask(CountRetrying(None)) == len(expected_ids)
    return execution.retrying and execution.retrying.message


async def shown_each_minute(node: Any, count: int) -> list[str | None]:
    """Look between the attempts of `ask`."""
    messages = []
    await asyncio.sleep(30)
    for _ in range(count):
        messages.append(await shown(node))
        await asyncio.sleep(65)
    return messages


@pytest.mark.parametrize(
    ("script", "messages"),
    [
        (["down", "slow", "ok"], ["down", "slow", None]),
        (["later", "later", "ok"], [None, None, None]),
        (["later", "down", "later", "later", "slow"], [None, "down", None, None, "slow"]),
    ],
)
@in_virtual_time
async def test_the_last_answer_of_a_call_decides(park_after: float, script: list[str], messages: list[str | None]) -> None:
    SCRIPTS["bank"] = list(script)
    async with await open_node(park_after=park_after) as node:
        await node.submit(order, ["bank"])
        assert await shown_each_minute(node, len(messages)) == messages


@in_virtual_time
async def test_try_again_after_a_failure_is_no_failure_during_the_next_attempt(park_after: float) -> None:
    SCRIPTS["bank"] = ["down", "later"]
    async with await open_node(park_after=park_after) as node:
        await node.submit(order, ["bank"])
        await asyncio.sleep(132)
        assert await shown(node) is None


@in_virtual_time
async def test_an_earlier_failure_shows_when_the_newest_has_ended(park_after: float) -> None:
    SCRIPTS.update(bank=["bank down"], post=["post down", "ok"])
    async with await open_node(park_after=park_after) as node:
        await node.submit(order, ["bank", "post"])
        first, second = await shown_each_minute(node, 2)
        assert first is not None
        assert second == "bank down"


@pytest.mark.parametrize("ending", ["abandon", "continue"])
@in_virtual_time
async def test_a_call_that_the_code_has_left_is_not_retrying(park_after: float, ending: str) -> None:
    SCRIPTS["bank"] = ["down"]
    async with await open_node(park_after=park_after) as node:
        await node.submit(impatient, ending)
        await asyncio.sleep(20)
        assert await shown(node) == "down"
        await asyncio.sleep(20)
        assert await shown(node) is None


@pytest.mark.parametrize("verb", ["cancel", "terminate"])
@in_virtual_time
async def test_a_stopped_execution_is_not_retrying(park_after: float, verb: str) -> None:
    SCRIPTS["bank"] = ["down"]
    async with await open_node(park_after=park_after) as node:
        handle = await node.submit(order, ["bank"])
        await asyncio.sleep(30)
        await getattr(handle, verb)()
        await asyncio.sleep(1)
        assert await shown(node) is None


@pytest.mark.parametrize(
    ("script", "paused_at_s", "message"), [(["down"], 2, "down"), (["down"], 30, "down"), (["down", "ok"], 67, None)]
)
@in_virtual_time
async def test_a_pause_keeps_what_the_last_attempt_has_shown(
    park_after: float, script: list[str], paused_at_s: int, message: str | None
) -> None:
    SCRIPTS["bank"] = list(script)
    async with await open_node(park_after=park_after) as node:
        handle = await node.submit(order, ["bank"])
        await asyncio.sleep(paused_at_s)
        await handle.pause()
        await asyncio.sleep(10)
        assert await shown(node) == message
        await handle.resume()
        await asyncio.sleep(1)
        assert await shown(node) == message


@in_virtual_time
async def test_a_diverged_execution_is_retrying_only_when_its_code_is_back(monkeypatch: pytest.MonkeyPatch) -> None:
    SCRIPTS["bank"] = ["down"]
    store = durable.InMemoryStore.open()
    async with await open_node(store, park_after=0) as node:
        handle = await node.submit(order, ["bank"])
        await asyncio.sleep(30)
        with monkeypatch.context() as deploy:
            deploy.setitem(globals(), "ask", charge)
            await asyncio.sleep(60)
            assert await handle.status() is Status.DIVERGED
            assert await shown(node) is None
    async with await open_node(store) as node:
        await asyncio.sleep(1)
        assert await shown(node) == "down"


@in_virtual_time
async def test_a_retry_by_hand_is_not_retrying_until_an_attempt_has_failed_again(park_after: float) -> None:
    SCRIPTS["bank"] = ["down", "down", "still down"]
    async with await open_node(park_after=park_after) as node:
        handle = await node.submit(twice)
        await asyncio.sleep(100)
        assert await handle.status() is Status.FAILED
        assert await shown(node) is None
        await handle.retry()
        await asyncio.sleep(2)
        assert await shown(node) is None
        await asyncio.sleep(10)
        assert await shown(node) == "still down"


@in_virtual_time
async def test_a_failing_compensation_is_retrying(park_after: float) -> None:
    async with await open_node(park_after=park_after) as node:
        await node.submit(rolled_back)
        await asyncio.sleep(90)
        assert await shown(node) == "refund 2 refused"


@in_virtual_time
async def test_a_new_owner_reads_the_parked_executions_only_once(monkeypatch: pytest.MonkeyPatch) -> None:
    SCRIPTS["bank"] = ["down"]
    store = durable.InMemoryStore.open()
    async with await open_node(store, park_after=0) as node:
        await node.submit(order, ["bank"], workflow_id="failing")
        await asyncio.sleep(1)
        for _ in range(time_index.MISSES_MAX + 1):
            await node.submit(order, [])
        await asyncio.sleep(30)
    async with await open_node(store) as node:
        assert [each.workflow_id for each in await node.latest(status="retrying")] == ["failing"]
        read_ids = []
        status = NodeStorage.status
        monkeypatch.setattr(NodeStorage, "status", lambda self, each: read_ids.append(each) or status(self, each))
        assert await node._desk.ask(CountRetrying(None)) == 1
        await node.latest(status="retrying")
        assert read_ids == ["failing"]
