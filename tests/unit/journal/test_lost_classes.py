"""The log names a value that will come back without its class: once, with its place and the hint to write, not its content."""

import collections
import contextvars
import dataclasses
import datetime
import decimal
import enum
import http
import uuid
from datetime import date
from typing import Any, NamedTuple, TypedDict

import pytest
from support.memory_nodes import asynchronous, open_node

import durable
from durable.journal.codec import encode_value, value_type
from durable.journal.values import lost_classes, untyped_keys

DAY = date(4242, 1, 1)


class Verdict(enum.Enum):
    FRAUD = 2


class Line(TypedDict):
    due: date


class Point(NamedTuple):
    x: int


@dataclasses.dataclass
class Order:
    placed: date
    extra: dict


@dataclasses.dataclass
class Restoring:
    placed: Any

    def __post_init__(self):
        self.placed = date.fromisoformat(str(self.placed))


@pytest.fixture(autouse=True)
def _no_warning_yet(monkeypatch):
    monkeypatch.setattr(lost_classes, "_settled_sources", set())
    monkeypatch.setattr(lost_classes, "_value_counts", collections.Counter())
    monkeypatch.setattr(untyped_keys, "_warned_names", set())


def warnings_for(value, hint, caplog):
    for _ in range(2):
        value_type(hint).encode(value, "load: result")
    return caplog.messages


@pytest.mark.parametrize(("value", "hint", "place", "remedy"), [
    (DAY, Any, "", "declare it as date"),
    ({"due": DAY, "zip": "01234"}, dict, "['due']", "as a TypedDict with a type for every key, and date for this one"),
    (["violin", DAY], list, "[1]", "as a tuple with a type for every item, and date for this one"),
    ({"key_SecretWords": DAY, "other": None}, dict, "[...]", "as dict[str, date | None]"),
    ({"due": DAY}, dict[str, Any] | None, "['due']", "declare what holds it as dict[str, date]"),
    ({"4242-4242": DAY}, dict, "[...]", "as dict[str, date]"),
    ({"anna smith": DAY}, dict, "[...]", "as dict[str, date]"),
    ([None, DAY], list, "[1]", "as list[date | None]"),
    ({DAY}, set, "[0]", "as set[date]"),
    ((DAY, DAY), Any, "[0]", "as tuple[date, ...]"),
    ((1, DAY), tuple[int, Any], "[1]", "declare it as date"),
    (Order(DAY, {"paid": DAY}), Order, ".extra['paid']", "as dict[str, date]"),
    (Order(DAY, {}), dict, ".placed", "as Order"),
    (Order(DAY, {}), dict[str, Any], ".placed", "as Order"),
    ([{"paid": None}] * 500 + [{"paid": DAY}], list[dict], "[500]['paid']", "as dict[str, date]"),
    ({f"column {number}": 0 for number in range(50)} | {"due": DAY}, dict, "['due']", "date for this one"),
    ([[[[[[[DAY]]]]]]], Any, "[0]" * 7, "as list[date]"),
])  # fmt: skip
def test_warning_has_the_place_and_the_hint_but_not_the_value(value, hint, place, remedy, caplog):
    [warning] = warnings_for(value, hint, caplog)
    assert warning.startswith(f"load: result{place} has the class date and no type hint")
    assert warning.endswith(f"{remedy}.")
    assert "4242" not in warning


LOST = [
    Verdict.FRAUD, b"text", {1}, Point(1), Order(DAY, {}), uuid.UUID(int=7), datetime.date(2030, 1, 1), datetime.time(9),
    datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC), datetime.timedelta(1),
]  # fmt: skip


@pytest.mark.parametrize("count", [1, 100])
@pytest.mark.parametrize("value", LOST, ids=lambda value: type(value).__name__)
def test_advised_hint_keeps_the_class_and_ends_the_warning(value, count, caplog):
    typed = value_type(list[type(value)])
    assert typed.decode(typed.encode([value] * count)) == [value] * count
    assert not caplog.messages
    [warning] = warnings_for([value] * count, list, caplog)
    assert warning.endswith(f"as list[{type(value).__name__}].")


