"""Finds the Quarto project that a notebook belongs to, and the defaults that the project gives its cells."""

from __future__ import annotations

from functools import cache
from pathlib import Path
from typing import Any

from bookstitch.config.config_files import has_book, read_yaml
from bookstitch.files import file_stamp

PROJECT_FILES = ("_quarto.yml", "_quarto.yaml")
FOLDER_FILES = ("_metadata.yml", "_metadata.yaml")


def project_folders(path: Path) -> list[Path]:
    """Return the folders from that of `_quarto.yml` down to a file's own, or none. A project above the book does not count."""
    folders = list(path.parents)
    for height, folder in enumerate(folders):
        if any((folder / name).is_file() for name in PROJECT_FILES):
            return [] if any(map(has_book, folders[:height])) else folders[height::-1]
    return []


def is_for_quarto(path: Path) -> bool:
    return path.suffix == ".qmd" or bool(project_folders(path))


def project_defaults(path: Path) -> list[dict[str, Any]]:
    """Return the fields of each file that sets defaults for a page. Later ones outrank earlier ones. Raises `BookError`."""
    candidates = [folder / name for folder in project_folders(path) for name in (*PROJECT_FILES, *FOLDER_FILES)]
    return [read_once(candidate, file_stamp(candidate)) for candidate in candidates if candidate.is_file()]


@cache
def read_once(path: Path, _stamp: str) -> dict[str, Any]:
    return read_yaml(path)
