"""Works out once for each pydantic model how to write its values fast, and whether they need to be read back.

Most models hold only text, numbers, dates, lists and other such models, and their JSON is simply their fields. For such a class,
a `ModelPlan` turns pydantic's schema into one small writer for each field. The writer checks that its value has exactly the
declared type, because a model's fields can be changed after it is validated. A value that passes comes back unchanged, unless the
schema also has validators, constraints or aliases.

A plan writes the same JSON as pydantic, or nothing: `durable.journal.values.pydantic_values` then takes its slower ways.
"""

from __future__ import annotations

import enum
import inspect
import math
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any
from uuid import UUID

import msgspec

Schema = Mapping[str, Any]
Writer = Callable[[Any], Any]
"""Turns a value into one that msgspec writes as pydantic would. Raises `Unusual`."""
Sort = Callable[[Any], list[Any]]
"""Puts the members of a set in order."""

_HARMLESS = frozenset({
    "type", "schema", "ref", "schema_ref", "metadata", "definitions", "items_schema", "keys_schema", "values_schema",
    "variadic_item_index", "cls", "config", "fields", "model_name", "generic_origin", "members", "sub_type", "expected",
    "microseconds_precision", "default", "default_factory", "default_factory_takes_data", "frozen", "title",
    "extra_fields_behavior", "from_attributes",
})  # fmt: skip
"""The settings of a schema that neither refuse nor change a value of exactly the declared type. Any other setting may."""
_CHANGES_JSON = ("serialization", "serialization_exclude", "serialization_exclude_if", "serialize_by_alias", "computed_fields")
_VALIDATORS = ("function-before", "function-after", "function-wrap")


class Unusual(TypeError):
    """A schema has a part that no plan covers, or a value is not of exactly its declared type."""


class ModelPlan:
    """How to write the values of one schema. Raises `Unusual` if the schema has a part that only pydantic can write."""

    def __init__(self, schema: Schema, sort: Sort) -> None:
        self._sort = sort
        self._named: dict[str, Writer] = {}
        """The writers of the schemas that occur more than once, by their ``ref``."""
        self._definitions = {each["ref"]: each for each in schema.get("definitions", ())}
        self._unfinished: set[str] = set()
        self.is_exact = True
        """Whether everything that `write` accepts is sure to come back unchanged."""
        self.write = self._writer(schema)

    def _note(self, settings: Schema) -> None:
        given = {name for name in settings.keys() - _HARMLESS if all(settings[name] is not each for each in (None, False))}
        if not settings.get("computed_fields"):
            given.discard("computed_fields")
        if any(name in _CHANGES_JSON or name.startswith("ser_json") for name in given):
            raise Unusual
        self.is_exact &= not given

    def _writer(self, schema: Schema | None) -> Writer:
        """Return the writer for a part of the schema. A missing part stands for ``Any``."""
        schema = schema or {"type": "any"}
        self._note(schema)
        kind = schema["type"]
        self.is_exact &= kind not in ("any", "union", "tagged-union")
        if kind in _SIMPLE:
            return _SIMPLE[kind]
        if kind in ("definitions", "default", "model-field", *_VALIDATORS):
            return self._writer(schema["schema"])
        match kind:
            case "definition-ref":
                return self._reference(schema["schema_ref"])
            case "model" if schema["schema"]["type"] == "model-fields":
                self._note(schema.get("config", {}))
                self._note(schema["schema"])
                return _model(schema["cls"], {name: self._writer(field) for name, field in schema["schema"]["fields"].items()})
            case "nullable":
                return _optional(self._writer(schema["schema"]))
            case "list":
                return _items(list, self._writer(schema.get("items_schema")))
            case "tuple" if schema.get("variadic_item_index") == 0 and len(schema["items_schema"]) == 1:
                return _items(tuple, self._writer(schema["items_schema"][0]))
            case "set" | "frozenset":
                return _set(set if kind == "set" else frozenset, self._writer(schema.get("items_schema")), self._sort)
            case "dict":
                return _mapping(self._writer(schema.get("keys_schema")), self._writer(schema.get("values_schema")))
            case "union":
                return _first_of([self._writer(each[0] if isinstance(each, tuple) else each) for each in schema["choices"]])
            case "tagged-union" if all(isinstance(each, dict) for each in schema["choices"].values()):
                return _first_of([self._writer(each) for each in schema["choices"].values()])
            case "enum" if all(map(_is_simple, schema["members"])) and not issubclass(schema["cls"], enum.Flag):
                return _one_of(schema["members"]) if _makes_members(schema["cls"]) else _Exactly(schema["cls"])
            case "literal" if all(map(_is_simple, schema["expected"])):
                self.is_exact &= not any(isinstance(each, enum.Enum) for each in schema["expected"])  # pydantic may not read these
                return _one_of(schema["expected"])
        raise Unusual

    def _reference(self, ref: str) -> Writer:
        if ref in self._unfinished:  # the model holds itself, so a value may be deeper than pydantic reads
            self.is_exact = False
            return lambda value: self._named[ref](value)
        if ref not in self._named:
            self._unfinished.add(ref)
            self._named[ref] = self._writer(self._definitions[ref])
            self._unfinished.remove(ref)
        return self._named[ref]


