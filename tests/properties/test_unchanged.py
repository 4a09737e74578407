"""A model comes back as it was in more than ``==`` sees: its classes, set fields, secrets and zones. Or it is refused."""

import dataclasses
import datetime as dt
import enum
import uuid
from typing import Annotated, Any, Generic, NamedTuple, TypeVar
from zoneinfo import ZoneInfo

import msgspec
import pydantic
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pydantic import BaseModel, Field, RootModel, SecretStr
from support import earlier_release

from durable import EncodingError
from durable.journal.codec import ANY, encode_value, undeclared_type, value_type
from durable.journal.values import marks

pytestmark = pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
T = TypeVar("T")
AT = dt.datetime(2026, 3, 28, 9, tzinfo=ZoneInfo("Europe/Zurich"))


def x_ray(value):
    """Everything that a program could find out about a value. It calls no ``__eq__`` but those of text and numbers."""
    if isinstance(value, BaseModel):
        kind = value.__pydantic_generic_metadata__["origin"] or type(value)
        parts = value.__dict__, value.__pydantic_extra__, value.__pydantic_private__
        return kind, sorted(value.model_fields_set), [x_ray(part) for part in parts]
    if isinstance(value, SecretStr):
        return value.get_secret_value()
    if isinstance(value, set | frozenset):
        return type(value), sorted(map(x_ray, value), key=repr)
    if isinstance(value, list | tuple | dict):
        return type(value), [x_ray(part) for part in (value.items() if isinstance(value, dict) else value)]
    if isinstance(value, dt.datetime):
        return value.isoformat(), getattr(value.tzinfo, "key", None)
    if isinstance(value, enum.Enum) or not hasattr(value, "__dict__"):
        return repr(value)
    return type(value), x_ray(vars(value))


class Colour(enum.StrEnum):
    RED = "red"


class Rank(enum.IntEnum):
    FIRST = 1


class Coded(BaseModel, regex_engine="python-re"):
    code: str = Field(pattern="(?!a)")


class Change(BaseModel, extra="forbid", frozen=True):
    name: str | None = None
    email: str | None = Field(None, alias="e-mail")


class Urgent(Change, frozen=True):
    level: int = 1


class Plain(BaseModel):
    a: int
    b: int


class Page(BaseModel, Generic[T]):
    items: list[T]
    cursor: str = ""


class Changes(RootModel[list[Change]]):
    pass


class Count(RootModel[int]):
    root: int = 3


class Open(BaseModel, extra="allow"):
    __pydantic_extra__: dict[str, Change]
    id: uuid.UUID = Field(default_factory=uuid.uuid4)


class Hidden(BaseModel):
    note: str = Field("", exclude=True)

    @pydantic.computed_field
    def shown(self) -> str:
        return self.note


class AsText(BaseModel):
    text: str = "a"

    @pydantic.model_serializer
    def _write(self) -> str:
        return self.text

    @pydantic.model_validator(mode="before")
    @classmethod
    def _read(cls, given):
        return {"text": given} if isinstance(given, str) else given


class Meeting(BaseModel):
    at: Annotated[dt.datetime, pydantic.PlainSerializer(dt.datetime.isoformat)]


class Paint(BaseModel):
    colour: Colour | str


@dataclasses.dataclass(frozen=True)
class Order:
    cents: int


@dataclasses.dataclass(frozen=True)
class GiftOrder(Order):
    greeting: str = ""


@dataclasses.dataclass
class Parcel:
    order: Order


@dataclasses.dataclass
class Stamped:
    created: int = 0


class Both(BaseModel, Stamped):
    cents: int = 0


class Point(NamedTuple):
    x: int


class Corner(Point):
    pass


class Event(msgspec.Struct, tag=True):
    pass


class Paid(Event):
    cents: int


@dataclasses.dataclass
class Box(Generic[T]):
    content: T


class Account(BaseModel):
    token: SecretStr

    def __eq__(self, other):
        return True


@dataclasses.dataclass
class Login:
    token: SecretStr = dataclasses.field(compare=False)


class Counter:
    def __init__(self):
        self.count = 0


class Private(BaseModel):
    _seen: int = 0
    _counter: Counter = pydantic.PrivateAttr(default_factory=Counter)

    def __eq__(self, other):
        return True


def private(seen=0, count=0):
    made = Private()
    made._seen = seen
    made._counter.count = count
    return made


def holding(hint, value):
    kind = pydantic.create_model("Holder", held=(hint, ...), spare=(int, 0))
    return kind, kind.model_construct(held=value)


