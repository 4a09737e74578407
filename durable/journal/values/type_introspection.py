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

PLAIN = frozenset({int, str, float, bool, type(None), bytes})
WHOLE = PLAIN | {datetime.date, datetime.timedelta, decimal.Decimal, uuid.UUID, bytearray, memoryview}
"""Types that msgspec writes and reads as they are."""
KEYS = frozenset({str, int, float, bytes, datetime.date, decimal.Decimal, uuid.UUID})
"""Types that msgspec writes and reads as the keys of a mapping."""
MOMENTS = frozenset({datetime.datetime, datetime.time})
MAPPINGS = (collections.Counter, collections.OrderedDict, collections.defaultdict)
_AS_TEXT = frozenset({
    "builtins.complex", "fractions.Fraction", "pathlib.PurePath", "zoneinfo.ZoneInfo",
    "ipaddress.IPv4Address", "ipaddress.IPv4Network", "ipaddress.IPv4Interface",
    "ipaddress.IPv6Address", "ipaddress.IPv6Network", "ipaddress.IPv6Interface",
})  # fmt: skip
"""Classes that msgspec does not know, and whose values can be made from their text. They are listed by name, so that their modules
are imported only when they are needed."""
_JSON = PLAIN - {bytes} | {Any}
_TEXT = frozenset(
    {datetime.datetime, datetime.date, datetime.time, datetime.timedelta, decimal.Decimal, uuid.UUID, bytes, bytearray, memoryview}
)
_ONLY_FOR_CHECKERS = (typing.Annotated, typing.Final, typing.Required, typing.NotRequired)
_NO_UNIONS = (type, types.GenericAlias)
F = TypeVar("F", bound=Callable[..., Any])


def kept(work: F) -> F:
    """Decorate a function so that it runs once for each type, and its results are cached."""
    return cast(F, lru_cache(maxsize=4096)(work))


class Field(NamedTuple):
    """A field of a class: its attribute, its key in JSON, its declared type."""

    name: str
    key: str
    hint: Any


def bare(hint: Any) -> Any:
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
        elif is_name(hint):
            hint = Any if isinstance(hint, ForwardRef | str) else hint.__value__
        elif hint is None:
            return types.NoneType
        else:
            return Any if hint in (object, typing.NoReturn, typing.Never) else hint


def is_name(hint: Any) -> bool:
    """Whether a hint is only the name of a type, which may contain the same name again: a ``type`` alias, or the ``"Json"`` in
    ``Json = dict[str, "Json"] | str``. Python does not keep what the latter means, so its values are read as plain JSON."""
    return isinstance(hint, ForwardRef | str) or type(hint).__name__ == "TypeAliasType"


def is_json(hint: Any, above: tuple[Any, ...] = ()) -> bool:
    """Whether all values of a declared type are plain JSON."""
    hint = bare(hint)
    inner = typing.get_args(hint)
    if class_of(hint) is dict and inner:
        inner = inner[1:] if inner[0] is str else ()
    elif class_of(hint) is not list:
        inner = members(hint)
    return hint in _JSON or hint in above or (bool(inner) and all(is_json(part, (*above, hint)) for part in inner))


def members(hint: Any) -> tuple[Any, ...]:
    """The `bare` members of a union. Any other type has none."""
    if isinstance(hint, _NO_UNIONS) or typing.get_origin(hint) not in (typing.Union, types.UnionType):
        return ()
    return tuple(each for member in map(bare, typing.get_args(hint)) for each in members(member) or (member,))


def class_of(hint: Any) -> Any:
    """``list`` for ``list[int]``. A hint without parameters is returned as it is."""
    return typing.get_origin(hint) or hint


def fields(hint: Any) -> tuple[Field, ...] | None:
    """The fields of a dataclass, an attrs class, a Struct, a `NamedTuple` or a `TypedDict`; None for every other type."""
    try:
        found: tuple[Field, ...] | None = _fields(hint)
    except TypeError:  # a type that cannot be hashed
        found = None
    return found


@kept
def _fields(hint: Any) -> tuple[Field, ...] | None:
    kind = class_of(hint)
    return None if not isinstance(kind, type) or is_model(kind) else own_fields(hint)


def own_fields(hint: Any) -> tuple[Field, ...] | None:
    """Like `fields`, but a pydantic model that is also a dataclass has those of the dataclass."""
    kind = class_of(hint)
    if dataclasses.is_dataclass(kind):
        names = {field.name: field.name for field in dataclasses.fields(kind)}
    elif hasattr(kind, "__attrs_attrs__"):
        names = {field.name: field.name for field in kind.__attrs_attrs__}
    elif hasattr(kind, "__struct_fields__"):
        names = dict(zip(kind.__struct_fields__, getattr(kind, "__struct_encode_fields__"), strict=True))  # noqa: B009
    elif is_typed_dict(kind):
        names = {name: name for name in kind.__annotations__}
    elif issubclass(kind, tuple) and hasattr(kind, "_fields"):
        names = {name: name for name in kind._fields}
    else:
        return None
    declared = _declared(kind)
    given = dict(zip(getattr(kind, "__parameters__", ()), typing.get_args(hint), strict=False))
    return tuple(Field(name, key, _with(declared.get(name, Any), given)) for name, key in names.items())


