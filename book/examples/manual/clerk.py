from pydantic_ai import Agent

import durable
from durable.pydantic_ai import Durability

# The model "test" only pretends. Write the name of a real one.
clerk = Agent("test", name="clerk", capabilities=[Durability()])


@clerk.tool_plain
async def pay(invoice: str) -> str:
    key = durable.current_call().idempotency_key  # the same if the tool runs again
    return f"paid, and the bank knows it as {key}"


@durable.workflow
async def settle(ctx: durable.Context, request: str) -> str:
    return (await clerk.run(request)).output


if __name__ == "__main__":
    with durable.open("agents.db") as runtime:
        handle = runtime.submit(settle, "Pay invoice 7", "invoice-7")
        print(handle.result())
        for entry in handle.journal():
            print(entry.sequence_number, entry.name)
