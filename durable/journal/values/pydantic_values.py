"""Asks pydantic to write and read what it knows: models, and types such as ``HttpUrl``. Only this module and its plans import it.

pydantic writes JSON for others to read, and omits or masks what they must not see: a `SecretStr` comes back as asterisks, and a
field with ``exclude=True`` is missing. So nothing that is written here is trusted before `durable.journal.values.writing` has read
it back.
"""

from __future__ import annotations

import inspect
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime, time
from typing import Any

from durable.journal.values import datetimes, sets
from durable.journal.values.pydantic_plans import ModelPlan
from durable.journal.values.type_introspection import Field, kept

_WHOLE = {"round_trip": True}
BY_ALIAS = {**_WHOLE, "by_alias": True}
WAYS: tuple[dict[str, bool], ...] = ({}, _WHOLE, {**_WHOLE, "by_alias": False}, BY_ALIAS)
"""The ways to write a value, in the order in which they are tried: pydantic's JSON as others see it; without computed fields, which
some models refuse to read; also without aliases; and with them, because pydantic 2.10 reads fields by nothing else."""


@kept
def _adapter(kind: Any) -> tuple[Any, dict[str, bool]]:
    """Return pydantic's adapter for a type, and the arguments that let it read a field with an alias by its own name too."""
    from pydantic import TypeAdapter

    by_name = "by_name" in inspect.signature(TypeAdapter.validate_json).parameters
    return TypeAdapter(kind), {"by_alias": True, "by_name": True} if by_name else {}


@kept
def plan_of(kind: Any) -> ModelPlan | None:
    try:
        return ModelPlan(_adapter(kind)[0].core_schema)
    except TypeError:  # `Unusual`, or pydantic's own error for a class that is not fully defined
        return None


def fields_written_whole(kind: Any) -> list[Field]:
    """Return the fields of a model whose JSON holds all of their value, each with its shortest key. A serializer may write less."""
    schemas = list(_schemas_in(_adapter(kind)[0].core_schema))
    definitions = {schema["ref"]: schema for schema in schemas if isinstance(schema.get("ref"), str)}
    model_schema = next((schema for schema in schemas if schema.get("cls") is kind), None)
    outermost = schemas[0]["schema"] if schemas[0]["type"] == "definitions" else schemas[0]
    if model_schema is None or not _is_written_whole(outermost, definitions):
        return []
    body = model_schema["schema"]
    if kind.__pydantic_root_model__:
        return [Field("root", "", Any)] if _is_written_whole(body, definitions) else []
    while "schema" in body:  # the model's validators wrap its fields
        body = body["schema"]
    field_schemas = body.get("fields", {})
    whole_fields = [
        Field(name, min(name, field.serialization_alias or name, key=len), field.annotation)
        for name, field in kind.__pydantic_fields__.items()
        if name in field_schemas and _is_written_whole(field_schemas[name], definitions)
    ]
    if kind.model_config.get("extra") == "allow" and _is_written_whole(body.get("extras_schema"), definitions):
        whole_fields.append(Field("__pydantic_extra__", "", Any))
    return whole_fields


def _is_written_whole(schema: Any, definitions: dict[str, Any]) -> bool:
    """Whether nothing in a schema `_may_write_less`. The models inside it answer for their own fields."""
    if isinstance(schema, list | tuple):
        return all(_is_written_whole(part, definitions) for part in schema)
    if not isinstance(schema, dict):
        return True
    if _may_write_less(schema):
        return False
    if schema.get("type") == "definition-ref":
        unvisited = definitions.copy()
        return _is_written_whole(unvisited.pop(schema["schema_ref"], None), unvisited)
    return schema.get("type") == "model" or _is_written_whole(list(schema.values()), definitions)


def _schemas_in(schema: Any) -> Iterator[dict[str, Any]]:
    """Yield a schema of pydantic, and every dictionary inside it."""
    if isinstance(schema, dict):
        yield schema
        schema = list(schema.values())
    if isinstance(schema, list | tuple):
        for part in schema:
            yield from _schemas_in(part)


