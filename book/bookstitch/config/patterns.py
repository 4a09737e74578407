"""Matches a path against an option that lists files, folders and patterns."""

from __future__ import annotations

import os
import unicodedata
from collections.abc import Iterable
from pathlib import Path

from bookstitch import git
from bookstitch.config.settings import Settings


def longest_match(settings: Settings, entries: Iterable[str], path: Path) -> int:
    """Return the length of the longest entry of an option that names a file or one of its folders, or 0."""
    root = unicodedata.normalize("NFC", f"{settings.root}{os.sep}")  # a file manager copies the whole path
    entries = (unicodedata.normalize("NFC", entry).replace(root, "/", 1) for entry in entries)
    return max((len(entry) for entry in entries if is_named_by(entry, settings.name(path))), default=0)


def is_named_by(entry: str, name: str) -> bool:
    """Whether an entry matches a file's name as a line of `.gitignore` would, but in any case, and with literal brackets too."""
    pattern = unicodedata.normalize("NFC", entry).strip().replace("\\", "/").casefold()
    name = unicodedata.normalize("NFC", name)  # macOS may store an accent apart from its letter
    if pattern.startswith("./"):
        pattern = pattern.removeprefix(".")
    is_literal_match = f"{name.casefold()}/".startswith(pattern.strip("/") + "/")
    return is_literal_match or bool(git.parse_rules(pattern).match_file(name.casefold()))
