"""`durable` as an engine of Pydantic AI: its own suite for such engines, and what the suite does not ask."""

from __future__ import annotations

import asyncio
import inspect
import itertools
import json
import re
from collections.abc import AsyncIterator
from typing import Any

import pytest
from support.memory_nodes import asynchronous

pytest.importorskip("pydantic_ai", reason="agents need Pydantic AI (durable-book[pydantic-ai])")

from pydantic_ai import Agent, CancellationToken, RunContext
from pydantic_ai.durable_exec.conformance import DurableEngineSuite, EngineRun
from pydantic_ai.exceptions import ModelHTTPError
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.test import TestModel
from pydantic_ai.toolsets import FunctionToolset

import durable
from durable import Context, WorkflowHandle
from durable.pydantic_ai import Durability
from durable.testing import crash_everywhere

AGENTS: dict[str, Agent[None, str]] = {}


@durable.workflow("run-an-agent")
async def run_agent(ctx: Context, name: str) -> str:
    return (await AGENTS[name].run("go")).output


class Engine:
    """Runs an agent in a workflow. A recovered run is a fork: it replays the journal up to a place, and does the rest anew."""

    name = "durable"

    def __init__(self, runtime: durable.NodeRuntime) -> None:
        self.runtime = runtime
        self.ids = map(str, itertools.count())

    def durability(self) -> Durability[None]:
        return Durability()

    async def run(self, agent: Agent[None, str], prompt: str) -> EngineRun:
        workflow_id = next(self.ids)
        AGENTS[workflow_id] = agent
        assert prompt == "go"
        return await self.ended(await self.runtime.submit(run_agent, workflow_id, workflow_id))

    async def recover(self, run: EngineRun, *, after: int | None = None) -> EngineRun:
        handle = self.runtime.handle(run.id)
        places = [entry.sequence_number for entry in await handle.journal()]
        at = len(places) if after is None else after
        return await self.ended(await handle.fork(at, next(self.ids)))

    async def ended(self, handle: WorkflowHandle[str]) -> EngineRun:
        output: Any
        try:
            output = await handle.result(20)
        except durable.WorkflowFailed as failed:
            output = failed.__cause__
        entries = await handle.journal()
        units = [(entry.name.partition("__")[2] or entry.name, entry.error is None) for entry in entries]
        done, failed_units = ([name for name, well in units if well is wanted] for wanted in (True, False))
        return EngineRun(handle.workflow_id, output, done, failed=failed_units)


class TestConformance(DurableEngineSuite):
    @pytest.fixture
    def anyio_backend(self) -> str:
        return "asyncio"

    @pytest.fixture
    async def engine(self) -> AsyncIterator[Engine]:
        async with durable.open("memory:") as runtime:
            yield Engine(runtime)


# --- what the suite does not ask ------------------------------------------------------------------------------------

clerk = Agent(TestModel(), name="clerk", deps_type=Context, capabilities=[Durability()])
calls: list[str] = []


@clerk.instructions
def polite() -> str:
    return "Be polite."


@clerk.output_validator
def stripped(output: str) -> str:
    return output.strip()


@clerk.tool_plain
async def look_up(order: str) -> str:
    calls.append("look_up")
    return "12 euros"


@durable.function("agent-charges")
async def charge(order: str) -> str:
    calls.append("charge")
    return "paid"


@clerk.tool(durable=False)
async def pay(run: RunContext[Context], order: str) -> str:
    return await run.deps.call(charge, order)


@durable.workflow("agent-settles")
async def settle(ctx: Context) -> str:
    return (await clerk.run("Settle order 7", deps=ctx)).output


@pytest.mark.slow
def test_agent_gives_the_same_result_after_a_crash_at_any_journal_write() -> None:
    report = crash_everywhere(settle).check()
    assert json.loads(report.ending.output_json or b"") == '{"look_up":"12 euros","pay":"paid"}'
    assert report.runs_max("clerk__model.request") == 2, "a request runs again only if the crash cut off that request"


