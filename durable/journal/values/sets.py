"""Puts the members of a set in an order that is the same in every process. Python's own order depends on a random seed."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime, timedelta
from numbers import Number
from typing import Any
from uuid import UUID

import msgspec

from durable.journal.values import built_ins, marks


def sorted_members(member_forms: list[Any], encode: Callable[[Any], bytes] = msgspec.json.encode) -> list[Any]:
    """Sort the forms of the members of a set: text and numbers as Python does, and others by what replay compares of their JSON.

    >>> sorted_members([10, 9]), msgspec.json.encode(sorted_members([10, 9, None]))
    ([9, 10], b'[10,9,null]')
    """
    form_classes = {type(form) for form in member_forms}
    if len(form_classes) <= 1 and form_classes <= {int, str, float, bytes}:
        return sorted(member_forms, key=built_ins.without_own_mark if str in form_classes else None)
    encoded_members = sorted(map(encode, member_forms), key=_stored_without_notes)
    return [msgspec.Raw(data) for data in encoded_members]


def sort_key(form: Any) -> bytes:
    """Return a key that sorts the forms of any values alike in every process."""
    return _stored_without_notes(msgspec.json.encode(form))


def _stored_without_notes(data: bytes) -> bytes:
    return marks.without_notes(marks.to_stored(data))


def has_fixed_order(value: Any) -> bool:
    """Whether a set, or a member of one, consists of values whose hashes are the same in every process."""
    if isinstance(value, set | frozenset | tuple):
        return all(map(has_fixed_order, value))
    if isinstance(value, datetime):
        return value.tzinfo is not None
    return isinstance(value, Number | UUID | timedelta)