PATCH = Change(name="a")
HASHABLE = [
    (Change, PATCH),
    (Change, Change(**{"e-mail": None})),
    (Change, Urgent(name="a")),
    (Order, GiftOrder(1, "hi")),
    (dt.datetime, AT),
]
KEPT = [
    *HASHABLE,
    (Plain, Plain.model_construct({"a"}, a=1, b=2)),
    (Page[Change], Page[Change](items=[PATCH])),
    (Page[Change], Page(items=[PATCH])),
    (Changes, Changes([PATCH, Change()])),
    (RootModel[dict[str, Change]], RootModel[dict[str, Change]]({"a": PATCH})),
    (Count, Count()),
    (dict[Rank, Change], {Rank.FIRST: PATCH}),
    (Coded, Coded(code="b")),
    (Open, Open(more=PATCH)),
    (Hidden, Hidden(note="")),
    (Hidden, Hidden(note="kept")),
    (AsText, AsText()),
    (Meeting, Meeting(at=AT)),
    (Paint, Paint(colour=Colour.RED)),
    (Paint, Paint(colour="red")),
    (Both, Both(cents=4200)),
    (Parcel, Parcel(GiftOrder(1))),
    (Change | Plain, Urgent()),
    (Order | GiftOrder, GiftOrder(1)),
]
SECRET = Account(token="open sesame")
REFUSED = [
    (Account, SECRET),
    (Login, Login(SecretStr("a"))),
    holding(Any, SECRET),
    holding(dict[str, Any], {"a": [Login(SecretStr("a"))]}),
    holding(dict, {"a": SECRET}),
    (Private, private(seen=1)),
    (Private, private(count=1)),
]
WRAPPERS = [
    lambda hint, value: (list[hint], [value, value]),
    lambda hint, value: (tuple[int, hint], (1, value)),
    lambda hint, value: (dict[str, hint], {"a": value}),
    lambda hint, value: (hint | None, value),
    lambda hint, value: (Box[hint], Box(value)),
    lambda hint, value: (RootModel[list[hint]], RootModel[list[hint]].model_construct([value])),
    holding,
]
OF_HASHABLE = [lambda hint, value: (frozenset[hint], frozenset({value})), lambda hint, value: (dict[hint, int], {value: 1})]
IN_COLLECTIONS = [wrap(*each) for each in HASHABLE for wrap in OF_HASHABLE]


def ids(each):
    """Name a case by its class. A repr may differ between the workers of pytest, which must all collect the same tests."""
    return getattr(each, "__name__", type(each).__name__)


@pytest.mark.parametrize(
    ("hint", "value"), [*KEPT, *IN_COLLECTIONS, (Event, Paid(1)), (Point, Corner(1)), (Private, private())], ids=ids
)
def test_a_value_comes_back_as_it_was(hint, value):
    for wanted, given_value in (
        (hint, value),
        WRAPPERS[1](hint, value),
        holding(hint, value) if hint not in (Event, Point) else (hint, value),
    ):
        declared = value_type(wanted)
        assert x_ray(declared.decode(declared.encode(given_value))) == x_ray(given_value)


@pytest.mark.parametrize(("hint", "value"), KEPT, ids=ids)
def test_a_message_comes_back_as_it_was_although_its_writer_knew_no_type(hint, value):
    assert x_ray(undeclared_type(list[hint]).decode(encode_value([value]))) == x_ray([value])


@pytest.mark.parametrize(("hint", "value"), REFUSED, ids=ids)
def test_value_that_would_come_back_changed_is_refused(hint, value):
    for wanted, given_value in (hint, value), holding(hint, value):
        with pytest.raises(EncodingError, match="cannot be recorded"):
            value_type(wanted).encode(given_value)


@pytest.mark.slow
@settings(max_examples=150, deadline=None, derandomize=True)
@given(st.sampled_from(KEPT + IN_COLLECTIONS + REFUSED), st.lists(st.sampled_from(WRAPPERS), max_size=3))
def test_nested_value_comes_back_unchanged_or_is_refused(leaf, wrappers):
    hint, value = leaf
    for wrap in wrappers:
        hint, value = wrap(hint, value)
    earlier_release.assert_same_bytes(value, hint)
    declared = value_type(hint)
    if any(leaf is each for each in REFUSED):
        with pytest.raises(EncodingError):
            declared.encode(value)
    else:
        data = declared.encode(value)
        assert x_ray(declared.decode(data)) == x_ray(value)
        assert "$durable" not in repr(ANY.decode(data))


