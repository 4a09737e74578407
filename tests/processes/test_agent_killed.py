"""An agent in a real process, killed in the middle of a tool call: the next process runs that tool again, and nothing else."""

from __future__ import annotations

from pathlib import Path

import pytest
from support.child_processes import child

pytest.importorskip("pydantic_ai", reason="agents need Pydantic AI (durable-book[pydantic-ai])")

PROGRAM = """
import asyncio, sys
import durable
from pydantic_ai import Agent
from pydantic_ai.models.test import TestModel
from durable.pydantic_ai import Durability

class Model(TestModel):
    async def request(self, *arguments):
        print("model", flush=True)
        return await super().request(*arguments)

agent = Agent(Model(), name="clerk", capabilities=[Durability()])

@agent.tool_plain
async def look_up(order: str) -> str:
    print("look_up", flush=True)
    return "12 euros"

@agent.tool_plain(sequential=True)
async def pay(order: str) -> str:
    print("pay", durable.current_call().idempotency_key, flush=True)
    if sys.argv[2] == "hangs":
        await asyncio.Event().wait()
    return "paid"

@durable.workflow
async def settle(ctx: durable.Context) -> str:
    return (await agent.run("Settle order 7")).output

async def main():
    async with durable.open(sys.argv[1]) as runtime:
        print(await (await runtime.submit(settle, workflow_id="order-7")).result(), flush=True)

asyncio.run(main())
"""


@pytest.mark.slow
def test_only_the_tool_that_was_running_runs_again(tmp_path: Path) -> None:
    with child(PROGRAM, tmp_path / "agents.db", "hangs") as first:
        assert [first.line(), first.line()] == ["model", "look_up"]
        paying = first.line()
        assert paying.startswith("pay order-7:")
        first.kill()
    with child(PROGRAM, tmp_path / "agents.db", "answers") as second:
        assert second.line() == paying, "the same tool call, with the same idempotency key"
        assert second.line() == "model"
        assert second.line() == '{"look_up":"12 euros","pay":"paid"}'
