"""Works out once for each pydantic model how to write its values fast, and whether they need to be read back.

Most models hold only text, numbers, dates, lists and other such models, and their JSON is simply their fields. For such a class,
a `ModelPlan` turns pydantic's schema into one small writer for each field. The writer checks that its value has exactly the
declared type, because a model's fields can be changed after it is validated. A field with a constraint or a validator is
read back by itself. So a value that passes comes back unchanged, unless the schema has aliases, unions, or validators that see more
than one field.

A plan writes the same JSON as pydantic, or nothing: `durable.journal.values.writing` then takes its slower ways.
"""

from __future__ import annotations

import enum
import functools
import inspect
import math
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any
from uuid import UUID

import msgspec

from durable.journal.values import sets

Schema = Mapping[str, Any]
Writer = Callable[[Any], Any]
"""Turns a value into one that msgspec writes as pydantic would. Raises `Unusual`, or the `ValueError` of a validator."""

_HARMLESS_SETTINGS = frozenset({
    "type", "schema", "ref", "schema_ref", "metadata", "definitions", "items_schema", "keys_schema", "values_schema",
    "variadic_item_index", "cls", "config", "fields", "model_name", "generic_origin", "members", "sub_type", "expected",
    "microseconds_precision", "default", "default_factory", "default_factory_takes_data", "frozen", "title",
    "extra_fields_behavior", "from_attributes",
})  # fmt: skip
"""The settings of a schema that neither refuse nor change a value of exactly the declared type. Any other setting may."""
_CHANGES_JSON = ("serialization", "serialization_exclude", "serialization_exclude_if", "serialize_by_alias", "computed_fields")
_VALIDATORS = ("function-before", "function-after", "function-wrap")
_LENGTH_SETTINGS = frozenset({"min_length", "max_length"})
_PYDANTICS_OWN = ("timedelta", "url", "multi-host-url")
"""Single values that only pydantic knows how to write."""
_MINUTE = timedelta(minutes=1)
_ANY_DEPTH_MAX = 50
"""A deeper value without a declared type may be more than pydantic reads."""


class Unusual(TypeError):
    """A schema has a part that no plan covers, or a value is not of exactly its declared type."""


