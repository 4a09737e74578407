from pydantic_ai import Agent, RunContext
from pydantic_ai.capabilities import RetryOnModelErrors
from pydantic_ai.exceptions import ModelRateLimitError
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel

import durable
from durable.pydantic_ai import Durability

refusals = [ModelRateLimitError("pretend", "429 Too Many Requests")]


async def pretend(messages, _info):
    """A model that asks for one payment, and then answers 429 once."""
    if len(messages) == 1:
        return ModelResponse([ToolCallPart("pay", {"invoice": "7"})])
    if refusals:
        print("the model answers 429")
        raise refusals.pop()
    return ModelResponse([TextPart(messages[-1].parts[0].content)])


clerk = Agent(
    FunctionModel(pretend),
    name="clerk",
    deps_type=durable.Context,
    capabilities=[RetryOnModelErrors(max_attempts=5), Durability()],
)


@durable.function(limit=durable.Limit("bank", per_second=2))
async def send_money(invoice: str) -> str:
    print("paying", invoice)  # give a real bank current_call().idempotency_key
    return f"invoice {invoice} is paid"


@clerk.tool(durable=False)
async def pay(run: RunContext[durable.Context], invoice: str) -> str:
    if not await run.deps.receive(f"approve-{invoice}", bool):
        return f"invoice {invoice} was refused"
    return await run.deps.call(send_money, invoice)


@durable.workflow(limit=durable.Limit("clerks", at_once=5))
async def settle(ctx: durable.Context, request: str) -> str:
    return (await clerk.run(request, deps=ctx)).output


if __name__ == "__main__":
    with durable.open("office.db") as runtime:
        handle = runtime.submit(settle, "Pay invoice 7")
        handle.send("approve-7", True)
        print(handle.result())