def _declared(kind: type, include_extras: bool = False) -> dict[str, Any]:
    """The declared types of a class's attributes, by name. If one of them cannot be resolved, only those that need no resolving."""
    with suppress(Exception):
        return typing.get_type_hints(kind, include_extras=include_extras)
    with suppress(Exception):  # Python 3.12 does not find the parameters of a class where annotations are postponed
        parameters = {each.__name__: each for each in getattr(kind, "__type_params__", ())}
        return typing.get_type_hints(kind, localns=parameters, include_extras=include_extras)
    with suppress(Exception):
        return {name: hint for name, hint in kind.__annotations__.items() if not is_name(hint)}
    return {}


def is_typed_dict(kind: Any) -> bool:
    """Like `typing.is_typeddict`, but it also knows those of `typing_extensions`."""
    return hasattr(kind, "__required_keys__")


@kept
def required_keys(kind: Any) -> frozenset[str]:
    """The required keys of a `TypedDict`. Python's own list is wrong in a module with postponed annotations, where ``NotRequired``
    is only text."""
    declared = {name: typing.get_origin(hint) for name, hint in _declared(kind, True).items()}
    optional = {name for name, marked in declared.items() if marked is typing.NotRequired}
    return frozenset({name for name, marked in declared.items() if marked is typing.Required} | kind.__required_keys__ - optional)


def _with(hint: Any, given: dict[Any, Any]) -> Any:
    """A declared type with the parameters of its generic class filled in."""
    if not given or isinstance(hint, type):
        return hint
    if isinstance(hint, TypeVar):
        return given.get(hint, hint)
    parameters = getattr(hint, "__parameters__", ())
    return hint[tuple(given.get(parameter, parameter) for parameter in parameters)] if parameters else hint


@kept
def fields_of_subclass(kind: type, declared: Any) -> tuple[Field, ...]:
    """Return the fields of a class, with the parameters that follow from a declared generic base such as ``Answer[Decimal]``."""
    arguments = _arguments_of_bases(kind)
    solution: dict[Any, Any] = {}
    _match_parameters(arguments[class_of(declared)].values(), typing.get_args(declared), solution)
    resolved_fields = []
    for field in fields(kind) or ():
        owner = next((base for base in kind.__mro__ if field.name in getattr(base, "__annotations__", ())), kind)
        inherited_hint = _with(field.hint, arguments[owner])
        resolved_fields.append(field._replace(hint=_with(inherited_hint, solution)))
    return tuple(resolved_fields)


def _arguments_of_bases(kind: type) -> dict[type, dict[Any, Any]]:
    """For a class and each of its bases, return what its parameters stand for. An open parameter stands for itself."""
    arguments = {base: {parameter: parameter for parameter in getattr(base, "__parameters__", ())} for base in kind.__mro__}
    for child in kind.__mro__:
        for alias in vars(child).get("__orig_bases__", ()):
            of_base = arguments.get(class_of(alias), {})
            for parameter, argument in zip(of_base, typing.get_args(alias), strict=False):
                of_base[parameter] = _with(argument, arguments[child])
    return arguments


def _match_parameters(patterns: abc.Iterable[Any], hints: abc.Iterable[Any], solution: dict[Any, Any]) -> None:
    """Add to ``solution`` what each parameter must be for a pattern such as ``list[T]`` to equal its hint."""
    for pattern, hint in zip(patterns, hints, strict=False):
        if isinstance(pattern, TypeVar):
            solution[pattern] = hint
        else:
            _match_parameters(typing.get_args(pattern), typing.get_args(hint), solution)


def inside(hint: Any) -> list[Any]:
    """The declared types of a value's fields or items. A function and a `Literal` have none."""
    inner = fields(hint)
    if inner is not None:
        return [field.hint for field in inner]
    if typing.get_origin(hint) in (typing.Literal, abc.Callable):
        return []
    return [part for part in typing.get_args(hint) if part is not ...]


@kept
def named_members(hint: Any) -> dict[str, Any] | None:
    """The members of a union by name, if JSON cannot tell them apart, so that their values are written with the name; None if it
    can.

    Numbers, text, True and False are never written with a name. Raises `TypeError` for members that a name cannot tell apart.

    >>> named_members(dict[str, int] | list[int]) is None
    True
    >>> named_members(datetime.date | str)
    {'date': <class 'datetime.date'>}
    """
    inner = [member for member in members(hint) if member is not type(None)]
    if len(inner) < 2 or Any in inner:
        return None
    shapes = [_shape(member) for member in inner]
    if all(shape is not None for shape in shapes) and len(dict(shapes)) == len(set(shapes)):  # type: ignore[arg-type]
        return None
    if all(getattr(getattr(member, "__struct_config__", None), "tag", None) is not None for member in inner):
        return None
    named: dict[str, Any] = {}
    for member in inner:
        name = getattr(class_of(member), "__name__", str(member))
        if member in PLAIN - {bytes} or typing.get_origin(member) is typing.Literal:
            continue
        if name in named:
            raise TypeError(f"two members of {hint} are called {name}, and a value would not say which of them it is")
        named[name] = member
    return named


