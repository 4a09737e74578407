"""Makes a value of a declared type from JSON: the inverse of `writing`, for every encoding.

msgspec does the reading. Begin at `decoder`, which builds msgspec's decoder once for each declared type and set of marks.

=================== ==========================================================================================================
`hint_for_msgspec`  replaces each part of the declared type that msgspec cannot read by a custom type, which carries a *reader*
`_reader_by_marks`  chooses the reader for a part to which msgspec would hand the marks as if they were data
`_reader_by_type`   chooses the reader for a part whose type msgspec does not know
`read_custom_type`  is called by msgspec for each custom type, and calls its reader: one of the functions at the end
`read_decoded`      is called by a reader for what lies inside its part, and so leads back to `decoder`
`_raw_model_reader` is a shortcut past all this: it hands pydantic the JSON of a model without decoding it first
=================== ==========================================================================================================
"""

from __future__ import annotations

import collections
import copy
import dataclasses
import enum
import functools
import os
import typing
from collections import abc
from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime, timedelta
from typing import Any

import msgspec

from durable.journal.values import (
    built_ins,
    datetimes,
    marks,
    optional_fields,
    pydantic_values,
    registered_types,
    subclasses,
    unset_fields,
)
from durable.journal.values.marks import BUILT_INS, CLASSES, FLOATS, MISSING_TIMES, MODELS, NOTES, TUPLES, TYPES, ZONES
from durable.journal.values.open_parts import has_untyped_part, with_marks_only_where_open
from durable.journal.values.plain_values import is_always_plain
from durable.journal.values.type_introspection import (
    DICT_SUBCLASSES,
    KEY_TYPES,
    LEAF_TYPES,
    MOMENT_TYPES,
    PRIMITIVE_TYPES,
    Field,
    bare_hint,
    cached_per_type,
    class_of,
    enum_value_type,
    fields,
    fields_of_subclass,
    has_defaults_from_other_fields,
    has_init_vars,
    holds_class,
    inner_hints,
    is_model,
    is_of_pydantic,
    is_plain_json,
    is_record,
    is_type_name,
    is_typed_dict,
    is_written_as_text,
    named_members,
    primitive_base_of,
    required_keys,
    short_name,
    union_members,
)

encode = msgspec.json.Encoder().encode
UNREADABLE = (msgspec.MsgspecError, TypeError, ValueError)
"""The exceptions that reading raises for JSON that does not fit a declared type."""
_MAPPINGS: tuple[Any, ...] = (dict, abc.Mapping, abc.MutableMapping)
_WITH_ANY_ITEMS: dict[Any, Any] = {
    tuple: tuple[Any, ...],
    **{cls: cls[str, Any] for cls in _MAPPINGS},
    **{cls: cls[Any] for cls in (list, set, frozenset, abc.Collection, abc.Sequence, abc.MutableSequence, abc.Set)},
}
"""What each collection means if it is declared without parameters."""
_WRITTEN_AS: dict[str, Any] = {"pandas.Timestamp": datetime, "pandas.Timedelta": timedelta, "numpy.timedelta64": timedelta | int}
"""Each is written as this type, and can be made from it."""
_NON_FINITE_KEYS = ("nan", "inf", "-inf")
_ABSTRACT_NUMPY_CLASSES = {f"numpy.{name}" for name in ("number", "integer", "signedinteger", "inexact", "floating")}
"""Abstract types, such as the one that ``mean`` declares. Their values come back with 64 bits."""


class _Part(type):
    """The metaclass of the types that `hint_for_msgspec` puts into a declared type. Every value counts as an instance of such a
    type, because msgspec checks what its hook returns."""

    read: Callable[[Any], Any]

    def __instancecheck__(cls, value: object) -> bool:
        return True


def read_custom_type(custom_type: Any, json_value: Any) -> Any:
    """Make a value of a type that msgspec does not know. msgspec calls this with the decoded JSON."""
    if type(custom_type) is _Part:
        return custom_type.read(json_value)
    if type(json_value) is dict and marks.TYPE in json_value:
        return registered_types.read(json_value)
    if custom_type is object:  # as good as Any
        return json_value
    if (hook := registered_types.hook_of(class_of(custom_type))) is not None:
        raise TypeError(f"expected a {hook.name}, got a plain {type(json_value).__name__}")
    raise TypeError(f"cannot make a {getattr(custom_type, '__qualname__', custom_type)} from JSON")


