"""Built-in values come back without a type hint. Their marks change nothing else: not the JSON, and not a part that has a type."""

import collections
import copy
import dataclasses
import enum
import json
import math
import pickle
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, date, datetime, time, timedelta
from typing import Any, NamedTuple, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pandas
import pydantic
import pytest
from hypothesis import given
from support.built_in_values import VALUES

from durable.errors import EncodingError
from durable.journal.codec import ANY, encode_value, is_type_missing, value_type
from durable.journal.values import built_ins, marks, summaries

DAY = date(2030, 1, 2)
NOON = datetime(2030, 1, 2, 12, tzinfo=ZoneInfo("Europe/Zurich"))
ID = UUID(int=7)


class Verdict(enum.Enum):
    FRAUD = "fraud"


class Level(enum.Enum):
    LOW = enum.auto()


class Outcome(enum.StrEnum):
    OK = "ok"


class Code(enum.IntEnum):
    CREATED = 201


@dataclasses.dataclass(frozen=True)
class Order:
    due: date
    verdict: Verdict
    meta: Any


class Sparse(msgspec.Struct, omit_defaults=True):
    meta: Any
    gift: bool = False


class Pair(NamedTuple):
    day: date
    anything: Any


class Row(TypedDict):
    day: str
    anything: Any


class Line(pydantic.BaseModel):
    due: date
    verdict: Verdict
    meta: Any


class Invoice(pydantic.BaseModel):
    lines: list[Line]
    first: Line | None = None


class Days(pydantic.BaseModel):
    days: set[date]
    by_id: dict[int, date]


class Note(pydantic.BaseModel):
    text: str


class Folder(pydantic.BaseModel):
    at: datetime
    by_name: dict[str, Line]
    others: tuple[Line | Note, ...]


@dataclasses.dataclass
class Parcel:
    due: date


@dataclasses.dataclass
class Gift(Parcel):
    meta: Any


class Reminder(Note):
    meta: Any


class Letter(pydantic.BaseModel):
    note: Note


def order(meta):
    return Order(DAY, Verdict.FRAUD, meta)


def line(meta):
    return Line(due=DAY, verdict=Verdict.FRAUD, meta=meta)


PLACES = {
    "alone": (Any, lambda value: value),
    "row": (list[dict], lambda value: [{"a": value}]),
    "one of many": (list, lambda value: [*[(1,)] * 40, value]),
    "last of many": (list, lambda value: [*[[1]] * 40, value]),
    "optional": (dict[str, Any] | None, lambda value: {"a": value}),
    "union": (dict | list, lambda value: [value]),
    "mapping": (Mapping[int, Any], lambda value: {7: value}),
    "tuple": (tuple, lambda value: (value,)),
    "beside types": (tuple[datetime, Any, Verdict], lambda value: (NOON, value, Verdict.FRAUD)),
    "named tuple": (Pair, lambda value: Pair(DAY, value)),
    "typed dict": (Row, lambda value: {"day": "2030-01-02", "anything": value}),
    "dataclass": (Order, order),
    "model": (Line, line),
    "subclass": (list[Parcel], lambda value: [Parcel(DAY), Gift(DAY, value)]),
    "subclass of a model": (Note, lambda value: Reminder(text="a", meta=value)),
    "nested model": (Invoice, lambda value: Invoice(lines=[line(value)], first=line(None))),
    "model with a zone": (Folder, lambda value: Folder(at=NOON, by_name={"a": line(value)}, others=())),
    "union of models": (Folder, lambda value: Folder(at=NOON, by_name={}, others=(Note(text="a"), line(value)))),
}
SAMPLES = [
    DAY, NOON, NOON.replace(tzinfo=None), NOON.astimezone(UTC), time(9), timedelta(0), timedelta(days=800), b"", b"abc", b"\xff",
    (), ((), [()]), (DAY, math.inf), {7: 50}, {-1.5: 1}, {DAY: 1, "a": 2}, {NOON: ()}, {b"\xff": 1}, "2030-01-02", "\t \t[",
]  # fmt: skip


