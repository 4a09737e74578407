r"""The marks by which built-in values come back as themselves where no type is declared for them.

**Stored JSON** has each mark in a spelling that no JSON parser notices. So SQL, other languages and a reader that declares a type
all get plain JSON. A mark stands before its value or key. It is a tab, as many spaces as the number of its `_Kind`, and a tab.
JSON can't hold a tab inside a text, so no data can be mistaken for a mark. A `Decimal` has the first character of its text escaped
instead, as in ``"\u00312.50"`` for 12.50. msgspec never escapes such a character.

**Loaded JSON** must keep its marks when it is decoded. There, a mark is a prefix of the value's text, which differs in each process
and is never recorded. A tuple has that prefix alone as its first item, and a member of an enum stands in a list between two.

A value that has one undeclared built-in gets all its marks, and `reading` drops them where a type is declared. Replay does not
compare them. Only the `Decimal` has a mark before encoding 4.

A member of a plain enum can't come back without its type. Its mark lets a run find it, and stop: see `UNDECLARED_ENUM`.
"""

from __future__ import annotations

import enum
import re
from base64 import b64decode
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import partial
from typing import Any
from uuid import UUID

import msgspec

from durable.journal.values import datetimes
from durable.journal.values.type_introspection import cached_per_type


class _Kind(enum.IntEnum):
    """Journals hold these numbers, so they can never change."""

    DECIMAL = 0
    TUPLE = 1
    DATE = 2
    DATETIME = 3
    NUMBER_KEY = 4
    UUID = 5
    BYTES = 6
    DURATION = 7
    TIME = 8
    ZONED = 9
    """A `datetime` or a `time` with the name of its zone. In loaded JSON, a plain bracket replaces `datetimes.MARK`."""
    ENUM_KEY = 10
    ENUM = 11
    END_OF_ENUM = 12
    """It stands after the member."""


