"""Remembers which fields of a pydantic model were not set, for ``model_dump(exclude_unset=True)``.

All fields are written, because a default may change with the code, or be made by a factory. A note (`marks`) on the outermost model
lists the places of those that were not set, such as ``email`` and ``lines.0.note``. Items of a mapping count by their position.
"""

from __future__ import annotations

from collections import deque
from typing import Any, NamedTuple, TypeVar

from durable.journal.values import marks
from durable.journal.values.plain_values import is_sure
from durable.journal.values.type_introspection import WHOLE, fields, holds, is_model, is_record, kept

T = TypeVar("T")
_Found = list[tuple[str, set[str], dict[str, str]]]
"""For each model: its place, the fields that are set, and all of its fields with their words."""


class _Layout(NamedTuple):
    names: dict[str, str]
    """The fields of a model, each with its word in a note. Empty for other classes."""
    nesting: list[tuple[str, str]]
    """The same for the fields of any class that may hold models."""


@kept
def _layout(kind: Any) -> _Layout | None:
    """None for a class that has items instead of fields."""
    if issubclass(kind, list | tuple | dict | deque):
        return None
    of_model = {name: field.annotation for name, field in kind.__pydantic_fields__.items()} if is_model(kind) else {}
    declared = of_model or {field.name: field.hint for field in fields(kind) or ()}
    nesting = [name for name, hint in declared.items() if not is_sure(hint) or holds(hint, is_record)]
    if is_model(kind) and kind.model_config.get("extra") == "allow":
        nesting.append("__pydantic_extra__")
    return _Layout({name: marks.word(name) for name in of_model}, [(name, marks.word(name)) for name in nesting])


def _models(value: Any, place: str, found: _Found) -> _Found:
    """Add the models in a value to ``found``.

    The members of a set and the keys of a mapping have no place. A model that holds such models is written field by field.
    """
    layout = _layout(type(value))
    if layout is None:
        for at, item in enumerate(value.values() if isinstance(value, dict) else value):
            if type(item) not in WHOLE:
                _models(item, f"{place}{at}.", found)
        return found
    if layout.names:
        found.append((place, value.__pydantic_fields_set__, layout.names))
    for name, word in layout.nesting:
        if type(part := getattr(value, name, None)) not in WHOLE:
            _models(part, f"{place}{word}.", found)
    return found


def noted(data: bytes, value: Any) -> bytes:
    """Add the note to the JSON of a model, if it needs one."""
    found = _models(value, "", [])
    unset = [place + word for place, given, names in found for name, word in names.items() if name not in given]
    return marks.noted(data, marks.UNSET, unset) if unset else data


def restored(value: T, note: list[str]) -> T:
    """Mark the fields in a note as not set, in a model that has just been read."""
    if note:
        unset = set(note)
        for place, given, names in _models(value, "", []):
            for name, word in names.items():
                if place + word in unset:
                    given.discard(name)
    return value
