"""Sorts the files that a run has changed: which it made, which hold answers, and which are the author's."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from bookstitch.caching import file_groups, store
from bookstitch.caching.file_tracer import version_of
from bookstitch.caching.traces import Version
from bookstitch.notebooks.discovery import Notebook
from bookstitch.writes import backups
from bookstitch.writes.products import Product
from bookstitch.writes.restore import Change, is_page
from bookstitch.writes.run_watch import RunWatch, first_solution_number

# The keys that a run adds to its result or failure. All but the last are lists of names.
READ = "read"  # the files that it opened and the folders that it listed; missing if the kernel was not traced
WRITTEN = "written"  # the files that it made
OVERWRITES = "overwrites"  # the author's files that it changes; they are put back, so later chapters depend on its running
ANSWERS = "answers"  # the files that an assignment wrote from its first solution on
PUBLIC_CELLS = "public_cells"  # how many cells with code came before that solution


def public_code_count(demo: Notebook) -> int:
    public_cells = demo.content["cells"][: first_solution_number(demo) - 1]
    return sum(1 for cell in public_cells if cell["cell_type"] == "code" and cell["source"].strip())


class RunRecord:
    """The files of a run that has just ended."""

    def __init__(self, watch: RunWatch, made_leftovers: set[Path]) -> None:
        self.watch = watch
        self.made_leftovers = made_leftovers  # the databases, stores and logs that the run has made from nothing
        self.settings = watch.settings
        self.backup_by_version = backups.pending(self.settings) if watch.changes or watch.unexplained_files else {}
        self.written_files = {path for path, change in watch.changes.items() if change.after}
        self.made_files = {path for path in self.written_files if self.is_made(watch.changes[path])}
        self.answer_files = set(filter(self.is_answer, self.written_files))
        if watch.may_have_missed_writes:
            self.add_unexplained_files()
        self.add_reused_products()

    def add_unexplained_files(self) -> None:
        """Any of them may be an answer. One that was written again with the same content is from the author's own run."""
        for path in self.watch.unexplained_files:
            if not os.path.isfile(path) or is_page(path) or self.builds_on_file(path):
                continue
            if self.is_answer(path):
                self.answer_files.add(path)
            if self.watch.is_blind and self.has_content_of(path, self.watch.versions_before.get(path)):
                self.made_files.add(path)

    def add_reused_products(self) -> None:
        """Code may skip a download, or any other write, if it finds the file from its last run."""
        for path in filter(self.watch.originals.products.get, (*self.watch.named_files, *self.watch.trace.first_reads)):
            product = self.watch.originals.product_at(path, version_of(path))
            if product and product.notebook == self.watch.demo.key and product.is_made:
                self.made_files.add(path)
                if product.is_answer:
                    self.answer_files.add(path)

    def has_content_of(self, path: Path, version: Version) -> bool:
        backup = self.backup_by_version.get((path, version))
        return backup is not None and backup.matches_file()

    def builds_on_file(self, path: Path) -> bool:
        """Whether the run was seen to read a file as it found it, or to keep a part of it."""
        trace = self.watch.trace
        if path in trace.first_writes:
            return not trace.first_writes[path].replaces_unread
        read_version = trace.first_reads.get(path)
        return read_version is not None and read_version == self.watch.versions_before.get(path)

    def is_made(self, change: Change) -> bool:
        """Whether the file that the build leaves behind is the work of the notebook's code, here or in the author's Jupyter."""
        path = change.path
        if path in self.watch.store_files and (change.is_undone or change.original):
            return False
        if change.original is None:
            product = self.watch.originals.product_at(path, change.before)
            return product is None or product.is_made
        if self.builds_on_file(path):
            return False
        is_figure = file_groups.is_picture(path) or path.suffix == ".html"  # dates and random ids make each version differ
        stays_replaced = not change.is_undone and path in self.watch.trace.first_writes
        return is_figure or stays_replaced or self.has_content_of(path, change.original)

    def is_answer(self, path: Path) -> bool:
        """Whether a file was written from the first solution on. Data that a solution reads is no answer once it is put back."""
        public_versions = self.watch.public_versions
        if public_versions is None or public_versions.get(path) == version_of(path):
            return False
        change = self.watch.changes.get(path)
        if change is None or not change.is_undone or self.has_content_of(path, change.original):
            return True
        is_data = self.watch.trace.first_reads.get(path) == change.before and self.builds_on_file(path)
        return not is_data

    def products(self) -> dict[Path, Product]:
        """Return the files that stay as the run has left them."""
        key = self.watch.demo.key
        return {
            path: Product(change.after[1], key, path in self.made_files, path in self.answer_files, not self.watch.has_used(path))
            for path, change in self.watch.changes.items()
            if change.after and not change.is_undone
        }

    def details(self) -> dict[str, Any]:
        """Return the keys for the run's result or failure."""
        watch = self.watch
        details: dict[str, Any] = {WRITTEN: self.names(self.made_files)}
        if watch.is_traced:
            opened_files = [path for path, version in watch.trace.first_reads.items() if version]
            details[READ] = self.names(filter(self.outlasts_run, [*opened_files, *watch.trace.listed_folders]))
        undone_changes = [change for change in watch.changes.values() if change.is_undone]
        if overwritten_files := [change.path for change in undone_changes if not self.has_content_of(change.path, change.original)]:
            details[OVERWRITES] = self.names(overwritten_files)
        if watch.is_assignment:
            details[ANSWERS] = self.names(self.answer_files)
            details[PUBLIC_CELLS] = public_code_count(watch.demo)
        return details

    def outlasts_run(self, path: Path) -> bool:
        return path in self.watch.changes or os.path.exists(path)

    def names(self, paths: Iterable[Path]) -> list[str]:
        """Return the names for a record. A committed one says nothing about the rest of this machine."""
        paths = {path for path in paths if not path.is_relative_to(store.GENERATOR)}
        if self.settings.committed_folder:
            paths_in_book = {path for path in paths if path.is_relative_to(self.settings.root)}
            paths = paths_in_book.union(store.paths_in_checkout(self.settings, paths - paths_in_book))
        return sorted(map(self.settings.name, paths))