@cached_per_type
def decoder(hint: Any, marks_present: int) -> Callable[[bytes], Any]:
    """Return the function that makes a value of a declared type from loaded JSON. ``marks_present`` is what `marks.present_in` says
    of that JSON, or of the whole value that it is a part of.

    Raises `TypeError` for a type whose values could not come back.
    """
    if unwanted_notes := _unwanted_notes(hint, marks_present):
        return lambda data: decoder(hint, marks_present & ~unwanted_notes)(marks.remove_notes(unwanted_notes, data))
    decode = msgspec.json.Decoder(hint_for_msgspec(hint, marks_present), dec_hook=read_custom_type).decode
    if marks_present & ZONES:
        prepare_zones = datetimes.tag_zones if _needs_zone_tags(hint, marks_present) else datetimes.remove_tags
        are_zones_of_subclasses = marks_present & CLASSES and is_always_plain(hint)
        if is_native(hint, ZONES) and not are_zones_of_subclasses:  # the type has no dates or times, so only their text is wanted
            return lambda data: decode(prepare_zones(datetimes.without_zones(data)))
        return lambda data: decode(prepare_zones(data))
    if marks_present & ~MODELS:
        return decode
    decode_raw_models = _raw_model_decoder(hint, marks_present)
    if decode_raw_models is None:
        return decode

    def decode_with_fallback(data: bytes) -> Any:
        try:
            return decode_raw_models(data)
        except UNREADABLE:
            return decode(data)  # it knows more forms, and its errors name the place

    return decode_with_fallback


def _needs_zone_tags(hint: Any, marks_present: int) -> bool:
    """Whether a time with a zone may end up in a model. A subclass may hold models that its base does not declare."""
    if not marks_present & ZONES or is_native(hint, marks_present):
        return False
    return holds_class(hint, is_of_pydantic) or bool(marks_present & CLASSES and holds_class(hint, is_record))


def _unwanted_notes(hint: Any, marks_present: int) -> int:
    """Return the bits of the notes that no part of a declared type has a use for."""
    may_hold_subclass = marks_present & CLASSES and holds_class(hint, is_record)  # which may have open fields of its own
    if marks_present & BUILT_INS and not has_untyped_part(hint) and not may_hold_subclass:
        return BUILT_INS | TUPLES
    note_bits = marks_present & NOTES
    if not note_bits:
        return 0
    uses_notes = is_record if marks_present & CLASSES else is_model
    return 0 if holds_class(hint, uses_notes) else note_bits


def _raw_model_decoder(hint: Any, marks_present: int) -> Callable[[bytes], Any] | None:
    """Return a decoder that hands pydantic the JSON itself, for a model or for arguments with models among them. Otherwise msgspec
    would decode that JSON, only for it to be encoded again."""
    is_fixed_tuple = typing.get_origin(hint) is tuple and ... not in typing.get_args(hint)
    item_hints = typing.get_args(hint) if is_fixed_tuple else (hint,)
    readers_by_index = {
        index: _raw_model_reader(item_hint, marks_present) for index, item_hint in enumerate(item_hints) if is_model(item_hint)
    }
    if not readers_by_index:
        return None
    msgspec_hints: Any = tuple(
        msgspec.Raw if index in readers_by_index else hint_for_msgspec(item_hint, marks_present)
        for index, item_hint in enumerate(item_hints)
    )
    msgspec_hint = tuple[msgspec_hints] if is_fixed_tuple else msgspec_hints[0]
    decode_except_models = msgspec.json.Decoder(msgspec_hint, dec_hook=read_custom_type).decode
    if not is_fixed_tuple:
        read_model = readers_by_index[0]
        return lambda data: read_model(decode_except_models(data))

    def decode_tuple(data: bytes) -> tuple[Any, ...]:
        items = decode_except_models(data)
        return tuple([readers_by_index[index](item) if index in readers_by_index else item for index, item in enumerate(items)])

    return decode_tuple


