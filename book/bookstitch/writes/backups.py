"""The copies of the author's files in `.bookstitch-originals`. They are not in `_build`, which authors delete freely.

pending-HASH/      the copies of one execution, which `file_tracer.back_up` makes; deleted at its end
1/, 2/, ...        the originals that were not put back, under their own names
displaced/1/, ...  the versions over which originals were put back; one of them may hold an edit
"""

from __future__ import annotations

import filecmp
import os
import shutil
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import NamedTuple

from bookstitch.caching import file_tracer
from bookstitch.caching.fingerprints import ORIGINALS, digest
from bookstitch.caching.traces import Version, read_log
from bookstitch.config.settings import Settings
from bookstitch.files import modified_ns

DISPLACED_VERSIONS_MAX = 10  # of one file; a notebook may write another version at each run


class Backup(NamedTuple):
    """A pending copy of one version of a file."""

    path: Path
    version: tuple[int, int]
    copy: Path
    mode: int  # the file's permissions
    is_at_risk: bool  # a change of the file would count as a notebook's

    def matches_file(self) -> bool:
        return has_same_content(self.path, self.copy)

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
    }


def delete_pending(settings: Settings) -> None:
    folder = pending_folder(settings)
    (folder / file_tracer.BACKUP_INDEX).unlink(missing_ok=True)  # first, so that it never lists a copy that has gone
    shutil.rmtree(folder, ignore_errors=True)
    with suppress(OSError):
        folder.parent.rmdir()


def keep_original(settings: Settings, backup: Backup) -> Path:
    """Keep a pending copy for good, and return where."""
    candidates = (lasting_folder(settings) / str(number) / inner_name(settings, backup.path) for number in count(1))
    target = next(path for path in candidates if is_free(path) or has_same_content(path, backup.copy))
    if not target.exists():
        backup.copy_to(target)
    return target


def keep_displaced(settings: Settings, path: Path) -> Path:
    """Copy a file before its original is put back, and return where. The cache gets the latest version, under a steady name."""
    name = inner_name(settings, path)
    folder = lasting_folder(settings) / "displaced"
    candidates = [folder / str(number) / name for number in range(1, DISPLACED_VERSIONS_MAX + 1)]
    fitting_candidates = (candidate for candidate in candidates if is_free(candidate) or has_same_content(candidate, path))
    target = next(fitting_candidates, None) or min(candidates, key=modified_ns)
    for copy in (target, settings.cache / "written" / name):
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(path, copy)
    return target


def lasting_folder(settings: Settings) -> Path:
    folder = settings.root / ORIGINALS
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
