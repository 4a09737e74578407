"""Defines the JSON of each kind of value, and reads the value back unchanged.

msgspec writes and reads most values by itself, and fast. This module is for the others:

=============================================== ====================================================================
value                                           in JSON
=============================================== ====================================================================
a set                                           a sorted list: the same bytes in every process
a date or time with a zone                      its text, followed by the name of its zone (`durable.journal.values.datetimes`)
``Path``, ``IPv4Address``, ``Fraction``, …      text
``Counter``, ``deque``, …                       an object, a list
a mapping whose keys are not text or numbers    an object whose keys are the JSON of the keys
one of ``Approved | Declined``                  ``{"Approved": {…}}``, if JSON alone would not show which one it is
a value of a type that pydantic knows           pydantic's JSON, if the value comes back from it (`pydantic_values`)
=============================================== ====================================================================

`form` is for writing: it turns a value into one that msgspec writes as described. `readable` is for reading: in a declared type, it
replaces each part that msgspec cannot read with a type of its own, and msgspec passes such parts to `read_part`.
"""

from __future__ import annotations

import collections
import dataclasses
import decimal
import enum
import functools
import os
import typing
import uuid
from collections import abc
from collections.abc import Callable
from contextvars import ContextVar
from datetime import UTC, date, datetime, time, timedelta
from itertools import chain
from typing import Any

import msgspec

from durable.journal.values import datetimes, pydantic_values
from durable.journal.values.type_introspection import (
    PLAIN,
    bare,
    class_of,
    enum_kind,
    fields,
    has_defaults_of_fields,
    has_init_vars,
    inside,
    is_json,
    is_name,
    is_typed_dict,
    kept,
    members,
    named_members,
    needs_hints,
    required_keys,
)

encode = msgspec.json.Encoder().encode
_MOMENTS = frozenset({datetime, time})
_WHOLE = PLAIN | {date, timedelta, decimal.Decimal, uuid.UUID, bytearray, memoryview, msgspec.Raw}
"""Types that msgspec writes and reads as they are."""
_MAPPINGS = (collections.Counter, collections.OrderedDict, collections.defaultdict)
_KEYS = frozenset({str, int, float, bytes, date, decimal.Decimal, uuid.UUID})
_FEW = 30
"""A list with more items is worth the set-up of `_room_after_many`."""


_AS_TEXT = frozenset({
    "builtins.complex", "fractions.Fraction", "pathlib.PurePath", "zoneinfo.ZoneInfo",
    "ipaddress.IPv4Address", "ipaddress.IPv4Network", "ipaddress.IPv4Interface",
    "ipaddress.IPv6Address", "ipaddress.IPv6Network", "ipaddress.IPv6Interface",
})  # fmt: skip
"""Classes that msgspec does not know, and whose values can be made from their text. They are listed by name, so that their modules
are imported only when they are needed."""


_PROVING = ContextVar("durable_proving", default=False)
"""True while an object is written only to check that it comes back. That check covers everything inside the object."""

UNREADABLE = (msgspec.MsgspecError, TypeError, ValueError)
"""The exceptions that reading raises for JSON that does not fit a declared type."""


# --- which values need a form ----------------------------------------------------------------------------------------


def room_after(value: Any, room: int) -> int:
    """Return ``room`` less the number of items in a value. It is negative if they are too many, or if msgspec does not write the
    value as it is. Every value comes through here, so generators would be too slow."""
    kind = type(value)
    if kind in PLAIN:
        return room
    if kind is dict:
        if (room := room - len(value)) < 0:
            return -1
        for key, item in value.items():
            if type(key) is not str:
                return room_after([*value.values()], room) if _has_plain_keys(value) else -1
            if type(item) not in PLAIN and (room := room_after(item, room)) < 0:
                return -1
        return room
    if kind is list or kind is tuple:
        if (room := room - len(value)) < 0:
            return -1
        if len(value) > _FEW:
            return _room_after_many(value, room)
        for item in value:
            if type(item) not in PLAIN and (room := room_after(item, room)) < 0:
                return -1
        return room
    if kind is datetime or kind is time:
        zone = value.tzinfo
        return room if zone is None or zone is UTC or datetimes.is_plain(value) else -1
    doubtful = _doubtful_fields(kind)
    if doubtful:
        for name in doubtful:
            if (room := room_after(getattr(value, name, None), room - 1)) < 0:
                return -1
    return -1 if doubtful is None else room


