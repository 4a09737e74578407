"""A note leads to the value's own class, to the declared class, or to an error, and never to a third class."""

from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Generic, TypeVar
from zoneinfo import ZoneInfo

import pydantic
import pytest

from durable import EncodingError
from durable.journal.codec import encode_value, is_type_missing, value_type

T = TypeVar("T")
U = TypeVar("U")


@dataclass(frozen=True)
class Event:
    cents: int


class Payment:
    class Settled(Event):
        pass


class Refund:
    class Settled(Event):
        pass


@dataclass(frozen=True)
class Booked(Event):
    at: datetime | None = None


Reserved = Booked


def read_from_journal(*words: str) -> Event:
    data = rb'{"cents":1,"\u0024durable.class":%b}' % encode_value(words)
    return value_type(Event).decode(data, is_recorded=True)


def test_namesakes_keep_their_classes():
    events = [Payment.Settled(1), Refund.Settled(1)]
    assert value_type(list[Event]).decode(encode_value(events)) == events


@pytest.mark.parametrize(
    "words",
    [
        pytest.param([f"{__name__}:Reserved", "Event", ":Reserved"], id="alias"),
        pytest.param([f"{__name__}:Booked", "Incident", ":Booked"], id="renamed base"),
        pytest.param(["__main__:Booked", "Event", ":Booked"], id="written by a program"),
        pytest.param(["absent_module:Booked", "Event"], id="moved since 0.3.0"),
    ],
)
def test_subclass_is_found(words):
    assert read_from_journal(*words) == Booked(1)


@pytest.mark.parametrize("name", ["Booked", "Event"])
def test_namesake_from_another_module_is_missing(name):
    with pytest.raises(EncodingError, match="leave an alias") as refusal:
        read_from_journal(f"absent_module:{name}", "Event", f":{name}")
    assert is_type_missing(refusal.value)


def test_subclass_may_add_a_zoned_time():
    zone = ZoneInfo("Europe/Zurich")
    data = encode_value(Booked(1, datetime(2026, 3, 28, tzinfo=zone)))
    assert value_type(Event).decode(data).at.tzinfo == zone


def test_local_class_survives_settling():
    class Local(Event):
        pass

    declared = value_type(Event)
    data = declared.settle_classes(encode_value(Local(1)), keep_subclasses=True)
    assert declared.decode(data, is_recorded=True) == Local(1)


class File(pydantic.BaseModel):
    content: bytes = b""


class Photo(File):
    width: int = 0


@pytest.mark.parametrize(
    ("hint", "value", "expected"),
    [
        pytest.param(dict[Event, Event], {Booked(1): Booked(2)}, {Event(1): Event(2)}, id="key"),
        pytest.param(File, Photo(content=b"\xff"), File(content=b"\xff"), id="field by field"),
    ],
)
def test_blank_note_gives_the_declared_class(hint, value, expected):
    declared = value_type(hint)
    data = declared.settle_classes(declared.encode(value), keep_subclasses=False)
    assert declared.decode(data, is_recorded=True) == expected


@dataclass
class Answer(Generic[T]):
    value: T


@dataclass
class Revised(Answer[U], Generic[T, U]):
    previous: U
    reason: T


class Bare(Answer):
    pass


@dataclass
class Ranked(Answer[list[T]]):
    best: T


class Price(Answer[Decimal]):
    pass


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (Answer[Decimal], Revised(Decimal(1), Decimal(2), "typo")),
        (Answer[Decimal], Bare(Decimal(1))),
        (Answer[list[Decimal]], Ranked([Decimal(1)], Decimal(1))),
        (Answer[object], Price(Decimal(1))),
        (Answer[Event], Bare(Booked(1))),
    ],
)
def test_generic_subclass_keeps_the_declared_parameters(hint, value):
    declared = value_type(hint)
    assert declared.decode(declared.encode(value)) == value