@pytest.mark.parametrize("place", PLACES)
def test_built_in_comes_back_and_only_its_marks_are_new(place):
    hint, put = PLACES[place]
    declared = value_type(hint)
    for value in map(put, SAMPLES):
        for data in declared.encode(value), encode_value(value):  # a message is written without its type
            assert repr(declared.decode(data)) == repr(value)
            assert declared.path_of_undeclared_enum(data) is None
        if "model" not in place:
            assert built_ins.without_marks(declared.encode(value)) == declared.encode(value, encoding=2)


@given(VALUES)
def test_any_nested_value_comes_back_and_is_plain_json_to_a_parser(value):
    data = encode_value(value)
    assert repr(ANY.decode(data)) == repr(value)
    assert json.loads(data) == json.loads(encode_value(value, encoding=2))
    assert marks.are_same(data, encode_value(value, encoding=2))


@pytest.mark.parametrize("place", PLACES)
def test_id_comes_back_as_text_that_equals_it_however_often_it_travels(place):
    hint, put = PLACES[place]
    value = put({"id": ID})
    for _ in range(2):
        value = value_type(hint).decode(value_type(hint).encode(value))
        assert value == put({"id": ID})
        assert value == put({"id": str(ID)})


def test_id_as_text_acts_as_both():
    text = ANY.decode(encode_value(ID))
    assert isinstance(text, str)
    assert (text != ID, text != UUID(int=8), text in {str(ID)}) == (False, True, True)
    assert text.hex == ID.hex
    assert copy.deepcopy(text) == pickle.loads(pickle.dumps(text)) == ID


@pytest.mark.parametrize(("value", "expected"), [
    (order((1,)), {"due": DAY, "verdict": "fraud", "meta": (1,)}), (line((1,)), {"due": DAY, "verdict": "fraud", "meta": (1,)}),
    ({date(2031, 1, 1), DAY}, [DAY, date(2031, 1, 1)]), ({(1, 2)}, [(1, 2)]), (Pair(DAY, 1), (DAY, 1)), (bytearray(b"a"), b"a"),
    (collections.Counter([7]), {7: 1}), ([Outcome.OK, {Code.CREATED: Code.CREATED}], ["ok", {201: 201}]),
    (Days(days={DAY}, by_id={7: DAY}), {"days": [DAY], "by_id": {7: DAY}}),
])  # fmt: skip
def test_other_classes_come_back_as_the_nearest_built_in(value, expected):
    assert repr(ANY.decode(encode_value(value))) == repr(expected)


@pytest.mark.parametrize(("message", "hint", "expected"), [
    (DAY, str, "2030-01-02"), (DAY, str | dict, "2030-01-02"), ((DAY,), list, [DAY]), ((DAY,), Sequence, [DAY]), ((), list, []),
    ((DAY,), Iterable[Any], [DAY]), (((1,),), set, {(1,)}), ((DAY,), list | None, [DAY]), ({7: DAY}, dict[str, Any], {"7": DAY}),
    ({"day": NOON, "anything": NOON}, Row, {"day": "2030-01-02T12:00:00+01:00", "anything": NOON}),
    ([(1,), (1,)], tuple[msgspec.Raw, Any], (msgspec.Raw(b"[1]"), (1,))), ({7: 1}, collections.Counter, collections.Counter([7])),
])  # fmt: skip
def test_declared_type_of_the_reader_decides(message, hint, expected):
    assert value_type(hint).decode(encode_value(message)) == expected


