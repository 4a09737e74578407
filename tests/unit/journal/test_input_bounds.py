"""The limits on nesting and names, and the errors for common slips."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.memory_nodes import in_virtual_time, open_node

import durable
from durable import Context, EncodingError, Limit, ValueTooLarge, WorkflowError, WorkflowFailed, function, workflow
from durable.journal import codec
from durable.journal.codec import encode_value
from durable.journal.values import bounds
from durable.journal.values.sizes import Meter
from durable.storage import InMemoryStore

TEXT = st.text('[]{}"\\a', max_size=5)
JSON = st.recursive(TEXT | st.none(), lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXT, inner, max_size=3))


def nested(depth: int, wrap: Callable[[Any], Any] = lambda inner: [inner]) -> Any:
    value: Any = 1
    for _ in range(depth):
        value = wrap(value)
    return value


def depth(value: Any) -> int:
    if not isinstance(value, list | dict):
        return 0
    return 1 + max(map(depth, value.values() if isinstance(value, dict) else value), default=0)


@given(JSON)
def test_depth_and_least_size_agree_with_the_json(value: Any) -> None:
    data = json.dumps(value, separators=(",", ":")).encode()
    assert bounds.depth_of(data) == depth(value)
    assert all(bounds.is_deeper(data, limit) == (limit < depth(value)) for limit in range(depth(value) + 2))
    assert Meter(10**6).measure(value) <= len(data)


@function("bounds-echo")
async def echo(value: Any) -> Any:
    return value


@workflow("bounds-returns")
async def returns(ctx: Context, value: Any) -> Any:
    return value


@workflow("bounds-passes-on")
async def passes_on(ctx: Context, value: Any) -> Any:
    ctx.state["value"] = await ctx.call(echo, value)
    await ctx.send(ctx.workflow_id, "value", value)
    return await ctx.start(returns, await ctx.receive("value"))


@dataclass
class Pair:
    left: Any
    right: Any


@pytest.mark.parametrize("wrap", [lambda inner: [inner], lambda inner: {"]": inner}, lambda inner: Pair(inner, inner == 1 or {1})])
@in_virtual_time
async def test_input_at_the_depth_limit_round_trips_and_a_deeper_one_is_refused(wrap: Callable[[Any], Any]) -> None:
    async with await open_node() as node:
        assert depth(await (await node.submit(passes_on, nested(bounds.DEPTH_MAX, wrap)))) == bounds.DEPTH_MAX
        for too_deep in (bounds.DEPTH_MAX + 1, 5_000):
            with pytest.raises(EncodingError, match="nested over 200 deep"):
                await node.submit(passes_on, nested(too_deep, wrap))


@pytest.mark.slow
@pytest.mark.parametrize(
    "make",
    [
        lambda: nested(60, lambda inner: [inner, inner]),
        lambda: nested(60, lambda inner: {1: inner, 2: inner}),
        lambda: {"tags": {1}, "rest": nested(60, lambda inner: Pair(inner, inner))},
        lambda: [0] * 2**23,
        lambda: nested(5, lambda inner: [inner] * 1_000),
    ],
)
def test_a_value_that_shares_its_parts_is_refused_without_being_written_out(make: Callable[[], Any]) -> None:
    with pytest.raises(ValueTooLarge, match="at least"):
        encode_value(make())


@workflow("bounds-long-and-deep")
async def long_and_deep(ctx: Context, name: str) -> None:
    ctx.state[name] = 1
    await ctx.call(echo, nested(300))
    await ctx.receive(name, timeout=60)


@in_virtual_time
async def test_long_names_are_refused_everywhere() -> None:
    long = "é" * 513
    async with await open_node() as node:
        handle = await node.submit(long_and_deep, long)
        asks = handle.send(long), handle.send("a", key=long), handle.ask(long), handle.ask("a", key=long)
        for ask in (*asks, handle.retry(request_id=long), node.purge(0, request_id=long)):
            with pytest.raises(ValueTooLarge, match="takes 1,026 bytes, and the limit is 1,024"):
                await ask
        with pytest.raises(WorkflowFailed, match="the limit is 1,024"):
            await handle


@in_virtual_time
async def test_a_journal_from_before_the_limits_still_replays(monkeypatch: pytest.MonkeyPatch) -> None:
    store = InMemoryStore.open()
    with monkeypatch.context() as earlier:
        earlier.setattr(codec, "DEPTH_MAX", 1_000)
        earlier.setattr(bounds, "NAME_BYTES_MAX", 10_000)
        async with await open_node(store) as node:
            with pytest.raises(TimeoutError):
                await (await node.submit(long_and_deep, "x" * 2_000, "old")).result(timeout=1)
    async with await open_node(store) as node:
        with pytest.raises(WorkflowFailed, match="no message in channel"):
            await node.handle("old")


@pytest.mark.parametrize("address", ["127.0.0.1:7800", "a:7800,b:7800", "[::1]:7800"])
def test_open_refuses_an_address(address: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ValueError, match=r"durable\.connect"):
        durable.open(address)
    assert not list(tmp_path.iterdir())


@in_virtual_time
async def test_common_mistakes_get_errors_that_say_what_to_write() -> None:
    @workflow("bounds-without-context")
    async def sign_up(email: Any) -> None: ...

    with pytest.raises(TypeError, match="no setting 'per_day': use at_once, per_second, per_minute or per_hour"):
        Limit(per_day=5)
    with pytest.raises(TypeError, match="belongs to a function"):
        workflow(retry=None)
    with pytest.raises(TypeError, match="takes one input"):
        durable.open("memory:").submit(passes_on, email="a@example.org")
    async with await open_node() as node:
        with pytest.raises(TypeError, match="takes one input"):
            await node.submit(passes_on, email="a@example.org")
        with pytest.raises(WorkflowError, match=r"async def sign_up\(ctx, email\)"):
            await node.submit(sign_up, "a@example.org")


def test_a_mistaken_keyword_is_answered_with_the_right_one() -> None:
    with pytest.raises(TypeError, match=r"@durable\.workflow\('order'\)"):
        durable.workflow(name="order")
    with pytest.raises(TypeError, match="pass timeout= to submit"):
        durable.workflow(timeout=5)
    with durable.open("memory:") as runtime, pytest.raises(TypeError, match=r"no argument 'label'\..* labels"):
        runtime.submit("order", label={"customer": "ada"})
