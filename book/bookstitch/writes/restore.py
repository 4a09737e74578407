"""Gives the author her files back after the runs, from the `backups`.

1. A change that `run_watch` wants undone is undone, if the file is still as the run left it. A store comes back only whole.
2. Any other changed file stays as it is. The build names it, and keeps its original.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from bookstitch import git
from bookstitch.caching import store
from bookstitch.caching.file_tracer import version_of
from bookstitch.caching.fingerprints import ORIGINALS
from bookstitch.caching.traces import Version
from bookstitch.config.settings import Settings
from bookstitch.files import PAGE_SUFFIXES
from bookstitch.notebooks.console import say
from bookstitch.notebooks.discovery import is_notebook
from bookstitch.writes import backups, products, stores
from bookstitch.writes.backups import Backup

LINES_MAX = 20  # of the list of changed files
JOURNAL = "changes.json"  # beside the pending copies

Copies = Mapping[tuple[Path, Version], Backup]


class Change(NamedTuple):
    """One run's change to one file. If a run changes a store, each of its files has a change."""

    path: Path
    before: Version
    after: Version
    original: Version  # the author's version, which an earlier run may have replaced already; None if runs made the file
    is_undone: bool  # whether the original is to be put back; a new file in the author's store is then removed


class Undone(NamedTuple):
    """A file or a store that has been put back."""

    changes: list[Change]
    note: str  # what became of the version that was there; empty if that had the same content


def is_page(path: Path) -> bool:
    return path.suffix in PAGE_SUFFIXES or is_notebook(path)


def first_versions_of(copies: Copies) -> dict[Path, Version]:
    return dict(reversed(list(copies)))


def settle(
    settings: Settings, changes: list[Change], watched_versions: dict[Path, Version], committed_files: set[Path]
) -> tuple[list[str], set[Path]]:
    """Apply the two rules. Returns the names of the files that got their content back, and the changed files without a copy.

    ``watched_versions`` has the earlier versions of the files that a run may have changed without being known to. Git had the
    ``committed_files`` before the runs.
    """
    copies = backups.pending(settings)
    undone_wholes = {whole: undone for whole, undone in undo(settings, changes, copies).items() if undone.note}
    if undone_wholes:
        lines = [f"  {settings.name(whole)} ({undone.note})" for whole, undone in sorted(undone_wholes.items())]
        say("bookstitch: put back your files that notebooks changed:", *lines)
        say("  If one of them is only a notebook's old output, delete it and build again to publish the new version.")
    known_originals = [(change.path, change.original) for change in changes]
    originals = dict.fromkeys([*known_originals, *unexplained_changes(settings, changes, watched_versions)])
    uncopied_files = keep_originals(settings, originals, copies, committed_files)
    backups.delete_pending(settings)
    restored_paths = {change.path for undone in undone_wholes.values() for change in undone.changes}
    return list(map(settings.name, restored_paths | undone_wholes.keys())), uncopied_files


def undo(settings: Settings, changes: list[Change], copies: Copies) -> dict[Path, Undone]:
    """Apply the first rule, and return each file or store that it has put back."""
    first_versions = first_versions_of(copies)
    last_changes = {change.path: change for change in changes}
    changes_by_whole: dict[Path, list[Change]] = defaultdict(list)
    for path, change in reversed(last_changes.items()):  # if links give a file two names, the earlier copy is the original
        changes_by_whole[stores.whole_of(path, first_versions)].append(change)
    ready_wholes = [whole for whole, parts in changes_by_whole.items() if can_be_undone(whole, parts, copies)]
    undone_wholes = {}
    for whole in ready_wholes:
        with suppress(OSError):  # for example, a folder has taken its name; the second rule then applies
            undone_wholes[whole] = Undone(changes_by_whole[whole], put_back(settings, whole, changes_by_whole[whole], copies))
    return undone_wholes


def can_be_undone(whole: Path, changes: list[Change], copies: Copies) -> bool:
    if not any(change.is_undone for change in changes):
        return False
    if any(version_of(change.path) != change.after for change in changes):
        return False
    if any(change.original and (change.path, change.original) not in copies for change in changes):
        return False
    if not any(stores.store_of(change.path, {}) for change in changes):
        return True
    # A later or killed run may have left a log beside a database that a chapter has changed.
    return {change.path for change in changes}.issuperset(stores.parts_of(whole)) and not stores.holder_of(whole, stores.holders())


def put_back(settings: Settings, whole: Path, changes: list[Change], copies: Copies) -> str:
    """Restore a file or a store. Returns what became of the version that was there, or nothing if that had the same content."""
    originals = [copies[change.path, change.original] for change in changes if change.original]
    new_files = [change.path for change in changes if change.after and not change.original]
    current_files = [change.path for change in changes if os.path.exists(change.path)]
    if not new_files and all(backup.matches_file() for backup in originals):
        note = ""
    elif current_files:
        note = f"the changed version is {backups.name_in(settings, backups.keep_displaced(settings, current_files), whole)}"
    else:
        note = "it was removed"
    for path in new_files:
        path.unlink()
    for backup in originals:
        if version_of(backup.path) != backup.version:
            backup.copy_to(backup.path)
    return note


