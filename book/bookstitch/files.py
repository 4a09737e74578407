"""Lists and reads the author's files; also writes a file in one step, and makes a zip."""

from __future__ import annotations

import io
import os
import threading
import zipfile
from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import lru_cache
from pathlib import Path

from bookstitch.problems import NOT_UTF_8, BookError

PAGE_SUFFIXES = (".md", ".rst", ".ipynb")
GENERATED = {"__pycache__", "_build", "jupyter_execute", "node_modules"}
NOT_COPIED = {"__pycache__", "_build", ".cache"}
RESULTS_MARK = ".bookstitch-results"
SIGNS_OF_BUILD = {".buildinfo", ".doctrees", "environment.pickle", "sphinx.sty", RESULTS_MARK}
"""A folder that holds one of these is a build's."""
SIGNS_OF_GENERATED = SIGNS_OF_BUILD | {"pyvenv.cfg", "conda-meta"}


@lru_cache(maxsize=100_000)
def path_of(name: str) -> Path:
    """Return the same `Path` for each listing of a file. Making one, with its text and its hash, costs more than the listing."""
    return Path(name)


def files(top: Path, endings: str | tuple[str, ...] = "") -> Iterator[Path]:
    """Yield the files below a folder in order, without caches, builds and hidden folders. A file yields itself.

    With ``endings``, such as ".py", the other files cost next to nothing.
    """
    if top.is_file() and top.name.endswith(endings):
        yield top
    for _, entries in listings(top):
        yield from (path_of(entry.path) for entry in entries if entry.name.endswith(endings))


def listings(top: Path) -> Iterator[tuple[Path, list[os.DirEntry[str]]]]:
    """Yield the folders of `files`, each with the entries of its files."""
    visited_folders: set[Path] = set()  # links may form a cycle
    waiting_folders = [top]  # the next one is last
    while waiting_folders:
        folder = waiting_folders.pop()
        try:
            entry_by_name = {entry.name: entry for entry in os.scandir(folder)}
            subfolders = sorted(name for name, entry in entry_by_name.items() if is_folder(entry))
        except OSError:
            continue
        real_folder = folder.resolve()
        is_generated = folder != top and not SIGNS_OF_GENERATED.isdisjoint(entry_by_name)
        if real_folder in visited_folders or is_generated:
            continue
        visited_folders.add(real_folder)
        waiting_folders += (folder / name for name in reversed(subfolders) if not name.startswith(".") and name not in GENERATED)
        yield folder, [entry_by_name[name] for name in sorted(entry_by_name.keys() - subfolders)]


def is_folder(entry: os.DirEntry[str]) -> bool:
    return os.path.isdir(entry) if entry.is_symlink() else entry.is_dir()


def by_parent(paths: Iterable[Path]) -> dict[Path, list[Path]]:
    """Group paths by their folders, so that a question about a folder is asked once for a whole data set."""
    paths_by_folder_name = defaultdict(list)
    for path in paths:
        paths_by_folder_name[str(path).rpartition(os.sep)[0]].append(path)  # `Path.parent` is slow
    paths_by_folder: dict[Path, list[Path]] = defaultdict(list)
    for siblings in paths_by_folder_name.values():
        paths_by_folder[siblings[0].parent] += siblings  # on Windows, two spellings may be one folder
    return paths_by_folder


def is_inside(path: Path, folder: Path) -> bool:
    """`Path.is_relative_to` for absolute paths, and fast enough for each file of a data set."""
    return f"{os.path.normcase(path)}{os.sep}".startswith(os.path.normcase(folder).rstrip(os.sep) + os.sep)


def behind_links(paths: Iterable[Path]) -> set[Path]:
    """Return the absolute paths that differ from their real paths."""
    doubtful_paths: list[Path] = []
    for folder, siblings in by_parent(paths).items():
        is_plain_folder = os.name == "posix" and os.path.realpath(folder) == str(folder)  # on Windows, a name's case counts too
        doubtful_paths += (path for path in siblings if not is_plain_folder or path.name == os.pardir or os.path.islink(path))
    return {path for path in doubtful_paths if os.path.realpath(path) != str(path)}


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


def modified_ns(path: Path | os.DirEntry[str]) -> int:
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
