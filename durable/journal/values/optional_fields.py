"""Lets a record gain an optional field while journals hold it, and lets a pydantic model lose one too.

Every field is written, so a new field changes the JSON. But an *unset* field holds only its default, and a release that lacks the
field loses nothing by ignoring it. A model's unset fields are noted in its JSON (`unset_fields`). Other records have no such note,
so only the side that has the objects knows: a field counts as unset while it equals its default (`keys_at_default`).
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import chain, combinations, islice, repeat
from typing import Any

import msgspec

from durable.journal.values import built_ins, marks, round_trips
from durable.journal.values.type_introspection import cached_per_type, fields

GUESSES_MAX = 64
"""How many sets of fields `earlier_forms` leaves out in turn."""
Defaults = Mapping[bytes, frozenset[str]]
"""The `keys_at_default` of each record in a value, under that record's stored JSON without notes."""


class _Object(dict[str, Any]):
    """A JSON object that knows which of its keys are unset fields."""

    unset_keys: frozenset[str] = frozenset()


class _Array(list[Any]):
    """A JSON array that knows which of its items are unset fields, as in a `NamedTuple`. The key of an item is its index."""

    unset_keys: frozenset[str] = frozenset()


def keys_at_default(record: Any) -> frozenset[str]:
    """Return the keys in JSON of the fields that equal their defaults, for a dataclass, a Struct, attrs or a `NamedTuple`."""
    record_class = type(record)
    struct_config = getattr(record_class, "__struct_config__", None)
    is_array = isinstance(record, tuple) or (struct_config is not None and struct_config.array_like)
    first_index = int(struct_config is not None and struct_config.tag is not None)
    keys = set()
    for index, field in enumerate(fields(record_class) or (), first_index):
        with suppress(Exception):  # the field may have no default, and a factory or ``==`` runs the author's code
            if round_trips.difference(getattr(record, field.name), _default_of(record_class, field.name)) is None:
                keys.add(str(index) if is_array else field.key)
    return frozenset(keys)


def _default_of(record_class: Any, name: str) -> Any:
    """Return the default of a field, or else the object by which its library says that it has none."""
    if issubclass(record_class, tuple):
        return record_class._field_defaults.get(name, dataclasses.MISSING)
    if dataclasses.is_dataclass(record_class):
        field = record_class.__dataclass_fields__[name]
        return field.default if field.default_factory is dataclasses.MISSING else field.default_factory()
    if issubclass(record_class, msgspec.Struct):
        info = _struct_fields(record_class)[name]
        return info.default if info.default_factory is msgspec.NODEFAULT else info.default_factory()
    default = getattr(record_class.__attrs_attrs__, name).default
    return default.factory() if hasattr(default, "takes_self") else default


@cached_per_type
def _struct_fields(struct_class: Any) -> dict[str, msgspec.structs.FieldInfo]:
    return {info.name: info for info in msgspec.structs.fields(struct_class)}


def are_same_but_for_unset(
    data: bytes, other_data: bytes, defaults: Defaults | None = None, *, compare_set_fields: bool = False
) -> bool:
    """Whether two stored values differ only in fields that one of them lacks, and the other has not set.

    ``defaults`` describes ``other_data``. With ``compare_set_fields``, a field that both have must also be set in both, or in
    neither.
    """
    return _are_same(_parse(data), _parse(other_data, defaults), compare_set_fields)


def earlier_forms(data: bytes, defaults: Defaults | None = None) -> Iterator[bytes]:
    """Yield what a stored value may have been before some of its unset fields were added, with the fewest new fields first."""
    value = _parse(data, defaults)
    unset_names = sorted(set(_unset_keys(value)))
    name_sets = chain.from_iterable(combinations(unset_names, count) for count in range(1, len(unset_names) + 1))
    for new_names in islice(name_sets, GUESSES_MAX):
        yield marks.to_stored(msgspec.json.encode(_without(value, new_names)))


def drop_forbidden(json_value: Any, unset_paths: Iterable[str], error: ValueError) -> bool:
    """Delete the unset fields that a model with ``extra="forbid"`` has refused with ``error``. Returns whether there were any."""
    problems = getattr(error, "problems", [])  # see `pydantic_values.Misfit`
    forbidden_keys = {problem["loc"][-1] for problem in problems if problem["type"] == "extra_forbidden"}
    forbidden_fields = [(holder, key) for holder, key in _fields_at(json_value, unset_paths) if key in forbidden_keys]
    for holder, key in forbidden_fields:
        del holder[key]
    return bool(forbidden_fields)


