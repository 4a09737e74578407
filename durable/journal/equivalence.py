"""Decides whether two different pieces of JSON spell the same value, before replay reports a changed argument.

Some bytes are another library's choice. pydantic 2.10 reads a model only by its aliases, so the model is written by them, and with
later versions by its names. A set deep inside a model may be recorded in any order. polars 1 reports no precision for a decimal.

So a model whose bytes differ is read from both spellings, and the outcomes are compared. Reading may drop a field, fill in a
default or convert a value, so both spellings must also consist of the same texts and numbers.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterator
from typing import Any

import msgspec

from durable.journal.codec import value_type
from durable.journal.values import datetimes, digests, marks, round_trips
from durable.journal.values.type_introspection import is_model, is_of_pydantic

_NO_PRECISION = b'"dtype":["Decimal",null,'
_FULL_PRECISION = b'"dtype":["Decimal",38,'
_split = msgspec.json.Decoder(list[msgspec.Raw] | dict[str, msgspec.Raw]).decode


def are_equivalent(recorded: bytes, attempted: bytes, value: Any, encoding: int) -> bool:
    """Whether recorded JSON means the same as ``attempted``, in which ``value`` has just been written."""
    try:
        models = {}
        for model in _foreign_parts(value):
            model_json = value_type(type(model)).encode(model, bytes_max=sys.maxsize, encoding=encoding)
            models[marks.without_notes(model_json)] = model
        return _are_equivalent(recorded.replace(_NO_PRECISION, _FULL_PRECISION), attempted, models)
    except Exception:  # reading runs the author's validators
        return False


def _are_equivalent(recorded: bytes, attempted: bytes, models: dict[bytes, Any]) -> bool:
    """``models`` holds the `_foreign_parts` of the value, by their JSON."""
    if marks.are_same(recorded, attempted):
        return True
    if digests.is_digest(recorded):
        spellings = attempted, attempted.replace(_FULL_PRECISION, _NO_PRECISION)
        return any(digests.is_digest_of(recorded, spelling) for spelling in spellings)
    model = models.get(marks.without_notes(attempted))
    if isinstance(model, msgspec.Raw):  # release 0.3.0 has read and copied it with its marks
        return attempted in (marks.as_data(recorded), datetimes.without_zones(recorded))
    if model is not None:
        return _is_same_model(recorded, attempted, model)
    recorded_parts = _json_parts(recorded)
    attempted_parts = _json_parts(attempted)
    if not recorded_parts or list(recorded_parts) != list(attempted_parts):
        return False
    return all(_are_equivalent(part, attempted_parts[key], models) for key, part in recorded_parts.items())


def _json_parts(data: bytes) -> dict[Any, bytes]:
    """Return the items of a list by position, or those of an object by key, without its notes. Other JSON has no parts."""
    if not data.startswith((b"[", b"{")):
        return {}
    parts = _split(marks.loaded(data))
    items = enumerate(parts) if isinstance(parts, list) else parts.items()
    return {key: marks.stored(bytes(part)) for key, part in items if key not in marks.NOTE_KEYS}


def _is_same_model(recorded: bytes, attempted: bytes, model: Any) -> bool:
    interchangeable_keys = set(_interchangeable_keys(model))
    contents = []
    outcomes = []
    for data in recorded, attempted:
        plain_json = msgspec.json.decode(marks.without_notes(data))
        contents.append(Counter(_contents(plain_json, interchangeable_keys)))
        outcomes.append(value_type(type(model)).decode(marks.without_unset(data)))
    return contents[0] == contents[1] and round_trips.difference(*outcomes) is None


def _contents(plain_json: Any, ignored_keys: set[str]) -> Iterator[str]:
    """Yield every key and every single value in decoded JSON."""
    if isinstance(plain_json, dict) and plain_json:
        yield from (f"{key}:" for key in plain_json if key not in ignored_keys)
        plain_json = list(plain_json.values())
    if isinstance(plain_json, list) and plain_json:
        for item in plain_json:
            yield from _contents(item, ignored_keys)
    else:
        yield repr(plain_json)


def _interchangeable_keys(value: Any) -> Iterator[str]:
    """Yield the keys that depend on how the models in a value are written: their own names, and each name of an aliased field."""
    kind = type(value)
    if is_model(kind):
        yield kind.__name__
    for name, field in getattr(kind, "__pydantic_fields__", {}).items():
        if field.serialization_alias:
            yield name
            yield field.serialization_alias
    for part in round_trips.parts_of(value):
        yield from _interchangeable_keys(part)


def _foreign_parts(value: Any) -> Iterator[Any]:
    """Yield the outermost parts of a value whose JSON others write: pydantic, or the maker of a `msgspec.Raw`."""
    if is_of_pydantic(type(value)) or isinstance(value, msgspec.Raw):
        yield value
    else:
        for part in round_trips.parts_of(value):
            yield from _foreign_parts(part)
