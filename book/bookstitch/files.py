"""Lists and reads the author's files; also writes a file in one step, and makes a zip."""

from __future__ import annotations

import io
import os
import threading
import zipfile
from collections.abc import Iterator
from pathlib import Path

from bookstitch.problems import NOT_UTF_8, BookError

PAGE_SUFFIXES = (".md", ".rst", ".ipynb")
GENERATED = {"__pycache__", "_build", "jupyter_execute", "node_modules"}
NOT_COPIED = {"__pycache__", "_build", ".cache"}
RESULTS_MARK = ".bookstitch-results"
SIGNS_OF_BUILD = {".buildinfo", ".doctrees", "environment.pickle", "sphinx.sty", RESULTS_MARK}
"""A folder that holds one of these is a build's."""
SIGNS_OF_GENERATED = SIGNS_OF_BUILD | {"pyvenv.cfg", "conda-meta"}


def files(top: Path) -> Iterator[Path]:
    """Yield the files below a folder in order, without caches, builds and hidden folders. A file yields itself."""
    if top.is_file():
        yield top
    visited_folders: set[Path] = set()  # links may form a cycle
    for folder, subfolders, file_names in os.walk(top, followlinks=True):
        real_folder = Path(folder).resolve()
        is_top = not visited_folders
        is_generated = not is_top and SIGNS_OF_GENERATED.intersection(file_names + subfolders)
        if real_folder in visited_folders or is_generated:
            subfolders.clear()
            continue
        visited_folders.add(real_folder)
        subfolders[:] = sorted(name for name in subfolders if not name.startswith(".") and name not in GENERATED)
        yield from map(Path(folder).joinpath, sorted(file_names))


def paths_to_copy(folder: Path, ancestors: frozenset[Path] = frozenset()) -> Iterator[Path]:
    """Yield the paths that are copied for a terminal session, including hidden files. Each folder comes before its content."""
    ancestors |= {folder.resolve()}  # links may form a cycle
    if not folder.is_dir():
        return
    for path in sorted(folder.iterdir()):
        if not path.is_dir():
            yield path
        elif (
            path.name not in NOT_COPIED
            and path.resolve() not in ancestors
            and not any((path / name).exists() for name in SIGNS_OF_BUILD)
        ):
            yield path
            yield from paths_to_copy(path, ancestors)


def read_exactly(path: Path) -> str:
    """Return a file's text with its byte order mark and its own line ends, or "" if there is no such file. Raises `BookError`."""
    try:
        return path.read_bytes().decode("utf8") if path.exists() else ""
    except UnicodeDecodeError:
        raise BookError([f"{path}: {NOT_UTF_8}"]) from None


def modified_ns(path: Path) -> int:
    """Return when a file was last written, in nanoseconds, or 0 if it does not exist."""
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return 0


def file_stamp(path: Path) -> str:
    """Return a text that changes whenever a file is written or replaced, even by an older one. A missing file's is empty."""
    try:
        status = path.stat()
    except OSError:
        return ""
    return f"{status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


def write_atomically(path: Path, text: str) -> None:
    """Write a file in one step: an interrupted build leaves the old content or the new."""
    temporary_path = path.with_name(f".{path.name}.{os.getpid()}-{threading.get_ident()}")  # two builds may write it at once
    temporary_path.write_text(text, "utf8", newline="\n")
    temporary_path.replace(path)


def make_zip(content_by_name: dict[str, bytes]) -> bytes:
    """Return a reproducible, compressed zip."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for name, data in sorted(content_by_name.items()):
            archive.writestr(zipfile.ZipInfo(name), data, zipfile.ZIP_DEFLATED)
    return buffer.getvalue()
