"""Lets a pydantic model gain or lose an optional field while journals hold it.

Every field is written, so a new field changes the JSON. But a field that is noted as unset (`unset_fields`) holds only its default,
and a release that lacks the field loses nothing by ignoring it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, combinations, islice, repeat
from typing import Any

import msgspec

from durable.journal.values import marks

GUESSES_MAX = 64
"""How many sets of fields `earlier_forms` leaves out in turn."""


class _Object(dict[str, Any]):
    """A JSON object that knows which of its keys are unset fields."""

    unset_keys: frozenset[str] = frozenset()


def are_same_but_for_unset(data: bytes, other_data: bytes, *, compare_set_fields: bool = False) -> bool:
    """Whether two stored values differ only in fields that one of them lacks, and the other has not set.

    With ``compare_set_fields``, a field that both have must also be set in both, or in neither.
    """
    return _are_same(_parse(marks.to_loaded(data)), _parse(marks.to_loaded(other_data)), compare_set_fields)


def earlier_forms(data: bytes) -> Iterator[bytes]:
    """Yield what a stored value may have been before some of its unset fields were added, with the fewest new fields first."""
    value = _parse(marks.to_loaded(data))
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


def _parse(loaded_data: bytes) -> Any:
    """Return JSON without its notes, as lists and `_Object`s. Texts and numbers stay `msgspec.Raw`, and keep their spelling."""
    if not loaded_data.startswith((b"[", b"{")):
        return msgspec.Raw(loaded_data)
    parts = _decode_outer_level(loaded_data)
    if isinstance(parts, list):
        return [_parse(bytes(part)) for part in parts]
    value: Any = _Object({key: _parse(bytes(part)) for key, part in parts.items() if key not in marks.NOTE_KEYS})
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
    if isinstance(value, list) and isinstance(other_value, list):
        return len(value) == len(other_value) and all(map(_are_same, value, other_value, repeat(compare_set_fields)))
    return bool(value == other_value)


def _unset_keys(value: Any) -> Iterator[str]:
    if isinstance(value, _Object):
        yield from value.unset_keys
        value = list(value.values())
    if isinstance(value, list):
        for part in value:
            yield from _unset_keys(part)


def _without(value: Any, unset_names: Sequence[str]) -> Any:
    if isinstance(value, _Object):
        dropped_keys = value.unset_keys.intersection(unset_names)
        return {key: _without(part, unset_names) for key, part in value.items() if key not in dropped_keys}
    return [_without(part, unset_names) for part in value] if isinstance(value, list) else value