def _room_after_many(items: abc.Sequence[Any], room: int) -> int:
    """Like `room_after`, for the items of a long list. It takes all that have one type together, so that most loops run in C."""
    kinds = set(map(type, items))
    for kind in kinds - PLAIN:
        alike: abc.Sequence[Any] = items if len(kinds) == 1 else [item for item in items if type(item) is kind]
        if kind is dict or kind is list or kind is tuple:
            if sum(map(len, alike)) > room:
                return -1
            if kind is not dict or set(map(type, set().union(*alike))) <= {str}:
                room = room_after([*chain.from_iterable(map(dict.values, alike) if kind is dict else alike)], room)
                alike = ()
        for item in alike:
            if (room := room_after(item, room)) < 0:
                break
        if room < 0:
            return -1
    return room


def _has_plain_keys(value: dict[Any, Any]) -> bool:
    """Whether the keys of a mapping stay different in JSON, where 1 and "1" are the same key."""
    kinds = {type(key) for key in value}
    return len(kinds) == 1 and kinds <= _KEYS


@kept
def _doubtful_fields(kind: type) -> tuple[str, ...] | None:
    """The fields of a class whose values must be checked; None if msgspec does not write the class as it is."""
    if kind in _WHOLE or (issubclass(kind, enum.Enum) and enum_kind(kind)):
        return ()
    if not _is_written(kind):
        return None
    return tuple(field.name for field in fields(kind) or () if not is_sure(field.hint, (kind,)))


def _is_written(kind: Any) -> bool:
    """Whether msgspec writes all fields of a class, each as it would be alone, and reads the same value back."""
    inner = fields(kind)
    if inner is None or _has_hooks(kind) or any(needs_hints(field.hint) for field in inner):
        return False
    return not (hasattr(kind, "__attrs_attrs__") and any(field.name.startswith("_") for field in inner))  # msgspec leaves those out


def _has_hooks(kind: Any) -> bool:
    """Whether a class has code that runs when a value is read, and may change the value."""
    return hasattr(kind, "__post_init__") or hasattr(kind, "__attrs_post_init__")


def is_text(kind: type) -> bool:
    """Whether the values of a class are written as their text, and made from it."""
    return any(is_named(base, _AS_TEXT) for base in kind.__mro__)


def _is_of_numpy(kind: type) -> bool:
    return any(is_named(base, ("numpy.generic",)) for base in kind.__mro__)


def is_named(kind: type, names: abc.Container[str]) -> bool:
    """Whether ``names`` has a class by its package and name. In Python 3.13, ``pathlib._local.PurePath`` is
    ``pathlib.PurePath``."""
    return f"{kind.__module__.partition('.')[0]}.{kind.__qualname__}" in names


def is_sure(hint: Any, above: tuple[Any, ...] = ()) -> bool:
    """Whether msgspec certainly writes every value of a declared type as it is."""
    hint = bare(hint)
    kind, inner = class_of(hint), typing.get_args(hint)
    if hint in _WHOLE or hint in above or kind is typing.Literal:
        return True
    if members(hint) or kind in (list, tuple, dict):
        parts = inner[1:] if kind is dict else inner
        return (
            bool(inner)
            and (kind is not dict or inner[0] is str)
            and all(part is ... or is_sure(part, (*above, hint)) for part in parts)
        )
    if isinstance(kind, type) and issubclass(kind, enum.Enum):
        return enum_kind(kind) is not None
    return _is_written(kind) and all(is_sure(field.hint, (*above, hint)) for field in fields(hint) or ())


# --- writing ---------------------------------------------------------------------------------------------------------