class ModelPlan:
    """How to write the values of one schema. Raises `Unusual` if the schema has a part that only pydantic can write."""

    def __init__(self, schema: Schema) -> None:
        self._writers_by_ref: dict[str, Writer] = {}
        """The writers of the schemas that occur more than once, by their ``ref``."""
        self._definitions = {definition["ref"]: definition for definition in schema.get("definitions", ())}
        self._unfinished_refs: set[str] = set()
        self.is_exact = True
        """Whether everything that `write` accepts is sure to come back unchanged."""
        self.is_deterministic = True
        """Whether the fields are read without the author's code, the clock and the ``decimal`` context. See `is_exact` too."""
        self.has_defaults = False
        """Whether `write` may accept a model with a field that was not set."""
        self.write = self._build_writer(schema)

    def _account_for_settings(self, settings: Schema) -> None:
        """Raise `Unusual` for a setting that changes the JSON. Any other that is not harmless makes the plan inexact."""
        active_settings = {
            name for name in settings.keys() - _HARMLESS_SETTINGS if settings[name] is not None and settings[name] is not False
        }
        if not settings.get("computed_fields"):
            active_settings.discard("computed_fields")
        if any(name in _CHANGES_JSON or name.startswith("ser_json") for name in active_settings):
            raise Unusual
        if active_settings:
            self.is_exact = False

    def _build_writer(self, schema: Schema | None) -> Writer:
        """Return the writer for a part of the schema. A missing part stands for ``Any``."""
        schema = schema or {"type": "any"}
        schema_type = schema["type"]
        has_constraints = schema_type in _SIMPLE_WRITERS and bool(schema.keys() - _HARMLESS_SETTINGS)
        if _is_self_contained(schema) and (has_constraints or schema_type in _VALIDATORS or schema_type in _PYDANTICS_OWN):
            return self._build_checking_writer(schema)
        if schema_type in ("list", "tuple", "dict") and schema.keys() & _LENGTH_SETTINGS:
            unlimited_schema = {name: setting for name, setting in schema.items() if name not in _LENGTH_SETTINGS}
            return _with_length_check(self._build_writer(unlimited_schema), schema.get("min_length") or 0, schema.get("max_length"))
        self._account_for_settings(schema)
        if schema_type in ("union", "tagged-union"):
            self.is_exact = False
        if schema_type == "any":  # it may hold a registered type
            self.is_deterministic = False
        if schema_type == "default":
            self.has_defaults = True
        if schema_type in _SIMPLE_WRITERS:
            return _SIMPLE_WRITERS[schema_type]
        if schema_type in ("definitions", "default", "model-field", *_VALIDATORS):
            return self._build_writer(schema["schema"])
        match schema_type:
            case "definition-ref":
                return self._writer_of_reference(schema["schema_ref"])
            case "model" if schema["schema"]["type"] == "model-fields":
                return self._build_model_writer(schema)
            case "nullable":
                return _optional_writer(self._build_writer(schema["schema"]))
            case "list":
                return _collection_writer(list, self._build_writer(schema.get("items_schema")))
            case "tuple" if schema.get("variadic_item_index") == 0 and len(schema["items_schema"]) == 1:
                return _collection_writer(tuple, self._build_writer(schema["items_schema"][0]))
            case "set" | "frozenset":
                return _set_writer(set if schema_type == "set" else frozenset, self._build_writer(schema.get("items_schema")))
            case "dict":
                return _dict_writer(self._build_writer(schema.get("keys_schema")), self._build_writer(schema.get("values_schema")))
            case "union":  # a choice is a schema, or a schema and its label
                member_schemas = [choice[0] if isinstance(choice, tuple) else choice for choice in schema["choices"]]
                return _union_writer([self._build_writer(member_schema) for member_schema in member_schemas])
            case "tagged-union" if all(isinstance(choice, dict) for choice in schema["choices"].values()):
                return _union_writer([self._build_writer(choice) for choice in schema["choices"].values()])
            case "enum" if all(map(_is_simple_choice, schema["members"])) and not issubclass(schema["cls"], enum.Flag):
                return _choice_writer(schema["members"]) if _may_have_undeclared_members(schema["cls"]) else _Exactly(schema["cls"])
            case "literal" if all(map(_is_simple_choice, schema["expected"])):
                if any(isinstance(choice, enum.Enum) for choice in schema["expected"]):  # pydantic may not read these
                    self.is_exact = False
                return _choice_writer(schema["expected"])
        raise Unusual

    def _build_model_writer(self, schema: Schema) -> Writer:
        self._account_for_settings(schema.get("config", {}))
        self._account_for_settings(schema["schema"])
        field_schemas = schema["schema"]["fields"]
        has_defaults = any(field_schema["schema"]["type"] == "default" for field_schema in field_schemas.values())
        field_writers = {name: self._build_writer(field_schema) for name, field_schema in field_schemas.items()}
        return _model_writer(schema["cls"], field_writers, has_defaults)

    def _build_checking_writer(self, schema: Schema) -> Writer:
        """Return a writer that reads each value back, for a schema that `_is_self_contained`."""
        from pydantic_core import SchemaError, SchemaSerializer, SchemaValidator

        if schema["type"] not in ("float", "int", "str"):
            self.is_deterministic = False
        inner_schema = schema
        has_validator_of_json = False
        while inner_schema["type"] in _VALIDATORS:
            if inner_schema["type"] != "function-after":
                has_validator_of_json = True
            inner_schema = inner_schema["schema"]
        schema_type = inner_schema["type"]
        try:
            validator = SchemaValidator(schema)
        except SchemaError as error:  # it needs a setting of its model, such as ``regex_engine``
            raise Unusual from error
        is_same_in_json = schema_type in ("bool", "int", "str")
        is_parsed_before_validators = schema_type in ("date", "decimal", "float", "uuid") and not has_validator_of_json
        if is_same_in_json or is_parsed_before_validators:
            return _Validated(_SIMPLE_WRITERS[schema_type], validator.validate_python)
        if schema_type in _PYDANTICS_OWN:
            write: Writer = functools.partial(SchemaSerializer(schema).to_python, mode="json", warnings="error")
        else:
            write = _SIMPLE_WRITERS.get(schema_type) or self._build_writer(inner_schema)
        return _with_round_trip(write, validator.validate_json)

    def _writer_of_reference(self, ref: str) -> Writer:
        if ref in self._unfinished_refs:  # the model holds itself, so a value may be deeper than pydantic reads
            self.is_exact = False
            return lambda value: self._writers_by_ref[ref](value)
        if ref not in self._writers_by_ref:
            self._unfinished_refs.add(ref)
            self._writers_by_ref[ref] = self._build_writer(self._definitions[ref])
            self._unfinished_refs.remove(ref)
        return self._writers_by_ref[ref]