def _raw_model_reader(model_class: type, marks_present: int) -> Callable[[msgspec.Raw], Any]:
    """Return a function that is like `read_pydantic`, for the usual JSON of a model. It raises `ValueError` for any other."""
    quoted_class_name = encode(model_class.__name__)

    def read_raw_model(raw: msgspec.Raw) -> Any:
        data = bytes(raw)
        if data.lstrip(b"{ \t\r\n").startswith(quoted_class_name):
            raise ValueError("it may have been written field by field")
        if not marks_present:
            return pydantic_values.from_json(model_class, data)
        data, unset_paths = marks.take_only_note(data, marks.UNSET)
        return unset_fields.restore(pydantic_values.from_json(model_class, data), unset_paths)

    return read_raw_model


def parse(data: bytes) -> Any:
    """Decode loaded JSON for `read_decoded` or `read_pydantic`."""
    return msgspec.json.decode(datetimes.tag_zones(data))


def read_decoded(hint: Any, json_value: Any, marks_present: int) -> Any:
    """Make a value of a declared type from decoded JSON."""
    return decoder(hint, marks_present)(encode(json_value))


def hint_for_msgspec(hint: Any, marks_present: int) -> Any:
    """Return a type that msgspec can read instead of a declared one. It is the same if msgspec knows everything in it."""
    msgspec_hint = _hint_for_parts(hint, marks_present)
    if not (marks_present & TUPLES and _is_open_collection(hint)):
        return msgspec_hint
    decode = msgspec.json.Decoder(msgspec_hint, dec_hook=read_custom_type).decode
    return _custom_type(hint, lambda json_value: decode(encode(built_ins.without_own_mark(json_value))))


def _is_open_collection(hint: Any) -> bool:
    """Whether a type is read from a list, and keeps the marks of its items. The list may have been a tuple."""
    cls = class_of(bare_hint(hint))
    is_collection = isinstance(cls, type) and issubclass(cls, abc.Iterable) and not issubclass(cls, abc.Mapping)
    return is_collection and not is_model(cls)


def _hint_for_parts(hint: Any, marks_present: int) -> Any:
    if (reader := _reader_by_marks(hint, marks_present)) is not None:
        return _custom_type(hint, reader)
    if is_native(hint, marks_present):
        return hint
    is_alias = is_type_name(hint)
    hint = bare_hint(hint)
    if is_alias and is_native(hint, marks_present):
        return hint
    if is_plain_json(hint) and not marks_present & (FLOATS | BUILT_INS):
        return Any
    if is_alias:  # it may contain itself, so it is resolved only when a value is read
        return _custom_type(hint, lambda json_value: read_decoded(hint, json_value, marks_present))
    reader = _reader_by_type(hint, marks_present)
    if reader is None and fields(hint) is not None:
        reader = functools.partial(_read_object, hint, marks_present)
    if reader is None and len(set(union_members(hint)) - {type(None)}) > 1:
        reader = functools.partial(_read_union, hint, marks_present)
    if reader is not None:
        return _custom_type(hint, reader)
    type_args = typing.get_args(hint)
    msgspec_args = [arg if arg is ... else hint_for_msgspec(arg, marks_present) for arg in type_args]
    if union_members(hint):
        return typing.Union[tuple(msgspec_args)]  # noqa: UP007
    has_zone_tags = _needs_zone_tags(hint, marks_present)
    if has_zone_tags:  # each part gets a decoder of its own, which removes the tags unless it needs them
        msgspec_args = [
            arg if arg is ... else _custom_type(arg, functools.partial(read_decoded, arg, marks_present=marks_present))
            for arg in type_args
        ]
    if _is_mapping(hint):
        key_hint = type_args[0]
        if _is_native_key(key_hint) and not has_zone_tags and not marks_present & BUILT_INS:
            msgspec_args[0] = hint_for_msgspec(key_hint, marks_present & ZONES)
        else:
            msgspec_args[0] = _custom_type(key_hint, functools.partial(_read_key, key_hint, marks_present))
    return class_of(hint)[tuple(msgspec_args)]


def _custom_type(hint: Any, reader: Callable[[Any], Any]) -> _Part:
    return _Part(str(hint), (), {"read": staticmethod(reader)})


