"""Lets a ``GiftOrder`` come back as one where an ``Order`` is declared.

The value gets a note (`marks`) that names its class. Processes differ in what they have imported, so two rules apply:

1. A worker *settles* the class once, when the value enters a run. If the worker lacks the class, it blanks the note, and the
   declared type decides for good. Nothing is imported on a sender's word.
2. A reader of a journal gets the settled class, or raises `MissingType`. It may import the module, which a worker had loaded.

Any other reader, such as a client, gets the subclass if it has it, and otherwise the declared type.

Every reader follows a class that was moved, provided that neither the writer nor the reader knows a second class of its name.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from functools import lru_cache
from importlib import import_module
from importlib.util import find_spec
from itertools import accumulate
from operator import attrgetter
from typing import Any, NamedTuple

from durable.journal.values import marks
from durable.journal.values.registered_types import MissingType
from durable.journal.values.type_introspection import cached_per_type, class_of, is_record, origin_of

log = logging.getLogger("durable")
_LIBRARIES = ("pydantic", "pydantic_settings", "msgspec")
"""Their classes, such as ``BaseModel``, are what makes a record, and are no records themselves."""
_MAIN_MODULES = ("__main__", "__mp_main__")


class ClassNote(NamedTuple):
    """The words of a note, such as ``["shop:Settled", "Event", "*Settled", ":Payment.Settled"]``, or blanked, ``[":Settled"]``."""

    module: str
    """Empty if the note is blank."""
    name: str
    base_names: tuple[str, ...]
    ambiguous_names: tuple[str, ...]
    """The short name or the qualified name, if the writer knew another subclass by it."""
    qualified_name: str
    """Empty if release 0.3.0 wrote the note."""

    @classmethod
    def parse(cls, words: Sequence[str]) -> ClassNote:
        """Read the note that names the subclass of a recorded model, dataclass or the like."""
        module, _, name = words[0].partition(":")
        base_names = tuple(word for word in words[1:] if not word.startswith(("*", ":")))
        ambiguous_names = tuple(word.removeprefix("*") for word in words[1:] if word.startswith("*"))
        has_qualified_name = len(words) > 1 and words[-1].startswith(":")
        qualified_name = words[-1].removeprefix(":") if has_qualified_name else ""
        return cls(module, name, base_names, ambiguous_names, qualified_name)


class _Lookups(NamedTuple):
    is_recorded: bool
    """Whether the value that is being read comes from a journal."""
    classes: dict[ClassNote, type]
    """The classes that have been found for its notes."""


_LOOKUPS: ContextVar[_Lookups | None] = ContextVar("durable_class_lookups", default=None)


# --- writing


@cached_per_type
def record_bases(cls: type) -> tuple[type, ...]:
    """Return the bases of a class that are records. A class without any needs no note."""
    return tuple(
        base for base in cls.__mro__[1:] if is_record(base) and base is not origin_of(cls) and not _is_of_record_library(base)
    )


def _is_of_record_library(cls: type) -> bool:
    package, _, _ = origin_of(cls).__module__.partition(".")
    return package in _LIBRARIES


def note_for(cls: type, hint: Any) -> tuple[str, ...]:
    """Return the note for a value of this class where ``hint`` is declared. It is empty if the value needs none."""
    is_declared_class = hint is cls or class_of(hint) in (cls, origin_of(cls))
    return () if is_declared_class else _note_words_of(cls)


def _note_words_of(cls: type) -> tuple[str, ...]:
    return _cached_note_words(cls, len(sys.modules))  # each import may bring a namesake


@cached_per_type
def _cached_note_words(cls: type, _module_count: int) -> tuple[str, ...]:
    bases = record_bases(cls)
    if not bases:
        return ()
    relatives = [relative for base in bases for relative in _descendants(base) if not _is_same_class(relative, cls)]
    taken_names = {name for relative in relatives for name in (relative.__name__, relative.__qualname__)}
    ambiguous_names = sorted(taken_names & {cls.__name__, cls.__qualname__})
    words = [
        f"{cls.__module__}:{cls.__name__}",
        *(base.__name__ for base in bases),
        *(f"*{name}" for name in ambiguous_names),
        f":{cls.__qualname__}",
    ]
    return tuple(map(marks.to_note_word, words))


def _is_same_class(cls: type, other_class: type) -> bool:
    """Whether two classes come from one definition, which a notebook or a program that imports itself may run twice."""
    if cls.__qualname__ != other_class.__qualname__:
        return False
    return _is_same_module(cls.__module__, other_class.__module__) or _is_same_module(other_class.__module__, cls.__module__)


# --- settling


def is_settled(data: bytes) -> bool:
    """Whether each note in some stored JSON is blank, or is what this process writes for an attribute of a loaded module."""
    for words in marks.class_notes(data):
        note = ClassNote.parse(words)
        noted_class = _find_in_module(note)
        if note.module and (noted_class is None or _note_words_of(noted_class) != words):
            return False
    return True


def noted_classes(data: bytes) -> list[type]:
    """Return the classes that the notes in some stored JSON name, as far as they are attributes of loaded modules."""
    classes = (_find_in_module(ClassNote.parse(words)) for words in sorted(marks.class_notes(data)))
    return [cls for cls in classes if cls is not None]


def settle(data: bytes, classes_by_note: dict[ClassNote, type]) -> bytes:
    """Return stored JSON that names only classes of this process. The classes were found while it was read."""

    def settle_note(words: Sequence[str]) -> Sequence[str]:
        note = ClassNote.parse(words)
        if note in classes_by_note:
            return _note_words_of(classes_by_note[note]) or words
        return _blank_note(words) if _find_in_module(note) is None else words

    return marks.replace_class_notes(data, settle_note)


def with_blank_notes(data: bytes) -> bytes:
    """Return stored JSON in which the declared type decides everywhere."""
    return marks.replace_class_notes(data, _blank_note)


def has_blank_notes(data: bytes) -> bool:
    return any(not ClassNote.parse(words).module for words in marks.class_notes(data))


def _blank_note(words: Sequence[str]) -> Sequence[str]:
    """The name stays, because a model's fields may stand under it, and a repeated submit is compared by it."""
    return [f":{ClassNote.parse(words).name}"]