def _is_self_contained(schema: Schema) -> bool:
    """Whether a schema is for single values, or lists of them, and neither reading nor writing depends on anything around it."""
    schema_type = schema["type"]
    serializer = schema.get("serialization")
    if schema_type in _VALIDATORS:
        is_url_serializer = serializer is not None and getattr(serializer.get("function"), "__module__", "") == "pydantic.networks"
        sees_only_its_value = schema["function"]["type"] == "no-info"
        return sees_only_its_value and (serializer is None or is_url_serializer) and _is_self_contained(schema["schema"])
    if serializer is not None:
        return False
    if schema_type in ("nullable", "list"):
        inner_schema = schema.get("schema") or schema.get("items_schema") or {"type": "any"}
        return _is_self_contained(inner_schema)
    return schema_type != "any" and (schema_type in _SIMPLE_WRITERS or schema_type in _PYDANTICS_OWN)


class _Validated:
    """The writer for an immutable value that its validators get in the same form from JSON. The detour through JSON is saved."""

    def __init__(self, write: Writer, validate: Callable[[Any], Any]) -> None:
        self.write = write
        self.validate = validate
        self._exact_class = write.exact_class if isinstance(write, _Exactly) else None

    def __call__(self, value: Any) -> Any:
        if type(value) is not self._exact_class:
            self.write(value)  # only for its checks
        value_read = self.validate(value)
        if value_read is not value and (type(value_read) is not type(value) or value_read != value):
            raise Unusual
        return value


def _with_round_trip(write: Writer, read: Callable[[bytes], Any]) -> Writer:
    def write_and_read(value: Any) -> Any:
        json_form = write(value)
        value_read = read(msgspec.json.encode(json_form))
        if type(value_read) is not type(value) or value_read != value:
            raise Unusual
        if type(value) is datetime and value_read.utcoffset() != value.utcoffset():
            raise Unusual
        return json_form

    return write_and_read


def _with_length_check(write: Writer, length_min: int, length_max: int | None) -> Writer:
    def write_and_check_length(value: Any) -> Any:
        json_form = write(value)
        if len(json_form) < length_min or (length_max is not None and len(json_form) > length_max):
            raise Unusual
        return json_form

    return write_and_check_length


class _Exactly:
    """The writer for a class that msgspec writes as pydantic does."""

    def __init__(self, exact_class: type) -> None:
        self.exact_class = exact_class

    def __call__(self, value: Any) -> Any:
        if type(value) is not self.exact_class:
            raise Unusual
        return value


def _model_writer(model_class: Any, field_writers: dict[str, Writer], has_defaults: bool) -> Writer:
    field_names = list(field_writers)
    fields_set_min = 0 if has_defaults else len(field_names)  # ``model_construct`` can leave any field unset
    # A field whose value is its own JSON form is checked without a call of its writer.
    exact_fields = []
    decimal_fields = []
    validated_fields = []
    other_fields = []
    for name, writer in field_writers.items():
        type_writer = writer.write if isinstance(writer, _Validated) else writer
        if isinstance(type_writer, _Exactly):
            exact_fields.append((name, type_writer.exact_class))
        elif type_writer is _write_decimal:
            decimal_fields.append(name)
        else:
            other_fields.append((name, type_writer))
        if isinstance(writer, _Validated):
            validated_fields.append((name, writer.validate))

    def write_model(model: Any) -> Any:
        if type(model) is not model_class or model.__pydantic_extra__:
            raise Unusual
        field_values = model.__dict__
        if [*field_values] != field_names:
            raise Unusual
        if fields_set_min and len(model.__pydantic_fields_set__) < fields_set_min:
            raise Unusual
        for name, field_class in exact_fields:
            if type(field_values[name]) is not field_class:
                raise Unusual
        for name in decimal_fields:
            value = field_values[name]
            if type(value) is not Decimal or not value.is_finite():
                raise Unusual
        if other_fields:
            field_values = field_values.copy()
            for name, write_field in other_fields:
                field_values[name] = write_field(field_values[name])
        for name, validate in validated_fields:  # last, so that a validator gets only values of the declared type
            value = field_values[name]
            value_read = validate(value)
            if value_read is not value and (type(value_read) is not type(value) or value_read != value):
                raise Unusual
        return field_values

    return write_model