def form(value: Any, hint: Any = Any) -> Any:
    """Return a value that msgspec can write instead of this one. ``hint`` is the declared type. Raises `TypeError` if the value
    could not come back."""
    kind, hint = type(value), bare(hint)
    if members(hint):
        name, hint = _member(value, hint)
        if name is not None:
            return {name: form(value, hint)}
    return value if kind in _WHOLE else _writer(kind)(value, hint)


def _member(value: Any, hint: Any) -> tuple[str | None, Any]:
    """Return the name to write with a value (None if it needs none), and the member of the union that it belongs to."""
    kind, named = type(value), named_members(hint)
    if named is not None and kind in PLAIN - {bytes}:
        return None, Any
    candidates = [(None, member) for member in members(hint)] if named is None else list(named.items())
    exact, others = [], []
    for each in candidates:
        member = class_of(each[1])
        if member is kind:
            exact.append(each)
        elif is_typed_dict(member):
            if kind is dict and _is_one(value, each[1]):
                return each
        elif isinstance(member, type) and issubclass(kind, member):
            others.append(each)
    return (exact or others or [(None, Any)])[0]


def _is_one(value: dict[Any, Any], hint: Any) -> bool:
    """Whether a mapping has the keys and the values of a `TypedDict`. The mapping itself does not know its type."""
    try:
        written = encode(form(value, hint))
        return bool(decoder(hint, datetimes.MARK in written)(written) == value)
    except UNREADABLE:
        return False


@kept
def _writer(kind: type) -> Callable[[Any, Any], Any]:
    """Return the function that writes the values of a class."""
    if issubclass(kind, datetime | time):
        return _moment
    if issubclass(kind, date):
        return lambda value, _: date.fromordinal(value.toordinal())
    if issubclass(kind, timedelta):
        return lambda value, _: timedelta.__pos__(value)  # a plain `timedelta`, not one of the subclass
    if issubclass(kind, uuid.UUID):
        return _as_it_is
    if issubclass(kind, enum.Enum):
        return _as_it_is if enum_kind(kind) else lambda value, _: form(value.value)
    if fields(kind) is not None:
        return _proven_object if _has_hooks(kind) else _object
    if issubclass(kind, dict):
        return _mapping
    if issubclass(kind, set | frozenset):
        return _set
    if issubclass(kind, list | tuple | range | collections.deque):
        return _sequence
    if is_text(kind):
        return _text
    if pydantic_values.known(kind):
        return lambda value, _: pydantic_values.form(value, in_order, form, read)
    if issubclass(kind, str):
        return lambda value, _: str.__str__(value)
    for plain in (int, float, bytes):
        if issubclass(kind, plain):
            return functools.partial(_as_its_base, plain)
    if _is_of_numpy(kind):
        return lambda value, hint: form(value.item(), hint)
    return _refuse


def _as_it_is(value: Any, _: Any) -> Any:
    return value


def _moment(value: Any, _: Any) -> Any:
    if not datetimes.is_plain(value):
        return datetimes.form(value)
    known = datetime if isinstance(value, datetime) else time
    return value if type(value) is known else known.fromisoformat(value.isoformat())


def _as_its_base(plain: Callable[[Any], Any], value: Any, _: Any) -> Any:
    return plain(value)


def _refuse(value: Any, _: Any) -> Any:
    raise TypeError(
        f"{type(value).__qualname__} has no JSON form; give it a type that has one (dataclass, msgspec.Struct, TypedDict, attrs, "
        "enum, pydantic model, or plain values)"
    )


def _text(value: Any, hint: Any) -> str:
    _must_be_declared(value, hint)
    return str(value)


def _must_be_declared(value: Any, hint: Any) -> None:
    if hint is Any:
        raise TypeError(f"no type is declared for it, and without one it would not come back as a {type(value).__qualname__}")


def in_order(items: list[Any]) -> list[Any]:
    """The forms of the members of a set, in an order that is the same in every process."""
    kinds = {type(item) for item in items}
    if len(kinds) <= 1 and kinds <= {int, str, float, bytes}:
        return sorted(items)
    return [msgspec.Raw(data) for data in sorted(encode(item) for item in items)]