def _may_write_less(schema: dict[str, Any]) -> bool:
    """Whether a schema excludes its field, or has a serializer of the author's. pydantic has its own for deques and the like."""
    if schema.get("serialization_exclude") or schema.get("serialization_exclude_if"):
        return True
    serializer = schema.get("serialization")
    if not isinstance(serializer, dict) or serializer.get("type") == "to-string":
        return False
    function = serializer.get("function")
    module = getattr(getattr(function, "func", function), "__module__", None)
    return not str(module).startswith("pydantic._internal.")


def form(value: Any, way: dict[str, bool], *, sorts_inner_sets: bool = True) -> Any:
    """Return pydantic's JSON of a value, in one of the `WAYS`, for msgspec to write."""
    adapter, _ = _adapter(type(value))
    return _settled(adapter.dump_python(value, mode="json", **way), adapter.dump_python(value, **way), sorts_inner_sets)


def _settled(as_json: Any, value: Any, sorts_inner_sets: bool) -> Any:
    """Return what pydantic wrote, with sets sorted, and dates and times with their zones."""
    if isinstance(value, set | frozenset) and isinstance(as_json, list):
        return sets.in_order(_sort_within_members(as_json, value) if sorts_inner_sets else as_json)
    if isinstance(value, deque) and sorts_inner_sets:
        return _sort_inner_sets(as_json, value)
    if isinstance(value, datetime | time) and isinstance(as_json, str) and not datetimes.is_plain(value):
        return datetimes.form(value)
    if isinstance(value, dict) and isinstance(as_json, dict) and len(value) == len(as_json):
        return {key: _settled(item, value[of], sorts_inner_sets) for (key, item), of in zip(as_json.items(), value, strict=True)}
    if isinstance(value, list | tuple) and isinstance(as_json, list) and len(value) == len(as_json):
        return [_settled(item, of, sorts_inner_sets) for item, of in zip(as_json, value, strict=True)]
    return as_json


def _sort_inner_sets(as_json: Any, value: Any) -> Any:
    """Sort the sets below a deque or another set. A set of numbers stays as it is, because recorded digests depend on its order."""
    if isinstance(value, set | frozenset) and isinstance(as_json, list):
        return as_json if sets.has_fixed_order(value) else sets.in_order(_sort_within_members(as_json, value))
    if isinstance(value, dict) and isinstance(as_json, dict) and len(value) == len(as_json):
        return dict(zip(as_json, map(_sort_inner_sets, as_json.values(), value.values()), strict=True))
    if isinstance(value, list | tuple | deque) and isinstance(as_json, list) and len(value) == len(as_json):
        return list(map(_sort_inner_sets, as_json, value))
    return as_json


def _sort_within_members(as_json: list[Any], members: set[Any] | frozenset[Any]) -> list[Any]:
    """Sort the sets inside the members of a set. pydantic's copy of the set has an order of its own, so contents pair the two."""
    from pydantic_core import to_jsonable_python

    by_contents = {}
    for member in members:
        if isinstance(member, tuple | frozenset):
            with suppress(ValueError):  # only its model knows how to write it
                by_contents[_unordered_text(to_jsonable_python(member))] = member
    if not by_contents:
        return as_json
    return [_sort_inner_sets(item, by_contents.get(_unordered_text(item))) for item in as_json]


def _unordered_text(as_json: Any) -> str:
    if isinstance(as_json, list):
        return f"[{','.join(sorted(map(_unordered_text, as_json)))}]"
    return repr(as_json)


def needs_aliases(model: Any) -> bool:
    """Whether a model comes back changed, or not at all, if its fields are read as pydantic 2.10 reads them."""
    adapter, _ = _adapter(type(model))
    try:
        return bool(adapter.validate_json(adapter.dump_json(model, round_trip=True)) != model)
    except ValueError:
        return True


def from_json(kind: Any, data: bytes) -> Any:
    """Raises pydantic's `ValidationError`, a `ValueError`."""
    adapter, by_name = _adapter(kind)
    return adapter.validator.validate_json(data, **by_name)


def from_python(kind: Any, value: Any) -> Any:
    """Like `from_json`, for decoded JSON of which some parts have been read. A strict model would refuse the other parts."""
    adapter, by_name = _adapter(kind)
    return adapter.validate_python(value, strict=False, **by_name)


def told(error: Exception) -> str:
    """The errors that pydantic found, without its links and without the values."""
    found = error.errors() if hasattr(error, "errors") else []
    return "; ".join(f"{'.'.join(map(str, each['loc']))}: {each['msg']}" for each in found) or str(error)
