"""Judges each change that a `run_watch` has found: whose file it hit, and whether it is to be undone."""

from __future__ import annotations

import os
from functools import cached_property
from pathlib import Path
from typing import Protocol

from bookstitch import git
from bookstitch.caching import file_groups
from bookstitch.caching.file_tracer import version_of
from bookstitch.caching.traces import Trace, Version
from bookstitch.files import GENERATED, files
from bookstitch.notebooks.discovery import Notebook
from bookstitch.writes import backups, stores, writing_code
from bookstitch.writes.leftovers import Leftover
from bookstitch.writes.originals import Originals
from bookstitch.writes.restore import Change


class Findings(Protocol):
    """The facts about a run that the rules need. `RunWatch` sets and explains each field."""

    originals: Originals
    demo: Notebook
    trace: Trace
    is_python: bool
    is_assignment: bool
    sources: list[str]
    writes: writing_code.Writes
    added_files: set[Path]
    relatively_named_files: set[Path]
    store_files: set[Path]
    earlier_versions: dict[Path, Version]
    found_leftovers: dict[Path, Leftover]

    def has_used(self, path: Path) -> bool: ...


class Verdicts:
    """The rules for the changes of one run."""

    def __init__(self, watch: Findings) -> None:
        self.watch = watch
        self.settings = watch.originals.settings
        self.demo = watch.demo
        self.trace = watch.trace
        self.originals = watch.originals

    @cached_property
    def repository(self) -> Path:
        return git.repository_top(self.settings.root)

    @cached_property
    def real_book_files(self) -> set[Path]:
        """Links may lead out of the book, and code may resolve them."""
        return {Path(os.path.realpath(path)) for path in files(self.settings.root)}

    def is_in_project(self, path: Path) -> bool:
        """Hidden folders and those outside the project hold the state of other programs."""
        folder_names = [name for name in self.settings.name(path).split("/")[:-1] if name != os.pardir]
        if any(name.startswith(".") or name in GENERATED for name in folder_names):
            return False
        if path.is_relative_to(self.settings.root) or path in self.watch.relatively_named_files:
            return True
        return path.is_relative_to(self.repository) or path in self.real_book_files

    def is_named_cache(self, path: Path) -> bool:
        return "cache" in self.settings.name(path).lower()

    def is_put_back(self, change: Change) -> bool:
        """Whether a change to a file of the author's is undone. Demos rewrite files on purpose, so only their additions are."""
        if change.path in self.originals.orphans:  # a notebook that has gone made it, and this one may have taken over
            leftovers = self.originals.leftovers
            is_data = stores.whole_of(change.path, self.watch.earlier_versions) in leftovers.entries
            return is_data and self.demo.key not in leftovers.successors
        product = self.originals.product_at(change.path, change.before)
        if product and product.is_guess and change.path not in self.watch.store_files and not stores.is_database(change.path):
            return False  # it has appeared while another notebook ran, and is probably that notebook's
        if self.is_named_cache(change.path) and change.after and self.is_addition(change):
            return change.path in self.originals.leftovers.tracked_files
        is_undone_kind = not self.is_redrawn(change) if self.demo.is_chapter else self.is_addition_for_itself(change)
        return is_undone_kind and self.is_in_project(change.path)

    def is_addition_for_itself(self, change: Change) -> bool:
        """Whether a demo has added to a database or a log that no chapter names."""
        whole = stores.whole_of(change.path, self.watch.earlier_versions)
        chapters = (notebook for notebook in self.originals.leftovers.notebooks.values() if notebook.is_chapter)
        return self.is_addition(change) and not any(chapter.code_contains(whole.name) for chapter in chapters)

    def is_redrawn(self, change: Change) -> bool:
        """Whether the run has drawn a figure anew. The page must show that version, so it stays, as it would in Jupyter."""
        path = change.path
        if not (change.after and (file_groups.is_picture(path) or path.suffix == ".html")) or self.watch.is_assignment:
            return False
        first_lines = (source.lstrip().partition("\n")[0] for source in self.watch.sources)
        if any(line.startswith("%%") and path.name in line for line in first_lines):
            return False  # the text of a `%%writefile` is an example
        if write := self.trace.first_writes.get(path) or self.trace.arguments.get(path):
            return write.replaces_unread
        return not self.watch.is_python or path in writing_code.target_files(self.demo, self.watch.writes.fresh_targets)

    def is_addition(self, change: Change) -> bool:
        """Whether the run has changed a database, a store or a log, other than by only writing it anew."""
        path = change.path
        if path in self.watch.store_files:
            return True
        if path in self.trace.additions:
            return self.trace.additions[path] != change.after
        if not change.after:
            return False
        may_be_download = not change.before and self.trace.writing_commands
        if path in self.watch.added_files and not may_be_download:
            return True
        if path in self.trace.first_writes:
            maker = self.other_maker(path, change.before)
            is_rewritten = self.demo.is_chapter and self.trace.first_reads.get(path) == change.before
            return bool(is_rewritten and maker and not writing_code.minds_earlier_files(maker))
        if stores.is_database(path):
            return self.watch.has_used(path) and not may_be_download
        has_grown = change.before is not None and 0 < change.before[0] < change.after[0]
        backup = has_grown and backups.pending(self.settings).get((path, change.before))
        return bool(backup and backup.is_prefix_of_file())

    def other_maker(self, path: Path, version: Version) -> Notebook | None:
        """Return the other notebook that has left this version of a file."""
        product = self.originals.product_at(path, version)
        key = product.notebook if product else None
        return None if key is None or key == self.demo.key else self.originals.leftovers.notebooks.get(key)

    def may_be_authors(self, path: Path, version: Version) -> bool:
        """Whether a file is hers, or has only appeared while another notebook ran."""
        product = self.originals.product_at(path, version)
        return product is None or (
            product.is_guess and product.notebook != self.demo.key and path not in self.watch.found_leftovers
        )

    def original_of(self, path: Path, before: Version) -> Version:
        """A database that another notebook downloads or builds only once counts as the author's, so that it is kept."""
        entry = self.watch.found_leftovers.get(path)
        if (entry is None or entry.may_be_cache) and (maker := self.other_maker(path, before)):
            is_database = self.demo.is_chapter and stores.is_database(path) and not self.is_named_cache(path)
            if (is_database and writing_code.minds_earlier_files(maker)) or self.may_be_authors(path, before):
                return before
        return self.originals.original_of(path, before, self.demo.key)

    def changes_of(self, versions: dict[Path, Version]) -> list[Change]:
        """Return the changes of one file or store, from the versions that the run has found."""
        if self.watch.store_files.issuperset(versions):
            originals = self.originals.originals_of_store(versions, self.demo.key)
        else:
            originals = {path: self.original_of(path, before) for path, before in versions.items()}
        changes = [Change(path, before, version_of(path), originals[path], False) for path, before in versions.items()]
        is_undone = any(change.original and self.is_put_back(change) for change in changes)
        return [change._replace(is_undone=is_undone) for change in changes]