def items_of(hint: Any, value: Any) -> list[Any]:
    """The declared types of the items of a list, a tuple, a set or a mapping, in their order."""
    inner = typing.get_args(hint)
    if isinstance(value, dict):
        declared = {field.key: field.hint for field in fields(hint) or ()}
        return [declared.get(key, inner[1] if len(inner) > 1 else Any) for key in value]
    if class_of(hint) is tuple and inner and inner[-1] is not ...:
        return [*inner, *[Any] * len(value)][: len(value)]
    return [inner[0] if inner else Any] * len(value)


def _set(value: Any, hint: Any) -> Any:
    return in_order([form(item, of) for item, of in zip(value, items_of(hint, value), strict=True)])


def _sequence(value: Any, hint: Any) -> Any:
    if isinstance(value, collections.deque):
        if value.maxlen is not None:
            raise TypeError("the maxlen of a deque would not come back; make it a list")
        _must_be_declared(value, hint)
    return [form(item, of) for item, of in zip(value, items_of(hint, value), strict=True)]


def _mapping(value: dict[Any, Any], hint: Any) -> Any:
    """An object. Its keys keep their order; those that are neither text nor a number are written as their JSON."""
    inner, kind = typing.get_args(hint), class_of(hint)
    of_keys = inner[0] if inner else Any
    if kind in _MAPPINGS and not inner and any(type(key) is not str for key in value):
        raise TypeError(f"its keys would come back as text; declare their type, as in {kind.__name__}[int]")
    if kind is collections.defaultdict and getattr(value, "default_factory", None) is not class_of((*inner, Any, Any)[1]):
        raise TypeError(f"its default_factory would not come back: for {hint}, it must be the type of the values")
    of_items = items_of(hint, value)
    written = {_key(key, bare(of_keys)): form(item, of) for (key, item), of in zip(value.items(), of_items, strict=True)}
    if len(written) < len(value) or (len({type(key) for key in written}) > 1 and _are_same_text(written)):
        raise TypeError("two of its keys are the same text in JSON")
    return written


def _are_same_text(keys: dict[Any, Any]) -> bool:
    return len(msgspec.json.decode(encode(dict.fromkeys(keys)))) < len(keys)


def _key(key: Any, hint: Any) -> Any:
    kind = type(key)
    if kind is str:
        return key
    if str in members(hint):
        raise TypeError(f"its key {key!r} would come back as text, because {hint} says that keys may be text")
    if kind in _KEYS or kind in _MOMENTS or (issubclass(kind, enum.Enum) and enum_kind(kind)):
        return key
    written = form(key, hint)
    if type(written) in _KEYS | _MOMENTS:
        return written
    if hint is Any:
        raise TypeError(f"its key {key!r} would come back as text, because no type is declared for it")
    return encode(written).decode()


def _object(value: Any, hint: Any) -> Any:
    """An object with all fields of a class, even those that msgspec leaves out; a list for a `NamedTuple`."""
    kind = type(value)
    settings = getattr(kind, "__struct_config__", None)
    written = {
        field.key: form(item, field.hint)
        for field in fields(hint if class_of(hint) is kind else kind) or ()
        if (item := getattr(value, field.name, msgspec.UNSET)) is not msgspec.UNSET
    }
    if settings is not None and settings.tag is not None:
        written = {settings.tag_field: settings.tag, **written}
    return list(written.values()) if issubclass(kind, tuple) or (settings and settings.array_like) else written


def _proven_object(value: Any, hint: Any) -> Any:
    """Write an object whose class runs code when it is read. Raises `TypeError` if that code would change the object, or anything
    inside it."""
    if _PROVING.get():
        return _object(value, hint)
    kind = type(value)
    token = _PROVING.set(True)
    try:
        written = encode(_object(value, hint))
        back = read(hint if class_of(hint) is kind else kind, msgspec.json.decode(written), datetimes.MARK in written)
        same = encode(_object(back, hint)) == written
    finally:
        _PROVING.reset(token)
    if not same:
        _object(value, hint)  # raises if the cause is something inside it
        raise TypeError(
            f"{kind.__qualname__} would come back with other fields, because its __post_init__ changes them again when it is read; "
            "let it only check them, or compute some fields from the others"
        )
    return msgspec.Raw(written)