# --- reading


@contextmanager
def looking_up_classes(*, is_recorded: bool) -> Iterator[dict[ClassNote, type]]:
    """Tell `choose_class` whether the value that the block reads comes from a journal. Yields the classes that it finds."""
    lookups = _Lookups(is_recorded, {})
    token = _LOOKUPS.set(lookups)
    try:
        yield lookups.classes
    finally:
        _LOOKUPS.reset(token)


def choose_class(declared_class: type, note: ClassNote) -> type:
    """Return the class to read a value as: the subclass that its note names, or else the declared class.

    Raises `MissingType` if a journal names a subclass that cannot be found.
    """
    if not note.module:
        return declared_class
    lookups = _LOOKUPS.get() or _Lookups(False, {})
    noted_class = _find_loaded(declared_class, note)
    if noted_class is None:
        noted_class = _find_unloaded(declared_class, note, is_recorded=lookups.is_recorded)
    if noted_class is None or not issubclass(noted_class, declared_class):
        return declared_class
    lookups.classes[note] = noted_class
    return noted_class


def _find_loaded(declared_class: type, note: ClassNote) -> type | None:
    """Look among the loaded classes. The result need not be a subclass, since a value may be read as an unrelated type."""
    module_attribute = _find_in_module(note)
    if module_attribute is not None and issubclass(module_attribute, declared_class):
        return module_attribute
    # The class may be local, defined twice in a notebook, or in a file that only one process runs as its program.
    namesakes = _namesakes(declared_class, note)
    namesakes_in_module = [cls for cls in namesakes if _is_same_module(cls.__module__, note.module)]
    return namesakes_in_module[-1] if namesakes_in_module else module_attribute


def _find_unloaded(declared_class: type, note: ClassNote, *, is_recorded: bool) -> type | None:
    """Deal with a class that is not loaded under its noted name. Returns None if the declared type is to decide."""
    is_subclass = _is_among_bases(declared_class, note)
    problem = "its module has no such class"
    if is_recorded and (is_subclass or note.qualified_name):  # release 0.3.0 has not settled its notes
        try:
            import_module(note.module)
        except (Exception, SystemExit) as error:  # importing runs the author's code
            problem = f"importing its module raises {error!r}"
        noted_class = _find_loaded(declared_class, note)
        if noted_class is not None:
            return noted_class
    if not is_subclass:
        return None
    noted_class = _find_pickled(declared_class, note, is_recorded=is_recorded) or _find_moved(declared_class, note)
    if noted_class is not None:
        return noted_class
    if not note.qualified_name:  # release 0.3.0 has read this value by the short name alone
        namesakes = _namesakes(declared_class, note)
        if namesakes:
            return namesakes[-1]
        if note.name == marks.to_note_word(declared_class.__name__):
            return None
    full_name = f"{note.module}.{note.qualified_name or note.name}"
    if is_recorded:
        raise MissingType(f"it holds a {full_name}, but {problem}. If the class is elsewhere now, leave an alias there")
    _warn_once(full_name[:200], declared_class.__qualname__)
    return None