class IdText(str):
    """A `UUID` that has come back without a declared type. It is text, because ids get compared with text from elsewhere, but it
    equals that `UUID` too."""

    __slots__ = ()
    __hash__ = str.__hash__

    def __eq__(self, other: object) -> bool:
        return str.__eq__(self, str(other) if isinstance(other, UUID) else other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __getattr__(self, name: str) -> Any:
        """Offer what the `UUID` has, such as ``hex``. Its private names would mislead `copy` and `pickle`."""
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(UUID(self), name)


class _StandIn(enum.Enum):
    MEMBER = "a member of an enum"


UNDECLARED_ENUM = _StandIn.MEMBER
"""What `read` returns for a member of an enum. Any reader but the search for such members first applies `without_enums`."""

_PREFIX = f"${id(datetimes):x}{hash(__name__):x}"
_PREFIX_BYTES = _PREFIX.encode()
_PREFIXES = {kind: f"{_PREFIX}{kind:x}" for kind in _Kind}
_PREFIX_LENGTH = len(_PREFIX) + 1
_LOADED = {kind: f'"{prefix}'.encode() for kind, prefix in _PREFIXES.items()}
_STORED = {kind: b"\t%b\t" % (b" " * kind) for kind in _Kind}
_TAB = ord("\t")
"""A byte of every stored mark but a `Decimal`'s. One byte is found ten times as fast as several."""
_BACKSLASH = ord("\\")

_SPELLINGS = [
    (_STORED[_Kind.ENUM], b'[%b",' % _LOADED[_Kind.ENUM], b""),
    (_STORED[_Kind.END_OF_ENUM], b',%b"]' % _LOADED[_Kind.END_OF_ENUM], b""),
    (_STORED[_Kind.ENUM_KEY] + b'"', _LOADED[_Kind.ENUM_KEY], b'"'),
    (_STORED[_Kind.TUPLE] + b"[]", b'[%b"]' % _LOADED[_Kind.TUPLE], b"[]"),
    (_STORED[_Kind.TUPLE] + b"[", b'[%b",' % _LOADED[_Kind.TUPLE], b"["),
    *((_STORED[kind] + b'"', _LOADED[kind], b'"') for kind in _Kind if _Kind.DATE <= kind <= _Kind.ZONED),
]
"""Each mark but a `Decimal`'s: as it is stored, as it is loaded, and what is left without it."""
_ENUM_SPELLINGS = _SPELLINGS[:3]
_STORED_MARK = re.compile(rb"\t +\t")
_STORED_DECIMAL = re.compile(rb'"\\u00(3\d|2d|49|4e|73)')
"""A `Decimal` begins with a digit or a minus, or is Infinity, NaN or sNaN."""
_LOADED_DECIMAL = re.compile(re.escape(_LOADED[_Kind.DECIMAL]) + rb"(.)")
_LOADED_ZONE = re.compile(rb"(%b[\dT:.+-]+)(?:\[|\\u005b)" % re.escape(_LOADED[_Kind.ZONED]))


# --- stored JSON


def are_in(data: bytes) -> bool:
    """Whether some stored JSON has a mark."""
    return (_TAB in data and b"\t " in data) or (_BACKSLASH in data and _STORED_DECIMAL.search(data) is not None)


def has_enum(data: bytes) -> bool:
    """Whether some stored JSON has a member of a plain enum."""
    return _TAB in data and (_STORED[_Kind.ENUM] in data or _STORED[_Kind.ENUM_KEY] in data)


def only_decimals(data: bytes) -> bytes:
    """Return stored JSON without the marks that came with encoding 4."""
    return _STORED_MARK.sub(b"", data) if _TAB in data else data


def without_marks(data: bytes) -> bytes:
    r"""Return stored JSON in which every built-in value is plain JSON.

    >>> without_marks(b'{"price":"\\u00312.50","pair":\t \t[1,2]}')
    b'{"price":"12.50","pair":[1,2]}'
    """
    if _BACKSLASH in data:
        data = _STORED_DECIMAL.sub(lambda match: b'"%c' % int(match[1], 16), data)
    return _STORED_MARK.sub(b"", data) if _TAB in data else data


def to_loaded(data: bytes) -> bytes:
    if _BACKSLASH in data:
        data = _STORED_DECIMAL.sub(lambda match: b"%b%c" % (_LOADED[_Kind.DECIMAL], int(match[1], 16)), data)
    if _TAB in data:
        for stored, loaded, _ in _SPELLINGS:
            data = data.replace(stored, loaded)
    return _LOADED_ZONE.sub(rb"\1[", data) if has_zone(data) else data


# --- loaded JSON


def to_stored(data: bytes) -> bytes:
    """The inverse of `to_loaded`."""
    if not are_loaded_in(data):
        return data
    data = _LOADED_DECIMAL.sub(lambda match: b'"\\u%04x' % ord(match[1]), _with_zone_marks(data))
    for stored, loaded, _ in _SPELLINGS:
        data = data.replace(loaded, stored)
    return data


def are_loaded_in(data: bytes) -> bool:
    return _PREFIX_BYTES in data


def has_zone(data: bytes) -> bool:
    return _LOADED[_Kind.ZONED] in data


def has_tuple(data: bytes) -> bool:
    return _LOADED[_Kind.TUPLE] in data


def remove(data: bytes) -> bytes:
    """Return loaded JSON without its marks."""
    if not are_loaded_in(data):
        return data
    return _without(_SPELLINGS, _with_zone_marks(data)).replace(_LOADED[_Kind.DECIMAL], b'"')


def without_enums(data: bytes) -> bytes:
    """Return loaded JSON in which each member of an enum is only its value."""
    return _without(_ENUM_SPELLINGS, data)


def _without(spellings: list[tuple[bytes, bytes, bytes]], data: bytes) -> bytes:
    for _, loaded, plain in spellings:
        data = data.replace(loaded, plain)
    return data


def _with_zone_marks(data: bytes) -> bytes:
    return _LOADED_ZONE.sub(lambda match: match[1] + datetimes.MARK, data) if has_zone(data) else data


# --- writing

encode = msgspec.json.Encoder(decimal_format=lambda amount: f"{_PREFIXES[_Kind.DECIMAL]}{amount}").encode
"""Returns the loaded JSON of a form, in which it marks every `Decimal`. Any other value needs `mark` first."""
_decode = msgspec.json.Decoder().decode
_KINDS_BY_CLASS: dict[type, _Kind] = {
    tuple: _Kind.TUPLE,
    datetime: _Kind.DATETIME,
    date: _Kind.DATE,
    time: _Kind.TIME,
    timedelta: _Kind.DURATION,
    UUID: _Kind.UUID,
    IdText: _Kind.UUID,
    bytes: _Kind.BYTES,
    bytearray: _Kind.BYTES,
    memoryview: _Kind.BYTES,
}


@cached_per_type
def _kind_of(cls: type) -> _Kind | None:
    if issubclass(cls, enum.Enum):
        return None if issubclass(cls, str | int | float) else _Kind.ENUM  # the others equal their values
    return next((_KINDS_BY_CLASS[base] for base in cls.__mro__ if base in _KINDS_BY_CLASS), None)


def mark(value: Any, form: Any) -> Any:
    """Add a value's mark to its form, which is what msgspec writes for it. The value's parts have their marks already."""
    kind = _kind_of(type(value))
    if kind is None:
        return form
    if kind is _Kind.ENUM:
        return [_PREFIXES[kind], form, _PREFIXES[_Kind.END_OF_ENUM]]
    if kind is _Kind.TUPLE:
        return [_PREFIXES[kind], *form] if type(form) is list else form  # in a union, it may stand under its name
    text = _decode(encode(form))
    return _marked_text(kind, text) if type(text) is str and not text.startswith(_PREFIX) else form


def mark_key(key: Any, form: Any) -> Any:
    """Like `mark`, for the key of a mapping."""
    kind = _kind_of(type(key)) or _kind_of(type(form)) or (_Kind.NUMBER_KEY if isinstance(form, int | float) else None)
    if kind is None or kind is _Kind.TUPLE:  # a tuple is refused as a key unless its type is declared
        return form
    if isinstance(form, datetime | time) and not datetimes.is_plain(form):
        text = _decode(datetimes.to_json_form(form))
    else:
        [text] = _decode(msgspec.json.encode({form: None}))
    return _PREFIXES[_Kind.ENUM_KEY] + text if kind is _Kind.ENUM else _marked_text(kind, text)


def _marked_text(kind: _Kind, text: str) -> str:
    return _PREFIXES[_Kind.ZONED if text.endswith("]") else kind] + text


def mark_like(value: Any, form: Any) -> Any:
    """Add the marks of a value and its parts to the form that pydantic has made of it.

    pydantic has its own text for some values, such as bytes. Those get no mark.
    """
    if isinstance(value, dict) and type(form) is dict and len(value) == len(form):
        keys = map(_mark_key_like, value, form)
        return dict(zip(keys, map(mark_like, value.values(), form.values()), strict=True))
    if isinstance(value, list | tuple) and type(form) is list and len(value) == len(form):
        return mark(value, [*map(mark_like, value, form)])
    if isinstance(value, set | frozenset) and type(form) is list:  # it is sorted, so its members are found by their JSON
        members = {msgspec.json.encode(member, enc_hook=str): member for member in value}
        return [mark_like(members.get(msgspec.json.encode(item)), item) for item in form]
    marked_form = mark(value, form)
    is_marked_text = type(marked_form) is str and marked_form is not form
    return form if is_marked_text and not _reads_as(marked_form, value) else marked_form


def _mark_key_like(key: Any, key_form: Any) -> Any:
    if _kind_of(type(key)) is _Kind.ENUM:
        return _PREFIXES[_Kind.ENUM_KEY] + key_form
    is_number_or_time = isinstance(key, int | float | date | time | timedelta | UUID) and not isinstance(key, bool)
    return mark_key(key, key) if is_number_or_time else key_form


def _reads_as(marked_text: str, value: Any) -> bool:
    try:
        return bool(read(marked_text) == value)
    except ValueError:
        return False


# --- reading

_READERS: dict[_Kind, Callable[[str], Any]] = {
    _Kind.DECIMAL: Decimal,
    _Kind.DATE: date.fromisoformat,
    _Kind.DATETIME: datetime.fromisoformat,
    _Kind.NUMBER_KEY: lambda text: int(text) if text.removeprefix("-").isdigit() else float(text),
    _Kind.UUID: IdText,
    _Kind.BYTES: b64decode,
    _Kind.DURATION: partial(msgspec.convert, type=timedelta),
    _Kind.TIME: time.fromisoformat,
    _Kind.ZONED: datetimes.read,
    _Kind.ENUM_KEY: lambda _: UNDECLARED_ENUM,
}
_READERS_BY_PREFIX = {_PREFIXES[kind]: reader for kind, reader in _READERS.items()}
_TUPLE_ITEM = _PREFIXES[_Kind.TUPLE]
_ENUM_ITEM = _PREFIXES[_Kind.ENUM]


def read(json_value: Any) -> Any:
    """Return decoded JSON with each marked key or value as itself. Raises `ValueError` for a zone that this machine lacks."""
    json_class = type(json_value)
    if json_class is str:
        reader = _READERS_BY_PREFIX.get(json_value[:_PREFIX_LENGTH])
        return json_value if reader is None else reader(json_value[_PREFIX_LENGTH:])
    if json_class is dict:
        return {read(key) if _PREFIX in key else key: read(item) for key, item in json_value.items()}
    if json_class is not list:
        return json_value
    if json_value and type(first_item := json_value[0]) is str:
        if first_item == _TUPLE_ITEM:
            return tuple(map(read, json_value[1:]))
        if first_item == _ENUM_ITEM:
            return UNDECLARED_ENUM
    return [*map(read, json_value)]


def without_own_mark(json_value: Any) -> Any:
    """Return decoded JSON whose own type is declared, although that of its parts may be open."""
    if type(json_value) is str and json_value.startswith(_PREFIX):
        return json_value[_PREFIX_LENGTH:]
    return json_value[1:] if type(json_value) is list and json_value[:1] == [_TUPLE_ITEM] else json_value
