"""A pydantic model gains an optional field while executions are open, and loses it again in a rollback."""

import asyncio
from datetime import datetime
from zoneinfo import ZoneInfo

import pydantic
import pytest
from pydantic.alias_generators import to_camel
from support.memory_nodes import in_virtual_time, open_node

import durable
from durable.storage import InMemoryStore

pytestmark = pytest.mark.usefixtures("own_registrations")
NOTE = {"gift_note": (str | None, None)}
CONFIGS = {"forbid": {"extra": "forbid"}, "aliases": {"alias_generator": to_camel, "serialize_by_alias": True}}
ITEMS = {
    "bytes": b"\xff",
    "zone": datetime(2026, 3, 28, tzinfo=ZoneInfo("Europe/Zurich")),
    "large": "x" * 70_000,
    "inf": float("inf"),
}
SHAPES = ["plain", "list", "nested", "mapping", "root", "forbid", "aliases", "bytes", "zone", "inf"]


def release(shape, new_fields, **set_fields):
    """Register a workflow that passes its input on, and return it with an input."""
    item = ITEMS.get(shape, "tea")
    line_class = pydantic.create_model("Line", __config__=CONFIGS.get(shape), item=(type(item), ...), pieces=(int, 1), **new_fields)
    line = line_class(item=item, **set_fields)
    order = {
        "list": [line, line],
        "nested": pydantic.create_model("Order", lines=(list[line_class], ...))(lines=[line, line]),
        "mapping": pydantic.create_model("Order", lines=(dict[int, line_class], ...))(lines={1: line, 0: line}),
        "root": pydantic.RootModel[list[line_class]]([line]),
    }.get(shape, line)
    hint = list[line_class] if shape == "list" else type(order)

    @durable.function("optional-charge")
    async def charge(order: hint) -> hint:
        return order

    @durable.workflow("optional-checkout")
    async def checkout(ctx: durable.Context, given_order: hint) -> str:
        ctx.checkpoint(None if shape == "large" else given_order)
        await ctx.call(charge, order=await ctx.call(charge, given_order))
        await ctx.call(charge, order)
        return await ctx.receive("approval")

    return checkout, order


async def result_across(first_release, second_release, *, submits_again=True):
    store = InMemoryStore.open()
    async with await open_node(store) as node:
        await node.submit(*first_release(), "order")
        await asyncio.sleep(60)
    checkout, order = second_release()
    async with await open_node(store) as node:
        if submits_again:
            await node.submit(checkout, order, "order")
        await node.handle("order").send("approval", "approved")
        return await node.handle("order")


@pytest.mark.parametrize("shape", [*SHAPES, "large"])
@in_virtual_time
async def test_new_optional_field_stops_nothing(shape):
    assert await result_across(lambda: release(shape, {}), lambda: release(shape, NOTE)) == "approved"


@pytest.mark.parametrize("shape", SHAPES)
@in_virtual_time
async def test_rollback_of_an_optional_field_stops_nothing(shape):
    assert await result_across(lambda: release(shape, NOTE), lambda: release(shape, {})) == "approved"


@pytest.mark.parametrize(
    ("first_release", "second_release"),
    [
        (lambda: release("nested", {}), lambda: release("nested", NOTE, gift_note=None)),
        (lambda: release("nested", NOTE, gift_note="Enjoy"), lambda: release("nested", {})),
        (lambda: release("nested", {}), lambda: release("nested", NOTE, pieces=2)),
        (lambda: release("nested", NOTE), lambda: release("nested", {"gift_note": (str | None, "Enjoy")})),
    ],
    ids=["new field is set", "lost field was set", "another value", "another default"],
)
@in_virtual_time
async def test_real_change_still_diverges(first_release, second_release):
    with pytest.raises(durable.NonDeterminismError):
        await result_across(first_release, second_release, submits_again=False)


@in_virtual_time
async def test_submit_with_another_input_is_shown_the_difference():
    with pytest.raises(durable.WorkflowAlreadyExists, match=r'…x+","pieces":1}, not …x+","pieces":2}'):
        await result_across(lambda: release("large", {}), lambda: release("large", {}, pieces=2))
