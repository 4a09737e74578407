r"""Brings a `Decimal` back where no type is declared for it. As text, three times ``12`` would be ``"121212"``.

No other class is kept in this way. An id, a date or an enum gets compared with text from elsewhere, and must stay equal to it.

A `Decimal` is stored as its text with the first character escaped, as in ``"\u00312.50"`` for 12.50. msgspec never escapes such a
character, so no text can be mistaken for the mark. Every JSON parser reads it as ``"12.50"``, so SQL, other languages and a reader
that declares a type all get plain text. `marks` turns the escape into a prefix while the JSON is loaded.

A value that has one undeclared `Decimal` has all its decimals marked, and `reading` drops the marks where a type is declared.
Replay does not compare them. An execution that began before release 0.13 never sees them: see `Start.keeps_decimals`.
"""

from __future__ import annotations

import contextvars
import decimal
import typing
from decimal import Decimal
from typing import Any

import msgspec

from durable.journal.values import lost_classes, marks
from durable.journal.values.type_introspection import (
    Field,
    bare_hint,
    cached_if_hashable,
    cached_per_type,
    holds_class,
    is_of_pydantic,
    union_members,
)
from durable.journal.values.untyped_keys import declared_fields, field_value, has_untyped_part, parts_with_hints, union_member_for

encode_marked = msgspec.json.Encoder(decimal_format=lambda amount: f"{marks.DECIMAL}{amount}").encode
"""Returns loaded JSON in which every `Decimal` has its mark."""


def warn_of_context() -> None:
    """Log once if the caller rounds otherwise than its functions and workflows will.

    They inherit no context, because after a crash they run in another process, which must compute the same amounts.
    """
    # In a copy, because `getcontext` would give the thread its context now, before the program has changed `DefaultContext`.
    context = contextvars.copy_context().run(decimal.getcontext)
    for setting, value_in_python in ("rounding", decimal.ROUND_HALF_EVEN), ("prec", 28):
        value = getattr(context, setting)
        if value not in (value_in_python, getattr(decimal.DefaultContext, setting)):
            warning = (
                f"decimal.getcontext().{setting} is {value!r} here, but functions and workflows start from decimal.DefaultContext, "
                f"as a new thread does. To give it to them, write `decimal.DefaultContext.{setting} = {value!r}` in their module."
            )
            lost_classes.log_once(warning, warning)


def may_hold_undeclared(value: Any, hint: Any) -> bool:
    """Whether a value may hold a `Decimal` at a place that its declared type leaves open."""
    if type(value) is not hint:
        hint = union_member_for(value, bare_hint(hint))
    if not has_untyped_part(hint):
        return False
    if not _may_declare_decimal(hint):
        return _may_hold_decimal(value)
    if type(value) is hint and (open_fields := _open_fields(hint)) is not None:
        return any(may_hold_undeclared(field_value(value, field.name), field.hint) for field in open_fields)
    if union_members(hint) or not isinstance(value, dict | list | tuple):  # the type does not say which parts it has
        return _may_hold_decimal(value)
    if isinstance(value, dict) and Decimal in map(type, value) and typing.get_args(hint)[:1] == (Any,):
        return True
    return any(may_hold_undeclared(part, part_hint) for _, part, part_hint in parts_with_hints(value, hint))


@cached_per_type
def _open_fields(cls: type) -> list[Field] | None:
    all_fields = declared_fields(cls)
    return None if all_fields is None else [field for field in all_fields if has_untyped_part(field.hint)]


@cached_if_hashable
def _may_declare_decimal(hint: Any) -> bool:
    return holds_class(hint, lambda cls: cls is Decimal or is_of_pydantic(cls))


def _may_hold_decimal(value: Any) -> bool:
    try:
        return marks.DECIMAL.encode() in encode_marked(value)
    except TypeError:  # msgspec does not know one of its classes
        return True


def only_in_open_fields(model_class: Any, json_value: Any) -> Any:
    """Return the decoded JSON of a model with text in the fields that have a type. If no mark is left, it is read as usual."""
    if not has_untyped_part(model_class):
        return _as_text(json_value)
    if type(json_value) is not dict:
        return json_value
    model_fields = getattr(model_class, "__pydantic_fields__", {}).items()
    typed_keys = {key for name, field in model_fields if not has_untyped_part(field.annotation) for key in (name, field.alias)}
    return {key: _as_text(item) if key in typed_keys else item for key, item in json_value.items()}


def _as_text(json_value: Any) -> Any:
    return msgspec.json.decode(marks.remove_notes(marks.DECIMALS, msgspec.json.encode(json_value)))


def read(json_value: Any) -> Any:
    """Return decoded JSON with a `Decimal` in place of each marked text, whether that is a key or a value."""
    json_class = type(json_value)
    if json_class is str:
        return Decimal(json_value.removeprefix(marks.DECIMAL)) if json_value.startswith(marks.DECIMAL) else json_value
    if json_class is dict:
        return {read(key): read(item) for key, item in json_value.items()}
    return [read(item) for item in json_value] if json_class is list else json_value