@pytest.mark.parametrize(("value", "hint"), [
    ({"due": DAY}, Line), ({"due": DAY}, dict[str, date]), ((DAY, {"a": [1.5, None]}), tuple[date, dict]),
    (Order(DAY, {"note": "fragile"}), Order), ((1, "a"), Any), (http.HTTPStatus.OK, Any), (collections.Counter("a"), Any),
    ({"id": uuid.UUID(int=7)}, dict[str, str]), (DAY, date | dict), (Restoring(DAY), Restoring), ({1}, list),
])  # fmt: skip
def test_value_that_loses_nothing_or_only_as_declared_gets_no_warning(value, hint, caplog):
    assert warnings_for(value, hint, caplog) == []


def test_message_gets_no_warning_because_only_its_reader_knows_the_type(caplog):
    encode_value({"due": DAY}, "message")
    assert not caplog.messages


def test_class_that_first_appears_in_a_late_value_is_named(caplog):
    for _ in range(500):
        value_type(dict).encode({"shipped": None}, "load: result")
    assert len(warnings_for({"shipped": DAY}, dict, caplog)) == 1


def test_values_that_have_lost_nothing_are_searched_less_often_but_not_never(caplog, monkeypatch):
    monkeypatch.setattr(lost_classes, "_THEN_EVERY", 30)
    for extra in [{}] * 20 + [{"paid": DAY}] * 9:
        value_type(Order).encode(Order(DAY, extra), "load: result")
    assert not caplog.messages
    assert len(warnings_for(Order(DAY, {"paid": DAY}), Order, caplog)) == 1


def test_arrays_keep_their_class_and_do_not_hide_a_lost_one(caplog):
    numpy = pytest.importorskip("numpy")
    assert warnings_for({"scores": numpy.arange(3), "best": numpy.int64(2)}, dict, caplog) == []
    assert len(warnings_for({"scores": numpy.arange(3), "due": DAY}, dict, caplog)) == 1


def test_open_field_of_a_pydantic_model_is_searched(caplog):
    pydantic = pytest.importorskip("pydantic")
    model = pydantic.create_model("Quote", placed=(date, ...), extra=(Any, None))
    assert warnings_for(model(placed=DAY, extra="note"), model, caplog) == []
    assert warnings_for({"placed": DAY}, model, caplog) == []
    [warning] = warnings_for(model(placed=DAY, extra=DAY), model, caplog)
    assert warning.startswith("load: result.extra has the class date")


@pytest.mark.parametrize("is_declared", [True, False])
def test_search_sets_off_no_warning_of_a_deprecated_field(is_declared, caplog, recwarn):
    pydantic = pytest.importorskip("pydantic")
    model = pydantic.create_model("Quote", cents=(int, pydantic.Field(deprecated=True)), extra=(Any, None))
    [warning] = warnings_for(model(cents=1, extra=DAY), model if is_declared else dict, caplog)
    assert warning.startswith("load: result.extra has the class date")
    assert recwarn.list == []


@durable.function("lost-load")
async def load(day) -> dict:
    return {"due": DAY}


@durable.workflow("lost-bill")
async def bill(ctx, verdict):
    line = await ctx.call(load, datetime.date(2030, 1, 1))
    await ctx.sleep(0.01)
    return line["due"], DAY


@asynchronous
async def test_each_argument_and_result_is_named_once_and_comes_back_as_released(caplog):
    async with await open_node(park_after=0) as node:
        for _ in range(2):
            assert await (await node.submit(bill, Verdict.FRAUD)) == ["4242-01-01", "4242-01-01"]
    places = [message.partition(" has ")[0] for message in caplog.messages]
    assert places == ["lost-bill: input", "lost-load: args[0]", "lost-load: result['due']", "lost-bill: result[1]"]


def test_function_that_is_defined_anew_is_named_again(own_registrations, caplog):
    for _ in range(2):
        function = durable.function("lost-due")(lambda: DAY)
        function.result_type.encode(DAY, "lost-due: result")
    assert len(caplog.messages) == 2