_decode_outer_level = msgspec.json.Decoder(list[msgspec.Raw] | dict[str, msgspec.Raw]).decode


def _parse(data: bytes, defaults: Defaults | None = None) -> Any:
    """Return stored JSON without its notes, as `_Array`s and `_Object`s. Texts and numbers stay `msgspec.Raw`, and keep their
    spelling."""
    return _parse_loaded(marks.to_loaded(built_ins.without_marks(data)), defaults)


def _parse_loaded(loaded_data: bytes, defaults: Defaults | None) -> Any:
    if not loaded_data.startswith((b"[", b"{")):
        return msgspec.Raw(loaded_data)
    parts = _decode_outer_level(loaded_data)
    value: Any
    if isinstance(parts, list):
        value = _Array(_parse_loaded(bytes(part), defaults) for part in parts)
    else:
        value = _Object({key: _parse_loaded(bytes(part), defaults) for key, part in parts.items() if key not in marks.NOTE_KEYS})
    if defaults:
        value.unset_keys = defaults.get(marks.without_notes(marks.to_stored(loaded_data)), frozenset())
    if isinstance(parts, list):
        return value
    for key in parts:
        if key.endswith(".of") and key.removesuffix(".of") in marks.NOTE_KEYS:  # the object only wraps a value for a note
            value = value[key]
    note = parts.get(marks.UNSET) or parts.get(f"{marks.UNSET}.is")
    if note is not None:
        for holder, key in _fields_at(value, msgspec.json.decode(note)):
            holder.unset_keys |= {key}
    return value


def _fields_at(value: Any, paths: Iterable[str]) -> Iterator[tuple[Any, str]]:
    """Yield the object and the key at each path of a note. A path that cannot be followed is left out."""
    for path in paths:
        *steps, name = path.split(".")
        holder = value
        for step in steps:
            holder = _part_at(holder, step)
        if (field := _find_field(holder, name)) is not None:
            yield field


def _part_at(value: Any, step: str) -> Any:
    if step.isdigit() and isinstance(value, list | dict) and int(step) < len(value):
        return value[int(step)] if isinstance(value, list) else next(islice(value.values(), int(step), None))
    field = _find_field(value, step)
    if field is None:
        return value if step == "root" else None  # a `RootModel` is written as its content
    holder, key = field
    return holder[key]


def _find_field(value: Any, name: str) -> tuple[Any, str] | None:
    """Return the object that holds a model's field, and its key there, which may be the name in camel case."""
    if not isinstance(value, dict):
        return None
    if name in value:
        return value, name
    for key in value:
        if key.lower() == name.replace("_", "").lower():
            return value, key
    is_under_class_name = len(value) == 1 and name != "root"  # see `Writer._encode_by_fields`
    return _find_field(next(iter(value.values())), name) if is_under_class_name else None


def _are_same(value: Any, other_value: Any, compare_set_fields: bool) -> bool:
    if isinstance(value, _Object) and isinstance(other_value, _Object):
        keys = [key for key in value if key in other_value or key not in value.unset_keys]
        other_keys = [key for key in other_value if key in value or key not in other_value.unset_keys]
        if compare_set_fields and (value.unset_keys ^ other_value.unset_keys).intersection(keys):
            return False
        return keys == other_keys and all(_are_same(value[key], other_value[key], compare_set_fields) for key in keys)
    if isinstance(value, _Array) and isinstance(other_value, _Array):
        new_keys = map(str, range(len(value), len(other_value)))
        has_same_items = len(value) <= len(other_value) and other_value.unset_keys.issuperset(new_keys)
        return has_same_items and all(map(_are_same, value, other_value, repeat(compare_set_fields)))
    return bool(value == other_value)


def _unset_keys(value: Any) -> Iterator[str]:
    if isinstance(value, _Object | _Array):
        yield from value.unset_keys
        for part in value.values() if isinstance(value, _Object) else value:
            yield from _unset_keys(part)


def _without(value: Any, unset_names: Sequence[str]) -> Any:
    if not isinstance(value, _Object | _Array):
        return value
    dropped_keys = value.unset_keys.intersection(unset_names)
    if isinstance(value, _Array):
        return [_without(part, unset_names) for index, part in enumerate(value) if str(index) not in dropped_keys]
    return {key: _without(part, unset_names) for key, part in value.items() if key not in dropped_keys}
