"""A function's pydantic model is read at its workflow's turn, and is recorded only if that works."""

import asyncio
import decimal
import gc

import pydantic
import pytest
from support.memory_nodes import in_virtual_time, open_node, reached

import durable
from durable import Context, EncodingError, Status

refusals: list[Exception] = []
"""The error that the validator of an `ExpiringQuote` raises, once it has accepted one."""
quote_counts: list[int] = []
"""How many quotes were alive during each call of `count_quotes`."""
refunds: list[str] = []


@pytest.fixture(autouse=True)
def clear_lists() -> None:
    refusals.clear()
    quote_counts.clear()
    refunds.clear()


class Quote(pydantic.BaseModel):
    cents: int


class ExpiringQuote(pydantic.BaseModel):
    """It passes its validator when it is written, and never again."""

    cents: int

    @pydantic.field_validator("cents")
    @classmethod
    def _accept_once(cls, cents: int) -> int:
        if refusals:
            raise refusals[0]
        refusals.append(ValueError("it has expired") if cents else KeyError("a bug in the validator"))
        return cents


@durable.function
async def count_quotes() -> Quote:
    quote_counts.append(sum(type(each) is Quote for each in gc.get_objects()))
    return Quote(cents=1)


@durable.function
async def expiring_quote(cents: int) -> ExpiringQuote:
    await asyncio.sleep(10)
    return ExpiringQuote.model_construct(cents=cents)


@durable.function
async def refund(cents: int) -> None:
    refunds.append(f"{cents} cents")


@durable.workflow
async def ask_for_quote(ctx: Context) -> None:
    await ctx.call(count_quotes)


@durable.workflow
async def ask_for_expiring_quote(ctx: Context, cents: int) -> str:
    try:
        async with ctx.saga() as saga:
            await saga.call(expiring_quote, cents, undo=refund)
    except EncodingError as error:
        return str(error)
    return "accepted"


@in_virtual_time
async def test_models_do_not_pile_up_while_their_workflows_wait_for_a_turn() -> None:
    async with await open_node() as runtime:
        handles = await asyncio.gather(*(runtime.submit(ask_for_quote) for _ in range(5)))
        await asyncio.gather(*(handle.result() for handle in handles))
    assert quote_counts == [0] * 5


@pytest.mark.parametrize(("cents", "reason"), [(5, "it has expired"), (0, "its type raises KeyError")])
@in_virtual_time
async def test_a_model_that_is_refused_after_it_was_written_fails_its_step(cents: int, reason: str) -> None:
    async with await open_node() as runtime:
        handle = await runtime.submit(ask_for_expiring_quote, cents)
        assert reason in await asyncio.wait_for(handle.result(), 60)
    assert refunds == [f"{cents} cents"]


@in_virtual_time
async def test_a_model_that_is_refused_after_it_was_written_fails_the_step_of_a_paused_execution() -> None:
    async with await open_node() as runtime:
        handle = await runtime.submit(ask_for_expiring_quote, 5)
        await asyncio.sleep(1)
        await handle.pause()
        await reached(handle, Status.PAUSED)
        await asyncio.sleep(60)
        await handle.resume()
        assert "it has expired" in await asyncio.wait_for(handle.result(), 60)


class Bill(pydantic.BaseModel):
    total: decimal.Decimal

    @pydantic.field_validator("total")
    @classmethod
    def _drop_zeros(cls, total: decimal.Decimal) -> decimal.Decimal:
        return total.normalize()  # this rounds to the context's precision


@durable.function
async def bill() -> Bill:
    return Bill(total=decimal.Decimal("123456.78"))


@durable.workflow
async def collect_bills(ctx: Context) -> list[str]:
    return [str((await ctx.call(bill)).total) for _ in range(20)]


@durable.workflow
async def do_nothing(ctx: Context) -> None:
    pass


@in_virtual_time
async def test_a_validator_does_not_get_the_decimal_context_of_the_function_that_woke_its_turn() -> None:
    @durable.function
    async def submit_roughly() -> None:
        with decimal.localcontext(prec=6):
            for _ in range(50):
                await runtime.submit(do_nothing)

    @durable.workflow
    async def report_roughly(ctx: Context) -> None:
        await ctx.call(submit_roughly)

    async with await open_node() as runtime:
        report = await runtime.submit(report_roughly)
        bills = await runtime.submit(collect_bills)
        assert set(await bills.result()) == {"123456.78"}
        await report.result()
