"""Lets a ``GiftOrder`` come back as one where an ``Order`` is declared.

The value gets a note (`marks`) with the name of its class and those of its bases. A reader looks for that class among the
subclasses of the type that it declares, so a journal never causes an import, and never yields a value of another type.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from durable.journal.values import marks
from durable.journal.values.type_introspection import class_of, is_record, kept, origin_of

_LIBRARIES = ("pydantic", "pydantic_settings", "msgspec")
"""Their classes, such as ``BaseModel``, are what makes a record, and are no records themselves."""


@kept
def lineage(kind: type) -> tuple[str, ...]:
    """Return the note for a class: its module and name, then the names of its bases. It is empty unless one of them is a record."""
    bases = [
        base
        for base in kind.__mro__[1:]
        if is_record(base) and base is not origin_of(kind) and origin_of(base).__module__.partition(".")[0] not in _LIBRARIES
    ]
    names = [f"{kind.__module__}:{kind.__name__}", *(base.__name__ for base in bases)]
    return tuple(map(marks.word, names)) if bases else ()


def note(kind: type, hint: Any) -> tuple[str, ...]:
    """Return the note for a value of this class where ``hint`` is declared. It is empty if the value needs none."""
    return () if hint is kind or class_of(hint) in (kind, origin_of(kind)) else lineage(kind)


def named(hint: Any, note: list[str]) -> Any:
    """Return the subclass that a note names. If the value is of no subclass of the declared type, return that type.

    Raises `ValueError` if this process lacks the subclass. Among classes of one name, the latest in the noted module wins.
    """
    declared, (module, _, name) = class_of(hint), note[0].partition(":")
    if marks.word(declared.__name__) not in note[1:]:
        return hint
    found = [each for each in _descendants(declared) if marks.word(each.__name__) == name]
    if found:
        return ([each for each in found if each.__module__ == module] or found)[-1]
    if name == marks.word(declared.__name__):
        return hint
    raise ValueError(f"it is a {name}, and this process has no such subclass of {declared.__name__}; import {module}")


def _descendants(kind: type) -> Iterator[type]:
    direct: list[type] = type.__subclasses__(kind)
    for each in direct:
        yield each
        yield from _descendants(each)