def is_native(hint: Any, marks_present: int, enclosing_hints: tuple[Any, ...] = ()) -> bool:
    """Whether msgspec reads all of a declared type by itself."""
    if is_type_name(hint):
        return False
    hint = bare_hint(hint)
    if hint in PRIMITIVE_TYPES or hint in enclosing_hints:
        return hint is not float or not marks_present & FLOATS
    declared_class = class_of(hint)
    part_hints = inner_hints(hint)
    if _reader_by_marks(hint, marks_present) is not None or _reader_by_type(hint, marks_present) is not None:
        return False
    if fields(hint) is not None:
        if has_init_vars(declared_class) or has_defaults_from_other_fields(declared_class):
            return False
    elif part_hints and _is_mapping(hint) and not _is_native_key(part_hints[0]):
        return False
    return all(is_native(part_hint, marks_present, (*enclosing_hints, hint)) for part_hint in part_hints)


def _is_mapping(hint: Any) -> bool:
    return isinstance(class_of(hint), type) and issubclass(class_of(hint), abc.Mapping)


def _is_native_key(hint: Any) -> bool:
    """Whether msgspec reads the keys of a mapping if this is their type."""
    hint = bare_hint(hint)
    if union_members(hint):
        return all(_is_native_key(member) for member in union_members(hint))
    if isinstance(hint, type) and issubclass(hint, enum.Enum):
        return enum_value_type(hint) is not None
    return hint is Any or hint in KEY_TYPES or hint in MOMENT_TYPES or typing.get_origin(hint) is typing.Literal


def _reader_by_marks(annotation: Any, marks_present: int) -> Callable[[Any], Any] | None:
    """Return the function that reads a type to which msgspec would hand the marks as if they were data; None for other types."""
    if not marks_present & ~ZONES:
        return None
    hint = bare_hint(annotation)
    if hint is type(None) or (hint in PRIMITIVE_TYPES and not marks_present & BUILT_INS):
        return functools.partial(_read_float, annotation) if hint is float and marks_present & FLOATS else None
    if _unwanted_notes(hint, marks_present):
        return lambda json_value: read_decoded(annotation, json_value, marks_present)
    declared_class = class_of(hint)
    if marks_present & CLASSES and is_record(declared_class):
        return functools.partial(_read_record, hint, marks_present)
    if hint is Any:
        return functools.partial(_read_untyped, marks_present)
    if marks_present & MISSING_TIMES and _may_be_missing_time(declared_class):
        return functools.partial(_read_time_or_missing, annotation, marks_present)
    if hint is msgspec.Raw:
        return _read_raw
    if marks_present & BUILT_INS and declared_class in _MAPPINGS and not typing.get_args(hint):  # even its keys are open
        return functools.partial(_read_open_mapping, marks_present)
    if declared_class in _WITH_ANY_ITEMS and not typing.get_args(hint):
        return lambda json_value: read_decoded(_WITH_ANY_ITEMS[declared_class], json_value, marks_present)
    if marks_present & BUILT_INS or (marks_present & FLOATS and holds_class(hint, _is_float)):  # it is read part by part
        return None
    return functools.partial(_read_plain_json, hint) if is_plain_json(hint) else None


def _may_be_missing_time(cls: Any) -> bool:
    """Whether pandas uses NaT for a missing value of this class."""
    return cls in (date, datetime, timedelta) or (isinstance(cls, type) and short_name(cls) == "pandas.Period")


def _is_float(cls: Any) -> bool:
    return cls is float


def _reader_by_type(hint: Any, marks_present: int) -> Callable[[Any], Any] | None:
    """Return the function that makes values of a type from decoded JSON; None if msgspec knows the type, even if not all of its
    parts."""
    declared_class = class_of(hint)
    if declared_class in MOMENT_TYPES:
        return functools.partial(_read_moment, declared_class) if marks_present & ZONES else None
    if declared_class is typing.Literal:
        choices = typing.get_args(hint)
        has_enum_members = any(isinstance(choice, enum.Enum) for choice in choices)
        return functools.partial(_read_choice, choices) if has_enum_members else None
    if union_members(hint):
        return None if named_members(hint) is None else functools.partial(_read_union, hint, marks_present)
    if hint is Any or declared_class in LEAF_TYPES or not isinstance(declared_class, type) or fields(hint) is not None:
        return None
    if declared_class in DICT_SUBCLASSES:
        return functools.partial(_read_dict_subclass, hint, marks_present)
    if declared_class in (collections.deque, abc.Iterable):
        return functools.partial(_read_deque_or_iterable, hint, marks_present)
    if issubclass(declared_class, enum.Enum):
        return None if enum_value_type(declared_class) else functools.partial(_read_choice, tuple(declared_class))
    if is_written_as_text(declared_class) or declared_class is os.PathLike:
        return functools.partial(_read_from_text, declared_class)
    if is_of_pydantic(declared_class):
        return functools.partial(_read_model, hint, marks_present)
    if short_name(declared_class) in _ABSTRACT_NUMPY_CLASSES:
        return functools.partial(_read_numpy_number, declared_class)
    base_type = _WRITTEN_AS.get(short_name(declared_class)) or primitive_base_of(declared_class)
    if base_type is None:
        return None
    marks_for_base = marks_present & ZONES if base_type is datetime else 0
    return functools.partial(_read_via_base_type, declared_class, base_type, marks_for_base)


