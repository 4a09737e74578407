from dataclasses import dataclass, field

from pydantic_ai import Agent, RunContext

import durable
from durable.pydantic_ai import Durability


@dataclass
class Cart:
    items: list[str] = field(default_factory=list)


seller = Agent("test", name="seller", deps_type=Cart, capabilities=[Durability()])


@seller.tool
async def add(run: RunContext[Cart], item: str) -> None:
    run.deps.items.append(item)


@durable.workflow
async def shop(ctx: durable.Context, request: str) -> list[str]:
    cart = Cart()  # made here, so that each replay begins with an empty cart
    await seller.run(request, deps=cart)
    await ctx.receive("confirmed")
    return cart.items
