"""A note leads to the value's own class, to the declared class, or to an error, and never to a third class."""

import importlib
import sys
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


class Shipped(Event):
    pass


def read_from_journal(*words: str) -> Event:
    data = rb'{"cents":1,"\u0024durable.class":%b}' % encode_value([*words])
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
        pytest.param(["absent_module:Booked", "Event", ":Booked"], id="module renamed"),
        pytest.param(["decimal.absent:Booked", "Event", ":Booked"], id="package flattened"),
        pytest.param(["decimal:Booked", "Event", ":Booked"], id="moved out of its module"),
        pytest.param([f"{__name__}:Booked", "Event", ":main.<locals>.Booked"], id="moved out of a function"),
    ],
)
def test_subclass_is_found(words):
    assert read_from_journal(*words) == Booked(1)


def test_nested_namesakes_can_be_moved_together():
    events = [Payment.Settled(1), Refund.Settled(1)]
    data = encode_value(events).replace(__name__.encode(), b"absent_module")
    assert value_type(list[Event]).decode(data, is_recorded=True) == events


@pytest.mark.parametrize(
    "words",
    [
        pytest.param(["absent_module:Booked", "Event", "*Booked", ":Booked"], id="the writer knew a namesake"),
        pytest.param(["__main__:Booked", "Event", "*Booked", ":Booked"], id="the program knew a namesake"),
        pytest.param(["absent_module:Settled", "Event", ":Settled"], id="the reader knows two"),
        pytest.param(["absent_module:Event", "Event", ":Event"], id="named like its base"),
    ],
)
def test_namesake_does_not_replace_a_missing_class(words):
    with pytest.raises(EncodingError, match="leave an alias") as refusal:
        read_from_journal(*words)
    assert is_type_missing(refusal.value)


@pytest.fixture
def write_module(tmp_path, monkeypatch):
    """Return a function that writes the module ``provider``, with this module's `Event` in it, and does not import it."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setitem(sys.modules, "events", sys.modules[__name__])
    yield lambda source: (tmp_path / "provider.py").write_text(f"from events import Event\n{source}")
    sys.modules.pop("provider", None)


def test_module_that_fails_to_import_has_not_moved(write_module):
    write_module("import absent_package")
    with pytest.raises(EncodingError, match="absent_package"):
        read_from_journal("provider:Booked", "Event", ":Booked")


def test_senders_class_has_not_moved_while_its_module_exists(write_module):
    write_module("raise AssertionError")
    declared = value_type(Event)
    data = declared.settle_classes(encode_value(Booked(1)).replace(__name__.encode(), b"provider"), keep_subclasses=True)
    assert declared.decode(data, is_recorded=True) == Event(1)


def test_replay_imports_a_subclass_whose_base_was_renamed(write_module):
    write_module("class Charged(Event): ...")
    assert type(read_from_journal("provider:Charged", "Incident", ":Charged")).__name__ == "Charged"


def test_settling_notes_a_namesake_that_was_imported_later(write_module):
    declared = value_type(Event)
    senders_json = encode_value(Shipped(1))
    write_module("class Shipped(Event): ...")
    importlib.import_module("provider")
    assert b'"*Shipped"' not in senders_json
    assert b'"*Shipped"' in declared.settle_classes(senders_json, keep_subclasses=True)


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
