"""Finds out whether msgspec can write a value alone. Most values are like that, and then nothing else has to look at them."""

from __future__ import annotations

import enum
import typing
from collections import abc
from datetime import UTC, datetime, time
from itertools import chain
from typing import Any

import msgspec

from durable.journal.values import datetimes, marks, subclasses
from durable.journal.values.type_introspection import (
    KEYS,
    PLAIN,
    WHOLE,
    bare,
    class_of,
    enum_kind,
    fields,
    has_hooks,
    holds,
    is_record,
    kept,
    members,
    needs_hints,
)

_FEW = 30
"""A list with more items is worth the set-up of `_room_after_many`."""


def room_after(value: Any, room: int, encoding: int) -> int:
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
                return room_after([*value.values()], room, encoding) if _has_plain_keys(value) else -1
            if type(item) not in PLAIN and (room := room_after(item, room, encoding)) < 0:
                return -1
        return room
    if kind is list or kind is tuple:
        if (room := room - len(value)) < 0:
            return -1
        if len(value) > _FEW:
            return _room_after_many(value, room, encoding)
        for item in value:
            if type(item) not in PLAIN and (room := room_after(item, room, encoding)) < 0:
                return -1
        return room
    if kind is datetime or kind is time:
        zone = value.tzinfo
        return room if zone is None or zone is UTC or datetimes.is_plain(value) else -1
    if kind is msgspec.Raw:
        data = bytes(value)
        return room if marks.as_data(data) == data else -1
    doubtful = _doubtful_fields(kind, encoding)
    if doubtful:
        for name in doubtful:
            if (room := room_after(getattr(value, name, None), room - 1, encoding)) < 0:
                return -1
    return -1 if doubtful is None else room


def _room_after_many(items: abc.Sequence[Any], room: int, encoding: int) -> int:
    """Like `room_after`, for the items of a long list. It takes all that have one type together, so that most loops run in C."""
    kinds = set(map(type, items))
    for kind in kinds - PLAIN:
        alike: abc.Sequence[Any] = items if len(kinds) == 1 else [item for item in items if type(item) is kind]
        if kind is dict or kind is list or kind is tuple:
            if sum(map(len, alike)) > room:
                return -1
            if kind is not dict or set(map(type, set().union(*alike))) <= {str}:
                room = room_after([*chain.from_iterable(map(dict.values, alike) if kind is dict else alike)], room, encoding)
                alike = ()
        for item in alike:
            if (room := room_after(item, room, encoding)) < 0:
                break
        if room < 0:
            return -1
    return room


def _has_plain_keys(value: dict[Any, Any]) -> bool:
    """Whether the keys of a mapping stay different in JSON, where 1 and "1" are the same key."""
    kinds = {type(key) for key in value}
    return len(kinds) == 1 and kinds <= KEYS


@kept
def _doubtful_fields(kind: type, encoding: int) -> tuple[str, ...] | None:
    """The fields of a class whose values must be checked; None if msgspec does not write the class as it is."""
    if kind in WHOLE or (issubclass(kind, enum.Enum) and enum_kind(kind)):
        return ()
    if not _is_written(kind):
        return None
    inner = fields(kind) or ()
    if encoding < 2:
        return tuple(field.name for field in inner if not is_sure(field.hint, (kind,)))
    if subclasses.lineage(kind):
        return None
    return tuple(field.name for field in inner if not is_sure(field.hint, (kind,)) or holds(field.hint, is_record))


def _is_written(kind: Any) -> bool:
    """Whether msgspec writes all fields of a class, each as it would be alone, and reads the same value back."""
    inner = fields(kind)
    if inner is None or has_hooks(kind) or any(needs_hints(field.hint) for field in inner):
        return False
    return not (hasattr(kind, "__attrs_attrs__") and any(field.name.startswith("_") for field in inner))  # msgspec leaves those out


def is_sure(hint: Any, above: tuple[Any, ...] = ()) -> bool:
    """Whether msgspec certainly writes every value of a declared type as it is."""
    hint = bare(hint)
    kind, inner = class_of(hint), typing.get_args(hint)
    if hint in WHOLE or hint in above or kind is typing.Literal:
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
