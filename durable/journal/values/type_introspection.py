"""Inspects declared types: which fields their values have, and whether JSON can tell the members of a union apart.

Nothing here looks at a value. Each answer is worked out once for a type, and cached.
"""

from __future__ import annotations

import collections
import dataclasses
import datetime
import decimal
import enum
import types
import typing
import uuid
from collections import abc
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from typing import Any, ForwardRef, NamedTuple, TypeVar, cast

PRIMITIVE_TYPES = frozenset({int, str, float, bool, type(None), bytes})
LEAF_TYPES = PRIMITIVE_TYPES | {datetime.date, datetime.timedelta, decimal.Decimal, uuid.UUID, bytearray, memoryview}
"""Types that msgspec writes and reads as they are."""
KEY_TYPES = frozenset({str, int, float, bytes, datetime.date, decimal.Decimal, uuid.UUID})
"""Types that msgspec writes and reads as the keys of a mapping."""
MOMENT_TYPES = frozenset({datetime.datetime, datetime.time})
DICT_SUBCLASSES = (collections.Counter, collections.OrderedDict, collections.defaultdict)
_AS_TEXT = frozenset({
    "builtins.complex", "fractions.Fraction", "pathlib.PurePath", "zoneinfo.ZoneInfo",
    "ipaddress.IPv4Address", "ipaddress.IPv4Network", "ipaddress.IPv4Interface",
    "ipaddress.IPv6Address", "ipaddress.IPv6Network", "ipaddress.IPv6Interface",
})  # fmt: skip
"""Classes that msgspec does not know, and whose values can be made from their text. They are listed by name, so that their modules
are imported only when they are needed."""
_JSON_TYPES = PRIMITIVE_TYPES - {bytes} | {Any}
_TEXT_IN_JSON = frozenset(
    {datetime.datetime, datetime.date, datetime.time, datetime.timedelta, decimal.Decimal, uuid.UUID, bytes, bytearray, memoryview}
)
_ONLY_FOR_CHECKERS = (typing.Annotated, typing.Final, typing.Required, typing.NotRequired)
_NO_UNIONS = (type, types.GenericAlias)
F = TypeVar("F", bound=Callable[..., Any])


def cached_per_type(function: F) -> F:
    """Decorate a function so that it runs once for each type, and its results are cached."""
    return cast(F, lru_cache(maxsize=4096)(function))


def cached_if_hashable(question: Callable[[Any], bool]) -> Callable[[Any], bool]:
    """Like `cached_per_type`, for a question about the field of a model, whose type may hold a dictionary in ``Annotated``."""
    cached_question = cached_per_type(question)

    def ask(hint: Any) -> bool:
        try:
            return cached_question(hint)
        except TypeError:
            return question(hint)

    return ask


class Field(NamedTuple):
    """A field of a class: its attribute, its key in JSON, its declared type."""

    name: str
    key: str
    hint: Any


def bare_hint(hint: Any) -> Any:
    """Strip a declared type of what only type checkers read: ``Annotated``, `NewType`, ``type`` aliases. A `TypeVar` becomes its
    bound."""
    while True:
        if isinstance(hint, type) and hint is not object:
            return hint
        if type(hint) is types.GenericAlias:  # such as the arguments of every call
            return hint
        if typing.get_origin(hint) in _ONLY_FOR_CHECKERS:
            hint = typing.get_args(hint)[0]
        elif isinstance(hint, typing.NewType):
            hint = hint.__supertype__
        elif isinstance(hint, TypeVar):
            hint = Any if hint.__bound__ is None else hint.__bound__
        elif is_type_name(hint):
            hint = Any if isinstance(hint, ForwardRef | str) else hint.__value__
        elif hint is None:
            return types.NoneType
        else:
            return Any if hint in (object, typing.NoReturn, typing.Never) else hint


def is_type_name(hint: Any) -> bool:
    """Whether a hint is only the name of a type, which may contain the same name again: a ``type`` alias, or the ``"Json"`` in
    ``Json = dict[str, "Json"] | str``. Python does not keep what the latter means, so its values are read as plain JSON."""
    return isinstance(hint, ForwardRef | str) or type(hint).__name__ == "TypeAliasType"


def is_plain_json(hint: Any, enclosing_hints: tuple[Any, ...] = ()) -> bool:
    """Whether all values of a declared type are plain JSON."""
    hint = bare_hint(hint)
    type_args = typing.get_args(hint)
    if class_of(hint) is dict and type_args:
        has_text_keys = type_args[0] is str
        part_hints = type_args[1:] if has_text_keys else ()
    elif class_of(hint) is list:
        part_hints = type_args
    else:
        part_hints = union_members(hint)
    if hint in _JSON_TYPES or hint in enclosing_hints:
        return True
    return bool(part_hints) and all(is_plain_json(part_hint, (*enclosing_hints, hint)) for part_hint in part_hints)