@cached_per_type
def is_unknown(hint: Any) -> bool:
    """Whether neither msgspec nor this module can read values of a class."""
    hint = bare_hint(hint)
    if not isinstance(hint, type) or hint is Any or _reader_by_type(hint, 0) is not None or fields(hint) is not None:
        return False
    return isinstance(msgspec.inspect.type_info(hint), msgspec.inspect.CustomType)


# --- the parts that msgspec cannot read -------------------------------------------------------------------------------


def _read_untyped(marks_present: int, json_value: Any) -> Any:
    """Read JSON that may hold both built-in values and values of registered types."""
    value = registered_types.read(json_value) if marks_present & TYPES else json_value
    try:
        return built_ins.read(value) if marks_present & BUILT_INS else value
    except ValueError as error:  # another machine may know the zone, and the code must not get text here
        raise registered_types.MissingType(str(error)) from error


def _read_open_mapping(marks_present: int, json_value: Any) -> Any:
    value = _read_untyped(marks_present, json_value)
    if type(value) is not dict:
        raise TypeError(f"expected a dict, got {type(value).__qualname__}")
    return value


def _read_plain_json(hint: Any, json_value: Any) -> Any:
    """Read plain JSON that has values of registered types where ``Any`` is declared."""
    value = registered_types.read(read_decoded(hint, json_value, 0))
    was_registered_value = type(json_value) is dict and type(value) is not dict
    if was_registered_value and Any not in union_members(hint):
        raise TypeError(f"expected {hint}, got {type(value).__qualname__}")
    return value


def _read_float(annotation: Any, json_value: Any) -> Any:
    """Read a float that may be a NaN or an infinity. The declared type may have constraints."""
    return msgspec.convert(_unmark_missing(json_value), annotation)


def _read_time_or_missing(annotation: Any, marks_present: int, json_value: Any) -> Any:
    if type(json_value) is dict and json_value.get(marks.TYPE) == marks.NOT_A_TIME:
        return registered_types.read(json_value)
    return read_decoded(annotation, json_value, marks_present & ~MISSING_TIMES)


def _unmark_missing(json_value: Any) -> Any:
    """Return the NaN, infinity or NaT that some decoded JSON stands for. Any other JSON is returned as it is."""
    is_marked = type(json_value) is dict and json_value.get(marks.TYPE) in (marks.NON_FINITE, marks.NOT_A_TIME)
    return registered_types.read(json_value) if is_marked else json_value


def _read_raw(json_value: Any) -> msgspec.Raw:
    """The marks become data, and lose their prefix, which differs in each process."""
    data = datetimes.remove_tags(encode(json_value))
    return msgspec.Raw(marks.escape_marks(marks.to_stored(data)))


def _read_moment(moment_class: Any, json_value: Any) -> Any:
    moment = datetimes.read(json_value) if isinstance(json_value, str) else None
    return msgspec.convert(json_value, moment_class) if moment is None else moment


def _read_from_text(declared_class: Any, text: str) -> Any:
    if declared_class is os.PathLike:
        from pathlib import Path

        return Path(text)
    return declared_class(text)


def _read_choice(choices: tuple[Any, ...], json_value: Any) -> Any:
    """Read a member of an enum or of a `Literal`. msgspec reads only those that are text or whole numbers."""
    float_marks = marks.present_in(encode(json_value)) & FLOATS
    for choice in choices:
        if _is_written_as(json_value, choice, Any, float_marks):
            return choice
    raise ValueError(f"{json_value!r} is not one of {', '.join(map(str, choices))}")


