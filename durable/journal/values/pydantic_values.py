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
from decimal import Decimal
from typing import Any

from durable.journal.values import datetimes, sets
from durable.journal.values.pydantic_plans import ModelPlan
from durable.journal.values.type_introspection import Field, cached_per_type, is_model

_ROUND_TRIP = {"round_trip": True}
BY_ALIAS = {**_ROUND_TRIP, "by_alias": True}
DUMP_OPTIONS_TO_TRY: tuple[dict[str, bool], ...] = ({}, _ROUND_TRIP, {**_ROUND_TRIP, "by_alias": False}, BY_ALIAS)
"""The ways to write a value, in the order in which they are tried: pydantic's JSON as others see it; without computed fields, which
some models refuse to read; also without aliases; and with them, because pydantic 2.10 reads fields by nothing else."""


@cached_per_type
def _adapter_and_options(cls: Any) -> tuple[Any, dict[str, bool]]:
    """Return pydantic's adapter for a type, and the arguments that let it read a field with an alias by its own name too."""
    from pydantic import TypeAdapter

    can_read_by_name = "by_name" in inspect.signature(TypeAdapter.validate_json).parameters
    read_options = {"by_alias": True, "by_name": True} if can_read_by_name else {}
    return TypeAdapter(cls), read_options


@cached_per_type
def plan_of(cls: Any) -> ModelPlan | None:
    """Return the plan for writing the values of a class, or None if no plan covers its schema."""
    try:
        adapter, _ = _adapter_and_options(cls)
        return ModelPlan(adapter.core_schema)
    except TypeError:  # `Unusual`, or pydantic's own error for a class that is not fully defined
        return None


@cached_per_type
def is_always_readable(cls: Any) -> bool:
    """Whether a class is a model whose values, once they are written, can be read at any later time and in any context."""
    plan = plan_of(cls) if is_model(cls) else None
    return plan is not None and plan.is_exact and plan.is_deterministic


def fields_written_whole(model_class: Any) -> list[Field]:
    """Return the fields of a model whose JSON holds all of their value, each with its shortest key. A serializer may write less."""
    adapter, _ = _adapter_and_options(model_class)
    schemas = list(_schemas_in(adapter.core_schema))
    definitions = {schema["ref"]: schema for schema in schemas if isinstance(schema.get("ref"), str)}
    model_schema = next((schema for schema in schemas if schema.get("cls") is model_class), None)
    outermost_schema = schemas[0]["schema"] if schemas[0]["type"] == "definitions" else schemas[0]
    if model_schema is None or not _is_written_whole(outermost_schema, definitions):
        return []
    body_schema = model_schema["schema"]
    if model_class.__pydantic_root_model__:
        return [Field("root", "", Any)] if _is_written_whole(body_schema, definitions) else []
    while "schema" in body_schema:  # the model's validators wrap its fields
        body_schema = body_schema["schema"]
    field_schemas = body_schema.get("fields", {})
    whole_fields = [
        Field(name, min(name, field.serialization_alias or name, key=len), field.annotation)
        for name, field in model_class.__pydantic_fields__.items()
        if name in field_schemas and _is_written_whole(field_schemas[name], definitions)
    ]
    if model_class.model_config.get("extra") == "allow" and _is_written_whole(body_schema.get("extras_schema"), definitions):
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
        unvisited_definitions = definitions.copy()
        return _is_written_whole(unvisited_definitions.pop(schema["schema_ref"], None), unvisited_definitions)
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
    function = getattr(function, "func", function)  # of a `functools.partial`
    module = getattr(function, "__module__", None)
    return not str(module).startswith("pydantic._internal.")


def to_json_form(value: Any, dump_options: dict[str, bool], *, sorts_inner_sets: bool = True) -> Any:
    """Return pydantic's JSON of a value, in one of the `DUMP_OPTIONS_TO_TRY`, for msgspec to write."""
    adapter, _ = _adapter_and_options(type(value))
    # pydantic's warning about a field of another type quotes its value. Reading the JSON back finds such a field anyway.
    json_dump = adapter.dump_python(value, mode="json", warnings=False, **dump_options)
    return _sort_sets_and_add_zones(json_dump, to_python(value, dump_options), sorts_inner_sets)


def to_python(value: Any, dump_options: dict[str, bool]) -> Any:
    """Return what pydantic's JSON of a value stands for. It still has the sets, the zones and the built-in classes."""
    adapter, _ = _adapter_and_options(type(value))
    return adapter.dump_python(value, warnings=False, **dump_options)


