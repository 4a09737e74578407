"""Which parts of a value its declared type leaves *open*, as ``Any`` or a bare ``dict`` does, and whether they need a mark."""

from __future__ import annotations

import sys
import typing
from collections import deque
from collections.abc import Iterator
from itertools import count, repeat
from typing import Any

import msgspec

from durable.journal.values import built_ins, datetimes
from durable.journal.values.plain_values import bytes_left_if_plain
from durable.journal.values.type_introspection import (
    Field,
    bare_hint,
    cached_if_hashable,
    cached_per_type,
    class_of,
    fields,
    inner_hints,
    is_model,
    union_members,
)


def is_generic(cls: Any) -> bool:
    """Whether a class leaves it to its parameters, if it has any, to say what its values hold."""
    is_of_collections = getattr(cls, "__module__", "") in ("collections", "collections.abc")
    return is_of_collections or cls in (Any, object, dict, list, tuple, set, frozenset)


@cached_if_hashable
def has_untyped_part(hint: Any) -> bool:
    """Whether a declared type leaves any part of its values open."""
    hints = [bare_hint(hint)]
    for outer_hint in hints:  # which grows by each hint once, because types may refer to each other
        if is_generic(class_of(outer_hint)) and not typing.get_args(outer_hint):
            return True
        part_hints = [field.hint for field in declared_fields(outer_hint) or ()] or inner_hints(outer_hint)
        hints += [part_hint for part_hint in map(bare_hint, part_hints) if part_hint not in hints]
    return False


def may_need_marks(value: Any, hint: Any) -> bool:
    """Whether a value may hold more than JSON at a place that its declared type leaves open."""
    if type(value) is not hint:
        hint = union_member_for(value, bare_hint(hint))
    if not has_untyped_part(hint) or bytes_left_if_plain(value, sys.maxsize, None) >= 0:
        return False
    if type(value) is hint and (open_fields := _open_fields(hint)) is not None:
        return any(may_need_marks(field_value(value, field.name), field.hint) for field in open_fields)
    if hint is Any or union_members(hint) or not isinstance(value, dict | list | tuple):  # the type does not say what its parts are
        return True
    if isinstance(value, dict) and _has_open_keys(hint) and any(type(key) is not str for key in value):
        return True
    return any(may_need_marks(part, part_hint) for _, part, part_hint in parts_with_hints(value, hint))


@cached_per_type
def _open_fields(cls: type) -> list[Field] | None:
    all_fields = declared_fields(cls)
    return None if all_fields is None else [field for field in all_fields if has_untyped_part(field.hint)]


def _has_open_keys(hint: Any) -> bool:
    return bare_hint(next(iter(typing.get_args(hint)), Any)) is Any


def with_marks_only_where_open(json_value: Any, *hints: Any) -> Any:
    """Return decoded JSON without the marks of its parts that have a type. It is for pydantic, which reads a model as a whole.

    ``hints`` are the types that the JSON may be read as.
    """
    if not any(map(has_untyped_part, hints)):
        return msgspec.json.decode(datetimes.tag_zones(built_ins.remove(msgspec.json.encode(json_value))))
    members = [member for hint in map(bare_hint, hints) for member in union_members(hint) or [hint]]
    if Any in members:
        return json_value
    json_value = built_ins.without_own_mark(json_value)
    if type(json_value) is dict:
        return {key: with_marks_only_where_open(item, *_hints_at(key, members)) for key, item in json_value.items()}
    if type(json_value) is list:
        return [with_marks_only_where_open(item, *_hints_at(index, members)) for index, item in enumerate(json_value)]
    return json_value


def _hints_at(key: str | int, hints: list[Any]) -> Iterator[Any]:
    """Yield what each of these types declares for its part with this key or index."""
    for hint in hints:
        type_args = typing.get_args(hint)
        if is_model(hint) and hint.__pydantic_root_model__:
            yield Any
        elif is_model(hint):
            matches = [field.annotation for name, field in hint.model_fields.items() if key in (name, field.alias)]
            is_of_another_member = not matches and len(hints) > 1
            yield from () if is_of_another_member else matches or [Any]
        elif (hint_fields := fields(hint)) is not None:
            yield from (field.hint for index, field in enumerate(hint_fields) if key in (field.key, index))
        elif class_of(hint) is tuple and type_args and type_args[-1] is not ...:
            yield from (item_hint for index, item_hint in enumerate(type_args) if key == index)
        elif is_generic(class_of(hint)):
            item_hints = [type_arg for type_arg in type_args if type_arg is not ...]
            yield item_hints[-1] if item_hints else Any


def union_member_for(value: Any, hint: Any) -> Any:
    """Return the member of a union that a value is read as, if that is certain. Any other declared type is returned as it is."""
    candidates = [member for member in union_members(hint) if member is not type(None)]
    if len(candidates) > 1:
        candidates = [member for member in candidates if class_of(member) is type(value)]
    return candidates[0] if len(candidates) == 1 else hint


def declared_fields(hint: Any) -> tuple[Field, ...] | None:
    """Like `fields`, but also for a pydantic model."""
    return _model_fields(hint) if is_model(hint) else fields(hint)


@cached_per_type
def _model_fields(model: Any) -> tuple[Field, ...]:
    return tuple(Field(name, name, field.annotation) for name, field in model.model_fields.items())


def parts_with_hints(value: Any, hint: Any) -> Iterator[tuple[Any, Any, Any]]:
    """Yield the items or fields of a value, each after its key, index or name, and followed by its declared type."""
    type_args = typing.get_args(hint)
    hint_fields = declared_fields(hint)
    if isinstance(value, dict) and hint_fields is not None:
        yield from ((field.key, value.get(field.key), field.hint) for field in hint_fields)
    elif isinstance(value, dict):
        yield from zip(value, value.values(), repeat(type_args[1] if len(type_args) > 1 else Any))
    elif hint_fields is not None:
        yield from ((field.name, field_value(value, field.name), field.hint) for field in hint_fields)
    elif (actual_fields := declared_fields(type(value))) is not None and (not type_args or type_args[-1] is Any):
        # No class is declared, so the value comes back as plain JSON.
        yield from ((field.name, field_value(value, field.name), Any) for field in actual_fields)
    elif isinstance(value, list | tuple) and class_of(hint) is tuple and type_args and type_args[-1] is not ...:
        yield from zip(count(), value, type_args)
    elif isinstance(value, list | tuple | deque | set | frozenset):
        yield from zip(count(), value, repeat(type_args[0] if type_args else Any))


def field_value(record: Any, name: str) -> Any:
    """Return a field, or None. As an attribute, a model's ``deprecated`` field would give a warning."""
    return vars(record).get(name) if is_model(type(record)) else getattr(record, name, None)
