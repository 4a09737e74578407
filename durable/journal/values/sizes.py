"""Measures a value before it is written, so that refusing it takes work in proportion to the limit, and not to the value.

msgspec and pydantic cannot be stopped halfway, and a list that holds one text many times takes far more JSON than memory. So a
`Meter` first counts bytes that the JSON is sure to have, and stops at the limit. It takes all parts of one class together, so
that most of its loops run in C.
"""

from __future__ import annotations

import enum
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from itertools import chain, islice, repeat
from operator import countOf, length_hint
from typing import Any
from uuid import UUID

import msgspec

from durable.journal.values import pydantic_values, registered_types
from durable.journal.values.type_introspection import Field, bare, fields, holds, is_model, is_text, kept, members

_PARTS_AT_ONCE = 4_096
_SHORT_VALUES = {type(None): 4, bool: 4, float: 3, date: 12, datetime: 21, time: 10, timedelta: 5, UUID: 38}
"""The classes whose JSON is always short, each with its least length."""


class _LimitPassedError(Exception):
    """Ends a measurement."""


class Meter:
    """Finds a lower bound for the length of one value's JSON. It stops counting above ``limit``.

    >>> Meter(1_000).measure([[[0] * 1_000] * 1_000] * 1_000) > 1_000
    True
    """

    __slots__ = ("_bytes", "_limit", "hook_outputs")

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._bytes = 0
        self.hook_outputs: registered_types.HookOutputs = {}
        """Only its ``write`` function knows the size of a registered type. The writer takes the output from here."""

    def measure(self, value: Any) -> int:
        try:
            _counter_of(type(value))(self, (value,))
        except _LimitPassedError:
            pass
        return self._bytes

    def add(self, byte_count: int) -> None:
        self._bytes += byte_count
        if self._bytes > self._limit:
            raise _LimitPassedError

    def add_values(self, values: Iterable[Any]) -> None:
        remaining = iter(values)
        while batch := [*islice(remaining, _PARTS_AT_ONCE)]:
            self.add_batch(batch)

    def add_batch(self, values: Sequence[Any]) -> None:
        """Like `add_values`, for at least one value and at most `_PARTS_AT_ONCE`."""
        kind = type(values[0])
        if len(values) == 1 or countOf(map(type, values), kind) == len(values):
            _counter_of(kind)(self, values)
            return
        for kind in dict.fromkeys(map(type, values)):  # in order, so that every process names the same size
            _counter_of(kind)(self, [value for value in values if type(value) is kind])


def is_short(hint: Any) -> bool:
    """Whether a declared type is for single values, such as numbers and dates, that are not worth measuring."""
    hint = bare(hint)
    if members(hint):
        return all(map(is_short, members(hint)))
    return isinstance(hint, type) and (hint in _SHORT_VALUES or issubclass(hint, int | Decimal | enum.Enum))


@kept
def _counter_of(kind: Any) -> Callable[[Meter, Sequence[Any]], None]:
    """Return the function that adds values of this class to a meter."""
    if kind in _SHORT_VALUES:
        return lambda meter, values: meter.add(_SHORT_VALUES[kind] * len(values))
    if kind is int:
        return lambda meter, values: meter.add(max(len(values), sum(map(int.bit_length, values)) // 4))
    if issubclass(kind, enum.Enum):
        return lambda meter, values: meter.add_values(member.value for member in values)
    if issubclass(kind, str | bytes | bytearray | memoryview | msgspec.Raw):
        return lambda meter, values: meter.add(sum(map(len, values)))
    if kind is Decimal or is_text(kind):
        return lambda meter, values: meter.add_values(map(str, values))
    if is_model(kind):
        return _counter_of_fields(pydantic_values.fields_written_whole(kind), has_keys=True)
    if issubclass(kind, dict):
        return _count_mappings
    if issubclass(kind, list | tuple | set | frozenset | deque | range):
        return _count_collections
    if (declared_fields := fields(kind)) is not None:
        settings = getattr(kind, "__struct_config__", None)
        if settings is not None and settings.omit_defaults:
            return _count_structs_without_defaults
        return _counter_of_fields(declared_fields, has_keys=settings is None or not settings.array_like)
    return _count_registered


def _count_collections(meter: Meter, collections: Sequence[Any]) -> None:
    item_count = sum(map(len, collections))
    meter.add(len(collections) + item_count)  # a bracket, and a comma or a bracket after each item
    if len(collections) == 1 and 0 < item_count <= _PARTS_AT_ONCE:  # the usual case needs no batches
        meter.add_batch([*collections[0]])
    else:
        meter.add_values(chain.from_iterable(collections))


def _count_mappings(meter: Meter, mappings: Sequence[Any]) -> None:
    meter.add(len(mappings) + 2 * sum(map(len, mappings)))
    meter.add_values(chain.from_iterable(mappings))
    meter.add_values(chain.from_iterable(map(dict.values, mappings)))


def _counter_of_fields(declared_fields: Sequence[Field], *, has_keys: bool) -> Callable[[Meter, Sequence[Any]], None]:
    keys = [field.key for field in declared_fields if has_keys and not holds(field.hint, _is_unset_type)]
    key_bytes = sum(len(f'"{key}":,') for key in keys if key)
    fixed_bytes = key_bytes or len(declared_fields) // 2  # without keys, there are still commas
    text_fields = [field.name for field in declared_fields if field.hint is str]
    other_fields = [field.name for field in declared_fields if field.hint is not str and not is_short(field.hint)]
    if_missing = repeat("")

    def count_records(meter: Meter, records: Sequence[Any]) -> None:
        byte_count = fixed_bytes * len(records)
        for name in text_fields:
            texts = map(getattr, records, repeat(name), if_missing)
            byte_count += sum(map(length_hint, texts))  # unlike `len`, it takes a None that was put into the field
        meter.add(byte_count)
        for name in other_fields:
            meter.add_batch([*map(getattr, records, repeat(name), if_missing)])

    return count_records


def _is_unset_type(kind: Any) -> bool:
    return kind is msgspec.UnsetType


def _count_structs_without_defaults(meter: Meter, structs: Sequence[Any]) -> None:
    meter.add(2 * len(structs))
    defaults = dict(zip(reversed(structs[0].__struct_fields__), reversed(structs[0].__struct_defaults__), strict=False))
    for name in structs[0].__struct_fields__:
        parts = map(getattr, structs, repeat(name))
        meter.add_values(part for part in parts if part is not defaults.get(name))


def _count_registered(meter: Meter, values: Sequence[Any]) -> None:
    hook = registered_types.hook_of(type(values[0]))
    if hook is None:
        return
    for value in values:
        if hook.measure is not None:
            hook.measure(value, meter)
        else:
            meter.add(len(f'{{"$durable.type":"{hook.name}","value":}}'))
            meter.add_values([registered_types.write_ahead(hook, value, meter.hook_outputs)])