@asynchronous
async def test_a_stream_gives_the_same_text_when_it_is_replayed() -> None:
    @durable.workflow("agent-streams")
    async def stream(ctx: Context) -> list[str]:
        async with clerk.run_stream("Settle order 7", deps=ctx) as answer:
            return [text async for text in answer.stream_text(delta=True, debounce_by=None)]

    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(stream)
        parts = await handle.result()
        assert "".join(parts) == '{"look_up":"12 euros","pay":"paid"}'
        calls.clear()
        replayed = await handle.fork(len(await handle.journal()))
        assert await replayed.result() == parts
        assert calls == []


@asynchronous
async def test_cancelling_the_workflow_cancels_the_tool() -> None:
    began = asyncio.Event()
    cancelled = asyncio.Event()
    agent = Agent(TestModel(), name="patient", capabilities=[Durability()])

    @agent.tool_plain
    async def wait() -> None:
        began.set()
        try:
            await asyncio.Event().wait()
        finally:
            cancelled.set()

    @durable.workflow("agent-is-cancelled")
    async def waits(ctx: Context) -> str:
        return (await agent.run("Wait")).output

    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(waits)
        await began.wait()
        await handle.cancel()
        with pytest.raises(durable.WorkflowCancelled):
            await handle.result()
        await cancelled.wait()


@asynchronous
async def test_an_error_of_the_model_keeps_its_class() -> None:
    def refuse(*_: Any) -> Any:
        raise ModelHTTPError(503, "test", {"error": "busy"})

    agent = Agent(FunctionModel(refuse), name="refused", capabilities=[Durability()])

    @durable.workflow("agent-is-refused")
    async def asks(ctx: Context) -> list[Any]:
        try:
            return [(await agent.run("Hello")).output]
        except ModelHTTPError as error:
            return [error.status_code, error.body]

    async with durable.open("memory:") as runtime:
        assert await (await runtime.submit(asks)).result() == [503, {"error": "busy"}]


@pytest.mark.parametrize(
    ("given", "told"),
    [
        ({"cancellation_token": CancellationToken()}, "Cancel the durable workflow"),
        ({"toolsets": [FunctionToolset([look_up], id="late")]}, "'late' cannot be added at runtime"),
    ],
    ids=["a token", "a toolset"],
)
@asynchronous
async def test_run_options_that_cannot_be_replayed_are_refused(given: dict[str, Any], told: str) -> None:
    @durable.workflow("agent-gets-it")
    async def runs(ctx: Context) -> str:
        return (await clerk.run("Settle order 7", deps=ctx, **given)).output

    async with durable.open("memory:") as runtime:
        with pytest.raises(durable.WorkflowFailed, match=told):
            await (await runtime.submit(runs)).result()


@asynchronous
async def test_agent_runs_normally_outside_a_workflow() -> None:
    agent = Agent(TestModel(), name="free", tools=[look_up], capabilities=[Durability()])
    assert (await agent.run("Settle order 7")).output == '{"look_up":"12 euros"}'


def test_private_methods_that_we_override_still_exist_in_pydantic_ai() -> None:
    """Pydantic AI may rename a private method in any release, and would then never call ours.

    A private method that our module never calls on `self` can only be an override.
    """
    source = inspect.getsource(durable.pydantic_ai)
    our_classes = [
        cls for _, cls in inspect.getmembers(durable.pydantic_ai, inspect.isclass) if cls.__module__ == Durability.__module__
    ]
    overrides = [
        (cls, name)
        for cls in our_classes
        for name, member in vars(cls).items()
        if re.match("_[a-z]", name) and inspect.isfunction(member) and f"self.{name}(" not in source
    ]
    assert overrides
    for cls, name in overrides:
        assert hasattr(super(cls, cls), name), f"{cls.__name__}.{name} overrides nothing"
