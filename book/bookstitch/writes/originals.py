"""Guards the author's files while notebooks run.

A notebook runs in its own folder, as in Jupyter, and a `%%writefile` or `!rm` there may hit a file that exists nowhere else. So a
file gets one of the `backups` before it changes, and each `run_watch` reports its run's changes here. After the last run, `restore`
undoes them. The changes are also noted on disk, so the next build does the same for a build that was killed.
"""

from __future__ import annotations

import json
import os
import threading
from contextlib import suppress
from pathlib import Path

from bookstitch import git
from bookstitch.caching import file_tracer
from bookstitch.caching.file_tracer import version_of
from bookstitch.caching.traces import Version
from bookstitch.config.settings import Settings
from bookstitch.files import files, write_atomically
from bookstitch.notebooks.discovery import Key
from bookstitch.writes import backups, products, restore, stores
from bookstitch.writes.leftovers import Leftovers
from bookstitch.writes.products import Product
from bookstitch.writes.restore import Change


class Originals:
    """The guard of the runs within a `with` block."""

    def __init__(self, settings: Settings, leftovers: Leftovers) -> None:
        self.settings = settings
        self.leftovers = leftovers
        self.lock = threading.Lock()  # notebooks run on several threads
        self.restored_names: list[str] = []  # of the files that the end of the block has put back
        self.lost_files: set[Path] = set()  # they have changed during any block, and neither git nor the build has a copy

    def __enter__(self) -> None:
        self.first_versions = versions_in_book(self.settings)
        self.load_products()
        self.changes_by_notebook: dict[Key, dict[Path, Change]] = {}  # in the order of the runs
        self.copied_versions: set[tuple[Path, Version, bool]] = set()  # each with whether it was at risk
        self.linked_versions: dict[Path, Version] = {}  # of the files that were too many to copy
        self.known_committed_files: set[Path] | None = None
        self.may_have_missed_writes = False

    def load_products(self) -> None:
        self.products = {path: product for path, product in products.load(self.settings).items() if os.path.exists(path)}
        self.adopted_files: set[Path] = set()  # the products that have become the author's data
        for whole, entry in self.leftovers.current().items():
            parts = stores.parts_of(whole)
            for part in parts:  # the ledger outlasts `_build`, and follows a notebook that is renamed
                known_product = self.product_at(part, version_of(part)) or Product(part.stat().st_mtime_ns)
                self.products[part] = known_product._replace(notebook=entry.writers[0])
            if self.leftovers.is_data(whole):
                self.adopted_files.update(parts)
        self.orphans = {
            path for path, product in self.products.items() if product.notebook not in {None, *self.leftovers.notebooks}
        }
        self.adopted_files |= self.orphans

    def __exit__(self, *_error: object) -> None:
        changed_versions = {path: version for path, version in self.first_versions.items() if version_of(path) != version}
        watched_versions = changed_versions if self.may_have_missed_writes else {}
        self.restored_names, uncopied_files = restore.settle(
            self.settings, self.changes(), watched_versions, self.known_committed_files or set()
        )
        self.lost_files |= uncopied_files & self.linked_versions.keys()
        # Links may give a restored file further names.
        self.restored_names += [
            self.settings.name(path) for path, version in changed_versions.items() if version_of(path) == version
        ]

    def committed_files(self) -> set[Path]:
        """Return the files that git could give back when the first run of this block asked."""
        with self.lock:
            if self.known_committed_files is None:
                self.known_committed_files = git.committed_files(self.settings.root)
        return {path for path in self.known_committed_files if version_of(path) == self.first_versions.get(path)}

    def changes(self) -> list[Change]:
        return [change for changes in list(self.changes_by_notebook.values()) for change in changes.values()]

    def change_that_left(self, path: Path, version: Version, notebook: Key) -> Change | None:
        """Return the change by which another notebook has left a file in this version."""
        for key, changes in reversed(list(self.changes_by_notebook.items())):
            if key != notebook and path in changes and changes[path].after == version:
                return changes[path]
        return None

    def original_of(self, path: Path, version: Version, notebook: Key) -> Version:
        """Return the author's version of a file that a notebook has found in this version, or None if runs made the file."""
        if change := self.change_that_left(path, version, notebook):
            return change.original
        return None if self.product_at(path, version) else version

    def originals_of_store(self, versions: dict[Path, Version], notebook: Key) -> dict[Path, Version]:
        """Return `original_of` for each file of a store. Once the author has changed one of them, they are all hers."""
        # SQLite makes its shared memory anew, and a mere reader leaves that and an empty log.
        versions = {path: None if path.name.endswith("-shm") else version for path, version in versions.items()}
        is_left_by_runs = all(
            self.change_that_left(path, version, notebook) or self.product_at(path, version)
            for path, version in versions.items()
            if version and version[0]
        )
        if not is_left_by_runs:
            return versions
        changes = {path: self.change_that_left(path, version, notebook) for path, version in versions.items()}
        return {path: change.original if change else None for path, change in changes.items()}

    def product_at(self, path: Path, version: Version) -> Product | None:
        product = self.products.get(path)
        return product if product and product.has_version(version) and path not in self.adopted_files else None

    def copy_in_advance(self, versions: dict[Path, Version], *, are_at_risk: bool) -> None:
        """Raises `NoCopyError`."""
        folder = str(backups.pending_folder(self.settings))
        with self.lock:
            for path, version in versions.items():
                self.first_versions.setdefault(path, version)
                if self.copied_versions.isdisjoint([(path, version, True), (path, version, are_at_risk)]):
                    file_tracer.back_up(str(path), folder, is_at_risk=are_at_risk)
                    self.copied_versions.add((path, version, are_at_risk))

    def link_in_advance(self, versions: dict[Path, Version]) -> None:
        folder = str(backups.pending_folder(self.settings))
        with self.lock:
            for path, version in versions.items() - self.linked_versions.items():
                self.linked_versions[path] = version
                with suppress(file_tracer.NoCopyError):  # not every file system has hard links
                    file_tracer.back_up(str(path), folder, is_at_risk=False, links=True)

    def forget(self, paths: list[Path]) -> None:
        """Forget the files of a leftover that was set aside. If the author moves it back, it is hers."""
        for path in paths:
            self.first_versions.pop(path, None)
            self.products.pop(path, None)
            for changes in self.changes_by_notebook.values():
                changes.pop(path, None)
        if paths:
            products.save(self.settings, self.products)

    def note_changes(self, notebook: Key, changes: dict[Path, Change]) -> None:
        """Note all that a notebook's run has changed so far."""
        with self.lock:
            if changes == self.changes_by_notebook.get(notebook, {}):
                return
            self.changes_by_notebook[notebook] = changes
            folder = backups.pending_folder(self.settings)
            if folder.is_dir():
                write_atomically(folder / restore.JOURNAL, json.dumps({"changes": self.changes()}, default=str))

    def note_products(self, new_products: dict[Path, Product]) -> None:
        with self.lock:
            if new_products:
                self.products |= new_products
                self.adopted_files -= new_products.keys()
                products.save(self.settings, self.products)

    def prepare_second_run(self, notebook: Key) -> None:
        """Give a chapter that runs again the author's files as its first run found them."""
        with self.lock:
            first_changes = self.changes_by_notebook.pop(notebook, {})
            if not first_changes:
                return
            changes = [change._replace(original=change.before) for change in first_changes.values()]
            for whole_changes in restore.undo(self.settings, changes, backups.pending(self.settings)).values():
                for change in whole_changes.changes:
                    del first_changes[change.path]
            # The changes that remain are now like those of another notebook.
            self.changes_by_notebook[f"{notebook} (run {len(self.changes_by_notebook)})"] = first_changes

    def files_edited_before_a_change(self) -> set[Path]:
        """Return the files that the author has saved since the first run began, and that a run has changed after that."""
        undone_changes = [change for change in self.changes() if change.is_undone and change.original]
        return {change.path for change in undone_changes if self.first_versions.get(change.path) not in (None, change.original)}

    def unedited_files_by_notebook(self) -> dict[Key, set[Path]]:
        """Return the files that each notebook has changed, without those that the author has saved since."""
        paths = {change.path for change in self.changes() if version_of(change.path) == change.after}
        return {key: paths.intersection(changes) for key, changes in self.changes_by_notebook.items()}


def versions_in_book(settings: Settings) -> dict[Path, Version]:
    folders = [settings.root] if settings.notebooks.is_relative_to(settings.root) else [settings.root, settings.notebooks]
    return {path: version_of(path) for folder in folders for path in files(folder)}
