"""The workflows of the tests in ``tests/postgres``, which also run them in processes of their own."""

from __future__ import annotations

import asyncio
import os
from collections import Counter
from typing import Any

import durable
from durable import Context

RAN: Counter[str] = Counter()
"""How often the body of each call has run in this process."""


@durable.function
async def pg_note(number: int) -> int:
    RAN[durable.current_call().idempotency_key] += 1
    return number


@durable.workflow
async def pg_steps(ctx: Context, count: int) -> int:
    return sum([await ctx.call(pg_note, number) for number in range(count)])


@durable.workflow
async def pg_echo(ctx: Context, value: Any) -> Any:
    return value


@durable.function
async def pg_same(value: Any) -> Any:
    return value


@durable.workflow
async def pg_relays(ctx: Context, value: Any) -> Any:
    return await ctx.call(pg_same, value)


@durable.workflow
async def pg_fails(ctx: Context, message: str) -> None:
    raise ValueError(message)


@durable.workflow
async def pg_collects(ctx: Context) -> list[Any]:
    got = []
    while (message := await ctx.receive("mail")) != "end":
        got.append(message)
    return got


@durable.workflow
async def pg_writes(ctx: Context, receiver: str) -> None:
    for number in range(3):
        await ctx.send(receiver, "mail", number)


@durable.workflow
async def pg_sleeps(ctx: Context, seconds: float) -> str:
    await ctx.sleep(seconds)
    return "awake"


@durable.function
async def pg_process_id(gate: str) -> int:
    """Says that it has begun, and ends when a file appears."""
    print("begun", flush=True)
    while not os.path.exists(gate):  # noqa: PTH110
        await asyncio.sleep(0.01)
    return os.getpid()


@durable.workflow
async def pg_whose(ctx: Context, gate: str) -> int:
    return await ctx.call(pg_process_id, gate)


BANK = """
    create table durable.accounts as select generate_series(0, 49) as id, 1000 as balance;
    create table durable.ledger (transfer text)"""


def _statements(schema: str, number: int) -> list[tuple[str, list[Any]]]:
    change = f"update {schema}.accounts set balance = balance + %s where id = %s"
    legs = sorted([(number % 50, -7), ((7 * number + 1) % 50, 7)])
    entry = f"insert into {schema}.ledger values (%s)", [durable.current_call().workflow_id]
    return [*((change, [amount, account]) for account, amount in legs), entry]


@durable.transaction(retry=durable.RetryPolicy(max_attempts=5))
async def pg_move(db: Any, schema: str, number: int) -> int:
    for statement in _statements(schema, number):
        await db.execute(*statement)
    return number


@durable.transaction(retry=durable.RetryPolicy(max_attempts=5), isolation="serializable")
def pg_move_blocking(db: Any, schema: str, number: int) -> int:
    for statement in _statements(schema, number):
        db.execute(*statement)
    return number


@durable.workflow
async def pg_transfer(ctx: Context, order: tuple[str, int]) -> int:
    return await ctx.call(pg_move if order[1] % 4 else pg_move_blocking, *order)


@durable.workflow
async def pg_everything(ctx: Context, schema: str) -> list[Any]:
    """A call, a transaction, a timer, a child and messages."""
    await ctx.call(pg_note, 1)
    moved = await ctx.call(pg_move, schema, 1)
    await ctx.sleep(0.01)
    await ctx.start(pg_writes, ctx.workflow_id)
    return [moved, *[await ctx.receive("mail") for _ in range(3)]]