def _read_dict_subclass(hint: Any, marks_present: int, json_value: Any) -> Any:
    mapping_class = class_of(hint)
    type_args = typing.get_args(hint)
    key_hint = type_args[0] if type_args else Any
    item_hint = type_args[1] if len(type_args) > 1 else Any
    items = read_decoded(dict[key_hint, item_hint], json_value, marks_present)  # type: ignore[valid-type]
    if mapping_class is collections.defaultdict:
        default_factory = class_of(item_hint)
        return mapping_class(default_factory, items)
    return mapping_class(items)


def _read_deque_or_iterable(hint: Any, marks_present: int, json_value: Any) -> Any:
    """Read a deque, or a list if any iterable is declared."""
    type_args = typing.get_args(hint)
    item_hint = type_args[0] if type_args else Any
    items = read_decoded(list[item_hint], json_value, marks_present)  # type: ignore[valid-type]
    return collections.deque(items) if class_of(hint) is collections.deque else items


def _read_via_base_type(declared_class: Any, base_type: Any, marks_present: int, json_value: Any) -> Any:
    """Read a value of a class, such as a subclass of `int` or pandas' `Timestamp`, from the type that it was written as."""
    unmarked_value = _unmark_missing(json_value)
    is_missing_value = unmarked_value is not json_value
    if is_missing_value and base_type is not str:
        return declared_class(unmarked_value)
    return declared_class(read_decoded(base_type, json_value, marks_present))


def _read_numpy_number(abstract_class: Any, json_value: Any) -> Any:
    import numpy as np

    number = _unmark_missing(json_value)
    if type(number) is int and issubclass(np.int64, abstract_class):
        return np.int64(number) if number < 2**63 else np.uint64(number)
    if type(number) not in (int, float) or not issubclass(np.float64, abstract_class):
        raise TypeError(f"expected a {short_name(abstract_class)}, got a {type(number).__name__}")
    return np.float64(number)


def _read_key(key_hint: Any, marks_present: int, key_text: str) -> Any:
    marked_text = key_text
    key_text = built_ins.without_own_mark(marked_text)
    if key_hint is Any and key_text != marked_text:
        return _read_untyped(BUILT_INS, marked_text)
    if key_hint in (Any, str) and not marks_present & ZONES:  # the usual case, made quick
        return key_text
    if _is_native_key(key_hint):  # msgspec reads a number from text only in a key
        [key] = read_decoded(dict[key_hint, None], {key_text: None}, marks_present & ZONES)
        return key
    if key_text in _NON_FINITE_KEYS and float in union_members(key_hint) and str not in union_members(key_hint):
        return float(key_text)
    try:
        return read_decoded(key_hint, key_text, marks_present)
    except UNREADABLE:
        return read_decoded(key_hint, parse(key_text.encode()), marks_present)


def _read_union(union: Any, marks_present: int, json_value: Any) -> Any:
    """Read a value of a union. If no name was written with it, it belongs to the one member that has this JSON."""
    members_by_name = named_members(union) or {}
    if type(json_value) is str and Any not in union_members(union):
        json_value = built_ins.without_own_mark(json_value)
    if type(json_value) is dict and len(json_value) == 1:
        [only_key] = json_value
        if only_key in members_by_name:
            return read_decoded(members_by_name[only_key], json_value[only_key], marks_present)
    untagged_json = msgspec.json.decode(datetimes.remove_tags(encode(json_value))) if marks_present & ZONES else json_value
    if type(json_value) in PRIMITIVE_TYPES and type(json_value) in union_members(union):
        return untagged_json
    exact_matches: list[Any] = []
    loose_matches: list[Any] = []
    for member in union_members(union):
        with suppress(*UNREADABLE):
            value = read_decoded(member, json_value, marks_present)
            if _is_written_as(untagged_json, value, member, marks_present):
                exact_matches.append(value)
            else:
                loose_matches.append(value)
    matches = exact_matches or loose_matches
    if len(matches) == 1 or (matches and all(_is_same_match(match, matches[0], marks_present) for match in matches)):
        return matches[0]
    member_names = " or ".join(members_by_name) or str(union)
    if matches:
        example_name = next(iter(members_by_name), "Name")
        raise ValueError(f'it may be {member_names}; say which, as in {{"{example_name}": …}}')
    raise ValueError(f"it is not {member_names}")


