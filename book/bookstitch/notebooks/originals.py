"""Keeps the author's version of each file that a chapter overwrites or deletes.

A chapter runs in its own folder, as in Jupyter, and a `%%writefile` or `!rm` there may hit a file that exists nowhere else. So the
book's files are copied into the cache before a run, and the copies of those that changed move to `FOLDER` afterwards. Nothing is
put back, because later chapters expect the new content, and because the author may have made the change.
"""

from __future__ import annotations

import contextlib
import filecmp
import json
import shutil
import sys
from collections.abc import Iterator
from itertools import count
from pathlib import Path

from bookstitch.caching import store
from bookstitch.caching.fingerprints import digest
from bookstitch.config.settings import Settings
from bookstitch.files import files, modified, replace

FOLDER = ".bookstitch-originals"  # not in `_build`, which authors delete freely
FILE_BYTES_MAX = 100_000_000


@contextlib.contextmanager
def keeping(settings: Settings) -> Iterator[None]:
    """Keep the original of each file that changes within the block, unless it was made within such a block."""
    rescue(settings)  # after a build that was killed
    products_file = settings.cache / "products.json"
    products = store.read(products_file)
    authors_files = {name: time for name, time in modification_times(settings).items() if products.get(name) != time}
    for name in authors_files:
        refresh_copy(settings.root / name, copy_of(settings, name))
    replace(settings.cache / "at-risk.json", json.dumps(authors_files))
    try:
        yield
    finally:
        rescue(settings)
        products = {name: time for name, time in modification_times(settings).items() if authors_files.get(name) != time}
        replace(products_file, json.dumps(products))


def modification_times(settings: Settings) -> dict[str, int]:
    return {settings.name(path): modified(path) for path in files(settings.root) if path.is_file()}


def refresh_copy(path: Path, copy: Path) -> None:
    with contextlib.suppress(FileNotFoundError, PermissionError):  # such a file is out of a notebook's reach too
        if modified(path) != modified(copy) and path.stat().st_size <= FILE_BYTES_MAX:
            copy.parent.mkdir(exist_ok=True)
            copy.unlink(missing_ok=True)  # it may be read-only
            shutil.copy2(path, copy)


def copy_of(settings: Settings, name: str) -> Path:
    return settings.cache / "copies" / digest(name)


def rescue(settings: Settings) -> None:
    """Move the copies of the files that have changed out of the cache, and say so."""
    list_file = settings.cache / "at-risk.json"
    for name, time in store.read(list_file).items():
        path = settings.root / name
        copy = copy_of(settings, name)
        if modified(path) == time or not copy.exists() or has_same_content(path, copy):
            continue
        candidates = (settings.root / FOLDER / str(version) / name for version in count(1))
        target = next(each for each in candidates if not each.exists() or has_same_content(each, copy))
        target.parent.mkdir(parents=True, exist_ok=True)
        (settings.root / FOLDER / ".gitignore").write_text("*\n")
        shutil.move(copy, target)
        sys.stderr.write(f"bookstitch: {name} changed while the notebooks ran; its original is {settings.name(target)}\n")
    list_file.unlink(missing_ok=True)


def has_same_content(path: Path, copy: Path) -> bool:
    return path.is_file() and filecmp.cmp(path, copy, shallow=False)
