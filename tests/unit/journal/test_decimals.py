"""A `Decimal` comes back without a type hint. Its mark changes nothing else: not the JSON, and not a part that has a type."""

import collections
import dataclasses
import enum
import json
import math
from collections.abc import Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple, TypedDict
from zoneinfo import ZoneInfo

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from durable.errors import EncodingError
from durable.journal.codec import ANY, encode_value, value_type
from durable.journal.values import built_ins, marks, summaries
from durable.journal.values.encodings import WRITERS

PRICE = Decimal("12.50")
NOON = datetime(2030, 1, 1, 12, tzinfo=ZoneInfo("Europe/Zurich"))


@dataclasses.dataclass
class Line:
    code: str
    price: Decimal


@dataclasses.dataclass
class GiftLine(Line):
    wrapping: Decimal


@dataclasses.dataclass
class Order:
    code: str
    total: Decimal
    extra: dict
    tags: list[Annotated[str, {"unhashable": True}]] = dataclasses.field(default_factory=list)


@dataclasses.dataclass
class Checked:
    amount: Any

    def __post_init__(self):
        assert self.amount > 0


@dataclasses.dataclass
class Parsed:
    amount: Any

    def __post_init__(self):
        self.amount = Decimal(self.amount.replace(",", ""))


class Pair(NamedTuple):
    code: str
    price: Decimal


class Row(TypedDict):
    code: str
    anything: Any


class Vat(enum.Enum):
    STANDARD = Decimal("0.19")


def unmarked_json(value, hint):
    return marks.to_stored(msgspec.json.encode(WRITERS[2].to_json_form(value, hint)))


@pytest.mark.parametrize(("value", "hint"), [
    *[(Decimal(text), Any) for text in ("12", "-0.10", "1E+3", "1E-30", "NaN", "sNaN", "Infinity", "-Infinity")],
    ({"price": PRICE, "zip": "12.50"}, dict), ({"price": PRICE}, dict[str, Any] | None), ({"price": PRICE}, Mapping),
    ({PRICE: PRICE}, dict), ({PRICE: 1}, Any), ({PRICE: 1}, dict[Any, int]), ({7: PRICE}, dict[int, Any]),
    ([{"price": PRICE}] * 40, list[dict]), ([PRICE, None], list), ([PRICE], Sequence), ({PRICE}, set), ((PRICE, "1"), tuple),
    ((PRICE, PRICE, "12.50"), tuple[Decimal, Any, str]), (PRICE, object), (PRICE, Any | None), ([PRICE], dict | list),
    ({"code": "1", "anything": PRICE}, Row), (Order("1", PRICE, {"tip": PRICE}, ["a"]), Order),
    ({NOON: PRICE}, dict[datetime, Any]), ((NOON, PRICE), tuple[datetime, Any]), ([math.inf, PRICE], Any),
    ((Vat.STANDARD, PRICE), tuple[Vat, Any]), ((GiftLine("1", PRICE, PRICE), PRICE), tuple[Line, Any]),
    (collections.Counter(tea=PRICE), collections.Counter),
])  # fmt: skip
def test_decimal_comes_back_and_only_its_mark_is_new(value, hint):
    data = value_type(hint).encode(value)
    assert repr(value_type(hint).decode(data)) == repr(value)
    assert built_ins.without_marks(data) == unmarked_json(value, hint)
    assert json.loads(data) == json.loads(unmarked_json(value, hint))


@pytest.mark.parametrize(("value", "plain"), [
    (Line("1", PRICE), {"code": "1", "price": PRICE}), (Pair("1", PRICE), ("1", PRICE)), (Checked(PRICE), {"amount": PRICE}),
    (GiftLine("1", PRICE, PRICE), {"code": "1", "price": PRICE, "wrapping": PRICE}), (Vat.STANDARD, Decimal("0.19")),
    ({PRICE, Decimal(2), "3"}, [PRICE, Decimal(2), "3"]), ({date(2030, 1, 1): PRICE}, {date(2030, 1, 1): PRICE}),
])  # fmt: skip
def test_undeclared_record_becomes_plain_json_and_keeps_its_decimals(value, plain):
    assert ANY.decode(ANY.encode(value)) == plain
    assert ANY.decode(encode_value(value)) == plain


@pytest.mark.parametrize(("message", "hint", "expected"), [
    (PRICE, str, "12.50"), (PRICE, Decimal, PRICE), (PRICE, str | dict, "12.50"), (PRICE, Decimal | list, PRICE),
    (PRICE, Literal["12.50"], "12.50"), ([PRICE], list[str | None], ["12.50"]), ({PRICE: PRICE}, dict[str, Any], {"12.50": PRICE}),
    ({PRICE: PRICE}, dict[Decimal, str], {PRICE: "12.50"}),
    ([PRICE, PRICE], tuple[msgspec.Raw, Any], (msgspec.Raw(b'"12.50"'), PRICE)),
    ({"code": PRICE, "anything": PRICE}, Row, {"code": "12.50", "anything": PRICE}),
])  # fmt: skip
def test_declared_type_of_the_reader_decides(message, hint, expected):
    assert value_type(hint).decode(encode_value(message)) == expected


def test_post_init_sees_the_decimal():
    assert value_type(Checked).decode(value_type(Checked).encode(Checked(PRICE))) == Checked(PRICE)


def test_post_init_that_expects_text_gets_it():
    assert value_type(Parsed).decode(value_type(Parsed).encode(Parsed("1,200"))) == Parsed("1,200")