def _is_same_match(match: Any, first_match: Any, marks_present: int) -> bool:
    """Whether two members of a union have made the same value: equal mappings, or the subclass that a note names."""
    if type(first_match) is dict:
        if marks_present & FLOATS:  # a NaN does not equal itself
            return repr(match) == repr(first_match)
        return bool(match == first_match)
    return bool(marks_present & CLASSES and is_record(type(match)) and type(match) is type(first_match))


def _is_written_as(json_value: Any, value: Any, hint: Any, marks_present: int) -> bool:
    """Whether ``value`` would be written as this decoded JSON, notes aside."""
    from durable.journal.values.encodings import WRITERS  # imported here, because the writers import this module

    if not marks_present & ~ZONES:
        rewritten_data = encode(WRITERS[1].to_json_form(value, hint))
        return bool(msgspec.json.decode(rewritten_data) == json_value)
    rewritten_data = marks.to_stored(encode(WRITERS[2].to_json_form(value, hint)))
    original_data = marks.to_stored(encode(json_value))
    return bool(msgspec.json.decode(marks.without_notes(rewritten_data)) == msgspec.json.decode(marks.without_notes(original_data)))


def _read_record(hint: Any, marks_present: int, json_value: Any) -> Any:
    """Read a model, a dataclass or the like as the subclass that its note names."""
    json_value, note_words = marks.take_note(json_value, marks.CLASS)
    if note_words:
        note = subclasses.ClassNote.parse(note_words)
        value_class = subclasses.choose_class(class_of(hint), note)
        if is_model(value_class):
            json_value = _rename_wrapper(json_value, note.name, value_class)
        if value_class is not class_of(hint):
            if typing.get_args(hint) and not is_model(value_class):
                return _read_object(value_class, marks_present, json_value, fields_of_subclass(value_class, hint))
            hint = value_class
    data = encode(json_value)
    has_inner_class_notes = marks.present_in(data) & CLASSES
    if not has_inner_class_notes:
        return decoder(hint, marks_present & ~CLASSES)(data)
    return _read_model(hint, marks_present, json_value) if is_model(hint) else _read_object(hint, marks_present, json_value)


def _rename_wrapper(json_value: Any, written_name: str, model_class: Any) -> Any:
    """A model's fields may stand under the name of its class. Put them under the name of the class that reads them."""
    is_wrapped = type(json_value) is dict and json_value.keys() - marks.NOTE_KEYS == {written_name}
    if not is_wrapped or written_name in model_class.__pydantic_fields__ or model_class.__pydantic_root_model__:
        return json_value
    return {model_class.__name__ if key == written_name else key: item for key, item in json_value.items()}


def _read_model(model_class: Any, marks_present: int, json_value: Any) -> Any:
    """Like `read_pydantic`, but a model that wants text instead of a time with a zone gets that text."""
    try:
        return read_pydantic(model_class, marks_present, json_value)
    except ValueError:
        if marks_present & ZONES:
            with suppress(ValueError):
                untagged_json = msgspec.json.decode(datetimes.remove_tags(encode(json_value)))
                return read_pydantic(model_class, marks_present & ~ZONES, untagged_json)
        raise