def _sort_sets_and_add_zones(json_dump: Any, python_dump: Any, sorts_inner_sets: bool) -> Any:
    """Return what pydantic wrote, with sets sorted, dates and times with their zones, and decimals that can be marked."""
    if isinstance(python_dump, set | frozenset) and isinstance(json_dump, list):
        return sets.sorted_members(_sort_within_members(json_dump, python_dump) if sorts_inner_sets else json_dump)
    if isinstance(python_dump, deque) and sorts_inner_sets:
        return _sort_inner_sets(json_dump, python_dump)
    if isinstance(python_dump, datetime | time) and isinstance(json_dump, str) and not datetimes.is_plain(python_dump):
        return datetimes.to_json_form(python_dump)
    if isinstance(python_dump, dict) and isinstance(json_dump, dict) and len(python_dump) == len(json_dump):
        return {
            _as_decimal(json_key, python_key): _sort_sets_and_add_zones(json_item, python_dump[python_key], sorts_inner_sets)
            for (json_key, json_item), python_key in zip(json_dump.items(), python_dump, strict=True)
        }
    if isinstance(python_dump, list | tuple) and isinstance(json_dump, list) and len(python_dump) == len(json_dump):
        return [
            _sort_sets_and_add_zones(json_item, python_item, sorts_inner_sets)
            for json_item, python_item in zip(json_dump, python_dump, strict=True)
        ]
    return _as_decimal(json_dump, python_dump)


def _as_decimal(json_dump: Any, python_dump: Any) -> Any:
    return python_dump if type(python_dump) is Decimal and json_dump == str(python_dump) else json_dump


def _sort_inner_sets(json_dump: Any, python_dump: Any) -> Any:
    """Sort the sets below a deque or another set. A set of numbers stays as it is, because recorded digests depend on its order."""
    if isinstance(python_dump, set | frozenset) and isinstance(json_dump, list):
        return json_dump if sets.has_fixed_order(python_dump) else sets.sorted_members(_sort_within_members(json_dump, python_dump))
    if isinstance(python_dump, dict) and isinstance(json_dump, dict) and len(python_dump) == len(json_dump):
        return dict(zip(json_dump, map(_sort_inner_sets, json_dump.values(), python_dump.values()), strict=True))
    if isinstance(python_dump, list | tuple | deque) and isinstance(json_dump, list) and len(python_dump) == len(json_dump):
        return list(map(_sort_inner_sets, json_dump, python_dump))
    return json_dump


def _sort_within_members(json_dump: list[Any], members: set[Any] | frozenset[Any]) -> list[Any]:
    """Sort the sets inside the members of a set. pydantic's copy of the set has an order of its own, so contents pair the two."""
    from pydantic_core import to_jsonable_python

    members_by_contents = {}
    for member in members:
        if isinstance(member, tuple | frozenset):
            with suppress(ValueError):  # only its model knows how to write it
                members_by_contents[_unordered_text(to_jsonable_python(member))] = member
    if not members_by_contents:
        return json_dump
    return [_sort_inner_sets(item, members_by_contents.get(_unordered_text(item))) for item in json_dump]


def _unordered_text(json_dump: Any) -> str:
    if isinstance(json_dump, list):
        return f"[{','.join(sorted(map(_unordered_text, json_dump)))}]"
    return repr(json_dump)


def needs_aliases(model: Any) -> bool:
    """Whether a model comes back changed, or not at all, if its fields are read as pydantic 2.10 reads them."""
    adapter, _ = _adapter_and_options(type(model))
    try:
        return bool(adapter.validate_json(adapter.dump_json(model, round_trip=True, warnings=False)) != model)
    except ValueError:
        return True


class Misfit(ValueError):
    """Replaces pydantic's `ValidationError`, whose text quotes the input. That may be a secret, and the text may reach a log."""

    def __init__(self, error: Any) -> None:
        self.problems: list[dict[str, Any]] = error.errors() if hasattr(error, "errors") else []
        places = (".".join(map(str, problem["loc"])) for problem in self.problems)
        lines = (f"{place}: {problem['msg']}".removeprefix(": ") for place, problem in zip(places, self.problems, strict=True))
        super().__init__("; ".join(lines) or str(error))


def from_json(cls: Any, data: bytes) -> Any:
    """Raises `Misfit`."""
    adapter, read_options = _adapter_and_options(cls)
    try:
        return adapter.validator.validate_json(data, **read_options)
    except ValueError as error:
        raise Misfit(error) from None


def from_python(cls: Any, value: Any) -> Any:
    """Like `from_json`, for decoded JSON of which some parts have been read. A strict model would refuse the other parts."""
    adapter, read_options = _adapter_and_options(cls)
    try:
        return adapter.validate_python(value, strict=False, **read_options)
    except ValueError as error:
        raise Misfit(error) from None
