"""A limit on an agent holds, or is refused; and the manual's recipes for agents pay once."""

from __future__ import annotations

import asyncio
import runpy
import time
from pathlib import Path
from types import SimpleNamespace

import pytest
from support.memory_nodes import in_virtual_time

pytest.importorskip("pydantic_ai", reason="agents need Pydantic AI (durable-book[pydantic-ai])")

from pydantic_ai import Agent, Tool
from pydantic_ai.concurrency import ConcurrencyLimit, ConcurrencyLimiter
from pydantic_ai.exceptions import ModelRateLimitError, UserError
from pydantic_ai.models.test import TestModel

import durable
from durable.pydantic_ai import Durability
from durable.testing import Send, crash_everywhere

pytestmark = pytest.mark.usefixtures("own_registrations")

OFFICE = Path(__file__).parents[3] / "book/examples/manual/office.py"


class Browser:
    """A tool that takes a minute, and notes how many use it at once."""

    def __init__(self):
        self.users = self.users_max = 0

    async def search(self) -> str:
        self.users += 1
        self.users_max = max(self.users_max, self.users)
        await asyncio.sleep(60)
        self.users -= 1
        return "found"

    def agent(self, name="reader", **limits):
        return Agent(TestModel(), name=name, tools=[self.search], capabilities=[Durability()], **limits)


def asking(*agents):
    @durable.workflow
    async def research(ctx: durable.Context) -> int:
        answers = await asyncio.gather(*(agent.run("Why?") for agent in agents))
        await ctx.sleep(3600)  # it is replayed afterwards
        return len(answers)

    return research


class OwnLimiter(ConcurrencyLimiter):
    pass


@pytest.mark.parametrize(
    ("setting", "limit"),
    [
        ("max_concurrency", 2),
        ("max_concurrency", ConcurrencyLimit(2, max_queued=0)),
        ("max_concurrency", OwnLimiter(2)),
        ("max_tool_concurrency", ConcurrencyLimiter(2)),
    ],
)
def test_a_limit_that_executions_would_share_is_refused_with_the_limit_to_write(setting, limit):
    with pytest.raises(UserError, match=rf"'reader' has {setting}.*durable\.Limit\(at_once=2\)"):
        Browser().agent(**{setting: limit})


@in_virtual_time
async def test_a_number_of_tools_holds_in_each_run():
    browser = Browser()
    tools = [Tool(browser.search, name=name) for name in ("web", "news", "maps")]
    research = asking(Agent(TestModel(), name="reader", tools=tools, capabilities=[Durability()], max_tool_concurrency=2))
    async with durable.open("memory:") as runtime:
        await (await runtime.submit(research))
    assert browser.users_max == 2


@pytest.mark.parametrize("setting", ["max_concurrency", "max_tool_concurrency"])
@pytest.mark.parametrize("is_bound_per_run", [False, True])
@in_virtual_time
async def test_executions_that_run_an_agent_with_a_limiter_stop_until_it_is_removed(setting, is_bound_per_run):
    caught = []

    def deploy(**limits):
        @durable.workflow
        async def research(ctx: durable.Context) -> str:
            try:
                if is_bound_per_run:
                    await Agent(TestModel(), name="reader", **limits).run("Why?", capabilities=[Durability()])
                else:
                    await Browser().agent(**limits).run("Why?")
            except Exception as error:
                caught.append(error)
            return "done"

        return research

    research = deploy(**{setting: ConcurrencyLimiter(2)})
    async with durable.open("memory:") as runtime:
        handles = await asyncio.gather(*(runtime.submit(research) for _ in range(4)))
        await asyncio.sleep(600)
        stopped = await runtime.list(status=durable.Status.DIVERGED)
        assert ["durable.Limit(at_once=2)" in each.error.message for each in stopped] == [True] * 4
        deploy()
        await asyncio.sleep(600)
        assert [await handle for handle in handles] == ["done"] * 4
    assert caught == []


@in_virtual_time
async def test_an_agent_that_a_function_makes_and_runs_keeps_its_limit():
    browser = Browser()

    @durable.function
    async def read() -> None:
        agent = browser.agent(max_concurrency=2)
        await asyncio.gather(*(agent.run("Why?") for _ in range(5)))

    @durable.workflow
    async def research(ctx: durable.Context) -> None:
        await ctx.call(read)

    async with durable.open("memory:") as runtime:
        await (await runtime.submit(research))
    assert browser.users_max == 2