# --- reading ---------------------------------------------------------------------------------------------------------


class _Part(type):
    """The metaclass of the types that `readable` puts into a declared type. msgspec checks that the value it got is an instance."""

    read: Callable[[Any], Any]

    def __instancecheck__(cls, value: object) -> bool:
        return True


def read_part(wanted: Any, value: Any) -> Any:
    """Make a value of a type that msgspec does not know. msgspec calls this with the decoded JSON."""
    if type(wanted) is _Part:
        return wanted.read(value)
    if wanted is object:  # as good as Any
        return value
    raise TypeError(f"cannot make a {getattr(wanted, '__qualname__', wanted)} from JSON")


@kept
def decoder(hint: Any, zoned: bool) -> Callable[[bytes], Any]:
    """Return the function that makes a value of a declared type from JSON. ``zoned`` says whether the JSON contains times with a
    named zone.

    Raises `TypeError` for a type whose values could not come back.
    """
    decode = msgspec.json.Decoder(readable(hint, zoned), dec_hook=read_part).decode
    if zoned and is_native(hint, zoned):  # the type has no dates or times, so only their text is wanted
        return lambda data: decode(datetimes.without_zones(data))
    if zoned or (direct := _direct_decoder(hint)) is None:
        return decode

    def directly(data: bytes) -> Any:
        try:
            return direct(data)
        except UNREADABLE:
            return decode(data)  # it knows more forms, and its errors name the place

    return directly


def _direct_decoder(hint: Any) -> Callable[[bytes], Any] | None:
    """Return a decoder that hands pydantic the JSON itself, for a model or for arguments with models among them. Otherwise msgspec
    would decode that JSON, only for it to be encoded again."""
    is_tuple = typing.get_origin(hint) is tuple and ... not in typing.get_args(hint)
    parts = typing.get_args(hint) if is_tuple else (hint,)
    readers = {at: pydantic_values.json_reader(part) for at, part in enumerate(parts) if pydantic_values.is_model(part)}
    if not readers:
        return None
    kinds: Any = tuple(msgspec.Raw if at in readers else readable(part, False) for at, part in enumerate(parts))
    split = msgspec.json.Decoder(tuple[kinds] if is_tuple else kinds[0], dec_hook=read_part).decode
    if not is_tuple:
        return lambda data: readers[0](split(data))
    return lambda data: tuple([readers[at](part) if at in readers else part for at, part in enumerate(split(data))])


def read(hint: Any, value: Any, zoned: bool) -> Any:
    """Make a value of a declared type from decoded JSON."""
    return decoder(hint, zoned)(encode(value))


def readable(hint: Any, zoned: bool) -> Any:
    """Return a type that msgspec can read instead of a declared one. It is the same if msgspec knows everything in it."""
    if is_native(hint, zoned):
        return hint
    named, hint = is_name(hint), bare(hint)
    if named and is_native(hint, zoned):
        return hint
    if is_json(hint):
        return Any
    if named:
        return _part(hint, lambda value: read(hint, value, zoned))
    reader = _reader(hint, zoned)
    if reader is None and fields(hint) is not None:
        reader = functools.partial(_read_object, hint, zoned)
    if reader is None and len(set(members(hint)) - {type(None)}) > 1:
        reader = functools.partial(_read_member, hint, zoned)
    if reader is not None:
        return _part(hint, reader)
    inner = [part if part is ... else readable(part, zoned) for part in typing.get_args(hint)]
    if members(hint):
        return typing.Union[tuple(inner)]  # noqa: UP007
    if _is_mapping(hint) and not _is_key(of_keys := typing.get_args(hint)[0]):
        inner[0] = _part(of_keys, functools.partial(_read_key, of_keys, zoned))
    return class_of(hint)[tuple(inner)]


