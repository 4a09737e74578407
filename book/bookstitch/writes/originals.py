"""Guards the author's files while notebooks run.

A notebook runs in its own folder, as in Jupyter, and a `%%writefile` or `!rm` there may hit a file that exists nowhere else. So a
file gets one of the `backups` before it changes, and each `run_watch` reports its run's changes here. After the last run:

1. A chapter's change is undone, if the file is still as the chapter left it, and belongs to none of the `stores`.
2. Any other changed file stays as it is. The build names it, and keeps its original.

The changes are also noted on disk, so the next build does the same for a build that was killed.
"""

from __future__ import annotations

import json
import os
import shutil
import threading
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from bookstitch.caching import file_tracer, store
from bookstitch.caching.file_tracer import version_of
from bookstitch.caching.traces import Version
from bookstitch.config.settings import Settings
from bookstitch.files import PAGE_SUFFIXES, files, write_atomically
from bookstitch.notebooks.console import say
from bookstitch.notebooks.discovery import Key, is_notebook
from bookstitch.writes import backups, products, stores
from bookstitch.writes.products import Product

JOURNAL = "changes.json"  # beside the pending copies


class Change(NamedTuple):
    """What one run did to one file."""

    path: Path
    before: Version
    after: Version
    original: Version  # the author's version, which an earlier run may have replaced already; None if runs made the file
    is_undone: bool  # whether the original is to be put back


class Originals:
    """The guard of the runs within a `with` block."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.lock = threading.Lock()  # notebooks run on several threads
        self.restored_names: list[str] = []  # of the files that the end of the block has put back

    def __enter__(self) -> None:
        self.first_versions = versions_in_book(self.settings)
        self.products = {path: product for path, product in products.load(self.settings).items() if os.path.exists(path)}
        self.changes_by_notebook: dict[Key, dict[Path, Change]] = {}  # in the order of the runs
        self.copied_versions: set[tuple[Path, Version, bool]] = set()  # each with whether it was at risk
        self.may_have_missed_writes = False

    def __exit__(self, *_error: object) -> None:
        changed_versions = {path: version for path, version in self.first_versions.items() if version_of(path) != version}
        self.restored_names = settle(self.settings, self.changes(), changed_versions if self.may_have_missed_writes else {})
        # Links may give a restored file further names.
        self.restored_names += [
            self.settings.name(path) for path, version in changed_versions.items() if version_of(path) == version
        ]

    def changes(self) -> list[Change]:
        return [change for changes in list(self.changes_by_notebook.values()) for change in changes.values()]

    def original_of(self, path: Path, version: Version, notebook: Key) -> Version:
        """Return the author's version of a file that a notebook has found in this version, or None if runs made the file."""
        for key, changes in reversed(list(self.changes_by_notebook.items())):
            if key != notebook and path in changes and changes[path].after == version:
                return changes[path].original
        return None if self.product_at(path, version) else version

    def product_at(self, path: Path, version: Version) -> Product | None:
        product = self.products.get(path)
        return product if product and product.has_version(version) else None

    def copy_in_advance(self, versions: dict[Path, Version], *, are_at_risk: bool) -> None:
        folder = str(backups.pending_folder(self.settings))
        with self.lock:
            for path, version in versions.items():
                self.first_versions.setdefault(path, version)
                if self.copied_versions.isdisjoint([(path, version, True), (path, version, are_at_risk)]):
                    self.copied_versions.add((path, version, are_at_risk))
                    file_tracer.back_up(str(path), folder, is_at_risk=are_at_risk)

    def note_changes(self, notebook: Key, changes: dict[Path, Change]) -> None:
        """Note all that a notebook's run has changed so far."""
        with self.lock:
            if changes == self.changes_by_notebook.get(notebook, {}):
                return
            self.changes_by_notebook[notebook] = changes
            folder = backups.pending_folder(self.settings)
            if folder.is_dir():
                write_atomically(folder / JOURNAL, json.dumps({"changes": self.changes()}, default=str))

    def note_products(self, new_products: dict[Path, Product]) -> None:
        with self.lock:
            if new_products:
                self.products |= new_products
                products.save(self.settings, self.products)

    def prepare_second_run(self, notebook: Key) -> None:
        """Give a chapter that runs again the author's files as its first run found them."""
        with self.lock:
            first_changes = self.changes_by_notebook.pop(notebook, {})
            if not first_changes:
                return
            backup_by_version = backups.pending(self.settings)
            for path, change in list(first_changes.items()):
                backup = backup_by_version.get((path, change.before))
                if backup and change.is_undone and version_of(path) == change.after:
                    with suppress(OSError):
                        put_back(self.settings, backup)
                        del first_changes[path]
            # The changes that remain are now like those of another notebook.
            self.changes_by_notebook[f"{notebook} (run {len(self.changes_by_notebook)})"] = first_changes

    def files_edited_before_a_change(self) -> set[Path]:
        """Return the files that the author has saved since the first run began, and that a run has changed after that."""
        undone_changes = [change for change in self.changes() if change.is_undone]
        return {change.path for change in undone_changes if self.first_versions.get(change.path) not in (None, change.original)}

    def unedited_files_by_notebook(self) -> dict[Key, set[Path]]:
        """Return the files that each notebook has changed, without those that the author has saved since."""
        paths = {change.path for change in self.changes() if version_of(change.path) == change.after}
        return {key: paths.intersection(changes) for key, changes in self.changes_by_notebook.items()}