def _optional_writer(write_value: Writer) -> Writer:
    return lambda value: None if value is None else write_value(value)


def _collection_writer(collection_class: Any, write_item: Writer) -> Writer:
    def write(value: Any) -> Any:
        if type(value) is not collection_class:
            raise Unusual
        return [write_item(item) for item in value]

    return write


def _set_writer(set_class: Any, write_member: Writer) -> Writer:
    write_members = _collection_writer(set_class, write_member)

    def write(value: Any) -> Any:
        member_forms = msgspec.to_builtins(write_members(value))
        if any(isinstance(form, list | dict) for form in member_forms):  # a set of sets or of models has other JSON in a journal
            raise Unusual
        return sets.sorted_members(member_forms)

    return write


def _dict_writer(write_key: Writer, write_item: Writer) -> Writer:
    def write(value: Any) -> Any:
        if type(value) is not dict:
            raise Unusual
        return {write_key(_write_text(key)): write_item(item) for key, item in value.items()}

    return write


def _union_writer(member_writers: list[Writer]) -> Writer:
    def write(value: Any) -> Any:
        for write_member in member_writers:
            try:
                return write_member(value)
            except (Unusual, ValueError):
                continue
        raise Unusual

    return write


def _choice_writer(choices: list[Any]) -> Writer:
    typed_choices = [(type(choice), choice) for choice in choices]  # with the type, because True equals 1

    def write(value: Any) -> Any:
        if (type(value), value) not in typed_choices:
            raise Unusual
        return value

    return write


def _is_simple_choice(choice: Any) -> bool:
    """Whether a member of an enum or a `Literal` is written as its value, which is text or a whole number of 64 bits."""
    value = choice.value if isinstance(choice, enum.Enum) else choice
    is_text_or_int64 = type(value) is str or (type(value) is int and value.bit_length() < 64)
    return is_text_or_int64 and msgspec.json.encode(choice) == msgspec.json.encode(value)


def _may_have_undeclared_members(enum_class: type[enum.Enum]) -> bool:
    """Whether an enum may have values that are not among its declared members."""
    return inspect.getattr_static(enum_class, "_missing_") is not vars(enum.Enum)["_missing_"]


def _write_float(value: Any) -> Any:
    if type(value) is not float or not math.isfinite(value):
        raise Unusual
    return value


def _write_decimal(value: Any) -> Any:
    if type(value) is not Decimal or not value.is_finite():
        raise Unusual
    return value


def _write_datetime(value: Any) -> Any:
    if type(value) is not datetime or not _is_naive_or_fixed_offset(value.tzinfo):
        raise Unusual
    return value


def _is_naive_or_fixed_offset(zone: Any) -> bool:
    """Whether there is no zone, or a fixed offset in whole minutes. A time that pydantic has read has a ``TzInfo``."""
    if zone is None or zone is UTC:
        return True
    is_fixed_offset = type(zone) is timezone or type(zone).__name__ == "TzInfo"
    return is_fixed_offset and not zone.utcoffset(None) % _MINUTE


def _write_plain_json(value: Any, depth: int = 0) -> Any:
    """Write a value without a declared type, if it is plain JSON."""
    if type(value) is list and depth < _ANY_DEPTH_MAX:
        return [_write_plain_json(item, depth + 1) for item in value]
    if type(value) is dict and depth < _ANY_DEPTH_MAX:
        return {_write_text(key): _write_plain_json(item, depth + 1) for key, item in value.items()}
    return value if value is None or type(value) in (str, int, bool) else _write_float(value)


_write_text = _Exactly(str)
_SIMPLE_WRITERS: dict[str, Writer] = {
    "any": _write_plain_json,
    "bool": _Exactly(bool),
    "date": _Exactly(date),
    "datetime": _write_datetime,
    "decimal": _write_decimal,
    "float": _write_float,
    "int": _Exactly(int),
    "none": _Exactly(type(None)),
    "str": _write_text,
    "uuid": _Exactly(UUID),
}
