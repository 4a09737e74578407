"""A value comes back as it was, of the same class and with its keys in order, or it is refused by its place."""

from __future__ import annotations

import collections
import dataclasses
import datetime as dt
import enum
import fractions
import ipaddress
import os
import pathlib
import subprocess
import sys
import threading
import types
import typing
import uuid
from collections.abc import Callable, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Any, ClassVar, Generic, Literal, NamedTuple, NotRequired, TypedDict, TypeVar, cast
from zoneinfo import ZoneInfo

import attrs
import msgspec
import pydantic
import pytest
import typing_extensions
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support import earlier_release

from durable.errors import EncodingError
from durable.journal.codec import ANY, encode_value, undeclared_type, value_type
from durable.journal.values.reading import is_native
from durable.journal.values.type_introspection import named_members

T = TypeVar("T")
ZURICH = ZoneInfo("Europe/Zurich")


@dataclasses.dataclass(frozen=True)
class Approved:
    code: int


@dataclasses.dataclass(frozen=True)
class Declined:
    code: int


@dataclasses.dataclass
class Box(Generic[T]):
    content: T
    _hidden: int = 0


@attrs.define
class Cart:
    items: list[str]
    _discount: int = 0
    count: int = attrs.field()

    @count.default
    def _count(self) -> int:
        return len(self.items)


@dataclasses.dataclass
class Callback:
    price: int
    told: Callable[[int], None] | None = None


class Tagged(msgspec.Struct, tag=True, rename="camel", omit_defaults=True):
    which_one: Approved | Declined
    some_tags: set[str] = set()


class Row(NamedTuple):
    path: pathlib.Path
    answer: Approved | Declined


class Options(TypedDict, total=False):
    answer: Approved | Declined
    at: dt.datetime


class Paid(TypedDict):
    kind: Literal["paid"]
    receipt: NotRequired[pathlib.Path]


class Refused(TypedDict):
    kind: Literal["refused"]
    receipt: NotRequired[pathlib.Path]


class Extended(typing_extensions.TypedDict):
    """On Python 3.11, pydantic takes no other."""

    path: pathlib.Path


Json = dict[str, "Json"] | list["Json"] | str | int | None
Files = typing_extensions.TypeAliasType("Files", dict[str, Path])


class Planet(enum.Enum):
    EARTH = (1, 2)
    MARS = (3, 4)


class Level(enum.Enum):
    LOW = "low"


class Name(str):
    """Text with a type of its own."""


class Whole(int):
    """A number with a type of its own."""


@dataclasses.dataclass
class Doubled:
    price: int

    def __post_init__(self) -> None:
        self.price *= 2


@dataclasses.dataclass
class Link:
    following: Link | Doubled | None
    checked: ClassVar[int] = 0

    def __post_init__(self) -> None:
        Link.checked += 1


@dataclasses.dataclass
class FromRate:
    price: float
    rate: dataclasses.InitVar[float]

    def __post_init__(self, rate: float) -> None:
        self.price *= rate


class Card(pydantic.BaseModel):
    number: int


class Cash(pydantic.BaseModel):
    number: int


class Invoice(pydantic.BaseModel):
    invoice_id: str = pydantic.Field(alias="invoiceId")
    at: dt.datetime
    paid: Card | Cash
    note: str = pydantic.Field("", exclude=True)
    picture: bytes = b""
    days: dict[str, int] = {}
    tags: set[str] = set()
    first: int = pydantic.Field(0, validation_alias=pydantic.AliasChoices("one", "uno"), serialization_alias="primo")

    @pydantic.computed_field  # type: ignore[prop-decorator]
    @property
    def shown(self) -> str:
        return f"<{self.invoice_id}>"