def look_alike(hint: Any) -> tuple[Any, Any] | None:
    """Two members of a union whose values have the same fields, so that only a name tells which of them a value is."""
    seen: dict[Any, Any] = {}
    for member in members(hint):
        if inner := fields(member):
            shape = frozenset((field.key, field.hint) for field in inner)
            if shape in seen:
                return seen[shape], member
            seen[shape] = member
    return None


def _shape(hint: Any) -> tuple[str, Any] | None:
    """The kind of JSON that values of a type become, and the type that reads it. None: only a name can tell them from other
    values."""
    kind = class_of(hint)
    if kind is typing.Literal:
        kinds = {type(value) for value in typing.get_args(hint)}
        return _shape(kinds.pop()) if len(kinds) == 1 else None
    if kind in (int, float, bool, str):
        return kind.__name__, kind
    if kind in _TEXT:
        return "str", kind
    if isinstance(kind, type) and issubclass(kind, enum.Enum):
        value_kind = enum_kind(kind)
        return None if value_kind is None else (value_kind.__name__, kind)
    if kind in (list, set, frozenset, tuple) or (isinstance(kind, type) and issubclass(kind, tuple)):
        return "array", hint
    return ("object", hint) if kind is dict or (isinstance(kind, type) and own_fields(hint) is not None) else None


def has_hooks(kind: Any) -> bool:
    """Whether a class has code that runs when a value is read, and may change the value."""
    return hasattr(kind, "__post_init__") or hasattr(kind, "__attrs_post_init__")


def is_text(kind: type) -> bool:
    """Whether the values of a class are written as their text, and made from it."""
    return any(short_name(base) in _AS_TEXT for base in kind.__mro__)


def is_of_numpy(kind: type) -> bool:
    return any(short_name(base) == "numpy.generic" for base in kind.__mro__)


def short_name(kind: type) -> str:
    """Return the package and the name of a class. In Python 3.13, ``pathlib._local.PurePath`` is ``pathlib.PurePath``."""
    return f"{kind.__module__.partition('.')[0]}.{kind.__qualname__}"


def plain_of(kind: type) -> Any:
    """Return the plain type that JSON has for a subclass of text or of a number (Any for a number of numpy); None for other
    classes."""
    return next((each for each in (str, int, float, bytes) if issubclass(kind, each)), Any if is_of_numpy(kind) else None)


def is_of_pydantic(kind: Any) -> bool:
    """Whether pydantic has a schema of this type: a model, or a type such as ``HttpUrl``."""
    return hasattr(kind, "__get_pydantic_core_schema__")


def is_model(kind: Any) -> bool:
    return isinstance(kind, type) and hasattr(kind, "__pydantic_root_model__")


def origin_of(kind: Any) -> Any:
    """Return ``Page`` for ``Page[Item]``, which pydantic makes a subclass. Any other class is returned as it is."""
    return getattr(kind, "__pydantic_generic_metadata__", {}).get("origin") or kind


def is_record(kind: Any) -> bool:
    """Whether the values of a class have named fields, and know their class: a model, a dataclass and the like."""
    return is_model(kind) or (fields(kind) is not None and not is_typed_dict(kind))


def holds(hint: Any, is_wanted: Callable[[Any], bool], above: tuple[Any, ...] = ()) -> bool:
    """Whether a declared type, or any part of it, is a class for which ``is_wanted`` is true."""
    hint = bare(hint)
    return is_wanted(class_of(hint)) or (hint not in above and any(holds(part, is_wanted, (*above, hint)) for part in inside(hint)))


def has_init_vars(kind: type) -> bool:
    """Whether a dataclass is made from more than its fields."""
    return any(isinstance(hint, dataclasses.InitVar) for hint in _declared(kind).values())


def has_defaults_of_fields(kind: type) -> bool:
    """Whether an attrs class computes a default from its other fields, as ``@total.default`` does. msgspec cannot do that."""
    return any(getattr(field.default, "takes_self", False) for field in getattr(kind, "__attrs_attrs__", ()))


def enum_kind(kind: type[enum.Enum]) -> type | None:
    """``str`` or ``int`` if all of an enum's values have that type, otherwise None. msgspec reads no other enums."""
    for wanted in (int, str):
        if all(isinstance(member.value, wanted) and not isinstance(member.value, bool) for member in kind):
            return wanted
    return None


def needs_hints(hint: Any, above: tuple[Any, ...] = ()) -> bool:
    """Whether the declared type must be known when a value is written: it contains `named_members`, or keys of several types."""
    hint = bare(hint)
    if hint in above or hint in PLAIN:
        return False
    if members(hint) and named_members(hint) is not None:
        return True
    if class_of(hint) is dict and typing.get_args(hint) and members(typing.get_args(hint)[0]):
        return True
    return any(needs_hints(part, (*above, hint)) for part in inside(hint))