def _part(hint: Any, reader: Callable[[Any], Any]) -> _Part:
    return _Part(str(hint), (), {"read": staticmethod(reader)})


def is_native(hint: Any, zoned: bool, above: tuple[Any, ...] = ()) -> bool:
    """Whether msgspec reads all of a declared type by itself."""
    if is_name(hint):
        return False
    hint = bare(hint)
    if hint in PLAIN or hint in above:
        return True
    kind, inner = class_of(hint), inside(hint)
    if _reader(hint, zoned) is not None:
        return False
    if fields(hint) is not None:
        if has_init_vars(kind) or has_defaults_of_fields(kind):
            return False
    elif inner and _is_mapping(hint) and not _is_key(inner[0]):
        return False
    return all(is_native(part, zoned, (*above, hint)) for part in inner)


def _is_mapping(hint: Any) -> bool:
    return isinstance(class_of(hint), type) and issubclass(class_of(hint), abc.Mapping)


def _is_key(hint: Any) -> bool:
    """Whether msgspec reads the keys of a mapping if this is their type."""
    hint = bare(hint)
    if members(hint):
        return all(_is_key(member) for member in members(hint))
    if isinstance(hint, type) and issubclass(hint, enum.Enum):
        return enum_kind(hint) is not None
    return hint is Any or hint in _KEYS or hint in _MOMENTS or typing.get_origin(hint) is typing.Literal


def _reader(hint: Any, zoned: bool) -> Callable[[Any], Any] | None:
    """Return the function that makes values of a type from decoded JSON; None if msgspec knows the type, even if not all of its
    parts."""
    kind = class_of(hint)
    if kind in _MOMENTS:
        return functools.partial(_read_moment, kind) if zoned else None
    if kind is typing.Literal:
        choices = typing.get_args(hint)
        return functools.partial(_read_choice, choices) if any(isinstance(each, enum.Enum) for each in choices) else None
    if members(hint):
        return None if named_members(hint) is None else functools.partial(_read_member, hint, zoned)
    if hint is Any or kind in _WHOLE or not isinstance(kind, type) or fields(hint) is not None:
        return None
    if kind in _MAPPINGS:
        return functools.partial(_read_mapping, hint, zoned)
    if kind in (collections.deque, abc.Iterable):
        return functools.partial(_read_items, hint, zoned)
    if issubclass(kind, enum.Enum):
        return None if enum_kind(kind) else functools.partial(_read_choice, tuple(kind))
    if is_text(kind) or kind is os.PathLike:
        return functools.partial(_read_text, kind)
    if pydantic_values.known(kind):
        return functools.partial(pydantic_values.read, hint, zoned=zoned, read_part=read)
    plain = plain_of(kind)
    return None if plain is None else functools.partial(_read_subclass, kind, plain)


@kept
def is_unknown(hint: Any) -> bool:
    """Whether neither msgspec nor this module can read values of a class."""
    hint = bare(hint)
    if not isinstance(hint, type) or hint is Any or _reader(hint, False) is not None or fields(hint) is not None:
        return False
    return isinstance(msgspec.inspect.type_info(hint), msgspec.inspect.CustomType)


def plain_of(kind: type) -> Any:
    """Return the plain type that JSON has for a subclass of text or of a number (Any for a number of numpy); None for other
    classes."""
    return next((each for each in (str, int, float, bytes) if issubclass(kind, each)), Any if _is_of_numpy(kind) else None)


def _read_moment(kind: Any, text: Any) -> Any:
    found = datetimes.read(text) if isinstance(text, str) else None
    return msgspec.convert(text, kind) if found is None else found


def _read_text(kind: Any, text: str) -> Any:
    if kind is os.PathLike:
        from pathlib import Path as kind  # noqa: N813
    return kind(text)