def read_pydantic(cls: Any, marks_present: int, json_value: Any) -> Any:
    """Read a value of a type that pydantic knows. Raises `pydantic_values.Misfit`, a `ValueError`."""
    if marks_present & MODELS:
        json_value, unset_paths = marks.take_note(json_value, marks.UNSET)
        if unset_paths is not None:
            return _read_with_unset_fields(cls, marks_present, json_value, unset_paths)
        json_value, fields_note = marks.take_note(json_value, marks.FIELDS)
        if fields_note is not None and is_model(cls):
            field_values = _read_model_fields(cls, marks_present, json_value)
            extra_values = {
                name: read_decoded(Any, item, marks_present)
                for name, item in json_value.items()
                if name not in cls.__pydantic_fields__
            }
            field_values |= extra_values
            return pydantic_values.from_python(cls, field_values["root"] if cls.__pydantic_root_model__ else field_values)
    class_name = cls.__name__
    is_name_of_field = class_name in getattr(cls, "__pydantic_fields__", {})
    if not is_name_of_field and type(json_value) is dict and json_value.keys() == {class_name}:  # it was written field by field
        return pydantic_values.from_python(cls, _read_model_fields(cls, marks_present, json_value[class_name]))
    if marks_present & BUILT_INS:
        json_value = with_marks_only_where_open(json_value, cls)
    data = encode(json_value)
    remaining_marks = marks.present_in(data) if marks_present & ~ZONES else 0
    if remaining_marks & ~ZONES:  # it has an open field, or was written as another type, such as a dict
        data = marks.remove_notes(NOTES, data)
        json_value = msgspec.json.decode(data)
        if remaining_marks & (TYPES | BUILT_INS):
            if marks_present & ZONES:
                json_value = datetimes.read_tagged(json_value)
            return pydantic_values.from_python(cls, _read_untyped(remaining_marks, json_value))
    if marks_present & ZONES and datetimes.has_tags(data):
        return pydantic_values.from_python(cls, datetimes.read_tagged(json_value))
    return pydantic_values.from_json(cls, data)


def _read_with_unset_fields(cls: Any, marks_present: int, json_value: Any, unset_paths: list[str]) -> Any:
    try:
        model = read_pydantic(cls, marks_present, json_value)
    except ValueError as error:
        json_value = copy.deepcopy(json_value)  # another member of a union may have the fields
        if not optional_fields.drop_forbidden(json_value, unset_paths, error):
            raise
        model = read_pydantic(cls, marks_present, json_value)
    return unset_fields.restore(model, unset_paths)


def _read_model_fields(model_class: Any, marks_present: int, json_object: Any) -> dict[str, Any]:
    model_fields = getattr(model_class, "__pydantic_fields__", {})
    return {
        name: read_decoded(field.annotation, json_object[name], marks_present)
        for name, field in model_fields.items()
        if name in json_object
    }


def _read_object(hint: Any, marks_present: int, json_value: Any, resolved_fields: tuple[Field, ...] = ()) -> Any:
    """Read an object of a class if msgspec does not know all of its fields. It is made as msgspec would make it."""
    cls = class_of(hint)
    declared_fields = resolved_fields or fields(hint) or ()
    if isinstance(json_value, list):  # a `NamedTuple`, or a Struct as an array, whose tag precedes its fields
        first_field_index = max(0, len(json_value) - len(declared_fields))
        json_value = dict(zip([field.key for field in declared_fields], json_value[first_field_index:], strict=False))
    if not isinstance(json_value, dict):
        raise TypeError(f"expected an object for {cls.__qualname__}, got {type(json_value).__name__}")
    struct_config = getattr(cls, "__struct_config__", None)
    if struct_config is not None and struct_config.tag is not None:
        written_tag = json_value.get(struct_config.tag_field, struct_config.tag)
        if written_tag != struct_config.tag:
            raise ValueError(f"it is a {written_tag}, not a {cls.__qualname__}")
    field_values = {
        field.name: read_decoded(field.hint, json_value[field.key], marks_present)
        for field in declared_fields
        if field.key in json_value
    }
    if is_typed_dict(cls):
        if missing_keys := required_keys(cls) - field_values.keys():
            raise ValueError(f"{cls.__qualname__} lacks {', '.join(sorted(missing_keys))}")
        return field_values
    if issubclass(cls, tuple) or struct_config is not None:
        return cls(**field_values)
    field_specs = getattr(cls, "__attrs_attrs__", None) or dataclasses.fields(cls)
    if has_init_vars(cls) or hasattr(cls, "__is_pydantic_dataclass__"):  # it is not made from its fields
        instance = object.__new__(cls)
        names_to_assign = set(field_values)
    else:
        init_specs = [spec for spec in field_specs if spec.init and spec.name in field_values]
        instance = cls(**{getattr(spec, "alias", spec.name): field_values[spec.name] for spec in init_specs})
        names_to_assign = {spec.name for spec in field_specs if not spec.init} & field_values.keys()
    for name in names_to_assign:
        object.__setattr__(instance, name, field_values[name])
    return instance
