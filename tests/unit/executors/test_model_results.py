"""A function's pydantic model is read at its workflow's turn, unless the moment of reading could matter."""

import asyncio
import gc
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Annotated, Any
from uuid import UUID

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import AfterValidator, BaseModel, Field, FutureDatetime, create_model, model_validator
from support.memory_nodes import in_virtual_time, open_node

import durable
from durable import Context, EncodingError
from durable.journal.codec import ValueType
from durable.journal.values.pydantic_values import is_always_readable

quote_counts: list[int] = []


class Quote(BaseModel):
    cents: int = Field(ge=0)


@durable.function
async def count_quotes(cents: int) -> Quote:
    quote_counts.append(sum(type(each) is Quote for each in gc.get_objects()))
    return Quote.model_construct(cents=cents)


@durable.workflow
async def ask_for_quote(ctx: Context, cents: int) -> int | None:
    try:
        return (await ctx.call(count_quotes, cents)).cents
    except EncodingError:
        return None


@in_virtual_time
async def test_models_do_not_pile_up_while_their_workflows_wait_for_a_turn() -> None:
    quote_counts.clear()
    async with await open_node() as runtime:
        handles = await asyncio.gather(*(runtime.submit(ask_for_quote, cents) for cents in range(5)))
        assert await asyncio.gather(*(handle.result() for handle in handles)) == [0, 1, 2, 3, 4]
    assert quote_counts == [0] * 5


@in_virtual_time
async def test_a_model_that_breaks_its_constraint_still_fails_its_step() -> None:
    async with await open_node() as runtime:
        handle = await runtime.submit(ask_for_quote, -1)
        assert await handle.result() is None


class Checked(BaseModel):
    @model_validator(mode="after")
    def _check(self) -> "Checked":
        return self


class WithHook(BaseModel):
    def model_post_init(self, _context: Any) -> None:
        pass


@pytest.mark.parametrize(
    "hint",
    [Annotated[int, AfterValidator(abs)], FutureDatetime, Annotated[Decimal, Field(max_digits=5)], Any, dict, Checked, WithHook],
    ids=["validator", "clock", "decimal context", "any", "any inside", "model's validator", "hook"],
)
def test_a_model_whose_reading_may_run_code_or_depend_on_the_moment_is_read_at_once(hint: Any) -> None:
    assert not is_always_readable(create_model("Holder", items=(list[hint], ...)))


class Plain(BaseModel):
    text: str = Field(min_length=1)
    count: int
    ratio: float
    price: Decimal
    id: UUID
    day: date
    at: datetime
    quotes: dict[str, Quote] = {}


@given(
    st.builds(
        Plain.model_construct,
        text=st.text(st.characters()),
        count=st.integers() | st.sampled_from([10**400, True]),
        ratio=st.floats(),
        price=st.decimals() | st.just(Decimal("1e999999")),
        id=st.uuids(),
        day=st.dates(),
        at=st.datetimes(timezones=st.none() | st.just(UTC) | st.timezones()),
        quotes=st.dictionaries(st.text(), st.builds(Quote.model_construct, cents=st.integers(-1))),
    )
)
def test_a_model_that_is_always_readable_is_read_whenever_it_was_written(model: Plain) -> None:
    assert is_always_readable(Plain)
    try:
        data = ValueType(Plain).encode(model)
    except EncodingError:
        return
    assert ValueType(Plain).decode(data).model_dump_json() == model.model_dump_json()