def _read_choice(choices: tuple[Any, ...], value: Any) -> Any:
    """Read a member of an enum or of a `Literal`. msgspec reads only those that are text or whole numbers."""
    for each in choices:
        if msgspec.json.decode(encode(form(each))) == value:
            return each
    raise ValueError(f"{value!r} is not one of {', '.join(map(str, choices))}")


def _read_mapping(hint: Any, zoned: bool, value: Any) -> Any:
    kind = class_of(hint)
    of_keys, of_items = (*typing.get_args(hint), Any, Any)[:2]
    items = read(dict[of_keys, of_items], value, zoned)  # type: ignore[valid-type]
    return kind(class_of(of_items), items) if kind is collections.defaultdict else kind(items)


def _read_items(hint: Any, zoned: bool, value: Any) -> Any:
    """Read a deque, or a list if any iterable is declared."""
    items = read(list[(*typing.get_args(hint), Any)[0]], value, zoned)  # type: ignore[misc]
    return collections.deque(items) if class_of(hint) is collections.deque else items


def _read_subclass(kind: Any, plain: Any, value: Any) -> Any:
    return kind(read(plain, value, False))


def _read_key(hint: Any, zoned: bool, text: str) -> Any:
    try:
        return read(hint, text, zoned)
    except UNREADABLE:
        return read(hint, msgspec.json.decode(text), zoned)


def _read_member(hint: Any, zoned: bool, value: Any) -> Any:
    """Read a value of a union. If no name was written with it, it belongs to the one member that has this JSON."""
    named = named_members(hint) or {}
    if type(value) is dict and len(value) == 1 and (name := next(iter(value))) in named:
        return read(named[name], value[name], zoned)
    if type(value) in PLAIN and type(value) in members(hint):
        return value
    exact: list[Any] = []
    others: list[Any] = []
    for member in members(hint):
        try:
            made = read(member, value, zoned)
            same = msgspec.json.decode(encode(form(made, member))) == value
        except UNREADABLE:
            continue
        (exact if same else others).append(made)
    found = exact or others
    if len(found) == 1 or (found and type(found[0]) is dict and all(each == found[0] for each in found)):
        return found[0]
    names = " or ".join(named) or str(hint)
    if found:
        raise ValueError(f'it may be {names}; say which, as in {{"{next(iter(named), "Name")}": …}}')
    raise ValueError(f"it is not {names}")


def _read_object(hint: Any, zoned: bool, value: Any) -> Any:
    """Read an object of a class if msgspec does not know all of its fields. It is made as msgspec would make it."""
    kind, inner = class_of(hint), fields(hint) or ()
    if isinstance(value, list):  # a `NamedTuple`, or a Struct as an array, whose tag precedes its fields
        value = dict(zip([field.key for field in inner], value[max(0, len(value) - len(inner)) :], strict=False))
    if not isinstance(value, dict):
        raise TypeError(f"expected an object for {kind.__qualname__}, got {type(value).__name__}")
    settings = getattr(kind, "__struct_config__", None)
    if settings is not None and settings.tag is not None and value.get(settings.tag_field, settings.tag) != settings.tag:
        raise ValueError(f"it is a {value[settings.tag_field]}, not a {kind.__qualname__}")
    given = {field.name: read(field.hint, value[field.key], zoned) for field in inner if field.key in value}
    if is_typed_dict(kind):
        if missing := required_keys(kind) - given.keys():
            raise ValueError(f"{kind.__qualname__} lacks {', '.join(sorted(missing))}")
        return given
    if issubclass(kind, tuple) or settings is not None:
        return kind(**given)
    declared = getattr(kind, "__attrs_attrs__", None) or dataclasses.fields(kind)
    if has_init_vars(kind) or hasattr(kind, "__is_pydantic_dataclass__"):  # it is not made from its fields
        made, left = object.__new__(kind), set(given)
    else:
        of_init = [each for each in declared if each.init and each.name in given]
        made = kind(**{getattr(each, "alias", each.name): given[each.name] for each in of_init})
        left = {each.name for each in declared if not each.init} & given.keys()
    for name in left:
        object.__setattr__(made, name, given[name])
    return made