@pytest.mark.parametrize(
    ("value", "hint"), [(DAY, date), (order({"a": 1}), Order), (line([1]), Line), ((DAY, 1), tuple[date, Any])]
)
def test_value_whose_open_parts_are_plain_json_has_no_mark(value, hint):
    assert not built_ins.are_in(value_type(hint).encode(value))


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("part", [Verdict.FRAUD, Level.LOW, {Verdict.FRAUD: 1}, (1, [Level.LOW]), {Level.LOW}], ids=repr)
def test_undeclared_enum_is_found_and_is_its_value_to_any_other_reader(place, part):
    hint, put = PLACES[place]
    data = value_type(hint).encode(put(part))
    assert value_type(hint).path_of_undeclared_enum(data) is not None
    assert "_StandIn" not in repr(value_type(hint).decode(data))


def test_path_of_an_undeclared_enum_leads_through_fields_and_keys():
    declared = value_type(list[Order])
    assert declared.path_of_undeclared_enum(declared.encode([order({"level": Level.LOW})])) == "[0].meta['level']"


def test_code_that_turns_an_open_field_into_its_enum_needs_no_hint():
    @dataclasses.dataclass
    class Case:
        verdict: Any

        def __post_init__(self):
            self.verdict = Verdict(self.verdict)

    data = value_type(Case).encode(Case(Verdict.FRAUD))
    assert value_type(Case).path_of_undeclared_enum(data) is None
    assert value_type(Case).decode(data) == Case(Verdict.FRAUD)


@pytest.mark.parametrize("meta", [{"name": "a"}, {"due": DAY}])
def test_model_whose_bytes_only_pydantic_can_read_is_not_refused(meta):
    model = pydantic.create_model("Upload", content=pydantic.Base64Bytes, meta=dict)
    upload = model(content=b"/w==", meta=meta)
    assert value_type(model).decode(encode_value(upload)) == upload


def test_id_that_has_come_back_as_text_fits_into_a_frame_and_sorts_as_text():
    text = ANY.decode(encode_value(ID))
    series = ANY.decode(encode_value(pandas.Series({"id": text, "count": 1})))
    assert series["id"] == str(ID)
    assert ANY.decode(encode_value({text, "!", "z"})) == ["!", ID, "z"]


def test_open_field_of_a_subclass_keeps_its_built_ins_inside_a_model():
    letter = Letter(note=Reminder(text="a", meta={7: (DAY, b"\xff")}))
    assert value_type(Letter).decode(value_type(Letter).encode(letter)) == letter


def test_struct_omits_its_defaults_beside_a_mark():
    data = value_type(Sparse).encode(Sparse(DAY))
    assert marks.public_json(data) == '{"meta":"2030-01-02"}'
    assert value_type(Sparse).decode(data) == Sparse(DAY)


def test_zone_that_this_machine_lacks_is_never_read_as_text():
    with pytest.raises(EncodingError, match="does not know the time zone") as raised:
        ANY.decode(encode_value(NOON).replace(b"Zurich", b"Atlantis"))
    assert is_type_missing(raised.value)


def test_foreign_json_holds_no_mark():
    assert ANY.decode(encode_value(msgspec.Raw(b'{"a":\t \t[1]}'))) == {"a": [1]}
    assert ANY.decode(b'{\n\t"a":\t[\n\t\t"ab\\u003c"\n\t]\n}') == {"a": ["ab<"]}  # as an earlier release may have stored it


def test_people_and_searches_see_plain_json():
    data = encode_value({7: (DAY, Verdict.FRAUD)})
    texts = {marks.public_json(data), summaries.summarized(data.decode()), summaries.searchable(data.decode())}
    assert texts == {'{"7":["2030-01-02","fraud"]}'}
    plan_json = encode_value({"input_json": encode_value((1,)).decode()}).decode()
    assert json.loads(summaries.summarized(plan_json)) == {"input_json": "[1]"}


def test_stored_marks_never_change():
    value = (DAY, NOON.replace(tzinfo=None), {7: ID}, b"a", timedelta(1), time(9), NOON, {Level.LOW: Level.LOW})
    spaces = [len(mark) for mark in encode_value(value).split(b"\t")[1::2]]
    assert spaces == [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12]
