"""Emitting beside a slow store, a crash, an agent and the web page."""

import asyncio

import pytest
from support.memory_nodes import asynchronous

import durable
from durable import Context, current_call
from durable.cli import main
from durable.executors import emit_channel
from durable.testing import crash_everywhere

CHUNK = "x" * 100_000
HOSTILE = "<script>\x1b[2J\n"


@durable.function("flood-loop")
async def flood_loop() -> int:
    most = 0
    for _ in range(100):
        await (emitted := current_call().emit(CHUNK))
        most = max(most, emitted._backlog_bytes)
    return most


@durable.function("flood-thread")
def flood_thread() -> int:
    return max(current_call().emit(CHUNK)._backlog_bytes for _ in range(100))


@durable.function("flood-unawaited")
async def flood_unawaited() -> int:
    return max(current_call().emit(CHUNK)._backlog_bytes for _ in range(100))


@durable.function("emit-hostile")
async def hostile() -> None:
    current_call().emit(HOSTILE)
    current_call().emit("two")


@durable.function("emit-unrecordable")
async def unrecordable() -> None:
    current_call().emit(object())


@durable.workflow("emit-by-name")
async def by_name(ctx: Context, name: str) -> object:
    try:
        return await ctx.call(name)
    except durable.DurableError as error:
        return type(error).__name__


@pytest.mark.parametrize("function", [flood_loop, flood_thread], ids=repr)
def test_a_fast_function_is_held_back(function):
    with durable.open("memory:") as runtime:
        handle = runtime.submit(by_name, function.name)
        assert handle.result(60) < emit_channel.WINDOW_BYTES + 2 * len(CHUNK)
        assert sum(item.value == CHUNK for item in handle.stream()) == 100


def test_a_function_that_cannot_be_held_back_gets_an_error(monkeypatch):
    monkeypatch.setattr(emit_channel, "BACKLOG_BYTES_MAX", 20 * len(CHUNK))
    with durable.open("memory:") as runtime:
        handle = runtime.submit(by_name, flood_unawaited.name)
        assert handle.result(60) == "Overloaded"
        assert len(list(handle.stream())) == 20
        assert runtime.submit(by_name, unrecordable.name).result(60) == "EncodingError"


def test_emitting_survives_a_crash_at_every_write():
    crash_everywhere(by_name, hostile.name).check()


def test_emitted_text_stays_text(tmp_path, capsys):
    pytest.importorskip("starlette")
    from starlette.testclient import TestClient

    import durable.ui

    with durable.open(tmp_path) as runtime:
        runtime.submit(by_name, hostile.name, "one").result(60)
        page = TestClient(durable.ui.app(runtime, allow=lambda _: True)).get("/execution", params={"id": "one"}).text
    assert "&lt;script&gt;\x1b[2J\ntwo</pre>" in page
    assert main(["stream", "one", "--store", str(tmp_path), "--text"]) == 0
    assert capsys.readouterr().out == "<script>\\x1b[2J\ntwo\n"


@pytest.mark.slow
@asynchronous
async def test_an_agent_streams_its_tokens_once():
    pydantic_ai = pytest.importorskip("pydantic_ai")
    from pydantic_ai.models.function import FunctionModel

    from durable.pydantic_ai import Durability

    was_read = asyncio.Event()

    async def tokens(messages, info):
        yield "Once "
        await was_read.wait()
        yield "upon "
        yield "a time"

    agent = pydantic_ai.Agent(FunctionModel(stream_function=tokens), name="teller", capabilities=[Durability(stream=True)])

    @durable.workflow("agent-emits")
    async def tell(ctx: Context) -> str:
        text = (await agent.run("go")).output
        await ctx.sleep(0.05)  # it is parked, and replayed
        return text

    async with asyncio.timeout(60), durable.open("memory:", durable.NodeConfig(park_after=0)) as runtime:
        handle = await runtime.submit(tell)
        seen = []
        async for item in handle.stream():
            seen.append(item.value)
            was_read.set()
        assert seen == ["Once ", "upon ", "a time"]
        assert await handle.result() == "Once upon a time"
