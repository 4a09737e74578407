"""The rivals in ``ctx.first`` may share an operation."""

import asyncio
from itertools import combinations, permutations

import pytest
from support.memory_nodes import asynchronous, open_node

from durable import Context, workflow

APPROVERS = ("finance", "legal", "sales")


@workflow("races-two-of-three")
async def any_two_approve(ctx: Context) -> str:
    approvals = {approver: ctx.receive(approver) for approver in APPROVERS}
    pairs = {f"{one} {other}": asyncio.gather(approvals[one], approvals[other]) for one, other in combinations(APPROVERS, 2)}
    winner = await ctx.first(**pairs)
    await ctx.receive("go on")
    return winner.name


@workflow("races-part-and-whole")
async def part_and_whole(ctx: Context) -> str:
    legal = ctx.receive("legal")
    winner = await ctx.first(late=ctx.receive("late"), main=legal, both=asyncio.gather(legal, ctx.receive("sales")))
    await ctx.receive("go on")
    return winner.name


async def winner_after(flow, channels) -> str:

    async with await open_node(park_after=0.0) as node:
        handle = await node.submit(flow)
        for channel in (*channels, "go on"):
            await handle.send(channel)
        return await handle


@pytest.mark.parametrize("approvers", list(permutations(APPROVERS, 2)), ids=" ".join)
@asynchronous
async def test_any_two_of_three_approvals_win(approvers, caplog) -> None:
    assert await winner_after(any_two_approve, approvers) == " ".join(sorted(approvers))
    assert caplog.messages == []


@asynchronous
async def test_gather_loses_beside_its_own_last_part(caplog) -> None:
    assert await winner_after(part_and_whole, ["sales", "late"]) == "late"
    assert caplog.messages == []