@pytest.mark.parametrize(
    ("hint", "value", "plain"),
    [
        (dict[str, str | None], PATCH, {"name": "a", "email": None}),
        (list[dict], Changes([PATCH]), [{"name": "a", "email": None}]),
        (list[Change], Changes([PATCH]), [PATCH]),
        (int, Count(), 3),
        (Any, [GiftOrder(1), Corner(2)], [{"cents": 1, "greeting": ""}, [2]]),
        (Any, Meeting(at=AT), {"at": AT}),
        (Stamped, GiftOrder(1), Stamped()),
    ],
    ids=ids,
)
def test_a_reader_of_another_type_never_sees_a_note(hint, value, plain):
    assert value_type(hint).decode(encode_value(value)) == plain


def test_replay_compares_no_notes():
    explicit = Change(name="a", **{"e-mail": None})
    for wrap in [*WRAPPERS[:-1], *OF_HASHABLE]:
        (hint, one) = wrap(Change, PATCH)
        (_, other) = wrap(Change, explicit)
        assert value_type(hint).encode(one) != value_type(hint).encode(other)
        assert marks.without_notes(value_type(hint).encode(one)) == value_type(hint).encode(other, encoding=1)


def test_a_subclass_that_this_process_lacks_is_named():
    with pytest.raises(EncodingError, match=r"it holds a .*Voucher, but its module has no such class"):
        value_type(Order).decode(encode_value(GiftOrder(1)).replace(b"GiftOrder", b"Voucher"), is_recorded=True)


def test_a_default_that_its_field_converts_is_accepted():
    class Item(BaseModel, use_enum_values=True):
        price: float = 0
        colour: Colour = Colour.RED

    assert value_type(Item).decode(encode_value(Item())) == Item()


class Remark(BaseModel):
    text: str = ""
    at: dt.datetime | None = None


@pytest.mark.parametrize(
    "text", ["12[3]", "09:00[]", "2026-03-28[draft]", f"{AT.isoformat()}[Europe/Zurich]", f"{AT.isoformat()}[Mars]"]
)
def test_text_that_looks_like_a_zoned_time_stays_text_beside_a_real_one(text):
    hint = tuple[dt.datetime, Remark, Remark]
    value = (AT, Remark(text=text), Remark(text=text, at=AT))
    assert x_ray(value_type(hint).decode(value_type(hint).encode(value))) == x_ray(value)
    assert encode_value(value, encoding=1) == earlier_release.codec().encode_value(value)


@pytest.mark.parametrize("neighbour", [AT, "\\u005b"])
@pytest.mark.parametrize("text", [f"{AT.isoformat()}[Europe/Zurich]", "2026-01-01T00:00:00[UTC]", f"{AT.isoformat()}[]"])
@pytest.mark.parametrize("declared", [Any, dict[str, Any], str | dt.datetime])
def test_text_that_looks_like_a_time_stays_text_where_a_time_would_fit(declared, text, neighbour):
    kind = pydantic.create_model("Event", field=(declared, ...))
    event = kind(field={"at": text} if declared == dict[str, Any] else text)
    assert value_type(kind).decode(value_type(kind).encode(event)) == event

    hint = tuple[kind, type(neighbour)]
    value = (event, neighbour)
    assert x_ray(value_type(hint).decode(value_type(hint).encode(value))) == x_ray(value)
    earlier_release.assert_same_bytes(value, hint)


def test_a_model_takes_the_repeated_hour_in_any_kind_of_zone():
    class Zurich(dt.tzinfo):
        def utcoffset(self, moment):
            return moment and moment.replace(tzinfo=AT.tzinfo).utcoffset()

    at = dt.datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=Zurich())
    assert value_type(Remark).decode(encode_value(Remark(at=at))).at.isoformat() == "2026-10-25T02:30:00+01:00"


def test_only_the_refusal_of_a_secret_speaks_of_secrets():
    class Doubled(BaseModel):
        count: Annotated[int, pydantic.AfterValidator(lambda count: 2 * count)]

    class Login(BaseModel):
        tokens: list[SecretStr]

    with pytest.raises(EncodingError, match=r"Doubled\.count does not come back .* validator") as refused:
        encode_value(Doubled(count=1))
    assert "a secret" not in str(refused.value)
    with pytest.raises(EncodingError, match="a secret"):
        encode_value(Login(tokens=["a"]))