def union_members(hint: Any) -> tuple[Any, ...]:
    """The members of a union, each as its `bare_hint`. Any other type has none."""
    if isinstance(hint, _NO_UNIONS) or typing.get_origin(hint) not in (typing.Union, types.UnionType):
        return ()
    members: list[Any] = []
    for member in map(bare_hint, typing.get_args(hint)):
        members += union_members(member) or (member,)  # an alias may stand for another union
    return tuple(members)


def class_of(hint: Any) -> Any:
    """``list`` for ``list[int]``. A hint without parameters is returned as it is."""
    return typing.get_origin(hint) or hint


def fields(hint: Any) -> tuple[Field, ...] | None:
    """The fields of a dataclass, an attrs class, a Struct, a `NamedTuple` or a `TypedDict`; None for every other type."""
    try:
        return _cached_fields(hint)
    except TypeError:  # a type that cannot be hashed
        return None


@cached_per_type
def _cached_fields(hint: Any) -> tuple[Field, ...] | None:
    cls = class_of(hint)
    if not isinstance(cls, type) or is_model(cls):
        return None
    return own_fields(hint)


def own_fields(hint: Any) -> tuple[Field, ...] | None:
    """Like `fields`, but a pydantic model that is also a dataclass has those of the dataclass."""
    cls = class_of(hint)
    if dataclasses.is_dataclass(cls):
        keys_by_name = {field.name: field.name for field in dataclasses.fields(cls)}
    elif hasattr(cls, "__attrs_attrs__"):
        keys_by_name = {field.name: field.name for field in cls.__attrs_attrs__}
    elif hasattr(cls, "__struct_fields__"):
        keys_by_name = dict(zip(cls.__struct_fields__, getattr(cls, "__struct_encode_fields__"), strict=True))  # noqa: B009
    elif is_typed_dict(cls):
        keys_by_name = {name: name for name in cls.__annotations__}
    elif issubclass(cls, tuple) and hasattr(cls, "_fields"):
        keys_by_name = {name: name for name in cls._fields}
    else:
        return None
    hints_by_name = _attribute_hints(cls)
    args_by_parameter = dict(zip(getattr(cls, "__parameters__", ()), typing.get_args(hint), strict=False))
    return tuple(
        Field(name, key, _fill_parameters(hints_by_name.get(name, Any), args_by_parameter)) for name, key in keys_by_name.items()
    )


def _attribute_hints(cls: type, include_extras: bool = False) -> dict[str, Any]:
    """The declared types of a class's attributes, by name. If one of them cannot be resolved, only those that need no resolving."""
    with suppress(Exception):
        return typing.get_type_hints(cls, include_extras=include_extras)
    with suppress(Exception):  # Python 3.12 does not find the parameters of a class where annotations are postponed
        parameters_by_name = {parameter.__name__: parameter for parameter in getattr(cls, "__type_params__", ())}
        return typing.get_type_hints(cls, localns=parameters_by_name, include_extras=include_extras)
    with suppress(Exception):
        return {name: hint for name, hint in cls.__annotations__.items() if not is_type_name(hint)}
    return {}


def is_typed_dict(cls: Any) -> bool:
    """Like `typing.is_typeddict`, but it also knows those of `typing_extensions`."""
    return hasattr(cls, "__required_keys__")


@cached_per_type
def required_keys(typed_dict: Any) -> frozenset[str]:
    """The required keys of a `TypedDict`. Python's own list is wrong in a module with postponed annotations, where ``NotRequired``
    is only text."""
    qualifiers = {name: typing.get_origin(hint) for name, hint in _attribute_hints(typed_dict, include_extras=True).items()}
    marked_required = {name for name, qualifier in qualifiers.items() if qualifier is typing.Required}
    marked_optional = {name for name, qualifier in qualifiers.items() if qualifier is typing.NotRequired}
    return frozenset(marked_required | (typed_dict.__required_keys__ - marked_optional))


def _fill_parameters(hint: Any, args_by_parameter: dict[Any, Any]) -> Any:
    """A declared type with the parameters of its generic class filled in."""
    if not args_by_parameter or isinstance(hint, type):
        return hint
    if isinstance(hint, TypeVar):
        return args_by_parameter.get(hint, hint)
    parameters = getattr(hint, "__parameters__", ())
    return hint[tuple(args_by_parameter.get(parameter, parameter) for parameter in parameters)] if parameters else hint


