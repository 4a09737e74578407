"""Writes and reads what pydantic knows: models, and types such as ``HttpUrl``.

pydantic writes JSON for others to read, and omits or masks what they must not see, but a journal needs all of it. So every
value is read back as soon as it is written, and refused if it has changed: a `SecretStr` comes back as asterisks, and a
field with ``exclude=True`` is missing. The error names the field. Only a value that is sure to come back skips this
(`durable.journal.values.pydantic_plans`).
"""

from __future__ import annotations

import inspect
import typing
from collections.abc import Callable
from datetime import datetime, time
from typing import Any

import msgspec

from durable.journal.values import datetimes
from durable.journal.values.bounds import holds_nan
from durable.journal.values.pydantic_plans import ModelPlan, Sort
from durable.journal.values.type_introspection import bare, kept

_encode = msgspec.json.Encoder().encode
ReadPart = Callable[[Any, Any, bool], Any]


def known(kind: Any) -> bool:
    """Whether pydantic has a schema of this type."""
    return hasattr(kind, "__get_pydantic_core_schema__")


def is_model(kind: Any) -> bool:
    return isinstance(kind, type) and hasattr(kind, "__pydantic_root_model__")


@kept
def _adapter(kind: Any) -> tuple[Any, dict[str, bool]]:
    """Return pydantic's adapter for a type, and the arguments that let it read a field with an alias by its own name too."""
    from pydantic import TypeAdapter

    by_name = "by_name" in inspect.signature(TypeAdapter.validate_json).parameters
    return TypeAdapter(kind), {"by_alias": True, "by_name": True} if by_name else {}


@kept
def _plan(kind: Any, sort: Sort) -> ModelPlan | None:
    try:
        return ModelPlan(_adapter(kind)[0].core_schema, sort)
    except TypeError:  # `Unusual`, or pydantic's own error for a class that is not fully defined
        return None


def form(value: Any, sort: Sort, part: Callable[[Any, Any], Any], read_part: ReadPart) -> msgspec.Raw:
    """Return the JSON of a value, written in the first way that gives the value back. ``part`` writes one field by its type, and
    ``read_part`` reads it.

    Raises `TypeError`, naming the field, if no way gives it back.
    """
    kind = type(value)
    if (plan := _plan(kind, sort)) is not None:
        try:
            data = _encode(plan.write(value))
            zoned = datetimes.MARK in data  # only by chance, in some text, which a reader might then take for a time
            if (plan.is_exact and not zoned) or _difference(value, read(kind, msgspec.json.decode(data), zoned, read_part)) is None:
                return msgspec.Raw(data)
        except (TypeError, ValueError):
            pass  # one of the other ways may work, and they name the cause if none does
    problem = ""
    for way in (*_WAYS, None):
        try:
            data = _by_fields(value, part) if way is None else _by_pydantic(value, way, sort)
            back = read(kind, msgspec.json.decode(data), datetimes.MARK in data, read_part)
        except (TypeError, ValueError) as error:
            problem = problem or f"{kind.__qualname__} cannot be read from its JSON ({_told(error)})"
            continue
        lost = _difference(value, back)
        if lost is None:
            return msgspec.Raw(data)
        problem = problem if way is None else f"{kind.__qualname__}{lost} does not come back from its JSON unchanged"
    raise TypeError(f"{problem}. If it is a secret, which pydantic masks, pass its name, and read it in the function")


_WHOLE = {"round_trip": True}
_WAYS: tuple[dict[str, bool], ...] = ({}, _WHOLE, {**_WHOLE, "by_alias": False}, {**_WHOLE, "by_alias": True})
"""The ways to write a value, in the order in which they are tried: pydantic's JSON as others see it; without computed fields, which
some models refuse to read; also without aliases; and with them, because pydantic 2.10 reads fields by nothing else."""


def _by_pydantic(value: Any, way: dict[str, bool], sort: Sort) -> bytes:
    adapter, _ = _adapter(type(value))
    return _encode(_settled(adapter.dump_python(value, mode="json", **way), adapter.dump_python(value, **way), sort))


def _by_fields(value: Any, part: Callable[[Any, Any], Any]) -> bytes:
    """Write a model field by field, under its name. This keeps binary data, fields that pydantic leaves out, and values that it
    writes only for people to read."""
    kind = type(value)
    if getattr(value, "__pydantic_extra__", None) or not hasattr(kind, "__pydantic_fields__"):
        raise TypeError("it has more than its fields")
    inner = kind.__pydantic_fields__.items()
    return _encode({kind.__name__: {name: part(getattr(value, name), field.annotation) for name, field in inner}})