@in_virtual_time
async def test_a_semaphore_continues_a_journal_that_was_recorded_under_max_concurrency(monkeypatch):
    agent = Browser().agent()
    async with durable.open("memory:") as runtime:
        with monkeypatch.context() as as_released:
            as_released.setattr("durable.pydantic_ai._objection_to_limiters", lambda _: "")
            handle = await runtime.submit(asking(*[Browser().agent(max_concurrency=1)] * 3))
            await asyncio.sleep(600)

        @durable.workflow
        async def research(ctx: durable.Context) -> int:
            turns = asyncio.Semaphore(1)

            async def ask() -> None:
                async with turns:
                    await agent.run("Why?")

            await asyncio.gather(ask(), ask(), ask())
            await ctx.sleep(3600)
            return 4

        assert await handle.result(7200) == 4


@in_virtual_time
async def test_a_limited_method_that_a_tool_calls_directly_is_named_once(caplog):
    class Bank:
        @durable.function("send-money", limit=durable.Limit(per_minute=1))
        async def send_money(self) -> str:
            return "paid"

    async def pay() -> str:
        return await Bank().send_money()

    await pay()  # as in a test of the function
    assert caplog.messages == []
    research = asking(*[Agent(TestModel(), name="clerk", tools=[pay], capabilities=[Durability()])] * 3)
    async with durable.open("memory:") as runtime:
        await (await runtime.submit(research))
    [line] = caplog.messages
    assert line.startswith("send-money(…) was called directly")


@pytest.mark.parametrize("way", ["tools", "tool_plain"])
def test_a_function_that_is_given_as_a_tool_is_refused_with_the_remedy(way):
    @durable.function
    async def pay(invoice: str) -> str:
        return "paid"

    with pytest.raises(UserError, match=r"cannot be a tool.*run\.deps\.call\(pay"):
        Agent(TestModel(), tools=[pay]) if way == "tools" else Agent(TestModel()).tool_plain(pay)


@in_virtual_time
async def test_a_plain_tool_runs_in_virtual_time():
    def look_up() -> str:
        time.sleep(0.05)
        return durable.current_call().workflow_id

    agent = Agent(TestModel(), name="helper", tools=[look_up], capabilities=[Durability()])

    @durable.workflow
    async def answer(ctx: durable.Context) -> str:
        return (await agent.run("Where is it?")).output

    async with durable.open("memory:") as runtime:
        assert "question-7" in await (await runtime.submit(answer, workflow_id="question-7")).result(1)


@pytest.fixture
def office():
    """The page's program, with a bank that notes each key and the time of its first use."""
    program = SimpleNamespace(**runpy.run_path(str(OFFICE), run_name="office"), payments={})

    async def send_money(invoice):
        program.payments.setdefault(durable.current_call().idempotency_key, asyncio.get_running_loop().time())
        return "paid"

    program.send_money.body = send_money
    return program


@pytest.mark.parametrize("is_approved", [True, False])
def test_the_recipes_pay_once_or_not_at_all_wherever_the_process_crashes(office, is_approved):
    payment_counts = []

    def reset():
        payment_counts.append(len(office.payments))
        office.payments.clear()
        office.refusals[:] = [ModelRateLimitError("pretend", "429")] * 2

    crash_everywhere(office.settle, "Pay", sends=[Send("approve-7", is_approved, after=86_400)], reset=reset).check()
    assert len(payment_counts) > 20
    assert {*payment_counts[1:], len(office.payments)} == {int(is_approved)}


@in_virtual_time
async def test_the_recipes_limit_the_agents_and_the_payments(office):
    async with durable.open("memory:") as runtime:
        handles = [await runtime.submit(office.settle, "Pay") for _ in range(8)]
        await asyncio.sleep(60)
        assert len(await runtime.list(status=durable.Status.PENDING)) == 3
        await asyncio.gather(*(handle.send("approve-7", True) for handle in handles))
        assert [await handle for handle in handles] == ["paid"] * 8
    times = sorted(office.payments.values())
    assert all(later - earlier >= 0.999 for earlier, later in zip(times, times[2:], strict=False))


@in_virtual_time
async def test_an_agent_that_has_run_out_of_attempts_is_retried_without_paying_again(office):
    office.refusals[:] = [ModelRateLimitError("pretend", "429")] * 5
    async with durable.open("memory:") as runtime:
        handle = await runtime.submit(office.settle, "Pay", send=("approve-7", True))
        with pytest.raises(durable.WorkflowFailed, match="429"):
            await handle
        await handle.retry()
        assert await handle == "paid"
    assert len(office.payments) == 1