class _Exactly:
    """The writer for a class that msgspec writes as pydantic does."""

    def __init__(self, kind: type) -> None:
        self.kind = kind

    def __call__(self, value: Any) -> Any:
        if type(value) is not self.kind:
            raise Unusual
        return value


def _model(kind: Any, fields: dict[str, Writer]) -> Writer:
    names = list(fields)
    checked = [(name, each.kind) for name, each in fields.items() if isinstance(each, _Exactly)]  # these need no call
    others = [(name, each) for name, each in fields.items() if not isinstance(each, _Exactly)]

    def write(value: Any) -> Any:
        if type(value) is not kind or value.__pydantic_extra__ or [*(written := value.__dict__.copy())] != names:
            raise Unusual
        for name, of_field in checked:
            if type(written[name]) is not of_field:
                raise Unusual
        for name, write_field in others:
            written[name] = write_field(written[name])
        return written

    return write


def _optional(write_value: Writer) -> Writer:
    return lambda value: None if value is None else write_value(value)


def _items(kind: Any, write_item: Writer) -> Writer:
    def write(value: Any) -> Any:
        if type(value) is not kind:
            raise Unusual
        return [write_item(item) for item in value]

    return write


def _set(kind: Any, write_member: Writer, sort: Sort) -> Writer:
    write_members = _items(kind, write_member)

    def write(value: Any) -> Any:
        members = msgspec.to_builtins(write_members(value))
        if any(isinstance(member, list | dict) for member in members):  # a set of sets or of models has other JSON in a journal
            raise Unusual
        return sort(members)

    return write


def _mapping(write_key: Writer, write_item: Writer) -> Writer:
    def write(value: Any) -> Any:
        if type(value) is not dict:
            raise Unusual
        return {write_key(_text(key)): write_item(item) for key, item in value.items()}

    return write


def _first_of(writers: list[Writer]) -> Writer:
    def write(value: Any) -> Any:
        for each in writers:
            try:
                return each(value)
            except Unusual:
                continue
        raise Unusual

    return write


def _one_of(choices: list[Any]) -> Writer:
    allowed = [(type(each), each) for each in choices]  # with the type, because True equals 1

    def write(value: Any) -> Any:
        if (type(value), value) not in allowed:
            raise Unusual
        return value

    return write


def _is_simple(choice: Any) -> bool:
    """Whether a member of an enum or a `Literal` is written as its value, which is text or a whole number of 64 bits."""
    value = choice.value if isinstance(choice, enum.Enum) else choice
    is_known = type(value) is str or (type(value) is int and value.bit_length() < 64)
    return is_known and msgspec.json.encode(choice) == msgspec.json.encode(value)


def _makes_members(kind: type[enum.Enum]) -> bool:
    """Whether an enum may have values that are not among its declared members."""
    return inspect.getattr_static(kind, "_missing_") is not vars(enum.Enum)["_missing_"]


def _float(value: Any) -> Any:
    if type(value) is not float or not math.isfinite(value):
        raise Unusual
    return value


def _decimal(value: Any) -> Any:
    if type(value) is not Decimal or not value.is_finite():
        raise Unusual
    return value


def _datetime(value: Any) -> Any:
    if type(value) is not datetime or not _is_offset(value.tzinfo):
        raise Unusual
    return value


def _is_offset(zone: Any) -> bool:
    """Whether there is no zone, or a fixed offset in whole minutes. A time that pydantic has read has a ``TzInfo``."""
    if zone is None or zone is UTC:
        return True
    return (type(zone) is timezone or type(zone).__name__ == "TzInfo") and not zone.utcoffset(None) % timedelta(minutes=1)


def _plain(value: Any) -> Any:
    """Write a value without a declared type, if it is plain JSON."""
    if type(value) is list:
        return [_plain(item) for item in value]
    if type(value) is dict:
        return {_text(key): _plain(item) for key, item in value.items()}
    return value if value is None or type(value) in (str, int, bool) else _float(value)


_text = _Exactly(str)
_SIMPLE: dict[str, Writer] = {
    "any": _plain,
    "bool": _Exactly(bool),
    "date": _Exactly(date),
    "datetime": _datetime,
    "decimal": _decimal,
    "float": _float,
    "int": _Exactly(int),
    "none": _Exactly(type(None)),
    "str": _text,
    "uuid": _Exactly(UUID),
}