def _settled(as_json: Any, value: Any, sort: Sort) -> Any:
    """Return what pydantic wrote, with sets sorted, and dates and times with their zones."""
    if isinstance(value, set | frozenset) and isinstance(as_json, list):
        return sort(as_json)
    if isinstance(value, datetime | time) and isinstance(as_json, str) and not datetimes.is_plain(value):
        return datetimes.form(value)
    if isinstance(value, dict) and isinstance(as_json, dict) and len(value) == len(as_json):
        return {key: _settled(item, value[of], sort) for (key, item), of in zip(as_json.items(), value, strict=True)}
    if isinstance(value, list | tuple) and isinstance(as_json, list) and len(value) == len(as_json):
        return [_settled(item, of, sort) for item, of in zip(as_json, value, strict=True)]
    return as_json


def read(kind: Any, value: Any, zoned: bool, read_part: ReadPart) -> Any:
    """Make a value of a type that pydantic knows from decoded JSON. Raises pydantic's `ValidationError`, a `ValueError`."""
    adapter, by_name = _adapter(kind)
    inner = getattr(kind, "__pydantic_fields__", {})
    if kind.__name__ not in inner and type(value) is dict and value.keys() == {kind.__name__}:
        by_field = value[kind.__name__]
        given = {name: read_part(field.annotation, by_field[name], zoned) for name, field in inner.items() if name in by_field}
        return adapter.validate_python(given, strict=False, **by_name)
    if zoned and (moved := datetimes.read_all(value)) != value:
        return adapter.validate_python(moved, strict=False, **by_name)  # a strict model would refuse all other text
    return adapter.validate_json(_encode(value), **by_name)


def json_reader(kind: type) -> Callable[[msgspec.Raw], Any]:
    """Return a function that is like `read`, for JSON without zones that is not yet decoded. It raises `ValueError` if the JSON
    does not fit, or may have been written field by field."""
    name = _encode(kind.__name__)

    def read_json(raw: msgspec.Raw) -> Any:
        data = bytes(raw)
        if data.lstrip(b"{ \t\r\n").startswith(name):
            raise ValueError("it may have been written field by field")
        adapter, by_name = _adapter(kind)
        return adapter.validate_json(data, **by_name)

    return read_json


def _told(error: Exception) -> str:
    """The errors that pydantic found, without its links and without the values."""
    found = error.errors() if hasattr(error, "errors") else []
    return "; ".join(f"{'.'.join(map(str, each['loc']))}: {each['msg']}" for each in found) or str(error)


def _difference(value: Any, back: Any, hint: Any = None) -> str | None:
    """Return the place where two values differ, such as ``.token``, or an empty text if they differ as a whole; None if they are
    equal.

    Objects without an equality of their own, such as a lock in a private attribute, count as equal. If the model declares no type
    for a value, the value also equals its plain JSON.
    """
    if value is back or value == back or (_says_nothing(hint) and _is_its_json(value, back)):
        return None
    names = getattr(type(value), "__pydantic_fields__", None)
    one, other = (dict(enumerate(each)) if isinstance(each, list | tuple) else each for each in (value, back))
    if type(value) is type(back) and isinstance(one, dict) and one.keys() == other.keys():
        parts = [(f"[{key!r}]", one[key], other[key], hint) for key in one]
    elif names is None or not isinstance(value, type(back)):
        return None if type(value) is type(back) and getattr(type(value), "__eq__", None) is object.__eq__ else ""
    else:
        parts = [(f".{name}", getattr(value, name, None), getattr(back, name, None), of.annotation) for name, of in names.items()]
        for inner, declared in (("__pydantic_private__", None), ("__pydantic_extra__", Any)):
            had, has = getattr(value, inner, None) or {}, getattr(back, inner, None) or {}
            parts += [(f".{name}", had.get(name), has.get(name), declared) for name in {**had, **has}]
    for place, had, has, declared in parts:
        lost = _difference(had, has, declared)
        if lost is not None:
            return place + lost
    return None


def _says_nothing(hint: Any) -> bool:
    """Whether a declared type leaves open what some of its values are, as ``dict[str, Any]`` does."""
    return bare(hint) is Any or any(_says_nothing(part) for part in typing.get_args(hint))


def _is_its_json(value: Any, back: Any) -> bool:
    """Whether a value without a declared type came back as its plain JSON: a list for a tuple, text for a date."""
    if isinstance(value, dict) and isinstance(back, dict):
        return len(value) == len(back) and all(map(_is_its_json, value.values(), back.values()))
    if isinstance(value, list | tuple) and isinstance(back, list):
        return len(value) == len(back) and all(map(_is_its_json, value, back))
    if isinstance(value, str | int | float | None) or hasattr(value, "get_secret_value"):
        return bool(value == back)
    return bool(value == back) or not holds_nan(value, in_models=True)