@cached_per_type
def fields_of_subclass(cls: type, base_hint: Any) -> tuple[Field, ...]:
    """Return the fields of a class, with the parameters that follow from a declared generic base such as ``Answer[Decimal]``."""
    type_args_by_base = _arguments_of_bases(cls)
    args_by_parameter: dict[Any, Any] = {}
    _match_parameters(type_args_by_base[class_of(base_hint)].values(), typing.get_args(base_hint), args_by_parameter)
    resolved_fields = []
    for field in fields(cls) or ():
        declaring_class = next((base for base in cls.__mro__ if field.name in getattr(base, "__annotations__", ())), cls)
        inherited_hint = _fill_parameters(field.hint, type_args_by_base[declaring_class])
        resolved_fields.append(field._replace(hint=_fill_parameters(inherited_hint, args_by_parameter)))
    return tuple(resolved_fields)


def _arguments_of_bases(cls: type) -> dict[type, dict[Any, Any]]:
    """For a class and each of its bases, return what its parameters stand for. An open parameter stands for itself."""
    type_args_by_base = {base: {parameter: parameter for parameter in getattr(base, "__parameters__", ())} for base in cls.__mro__}
    for child in cls.__mro__:
        for base_hint in vars(child).get("__orig_bases__", ()):
            base_type_args = type_args_by_base.get(class_of(base_hint), {})
            for parameter, type_arg in zip(base_type_args, typing.get_args(base_hint), strict=False):
                base_type_args[parameter] = _fill_parameters(type_arg, type_args_by_base[child])
    return type_args_by_base


def _match_parameters(patterns: abc.Iterable[Any], hints: abc.Iterable[Any], args_by_parameter: dict[Any, Any]) -> None:
    """Add to ``args_by_parameter`` what each parameter must be for a pattern such as ``list[T]`` to equal its hint."""
    for pattern, hint in zip(patterns, hints, strict=False):
        if isinstance(pattern, TypeVar):
            args_by_parameter[pattern] = hint
        else:
            _match_parameters(typing.get_args(pattern), typing.get_args(hint), args_by_parameter)


def inner_hints(hint: Any) -> list[Any]:
    """The declared types of a value's fields or items. A function and a `Literal` have none."""
    declared_fields = fields(hint)
    if declared_fields is not None:
        return [field.hint for field in declared_fields]
    if typing.get_origin(hint) in (typing.Literal, abc.Callable):
        return []
    return [arg for arg in typing.get_args(hint) if arg is not ...]


@cached_per_type
def named_members(hint: Any) -> dict[str, Any] | None:
    """The members of a union by name, if JSON cannot tell them apart, so that their values are written with the name; None if it
    can.

    Numbers, text, True and False are never written with a name. Raises `TypeError` for members that a name cannot tell apart.

    >>> named_members(dict[str, int] | list[int]) is None
    True
    >>> named_members(datetime.date | str)
    {'date': <class 'datetime.date'>}
    """
    members = [member for member in union_members(hint) if member is not type(None)]
    if len(members) < 2 or Any in members:
        return None
    if _have_distinct_shapes(members) or all(map(_is_tagged_struct, members)):
        return None
    members_by_name: dict[str, Any] = {}
    for member in members:
        name = getattr(class_of(member), "__name__", str(member))
        if member in PRIMITIVE_TYPES - {bytes} or typing.get_origin(member) is typing.Literal:
            continue
        if name in members_by_name:
            raise TypeError(f"two members of {hint} are called {name}, and a value would not say which of them it is")
        members_by_name[name] = member
    return members_by_name


def _have_distinct_shapes(members: list[Any]) -> bool:
    """Whether the kind of a value's JSON, such as array or object, shows which type must read it."""
    shapes = [_json_shape(member) for member in members]
    known_shapes = [shape for shape in shapes if shape is not None]
    if len(known_shapes) < len(shapes):
        return False
    json_kinds = {json_kind for json_kind, _ in known_shapes}
    return len(json_kinds) == len(set(known_shapes))


def _is_tagged_struct(hint: Any) -> bool:
    struct_config = getattr(hint, "__struct_config__", None)
    return getattr(struct_config, "tag", None) is not None


def lookalike_members(hint: Any) -> tuple[Any, Any] | None:
    """Two members of a union whose values have the same fields, so that only a name tells which of them a value is."""
    members_by_shape: dict[Any, Any] = {}
    for member in union_members(hint):
        if member_fields := fields(member):
            shape = frozenset((field.key, field.hint) for field in member_fields)
            if shape in members_by_shape:
                return members_by_shape[shape], member
            members_by_shape[shape] = member
    return None