def keep_originals(
    settings: Settings, originals: Collection[tuple[Path, Version]], copies: Copies, committed_files: set[Path]
) -> set[Path]:
    """Apply the second rule, and return the changed files that have no copy."""
    first_versions = first_versions_of(copies)
    made_files = {path for path, version in originals if not version}
    versions_by_whole: dict[tuple[Path, Version], dict[Path, Version]] = defaultdict(dict)
    for path, version in originals:  # a file may have several originals, if the author has saved it between two runs
        if version and (its_store := stores.store_of(path, first_versions)):
            if (its_store, None) not in versions_by_whole:  # the journal of a killed build may lack some of its files
                parts = {its_store, *stores.engine_files(its_store, first_versions)} & first_versions.keys()
                versions_by_whole[its_store, None] = {part: first_versions[part] for part in parts - made_files}
            versions_by_whole[its_store, None].setdefault(path, version)
        elif version:
            versions_by_whole[path, version][path] = version
    uncopied_files: set[Path] = set()
    lines = []
    still_committed_files = git.committed_files(settings.root) if committed_files and originals else set()
    for (whole, _), versions in versions_by_whole.items():
        if all(has_content(path, version, copies) for path, version in versions.items()):
            continue
        is_in_git = all(
            path in committed_files and version == first_versions.get(path, version) for path, version in versions.items()
        )
        if all(key in copies for key in versions.items()):
            folder = backups.keep_originals(settings, [copies[key] for key in versions.items()])
            outcome = f"its original is {backups.name_in(settings, folder, whole)}"
        elif is_in_git and still_committed_files.issuperset(versions):
            continue
        elif is_in_git:
            outcome = "git has its original"
        else:
            outcome = "the build has no copy of its original"
            uncopied_files.update(versions)
        event = "changed" if os.path.exists(whole) else "was removed"
        lines.append(f"bookstitch: {settings.name(whole)} {event} while the notebooks ran; {outcome}")
    lines.sort(key=lambda line: ORIGINALS in line)  # the lines that are left out should be those of files with a copy
    if len(lines) > LINES_MAX:
        lines[LINES_MAX:] = [f"bookstitch: and {len(lines) - LINES_MAX} more files; look in {ORIGINALS}, and at `git status`"]
    if lines:
        say(*lines)
    return uncopied_files


def has_content(path: Path, version: Version, copies: Copies) -> bool:
    return version_of(path) == version or ((path, version) in copies and copies[path, version].matches_file())


def unexplained_changes(settings: Settings, changes: list[Change], versions: dict[Path, Version]) -> Iterable[tuple[Path, Version]]:
    """Yield the author's files that have changed apart from ``changes``, with their earlier versions.

    It leaves out the pages that the author has saved, and the files that an engine has changed in its own folder.
    """
    explained_paths = {change.path for change in changes}
    product_by_path = products.load(settings)
    paths_at_risk = {backup.path for backup in backups.pending(settings).values() if backup.is_at_risk}
    for path, version in versions.items():
        if path in explained_paths or version_of(path) == version:
            continue
        is_product = path in product_by_path and product_by_path[path].has_version(version)
        is_saved_page = path not in paths_at_risk and path.exists() and is_page(path)
        is_engines_work = path not in paths_at_risk and stores.store_of(path, {}) == path.parent
        if not (is_product or is_saved_page or is_engines_work):
            yield path, version


def read_journal(settings: Settings) -> list[Change]:
    changes = []
    for name, *versions, is_undone in store.read(backups.pending_folder(settings) / JOURNAL).get("changes", ()):
        before, after, original = (version and tuple(version) for version in versions)
        changes.append(Change(Path(name), before, after, original, is_undone))
    return changes


def recover(settings: Settings) -> None:
    """Finish the work of a build that was killed. The caller holds the lock on the results."""
    if backups.pending_folder(settings).is_dir():
        # The journal of a book that has been copied or moved names the files at its old place, which are not this build's.
        changes = [change for change in read_journal(settings) if change.path.is_relative_to(settings.root)]
        settle(settings, changes, first_versions_of(backups.pending(settings)), set())


def in_flux(settings: Settings) -> set[Path]:
    """Return the author's files that an execution has overwritten or deleted, and has not yet put back. It takes no lock."""
    copies_at_risk = [backup for backup in backups.pending(settings).values() if backup.is_at_risk]
    originals: dict[Path, Version] = {backup.path: backup.version for backup in reversed(copies_at_risk)}
    for path, product in products.load(settings).items():
        if product.has_version(originals.get(path)):
            del originals[path]
    originals |= {change.path: change.original if change.is_undone else None for change in read_journal(settings)}
    return {path for path, version in originals.items() if version and version_of(path) != version}