@durable.workflow("lost-ids")
async def draws_ids(ctx) -> None:
    for number in range(3):
        await ctx.side_effect(f"id-{number}", uuid.uuid4)
    assert isinstance(await ctx.side_effect("typed", lambda: uuid.uuid4(), uuid.UUID), uuid.UUID)


@asynchronous
async def test_side_effect_is_named_once_although_its_name_varies(caplog):
    async with await open_node() as node:
        await (await node.submit(draws_ids))
    [warning] = caplog.messages
    assert warning.endswith("declare it as UUID, in the `type` of this side effect.")


async def run_with_state(key, value, **reading):
    @durable.workflow("lost-fees")
    async def fees(ctx) -> bool:
        ctx.state[key] = value
        await ctx.sleep(0.01)
        return key in ctx.state and ctx.state.get(key, **reading) == ctx.state.get(key, **reading) == value

    async with await open_node(park_after=0) as node:
        return await (await node.submit(fees))


@pytest.mark.parametrize(("key", "value", "hint", "problem"), [
    ("last_fee", DAY, date, "state['last_fee'] has the class date"),
    ("4242-4242", [DAY], list[date], "state[...][0] has the class date"),
    ("seats", {1: "Ada"}, dict[int, str], "state holds a dict whose int keys"),
])  # fmt: skip
@asynchronous
async def test_state_is_named_once_if_it_is_read_without_its_type(key, value, hint, problem, caplog, own_registrations):
    assert await run_with_state(key, value, type=hint)
    assert not caplog.messages
    assert not await run_with_state(key, value)
    [warning] = caplog.messages
    assert warning.startswith(f"lost-fees: {problem}")
    assert warning.endswith("in the `type` of `ctx.state.get`.")


@pytest.mark.parametrize("value", [7, {"a": [None]}, decimal.Decimal("2.50"), [decimal.Decimal(1)]], ids=str)
@asynchronous
async def test_state_that_comes_back_whole_gets_no_warning(value, caplog, own_registrations):
    assert await run_with_state("total", value)
    assert not caplog.messages


def test_record_without_a_place_for_hints_is_told_to_become_a_dataclass(caplog):
    instalment_class = collections.namedtuple("Instalment", "due")
    [warning] = warnings_for([instalment_class(DAY)], list[instalment_class], caplog)
    assert warning.endswith("make Instalment a dataclass with a hint for each field, and declare it as date.")


@asynchronous
async def test_rounding_that_functions_would_not_see_is_named_with_an_edit_that_works(caplog, monkeypatch, own_registrations):
    async def rounded():
        with decimal.localcontext(rounding=decimal.ROUND_HALF_UP):
            round_off = durable.function("lost-round")(lambda: decimal.Decimal("2.5").quantize(1))

            @durable.workflow("lost-vat")
            async def vat(ctx):
                return await ctx.call(round_off), decimal.Decimal("2.5").quantize(1)

        async with await open_node() as node:
            return await (await node.submit(vat))

    assert await rounded() == [2, 2]
    [warning] = caplog.messages
    assert "`decimal.DefaultContext.rounding = 'ROUND_HALF_UP'`" in warning
    monkeypatch.setattr(decimal.DefaultContext, "rounding", "ROUND_HALF_UP")
    assert await rounded() == [3, 3]


@pytest.mark.parametrize("has_context", [False, True])
def test_default_context_may_be_changed_after_a_definition(has_context, caplog, monkeypatch, own_registrations):
    def program():
        if has_context:
            decimal.getcontext()
        durable.function("lost-first")(lambda: None)
        monkeypatch.setattr(decimal.DefaultContext, "rounding", decimal.ROUND_HALF_UP)
        durable.function("lost-second")(lambda: None)
        return decimal.getcontext().rounding

    assert contextvars.Context().run(program) == (decimal.ROUND_HALF_EVEN if has_context else decimal.ROUND_HALF_UP)
    assert not caplog.messages
