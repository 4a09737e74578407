"""Decides which of the author's files a browser gets, for an editable cell or for JupyterLite.

The files keep the book's layout, so that `../data/rain.csv` leads where it led in the build. A file is never published if it is
hidden, if git ignores it, or if it lies outside the book.
"""

from __future__ import annotations

import os
import posixpath
from collections.abc import Collection, Iterable
from pathlib import Path

from bookstitch import git
from bookstitch.caching import store
from bookstitch.config.settings import Settings
from bookstitch.files import files
from bookstitch.notebooks import named_files
from bookstitch.notebooks.runner import Result

HIDDEN = "it is hidden"
IGNORED = "git ignores it"
OUTSIDE = "it lies outside the book"


def top_folder(settings: Settings) -> Path:
    """Return the book's folder, or the one above that holds the folder of notebooks too."""
    return Path(os.path.commonpath([settings.root, settings.notebooks]))


def files_read_by(settings: Settings, result: Result) -> set[Path]:
    """Return the files that a notebook was seen to read in the build, without those of installed tools."""
    inputs = {} if result.demo.saved else store.read(result.path).get("inputs", {})
    paths = {Path(os.path.normpath(settings.root / name)) for name, mark in inputs.items() if mark != store.WRITTEN}
    tool_files = {path for path in paths if path.is_relative_to(store.GENERATOR) or path.parent.suffix == ".egg-info"}
    return set(filter(Path.is_file, paths - tool_files))


def mentioned_files(paths: Iterable[Path], sources: Iterable[str]) -> set[Path]:
    """Return the files whose name, or whose folder's name, ends a string of some code, as in `here.parent / "data" / name`."""
    names = {posixpath.basename(name.rstrip("/")) for source in sources for name in named_files.names_in(source)}
    return {path for path in paths if path.name in names or path.parent.name in names}


def module_sources(paths: Iterable[Path]) -> list[str]:
    return [path.read_text("utf8", "replace") for path in paths if path.suffix == ".py"]


def withheld_files(settings: Settings, paths: Collection[Path]) -> dict[Path, str]:
    """Return the files that must not be published, each with the reason. A link is judged by its target too."""
    book_folders = [settings.notebooks, settings.root]
    real_book_folders = [folder.resolve() for folder in book_folders]
    reason_by_path = {}
    for path in paths:
        if reason := why_location_is_private(path, book_folders) or why_location_is_private(path.resolve(), real_book_folders):
            reason_by_path[path] = reason
    remaining_paths = [path for path in paths if path not in reason_by_path]
    return reason_by_path | dict.fromkeys(git.ignored(remaining_paths, settings.root), IGNORED)


def library_files(source: Path) -> list[Path]:
    """Return the files of a library without its private data. Git may ignore code that is generated, such as `_version.py`."""
    paths = [path for path in files(source) if not path.name.startswith(".")]
    data_paths = [path for path in paths if path.suffix != ".py" and path.parent.suffix != ".egg-info"]
    private_data = git.ignored(data_paths, source)
    return [path for path in paths if path not in private_data]


def why_location_is_private(path: Path, book_folders: list[Path]) -> str:
    folder = next((folder for folder in book_folders if path.is_relative_to(folder)), None)
    if folder is None:
        return OUTSIDE
    return HIDDEN if any(part.startswith(".") for part in path.relative_to(folder).parts) else ""


def describe_withheld(settings: Settings, reason_by_path: dict[Path, str]) -> list[str]:
    """Return a sentence for each withheld file that the author may have meant to publish."""
    return [
        f"{settings.name(path)} is not published, because {reason}"
        for path, reason in sorted(reason_by_path.items())
        if reason != HIDDEN
    ]
