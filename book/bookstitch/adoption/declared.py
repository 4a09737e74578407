"""A book as its author has declared it for another tool. `quarto_book` and `myst_book` both give this shape."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, TypeVar

from bookstitch.config.myst_config import Macro
from bookstitch.problems import BookError

NUMBERS = "numerical"  # these two are styles of sphinx-external-toc
LETTERS = "alphaupper"
Shape = TypeVar("Shape", list[Any], dict[Any, Any])


@dataclass(frozen=True)
class Entry:
    """A page or a link in the contents. An entry that is neither is a part, which only has children."""

    page: Path | None = None  # from the book's folder
    url: str = ""
    title: str = ""  # in the menu; a page may leave it to its heading
    numbering: str = ""  # NUMBERS or LETTERS, if the page and those below it are numbered
    children: tuple[Entry, ...] = ()

    @property
    def is_part(self) -> bool:
        return not (self.page or self.url)


@dataclass(frozen=True)
class DeclaredBook:
    source: str  # the name of the file that declares it
    title: str
    author: str
    language: str
    contents: tuple[Entry, ...]  # empty if the file leaves the choice and the order of pages to the tool
    bibliography: list[Path]
    unsupported_keys: list[str]  # those that would change the content
    macros: list[Macro] = field(default_factory=list)
    reason_by_excluded_file: dict[Path, str] = field(default_factory=dict)


def pages_in(entries: Iterable[Entry]) -> Iterator[Path]:
    """Yield the pages in reading order."""
    for entry in entries:
        if entry.page:
            yield entry.page
        yield from pages_in(entry.children)


def without_pages(entries: Iterable[Entry], unwanted_pages: set[Path]) -> tuple[Entry, ...]:
    """Return the contents without these pages, whose children move up. A page that is listed twice keeps its first place."""
    taken_pages = set(unwanted_pages)

    def keep(entry: Entry) -> tuple[Entry, ...]:
        is_unwanted = entry.page in taken_pages
        taken_pages.update([entry.page] if entry.page else [])
        children = tuple(kept for child in entry.children for kept in keep(child))
        return children if is_unwanted else (replace(entry, children=children),)

    return tuple(kept for entry in entries for kept in keep(entry))


def checked(value: Any, shape: type[Shape], location: str) -> Shape:
    """Return a list or a mapping, which is empty if the key has no value. Raises `BookError` for anything else."""
    if value is None:
        return shape()
    if not isinstance(value, shape):
        raise BookError([f"{location}: is not {'a list' if shape is list else 'a mapping'}"])
    return value


def one_or_many(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value] if value else []


def text_of(value: Any) -> str:
    """Return a title or a list of authors as one line.

    >>> text_of(["Ada", {"name": {"given": "Alan", "family": "Turing"}, "email": "alan@example.org"}])
    'Ada, Alan Turing'
    """
    if isinstance(value, list):
        return ", ".join(filter(None, map(text_of, value)))
    if isinstance(value, dict):
        return text_of(value.get("name") or value.get("literal") or f"{value.get('given', '')} {value.get('family', '')}")
    return "" if value is None else " ".join(str(value).split())


def declared_file(root: Path, name: Any, location: str, suffixes: Iterable[str] = ("",)) -> Path:
    """Return the path of a file from the book's folder. Raises `BookError` if it does not exist."""
    paths = (Path(os.path.normpath(f"{str(name).lstrip('/')}{suffix}")) for suffix in suffixes)
    if path := next((path for path in paths if os.path.isfile(root / path)), None):
        return path
    raise BookError([f"{location}: there is no file {name}; correct its name, or delete its line"])