def test_misfit_is_named_without_the_mark():
    with pytest.raises(EncodingError, match="Expected `int`, got `str`"):
        value_type(tuple[int, Any]).decode(encode_value([PRICE, PRICE]))


@pytest.mark.parametrize(("value", "hint"), [(PRICE, Decimal), (Line("1", PRICE), Line), (Order("1", PRICE, {"a": "1"}), Order)])
def test_declared_decimal_has_no_mark(value, hint):
    assert value_type(hint).encode(value) == unmarked_json(value, hint)


def test_foreign_json_cannot_pass_for_a_decimal():
    assert ANY.decode(encode_value([msgspec.Raw(rb'"\u00312"'), r'"\u00312"', r"\u00312"])) == ["12", r'"\u00312"', r"\u00312"]
    assert ANY.decode(rb'"\u004eobody"') == "Nobody"


def test_people_and_searches_see_the_plain_text():
    data = encode_value({"price": PRICE})
    assert (
        marks.public_json(data) == summaries.summarized(data.decode()) == summaries.searchable(data.decode()) == '{"price":"12.50"}'
    )


def test_people_see_the_plain_text_of_a_schedules_input():
    plan_json = encode_value({"input_json": encode_value(PRICE).decode()}).decode()
    assert json.loads(summaries.summarized(plan_json)) == {"input_json": '"12.50"'}


@pytest.fixture
def pydantic():
    return pytest.importorskip("pydantic")


def test_undeclared_model_keeps_its_decimals(pydantic):
    simple = pydantic.create_model("Simple", code=str, price=Decimal)
    with_zone = pydantic.create_model("WithZone", at=datetime, lines=list[simple])
    line = simple(code="12.50", price=PRICE)
    assert ANY.decode(ANY.encode(line)) == {"code": "12.50", "price": PRICE}
    assert ANY.decode(ANY.encode(with_zone(at=NOON, lines=[line])))["lines"] == [{"code": "12.50", "price": PRICE}]
    assert value_type(simple).decode(encode_value(line)) == line


def test_open_field_of_a_model_keeps_its_decimals(pydantic):
    model = pydantic.create_model("Quote", total=Decimal, day=date, extra=dict, note=(str, ""), __config__={"strict": True})
    quote = model(total=PRICE, day=date(2030, 1, 1), extra={"tip": PRICE, "zip": "12.50", "rates": {PRICE: 1}})
    quote_read = value_type(model).decode(value_type(model).encode(quote))
    assert quote_read == quote
    assert quote_read.model_fields_set == quote.model_fields_set


@pytest.mark.parametrize("meta", [{}, {"tip": PRICE}])
def test_model_with_an_open_field_keeps_the_form_of_its_unions(pydantic, meta):
    model = pydantic.create_model("Offer", price=str | Decimal, meta=dict[str, Any])
    offer = model(price=PRICE, meta=meta)
    data = value_type(model).encode(offer)
    assert value_type(model).decode(data) == offer
    assert built_ins.without_marks(data) == unmarked_json(offer, model)


def test_open_field_of_a_subclass_keeps_its_decimals_in_a_message(pydantic):
    base = pydantic.create_model("Item", price=Decimal)
    gift = pydantic.create_model("GiftItem", extra=dict, __base__=base)(price=PRICE, extra={"tip": PRICE})
    assert value_type(base).decode(encode_value(gift)) == gift


def test_typed_field_beside_an_open_one_reads_a_message_as_text(pydantic):
    model = pydantic.create_model("Payment", amount=str | float, extra=dict)
    payment = value_type(model).decode(encode_value({"amount": PRICE, "extra": {"tip": PRICE}}))
    assert (payment.amount, payment.extra) == ("12.50", {"tip": PRICE})


def test_model_whose_field_has_an_unhashable_type_is_written(pydantic):
    model = pydantic.create_model("Tagged", total=Decimal, tags=list[Annotated[str, {"a": 1}]], extra=dict)
    tagged = model(total=PRICE, tags=["a"], extra={})
    assert value_type(model).decode(value_type(model).encode(tagged)) == tagged


def test_model_that_only_json_can_restore_stays_whole(pydantic):
    config = {"ser_json_bytes": "base64", "val_json_bytes": "base64"}
    model = pydantic.create_model("Scan", image=bytes, total=Decimal, extra=dict, __config__=config)
    scan = model(image=b"\xff\x00", total=PRICE, extra={})
    assert value_type(model).decode(encode_value(scan)) == scan


def test_message_that_fits_a_model_only_as_text_still_fits(pydantic):
    model = pydantic.create_model("Note", amount=str, extra=dict)
    assert value_type(model).decode(encode_value({"amount": PRICE, "extra": {}})).amount == "12.50"


AMOUNTS = st.decimals(allow_nan=False)
TEXTS = st.text('"\\u0031.-:$N', max_size=8) | AMOUNTS.map(str)
VALUES = st.recursive(
    AMOUNTS | TEXTS | st.integers(-9, 9) | st.none(),
    lambda parts: (
        st.lists(parts, max_size=3) | st.dictionaries(TEXTS, parts, max_size=3) | st.dictionaries(AMOUNTS, parts, max_size=3)
    ),
)


@settings(derandomize=True, deadline=None)
@given(VALUES)
def test_any_mix_of_text_and_decimals_comes_back(value):
    data = encode_value(value)
    assert repr(ANY.decode(data)) == repr(value)
    assert built_ins.without_marks(data) == msgspec.json.encode(value)
