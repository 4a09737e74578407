"""The copies of the author's files in `.bookstitch-originals`. They are not in `_build`, which authors delete freely.

pending-HASH/      the copies of one execution, which `file_tracer.back_up` makes; deleted at its end
1/, 2/, ...        the originals that were not put back, under their own names
displaced/1/, ...  the versions over which originals were put back; one of them may hold an edit
leftovers/1/, ...  the `leftovers` that were set aside

No build deletes anything in a numbered folder.
"""

from __future__ import annotations

import filecmp
import os
import shutil
from collections.abc import Mapping
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import NamedTuple

from bookstitch.caching import file_tracer
from bookstitch.caching.fingerprints import ORIGINALS, digest
from bookstitch.caching.traces import Version, read_log
from bookstitch.config.settings import Settings

DISPLACED = "displaced"
LEFTOVERS = "leftovers"


class Backup(NamedTuple):
    """A pending copy of one version of a file."""

    path: Path
    version: tuple[int, int]
    copy: Path
    mode: int  # the file's permissions
    is_at_risk: bool  # a change of the file would count as a notebook's

    def matches_file(self) -> bool:
        return has_same_content(self.path, self.copy)

    def is_prefix_of_file(self) -> bool:
        with suppress(OSError), self.path.open("rb") as file:
            return file.read(self.version[0]) == self.copy.read_bytes()
        return False

    def copy_to(self, target: Path) -> None:
        """Write this version with its time, so that neither Sphinx nor the preview sees a change."""
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(self.copy, target)
        os.utime(target, ns=(self.version[1], self.version[1]))
        target.chmod(self.mode)


def pending_folder(settings: Settings) -> Path:
    """Each build folder has its own lock, and so its own copies."""
    return settings.root / ORIGINALS / f"pending-{digest(settings.name(settings.cache))[:8]}"


def pending(settings: Settings) -> dict[tuple[Path, Version], Backup]:
    """Return the pending copies by their files and versions, the oldest first."""
    folder = pending_folder(settings)
    entries, _ = read_log(folder / file_tracer.BACKUP_INDEX)
    return {
        (Path(name), version): Backup(Path(name), version, folder / copy_name, mode, is_at_risk)
        for name, version, copy_name, mode, is_at_risk in entries
        # A hard link outlasts the removal of its file, but not a change in place.
        if not copy_name.startswith(file_tracer.LINK_PREFIX) or file_tracer.version_of(folder / copy_name) == version
    }


def delete_pending(settings: Settings) -> None:
    folder = pending_folder(settings)
    (folder / file_tracer.BACKUP_INDEX).unlink(missing_ok=True)  # first, so that it never lists a copy that has gone
    shutil.rmtree(folder, ignore_errors=True)
    with suppress(OSError):
        folder.parent.rmdir()


def keep_originals(settings: Settings, copies: list[Backup]) -> Path:
    """Keep the pending copies of one file or store for good, and return their numbered folder."""
    folder = numbered_folder(settings, "", {backup.path: backup.copy for backup in copies})
    for backup in copies:
        if not (target := folder / inner_name(settings, backup.path)).exists():
            backup.copy_to(target)
    return folder


def keep_displaced(settings: Settings, paths: list[Path]) -> Path:
    """Copy one file or store before its original is put back. The cache gets the latest version, under a steady name."""
    folder = numbered_folder(settings, DISPLACED, {path: path for path in paths})
    for path in paths:
        for copy in (folder / inner_name(settings, path), settings.cache / "written" / inner_name(settings, path)):
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(path, copy)
    return folder


def keep_leftover(settings: Settings, paths: list[Path]) -> Path:
    """Move files away, and return their numbered folder."""
    folder = numbered_folder(settings, LEFTOVERS, {path: path for path in paths})
    for path in paths:
        target = folder / inner_name(settings, path)
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.move(path, target)
    return folder


def numbered_folder(settings: Settings, kind: str, content_by_path: Mapping[Path, Path]) -> Path:
    """Return the first folder of a kind that has none of these files, or has them all with this content."""
    content_by_name = {inner_name(settings, path): content for path, content in content_by_path.items()}

    def fits(folder: Path) -> bool:
        is_empty = all(is_free(folder / name) for name in content_by_name)
        return is_empty or all(has_same_content(folder / name, content) for name, content in content_by_name.items())

    parent = lasting_folder(settings) / kind
    return next(filter(fits, (parent / str(number) for number in count(1))))


def name_in(settings: Settings, folder: Path, path: Path) -> str:
    """Return the name of a file's copy, for a message."""
    return settings.name(folder / inner_name(settings, path))


def lasting_folder(settings: Settings) -> Path:
    folder = settings.root / ORIGINALS
    folder.mkdir(exist_ok=True)
    (folder / ".gitignore").write_text("*\n")
    return folder


def inner_name(settings: Settings, path: Path) -> Path:
    """Return a file's name in a folder of copies. A file outside the book must not lead out of that folder."""
    name = Path(settings.name(path))
    return Path(*("outside" if part in (os.pardir, name.anchor) else part for part in name.parts))


def is_free(path: Path) -> bool:
    return not path.exists() and not any(map(Path.is_file, path.parents))


def has_same_content(path: Path, copy: Path) -> bool:
    try:
        return filecmp.cmp(path, copy, shallow=False)
    except OSError:
        return False