def _find_moved(declared_class: type, note: ClassNote) -> type | None:
    """Find the only subclass with the noted name, in any module. If the writer knew two, the one that is left may be the other."""
    for noted_name, name_of in ((note.qualified_name, attrgetter("__qualname__")), (note.name, attrgetter("__name__"))):
        namesakes = [cls for cls in _descendants(declared_class) if marks.to_note_word(name_of(cls)) == noted_name]
        if noted_name in note.ambiguous_names or not namesakes:
            continue
        last_namesake = namesakes[-1]
        if all(_is_same_class(cls, last_namesake) for cls in namesakes):
            return None if _is_importable(note.module) else last_namesake
    return None


def _is_importable(module_name: str) -> bool:
    """Whether a module that is not loaded may exist, and so may still have the class. This imports nothing."""
    for name in accumulate(module_name.split("."), lambda package, part: f"{package}.{part}"):
        if name not in sys.modules:
            try:
                return find_spec(name) is not None
            except (ImportError, ValueError):  # its parent is not a package, or the name is malformed
                return False
    return False


def _find_pickled(declared_class: type, note: ClassNote, *, is_recorded: bool) -> type | None:
    """cloudpickle copies a nested class to another process without its qualified name. Find the copy of the noted class, or the
    original of a noted copy, if no other class of its module has that short name."""
    namesakes = [cls for cls in _descendants(declared_class) if (cls.__module__, cls.__name__) == (note.module, note.name)]
    if len({cls.__qualname__ for cls in namesakes}) != 1:
        return None
    candidate = namesakes[-1]
    is_copy = candidate.__qualname__ == note.name and _find_in_module(note._replace(qualified_name="")) is not candidate
    is_note_of_copy = note.qualified_name == note.name and not is_recorded  # settling then notes the original
    return candidate if is_copy or is_note_of_copy else None


@lru_cache(maxsize=1024)
def _warn_once(full_name: str, declared_name: str) -> None:
    log.warning("this process has not imported the class %r, so its values are read as the declared %s", full_name, declared_name)


def _find_in_module(note: ClassNote) -> type | None:
    attribute: Any = sys.modules.get(note.module)
    for name in (note.qualified_name or note.name).split("."):
        attribute = getattr(attribute, "__dict__", {}).get(name)  # a module's own `__getattr__` might import something
    return attribute if isinstance(attribute, type) else None


def _is_among_bases(declared_class: type, note: ClassNote) -> bool:
    """Whether a class that is not loaded derives from the declared class, under its name or under an alias beside it."""
    module_attributes = getattr(sys.modules.get(declared_class.__module__), "__dict__", {})
    declared_name = marks.to_note_word(declared_class.__name__)
    return any(name == declared_name or module_attributes.get(name) is declared_class for name in note.base_names)


def _is_same_module(loaded_name: str, noted_name: str) -> bool:
    """Whether two names of modules mean one file. A file that runs as the program is called ``__main__`` in that process."""
    if loaded_name not in _MAIN_MODULES:
        return loaded_name == noted_name
    from pathlib import PurePath  # imported here, because it takes time and few programs come this far

    program_file = getattr(sys.modules.get(loaded_name), "__file__", None) or ""
    _, _, noted_stem = noted_name.rpartition(".")
    return noted_name in _MAIN_MODULES or PurePath(program_file).stem == noted_stem


def _namesakes(declared_class: type, note: ClassNote) -> list[type]:
    """Return the subclasses that have the noted name, in any module."""
    if note.qualified_name:
        return [cls for cls in _descendants(declared_class) if marks.to_note_word(cls.__qualname__) == note.qualified_name]
    return [cls for cls in _descendants(declared_class) if marks.to_note_word(cls.__name__) == note.name]


def _descendants(cls: type) -> Iterator[type]:
    children: list[type] = type.__subclasses__(cls)
    for child in children:
        yield child
        yield from _descendants(child)