def versions_in_book(settings: Settings) -> dict[Path, Version]:
    folders = [settings.root] if settings.notebooks.is_relative_to(settings.root) else [settings.root, settings.notebooks]
    return {path: version_of(path) for folder in folders for path in files(folder)}


def is_page(path: Path) -> bool:
    return path.suffix in PAGE_SUFFIXES or is_notebook(path)


def settle(settings: Settings, changes: list[Change], watched_versions: dict[Path, Version]) -> list[str]:
    """Apply the two rules, and return the names of the files that got their content back.

    ``watched_versions`` has the earlier versions of the files that a run may have changed without being known to.
    """
    backup_by_version = backups.pending(settings)
    last_changes = {change.path: change for change in changes if version_of(change.path) == change.after}
    # A later or killed run may have left a log beside a database that a chapter has changed.
    undone_changes = {path: change for path, change in last_changes.items() if change.is_undone and not stores.store_of(path, {})}
    note_by_name = {}
    for path, change in reversed(undone_changes.items()):  # if links give a file two names, the earlier copy is the original
        if backup := backup_by_version.get((path, change.original)):
            with suppress(OSError):  # for example, a folder has taken its name; the second rule then applies
                if note := put_back(settings, backup):
                    note_by_name[settings.name(path)] = note
    if note_by_name:
        lines = [f"  {name} ({note})" for name, note in sorted(note_by_name.items())]
        say("bookstitch: put back your files that notebooks changed:", *lines)
        say("  If one of them is only a notebook's old output, delete it and build again to publish the new version.")
    known_originals = [(change.path, change.original) for change in changes]
    for path, version in dict.fromkeys([*known_originals, *unexplained_changes(settings, changes, watched_versions)]):
        backup = backup_by_version.get((path, version))
        if version is None or version_of(path) == version or (backup and backup.matches_file()):
            continue
        event = "changed" if os.path.exists(path) else "was removed"
        outcome = (
            f"its original is {settings.name(backups.keep_original(settings, backup))}" if backup else "there is no copy of it"
        )
        say(f"bookstitch: {settings.name(path)} {event} while the notebooks ran; {outcome}")
    backups.delete_pending(settings)
    return list(note_by_name)


def put_back(settings: Settings, backup: backups.Backup) -> str:
    """Restore a file. Returns what became of the version that was there, or an empty string if that had the same content."""
    if backup.matches_file():
        note = ""
    elif backup.path.exists():
        note = f"the changed version is {settings.name(backups.keep_displaced(settings, backup.path))}"
    else:
        note = "it was removed"
    backup.copy_to(backup.path)
    return note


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
        if not (is_product or is_saved_page or stores.is_store_folder(path.parent, {})):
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
        first_versions = dict(reversed(backups.pending(settings).keys()))
        settle(settings, changes, first_versions)
    if not (settings.cache / "at-risk.json").exists():  # version 0.5 copied the whole book, and left this file if it was killed
        shutil.rmtree(settings.cache / "copies", ignore_errors=True)


def in_flux(settings: Settings) -> set[Path]:
    """Return the author's files that an execution has overwritten or deleted, and has not yet put back. It takes no lock."""
    copies_at_risk = [backup for backup in backups.pending(settings).values() if backup.is_at_risk]
    originals: dict[Path, Version] = {backup.path: backup.version for backup in reversed(copies_at_risk)}
    for path, product in products.load(settings).items():
        if product.has_version(originals.get(path)):
            del originals[path]
    originals |= {change.path: change.original if change.is_undone else None for change in read_journal(settings)}
    return {path for path, version in originals.items() if version and version_of(path) != version}
