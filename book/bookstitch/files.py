"""Lists the author's files, and detects changes to them."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator
from pathlib import Path

PAGE_SUFFIXES = (".md", ".rst", ".ipynb")
GENERATED = {"__pycache__", "_build", "jupyter_execute", "node_modules"}
SIGNS_OF_GENERATED = {".buildinfo", ".doctrees", "environment.pickle", "sphinx.sty", "pyvenv.cfg", "conda-meta"}
HASHED_BYTES_MAX = 16_000_000


def files(place: Path) -> Iterator[Path]:
    """Yield the files below a folder in order, without caches, builds and hidden folders. A file yields itself."""
    if place.is_file():
        yield place
    visited: set[Path] = set()  # links may form a cycle
    for folder, inner, names in os.walk(place, followlinks=True):
        real = Path(folder).resolve()
        if real in visited or (visited and SIGNS_OF_GENERATED.intersection(names + inner)):
            inner.clear()
            continue
        visited.add(real)
        inner[:] = sorted(name for name in inner if not name.startswith(".") and name not in GENERATED)
        yield from (Path(folder) / name for name in sorted(names))


def fingerprint(path: Path) -> str:
    """Return a string that changes with a file's content or a folder's listing; it is empty if there is nothing to read.

    A large file is judged by its size and time, so that an unchanged build does not read gigabytes.
    """
    try:
        if path.is_dir():
            content = repr(sorted({each.name for each in path.iterdir()} - GENERATED)).encode()
        elif not path.is_file():
            return ""
        elif (status := path.stat()).st_size > HASHED_BYTES_MAX:
            return f"{status.st_size}@{status.st_mtime_ns}"
        else:
            content = path.read_bytes()
    except OSError:
        return ""
    return hashlib.sha256(content).hexdigest()


def modified(path: Path) -> int:
    """Return when a file was last written, in nanoseconds, or 0 if it does not exist."""
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return 0


def replace(path: Path, text: str) -> None:
    """Write a file in one step: an interrupted build leaves the old content or the new."""
    partial = path.with_suffix(".partial")
    partial.write_text(text, "utf8")
    partial.replace(path)
