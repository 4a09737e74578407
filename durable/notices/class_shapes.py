"""What a class of the notebook declares besides its methods: bases, fields, defaults and settings.

Python keeps no source for a class in a cell, so this is read from the class itself.
"""

from __future__ import annotations

import inspect
import re
import sys
import typing
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

NOTEBOOK = "__main__"
"""The module in which cells run."""
_ADDRESS = re.compile(r" at 0x[0-9a-fA-F]+")


def shape_of(cls: type) -> str:
    """Describe a class without its defaults and its code, in words that are the same after a restart."""
    members = vars(cls)
    field_settings = [
        [(name, value) for name, value in field.__repr_args__() if name not in ("default", "annotation")]
        for field in members.get("__pydantic_fields__", {}).values()
    ]
    public_names = [name for name in members if not name.startswith("_")]
    shape = (
        cls.__bases__,
        annotations_of(cls),
        field_settings,
        public_names,
        members.get("__dataclass_params__"),
        members.get("__total__"),
    )
    return _ADDRESS.sub("", repr(shape))


def annotations_of(cls: type) -> dict[str, Any]:
    with suppress(NameError):  # from Python 3.14 on, they are evaluated only now
        return inspect.get_annotations(cls)
    return {}


def values_of(cls: type) -> dict[str, object]:
    """Return the attributes of a class by name, with the defaults and the enum's values that its library has put elsewhere."""
    members = vars(cls)
    values = {**members, **members.get("_field_defaults", {})}
    for name, field in (members.get("__pydantic_fields__") or members.get("__dataclass_fields__", {})).items():
        values[name] = field.default_factory if callable(field.default_factory) else field.default
    for name, member in members.get("_member_map_", {}).items():
        values[name] = member.value
    struct_fields = getattr(cls, "__struct_fields__", ())
    struct_defaults = getattr(cls, "__struct_defaults__", ())  # those of the last fields
    values.update(zip(reversed(struct_fields), reversed(struct_defaults), strict=False))
    return values


def classes_in(hints: Iterable[Any]) -> list[type]:
    """Return the notebook's classes that these types name, and those that their fields name in turn."""
    classes: list[type] = []
    parts = list(hints)
    for part in parts:  # the list grows meanwhile
        parts += typing.get_args(part)
        if isinstance(part, type) and part.__module__ == NOTEBOOK and part not in classes:
            classes.append(part)
            parts += [*annotations_of(part).values(), *part.__bases__]
            parts += [field.annotation for field in vars(part).get("__pydantic_fields__", {}).values()]  # these are never quoted
    return classes


def current_version(cls: type) -> type:
    """Return the class that has this class's name now. It is another one if its cell has run again."""
    namesake = vars(sys.modules[NOTEBOOK]).get(cls.__qualname__)
    return namesake if isinstance(namesake, type) else cls