class Strict(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(strict=True, extra="forbid", frozen=True)
    id: uuid.UUID
    at: dt.datetime
    price: Decimal
    raw: pydantic.Json[dict[str, int]]


SATURDAY = dt.datetime(2026, 3, 28, 9, tzinfo=ZURICH)
AMSTERDAM_1900 = dt.datetime(1900, 1, 1, tzinfo=ZoneInfo("Europe/Amsterdam"))

VALUES: list[tuple[Any, Any]] = [
    (Approved | Declined, Declined(1)),
    (Approved | Declined | None, None),
    (Card | Cash, Cash(number=1)),
    (Card | Approved, Card(number=1)),
    (dt.datetime | str, SATURDAY),
    (dt.datetime | str, "2026-03-28T09:00:00Z"),
    (pathlib.Path | str, pathlib.Path("a")),
    (list[int] | set[int], {1}),
    (dict[str, int] | Approved, {"Approved": 1}),
    (Box[Approved | Declined], Box(Declined(1), 3)),
    (Box[Box[dt.datetime]], Box(Box(SATURDAY))),
    (Cart, Cart(["a"], 30)),
    (Tagged, Tagged(Declined(2), {"b"})),
    (Row, Row(pathlib.Path("a"), Declined(1))),
    (Options, {"answer": Declined(1), "at": SATURDAY}),
    (Paid | Refused, {"kind": "refused", "receipt": pathlib.Path("a")}),
    (Paid | dict[str, int] | Approved, {"kind": 1}),
    (Paid | Approved, Approved(1)),
    (Paid, {"kind": "paid"}),
    (Extended, {"path": pathlib.Path("a")}),
    (typing.get_type_hints(types.SimpleNamespace(__annotations__={"a": Json}), globals())["a"], {"a": [1, {"b": ["c", None]}]}),
    (pydantic.JsonValue, {"a": [1, {"b": ["c", None]}]}),
    (Files | None, {"a": Path("b")}),
    (FromRate, FromRate(2.0, 3.0)),
    (Planet, Planet.MARS),
    (dict[Planet, int], {Planet.MARS: 1}),
    (Name, Name("Ada")),
    (collections.Counter[int], collections.Counter([1, 2, 2])),
    (collections.OrderedDict[str, set[int]], collections.OrderedDict(z={1}, a={2})),
    (collections.defaultdict[str, list[int]], collections.defaultdict(list, z=[1])),
    (collections.deque[int], collections.deque([2, 1])),
    (dict[bool, int], {True: 1, False: 0}),
    (dict[int | None, int], {None: 1, 2: 0}),
    (dict[tuple[int, str], set[int]], {(1, "a"): {1}}),
    (dict[dt.date, Approved | Declined], {dt.date(2026, 1, 1): Declined(1)}),
    (ipaddress.IPv4Address | ipaddress.IPv6Address, ipaddress.ip_address("::1")),
    (ipaddress.IPv4Network, ipaddress.ip_network("10.0.0.0/8")),
    (complex, 3 - 4j),
    (fractions.Fraction, fractions.Fraction(1, 3)),
    (Callback, Callback(3)),
    (Literal[Level.LOW, "none"], Level.LOW),
    (os.PathLike[str] | str, Path("a")),
    (ZoneInfo, ZURICH),
    (dt.datetime, dt.datetime(2026, 10, 25, 2, 30, tzinfo=ZURICH, fold=1)),
    (dt.datetime, dt.datetime(2026, 3, 29, 2, 30, tzinfo=ZURICH)),
    (dt.datetime, AMSTERDAM_1900),
    (dt.datetime, dt.datetime(2026, 1, 1, tzinfo=dt.timezone(dt.timedelta(seconds=3601)))),
    (dt.time, dt.time(9, tzinfo=ZURICH)),
    (float, -0.0),
    (int, 2**200),
    (Invoice, Invoice(invoiceId="i", at=SATURDAY, paid=Cash(number=1), days={"z": 1, "a": 2}, tags={"b"})),
    (Invoice, Invoice(invoiceId="i", at=SATURDAY, paid=Card(number=1), note="kept", picture=b"\xff\x00", one=7)),  # type: ignore[call-arg]
    (Strict, Strict(id=uuid.UUID(int=1), at=SATURDAY, price=Decimal("1.50"), raw='{"a":1}')),  # type: ignore[arg-type]
    (pydantic.HttpUrl, pydantic.HttpUrl("http://a.example/")),
]


@pytest.mark.parametrize(("annotation", "value"), VALUES, ids=lambda each: str(each)[:40])
def test_a_value_comes_back_as_it_was(annotation: Any, value: Any) -> None:
    for declared, given_value in ((annotation, value), (LIST[annotation], [value, value]), (BOX[annotation], Box(value, 1))):
        wanted = value_type(declared)
        data = wanted.encode(given_value)
        back = wanted.decode(data)
        assert back == given_value
        assert repr(back) == repr(given_value)  # the zone, the class, the order of the keys
        assert wanted.encode(back) == data


@pytest.mark.skipif(sys.version_info < (3, 12), reason="Python 3.11 has no `type` statement")
def test_recursive_type_alias_round_trips() -> None:
    names: dict[str, Any] = {"Path": Path}
    exec("type Branches = dict[Path, Branches]", names)
    wanted = value_type(names["Branches"])
    value = {Path("a"): {Path("b"): {}}}
    assert wanted.decode(wanted.encode(value)) == value


@pytest.mark.skipif(sys.version_info < (3, 12), reason="Python 3.11 has no parameters of classes")
def test_a_class_may_have_parameters_in_a_module_with_postponed_annotations() -> None:
    names: dict[str, Any] = {"__name__": __name__, "dataclass": dataclasses.dataclass}
    exec("from __future__ import annotations\n@dataclass\nclass Held[Content]:\n  content: Content", names)
    wanted = value_type(names["Held"][Path])
    value = names["Held"](Path("a"))
    assert wanted.decode(wanted.encode(value)) == value


class Login(pydantic.BaseModel):
    user: str
    token: pydantic.SecretStr


class Squared(pydantic.BaseModel):
    side: int

    @pydantic.field_validator("side")
    @classmethod
    def _square(cls, side: int) -> int:
        return side * side


class Cached(pydantic.BaseModel):
    name: str
    _seen: int = 0
    _lock: Any = pydantic.PrivateAttr(default_factory=threading.Lock)


def seen(times: int) -> Cached:
    cached = Cached(name="a")
    cached._seen = times
    return cached


@pytest.mark.parametrize(
    ("annotation", "value", "told"),
    [
        (Login, Login(user="ann", token=pydantic.SecretStr("abc")), r"value\.token cannot be recorded"),
        (list[Login], [Login(user="ann", token=pydantic.SecretStr("abc"))], r"value\[0\]\.token cannot be recorded"),
        (Squared, Squared(side=3), r"Squared\.side does not come back"),
        (Cached, seen(1), r"Cached\._seen does not come back"),
        (Doubled, Doubled(3), "Doubled would come back with other fields"),
        (list[Link], [Link(Link(Doubled(3)))], r"value\[0\]\.following\.following cannot be recorded: Doubled would"),
        (Any, {"where": pathlib.Path("a")}, r"value\['where'\] cannot be recorded: no type is declared"),
        (Any, {(1, 2): 3}, "no type is declared"),
        (dict[int | str, int], {1: 2}, "would come back as text"),
        (dict[Any, int], {1: 2, "1": 3}, "the same text"),
        (list[dict[Any, int]], [{"a": 1}] * 40 + [{1: 2, "1": 3}], "the same text"),
        (collections.defaultdict[str, int], collections.defaultdict(list), "default_factory"),
        (collections.deque[int], collections.deque([1], maxlen=2), "maxlen"),
    ],
)
def test_value_that_would_decode_differently_is_refused(annotation: Any, value: Any, told: str) -> None:
    with pytest.raises(EncodingError, match=told):
        value_type(annotation).encode(value)


def test_round_trip_check_decodes_a_nested_value_only_once() -> None:
    chain = None
    for _ in range(12):
        chain = Link(chain)
    Link.checked = 0
    encode_value(chain)
    assert Link.checked == 12


def test_value_without_a_declared_type_keeps_only_its_built_ins() -> None:
    value = {"at": SATURDAY, "pair": (1, {2}), "counts": {1: 2}, "answer": Approved(1)}
    as_json = {"at": SATURDAY, "pair": (1, [2]), "counts": {1: 2}, "answer": {"code": 1}}
    assert ANY.decode(encode_value(value)) == value_type(dict[str, Any]).decode(encode_value(value)) == as_json
    assert ANY.decode(encode_value(range(3))) == value_type(Sequence[int]).decode(encode_value(range(3))) == [0, 1, 2]
    text = "2026-03-28T09:00:00+01:00[Europe/Zurich]\\u005b"
    assert ANY.decode(encode_value([text, SATURDAY])) == [text, SATURDAY]


def test_subclasses_of_what_json_knows_come_back_as_the_declared_class() -> None:
    class Moment(dt.datetime):
        """As those of pendulum are."""

    class Day(dt.date):
        """As those of pendulum are, too."""

    class Span(dt.timedelta):
        """As those of pandas are."""

    class Id(uuid.UUID):
        """As those of asyncpg are."""

    value = {"at": [Moment(2026, 3, 28, 9, tzinfo=ZURICH), Moment(2026, 1, 1)], "id": Id(int=1)}
    assert value_type(list[dt.datetime]).decode(encode_value(value["at"])) == value["at"]
    assert value_type(dict[str, uuid.UUID]).decode(encode_value({"id": value["id"]})) == {"id": uuid.UUID(int=1)}
    assert value_type(dict[dt.date, dt.timedelta]).decode(encode_value({Day(2026, 1, 1): Span(days=3)})) == {
        dt.date(2026, 1, 1): dt.timedelta(3)
    }
    assert value_type(dict[int, dt.date]).decode(encode_value({Whole(7): Day(2026, 1, 1)})) == {7: dt.date(2026, 1, 1)}


class Regular(Card):
    """Has no field of its own."""


class Golden(Card):
    limit: int


class Wallet(pydantic.BaseModel):
    card: Card
    others: dict[str, list[Card]] = {}


def test_a_field_may_hold_a_subclass_of_what_it_declares() -> None:
    assert value_type(Approved).decode(encode_value(Approved(Whole(3)))) == Approved(3)
    assert value_type(Box[str]).decode(value_type(Box[str]).encode(Box(Name("Ada")))) == Box("Ada")
    wanted = value_type(Wallet)
    wallet = Wallet(card=Regular(number=1), others={"a": [Golden(number=1, limit=2)]})
    assert wanted.decode(wanted.encode(wallet)) == wallet
    with pytest.raises(EncodingError, match=r"Wallet\.others\['a'\]\[0\]\.limit does not come back"):
        wanted.encode(wallet, encoding=1)


def test_the_numbers_of_numpy_come_back_as_they_are_declared() -> None:
    numpy = pytest.importorskip("numpy")
    for number in (numpy.int64(3), numpy.float32(0.5), numpy.float64(0.1), numpy.bool_(True)):
        kind = type(number.item())
        wanted = value_type(LIST[type(number)])
        assert repr(wanted.decode(wanted.encode([number]))) == repr([number])
        assert value_type(BOX[kind]).decode(encode_value(Box(number))) == Box(kind(number))


def test_union_decodes_a_value_that_was_encoded_without_the_union_type() -> None:
    @dataclasses.dataclass
    class Refused:
        reason: str

    assert undeclared_type(Approved | Refused).decode(encode_value(Refused("no"))) == Refused("no")
    assert undeclared_type(Options | Paid).decode(encode_value({"kind": "paid"})) == {"kind": "paid"}
    with pytest.raises(EncodingError, match="Approved and Declined have the same fields"):
        undeclared_type(Approved | Declined)


LIST, SET, DICT, TUPLE, BOX = cast(Any, (list, set, dict, tuple, Box))  # for types that only run-time knows
LEAVES: list[tuple[Any, st.SearchStrategy[Any]]] = [
    (int, st.integers()),
    (str, st.text(max_size=5)),
    (pathlib.PurePosixPath, st.text("ab/", min_size=1).map(pathlib.PurePosixPath)),
    (dt.datetime, st.datetimes(dt.datetime(1890, 1, 2), timezones=st.sampled_from([ZURICH, dt.UTC, ZoneInfo("America/New_York")]))),
    (Approved | Declined, st.sampled_from([Approved(1), Declined(1)])),
    (fractions.Fraction, st.fractions()),
    (Planet, st.sampled_from(Planet)),
    (bytes, st.binary(max_size=5)),
]


def mappings(keys: tuple[Any, Any], items: tuple[Any, Any]) -> tuple[Any, Any]:
    return DICT[keys[0], items[0]], st.dictionaries(keys[1], items[1], max_size=3)


def pairs(left: tuple[Any, Any], right: tuple[Any, Any]) -> tuple[Any, Any]:
    return TUPLE[left[0], right[0]], st.tuples(left[1], right[1])


TYPES = st.recursive(
    st.sampled_from(LEAVES),
    lambda inner: st.one_of(
        inner.map(lambda part: (LIST[part[0]], st.lists(part[1], max_size=3))),
        inner.map(lambda part: (part[0] | None, st.none() | part[1])),
        inner.map(lambda part: (BOX[part[0]], st.builds(Box, part[1], st.integers(0, 9)))),
        st.tuples(inner, inner).map(lambda parts: pairs(*parts)),
        st.sampled_from(LEAVES).map(lambda part: (SET[part[0]], st.sets(part[1], max_size=3))),
        st.tuples(st.sampled_from(LEAVES), inner).map(lambda parts: mappings(*parts)),
    ),
    max_leaves=4,
)


MEMBERS: list[Any] = [int, str, float, bool, dt.date, list[int], set[int], Approved, Tagged, Literal["a"], None]


@settings(max_examples=150, deadline=None, derandomize=True, suppress_health_check=list(HealthCheck))
@given(st.data())
def test_a_value_of_any_type_comes_back_or_is_refused(data: st.DataObject) -> None:
    annotation, values = data.draw(TYPES)
    value = data.draw(values)
    wanted = value_type(annotation)
    try:
        encoded = wanted.encode(value)
    except EncodingError as refused:
        assert "same text in JSON" in str(refused)
        return
    back = wanted.decode(encoded)
    assert back == value
    assert wanted.encode(back) == encoded  # the same classes, zones and order: they are all in it


@pytest.mark.slow
@settings(max_examples=100, deadline=None, derandomize=True, suppress_health_check=list(HealthCheck))
@given(st.data())
def test_a_run_of_an_old_encoding_keeps_its_bytes(data: st.DataObject) -> None:
    annotation, values = data.draw(TYPES)
    for hint, value in (annotation, data.draw(values)), data.draw(st.sampled_from(VALUES)):
        earlier_release.assert_same_bytes(value, hint)
        earlier_release.assert_same_bytes(value, Any)


@given(st.lists(st.sampled_from(MEMBERS), min_size=2))
def test_unions_that_msgspec_supports_are_decoded_natively(inner: list[Any]) -> None:
    union: Any = cast(Any, typing.Union)[tuple(inner)]
    try:
        msgspec.json.Decoder(union)
    except TypeError:
        return
    assert is_native(union, 0) or Tagged in inner
    assert named_members(union) is None


@pytest.mark.slow
def test_the_bytes_are_the_same_in_every_process() -> None:
    program = "from test_faithful import *\nfor kind, value in VALUES: print(value_type(kind).encode(value).decode())"
    here = Path(__file__).parent
    outputs = {
        subprocess.run(
            [sys.executable, "-c", program],
            cwd=here,
            env=dict(os.environ, PYTHONHASHSEED=seed, PYTHONPATH=str(here.parent)),
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for seed in ("1", "2")
    }
    assert len(outputs) == 1
