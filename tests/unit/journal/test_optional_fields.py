"""A pydantic model gains an optional field while executions are open, and loses it again in a rollback."""

import asyncio
from datetime import datetime
from zoneinfo import ZoneInfo

import pydantic
import pytest
from pydantic.alias_generators import to_camel
from support.memory_nodes import in_virtual_time, open_node

import durable
from durable.journal.values import marks, optional_fields
from durable.journal.values.pydantic_values import Misfit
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


def noted(data, *unset_paths):
    return marks.to_stored(marks.add_note(data, marks.UNSET, unset_paths))


@pytest.mark.parametrize(
    ("data", "other_data", "are_same"),
    [
        pytest.param(b'{"tips":[1]}', b'{"tips":[1,2]}', False, id="longer list"),
        pytest.param(b'{"tips":[]}', b'{"tips":{}}', False, id="list and mapping"),
        pytest.param(b'{"part.of":1,"sum":1}', b'{"part.of":1,"sum":2}', False, id="key like a wrapper's"),
        pytest.param(noted(b'{"sum":1,"tip":5}', "line.tip"), b'{"sum":1}', False, id="unset in an excluded model"),
        pytest.param(noted(b'{"line":{"tip":5},"sum":1}', "tip"), b'{"line":{},"sum":1}', False, id="unset in the outer model"),
        pytest.param(noted(b'{"lines":[]}', "lines.0.tip"), b'{"lines":[]}', True, id="item that is not written"),
        pytest.param(noted(b'{"lines":"tea"}', "lines.0.tip"), b'{"lines":"tea"}', True, id="list written as text"),
        pytest.param(noted(b'{"a":{"root":1,"tip":0}}', "root.0.tip"), b'{"a":{"root":1}}', True, id="field named root"),
    ],
)
def test_comparison_overlooks_only_the_fields_that_a_note_names(data, other_data, are_same):
    assert optional_fields.are_same_but_for_unset(data, other_data) is are_same
    assert optional_fields.are_same_but_for_unset(other_data, data) is are_same


def test_field_that_is_set_to_its_default_differs_only_if_set_fields_are_compared():
    data = b'{"tip":0}'
    assert optional_fields.are_same_but_for_unset(noted(data, "tip"), data)
    assert not optional_fields.are_same_but_for_unset(noted(data, "tip"), data, compare_set_fields=True)


def test_earlier_form_lacks_an_unset_field_inside_a_list():
    data = noted(b'{"lines":[{"sum":1,"tip":0},{"sum":2,"tip":0}]}', "lines.0.tip")
    assert list(optional_fields.earlier_forms(data)) == [b'{"lines":[{"sum":1},{"sum":2,"tip":0}]}']


def test_only_an_unset_field_that_the_model_forbids_is_dropped():
    line_class = pydantic.create_model("Line", __config__=CONFIGS["forbid"], pieces=(int, 2), price=(int, 0))
    line = {"pieces": 1, "price": "free", "tip": 5, "gift_note": None}
    with pytest.raises(pydantic.ValidationError) as refusal:
        line_class(**line)
    assert not optional_fields.drop_forbidden(line, ["gift_note"], ValueError("not pydantic's"))
    assert optional_fields.drop_forbidden(line, ["pieces", "price", "gift_note"], Misfit(refusal.value))
    assert line == {"pieces": 1, "price": "free", "tip": 5}