def _json_shape(hint: Any) -> tuple[str, Any] | None:
    """The kind of JSON that values of a type become, and the type that reads it. None: only a name can tell them from other
    values."""
    cls = class_of(hint)
    if cls is typing.Literal:
        choice_classes = {type(choice) for choice in typing.get_args(hint)}
        return _json_shape(choice_classes.pop()) if len(choice_classes) == 1 else None
    if cls in (int, float, bool, str):
        return cls.__name__, cls
    if cls in _TEXT_IN_JSON:
        return "str", cls
    if isinstance(cls, type) and issubclass(cls, enum.Enum):
        value_type = enum_value_type(cls)
        return None if value_type is None else (value_type.__name__, cls)
    if cls in (list, set, frozenset, tuple) or (isinstance(cls, type) and issubclass(cls, tuple)):
        return "array", hint
    if cls is dict or (isinstance(cls, type) and own_fields(hint) is not None):
        return "object", hint
    return None


def has_post_init(cls: Any) -> bool:
    """Whether a class has code that runs when a value is read, and may change the value."""
    return hasattr(cls, "__post_init__") or hasattr(cls, "__attrs_post_init__")


def is_written_as_text(cls: type) -> bool:
    """Whether the values of a class are written as their text, and made from it."""
    return any(short_name(base) in _AS_TEXT for base in cls.__mro__)


def is_of_numpy(cls: type) -> bool:
    return any(short_name(base) == "numpy.generic" for base in cls.__mro__)


def short_name(cls: type) -> str:
    """Return the package and the name of a class. In Python 3.13, ``pathlib._local.PurePath`` is ``pathlib.PurePath``."""
    return f"{cls.__module__.partition('.')[0]}.{cls.__qualname__}"


def primitive_base_of(cls: type) -> Any:
    """Return the plain type that JSON has for a subclass of text or of a number (Any for a number of numpy); None for other
    classes."""
    for base in (str, int, float, bytes):
        if issubclass(cls, base):
            return base
    return Any if is_of_numpy(cls) else None


def is_of_pydantic(cls: Any) -> bool:
    """Whether pydantic has a schema of this type: a model, or a type such as ``HttpUrl``."""
    return hasattr(cls, "__get_pydantic_core_schema__")


def is_model(cls: Any) -> bool:
    return isinstance(cls, type) and hasattr(cls, "__pydantic_root_model__")


def origin_of(cls: Any) -> Any:
    """Return ``Page`` for ``Page[Item]``, which pydantic makes a subclass. Any other class is returned as it is."""
    return getattr(cls, "__pydantic_generic_metadata__", {}).get("origin") or cls


def is_record(cls: Any) -> bool:
    """Whether the values of a class have named fields, and know their class: a model, a dataclass and the like."""
    return is_model(cls) or (fields(cls) is not None and not is_typed_dict(cls))


def holds_class(hint: Any, predicate: Callable[[Any], bool], enclosing_hints: tuple[Any, ...] = ()) -> bool:
    """Whether a declared type, or any part of it, is a class for which ``predicate`` is true."""
    hint = bare_hint(hint)
    if predicate(class_of(hint)):
        return True
    if hint in enclosing_hints:
        return False
    return any(holds_class(part_hint, predicate, (*enclosing_hints, hint)) for part_hint in inner_hints(hint))


def has_init_vars(cls: type) -> bool:
    """Whether a dataclass is made from more than its fields."""
    return any(isinstance(hint, dataclasses.InitVar) for hint in _attribute_hints(cls).values())


def has_defaults_from_other_fields(cls: type) -> bool:
    """Whether an attrs class computes a default from its other fields, as ``@total.default`` does. msgspec cannot do that."""
    return any(getattr(field.default, "takes_self", False) for field in getattr(cls, "__attrs_attrs__", ()))


def enum_value_type(enum_class: type[enum.Enum]) -> type | None:
    """``str`` or ``int`` if all of an enum's values have that type, otherwise None. msgspec reads no other enums."""
    for value_type in (int, str):
        if all(isinstance(member.value, value_type) and not isinstance(member.value, bool) for member in enum_class):
            return value_type
    return None


def needs_hints(hint: Any, enclosing_hints: tuple[Any, ...] = ()) -> bool:
    """Whether the declared type must be known when a value is written: it contains `named_members`, or keys of several types."""
    hint = bare_hint(hint)
    if hint in enclosing_hints or hint in PRIMITIVE_TYPES:
        return False
    if union_members(hint) and named_members(hint) is not None:
        return True
    if class_of(hint) is dict and typing.get_args(hint):
        key_hint = typing.get_args(hint)[0]
        if union_members(key_hint):
            return True
    return any(needs_hints(part_hint, (*enclosing_hints, hint)) for part_hint in inner_hints(hint))
