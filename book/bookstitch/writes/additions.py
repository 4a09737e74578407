"""Tells the ledger of `leftovers` which databases, stores and logs a run has added to."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from functools import cached_property
from pathlib import Path

from bookstitch.caching.file_tracer import is_engine_file
from bookstitch.notebooks.console import say
from bookstitch.notebooks.discovery import Key
from bookstitch.writes import stores, writing_code
from bookstitch.writes.leftovers import RUNNING, Leftover, stamp_of
from bookstitch.writes.restore import Change
from bookstitch.writes.run_watch import RunWatch


class Additions:
    """One run's entries in the ledger. They are there from its start, in case the build is killed."""

    def __init__(self, watch: RunWatch) -> None:
        self.watch = watch
        self.key = watch.demo.key
        self.leftovers = watch.originals.leftovers
        self.found_entries = watch.found_leftovers
        self.running_wholes: set[Path] = set()
        self.made_wholes: set[Path] = set()  # the leftovers that the run has made from nothing; known after `finish`
        self.note_running(whole for whole in watch.added_files if not whole.exists() or whole in self.found_entries)

    @cached_property
    def minds_earlier_files(self) -> bool:
        return writing_code.minds_earlier_files(self.watch.demo)

    @cached_property
    def holders(self) -> dict[str, str]:
        return stores.holders()

    def can_be_leftover(self, whole: Path) -> bool:
        return self.watch.verdicts.is_in_project(whole) and not self.watch.verdicts.is_named_cache(whole)

    def note_running(self, wholes: Iterable[Path]) -> None:
        entries = {}
        for whole in filter(self.can_be_leftover, set(wholes) - self.running_wholes):
            if self.watch.originals.adopted_files.isdisjoint(stores.parts_of(whole)):
                earlier_entry = self.found_entries.get(whole) or Leftover(RUNNING, [])
                entries[whole] = earlier_entry._replace(stamp=RUNNING, writers=[*earlier_entry.writers, self.key])
        self.running_wholes |= entries.keys()
        self.leftovers.note(entries)

    def after_cell(self) -> None:
        paths = {*self.watch.trace.additions, *filter(is_engine_file, self.watch.changes)} - self.running_wholes
        databases = {stores.whole_of(path, {}) for path in paths}
        self.note_running(whole for whole in databases if whole in self.found_entries or self.is_new(whole))

    def is_new(self, whole: Path) -> bool:
        """Whether a file or a store was missing when the run began."""
        changes = self.watch.changes
        parts = stores.parts_of(whole)
        return not any(changes[part].before if part in changes else self.watch.earlier_versions.get(part) for part in parts)

    def finish(self) -> None:
        changes_by_whole: dict[Path, list[Change]] = defaultdict(list)
        for path, change in self.watch.changes.items():
            changes_by_whole[stores.whole_of(path, {})].append(change)
        # A leftover that the run has only opened is as it was, unless the author has changed it.
        entries = {whole: self.found_entries[whole] for whole in self.running_wholes & self.found_entries.keys()}
        for whole, changes in changes_by_whole.items():
            is_changed_and_present = (whole.is_dir() or whole in self.watch.changes) and stores.parts_of(whole)
            if is_changed_and_present and (entry := self.entry_of_changed(whole, changes)):
                entries[whole] = entry
        for whole, entry in self.found_entries.items():
            is_only_read = whole in self.watch.trace.first_reads and whole not in changes_by_whole
            if is_only_read and self.leftovers.is_ahead_of_reader(self.key, entry):
                entries[whole] = entry._replace(writers=[*entry.writers, self.key], is_mixed=True)
        opened_wholes = {stores.whole_of(path, {}) for path in self.watch.trace.additions} & self.found_entries.keys()
        self.leftovers.found_by_key[self.key] = {
            whole for whole in opened_wholes if self.leftovers.is_ahead_of(self.key, self.found_entries[whole].writers)
        }
        self.leftovers.note(entries, self.running_wholes)

    def entry_of_changed(self, whole: Path, changes: list[Change]) -> Leftover | None:
        """Return the entry for a file or a store that the run has changed, or None if it is not a leftover."""
        found_entry = self.found_entries.get(whole)
        is_added_to = any(map(self.watch.verdicts.is_addition, changes))
        if any(change.is_undone for change in changes) or not (found_entry or is_added_to or whole in self.leftovers.moves):
            return None
        if not self.watch.demo.is_chapter and not any(self.watch.has_used(change.path) for change in changes):
            return None  # a demo beside this one may have written it
        is_continued = is_added_to and self.has_continued(whole)
        if any(change.original for change in changes):
            if not (found_entry and self.key in self.leftovers.successors):
                return None
            # The notebook that made it has gone, and this one has come: it was renamed and edited.
            return Leftover(stamp_of(whole), [self.key, *found_entry.writers[1:]], is_mixed=is_continued)
        earlier_writers = found_entry.writers if found_entry else self.makers_of(changes)
        is_guarded = not found_entry or found_entry.may_be_cache
        # Code that reads a list, and then adds what the list lacks, keeps a cache.
        is_filled_in = is_guarded and whole in self.watch.trace.read_before_adding and not stores.is_database(whole)
        if self.minds_earlier_files and is_filled_in and earlier_writers == [self.key] and not stores.store_of(whole, {}):
            is_continued = False
        is_mixed = is_continued and self.leftovers.is_ahead_of(self.key, earlier_writers)
        if self.watch.verdicts.is_named_cache(whole):
            return None
        if not self.can_be_leftover(whole) or None in earlier_writers:
            if is_mixed and (whole.is_dir() or self.can_be_leftover(whole)):
                self.mention(whole, "work in a temporary folder")
            return None
        if is_mixed and (process := stores.holder_of(whole, self.holders)):
            self.mention(whole, f"close it in {process}, and build again")
        if not earlier_writers:
            self.made_wholes.add(whole)
        may_be_cache = self.minds_earlier_files and not is_continued and whole not in self.leftovers.moves
        writers = [key for key in dict.fromkeys([*earlier_writers, self.key]) if key is not None]
        return Leftover(stamp_of(whole), writers, may_be_cache, is_mixed)

    def has_continued(self, whole: Path) -> bool:
        """Whether the run has added to what it found, instead of first deleting or replacing that."""
        if whole.is_dir():
            return whole in self.watch.continued_stores
        before = self.watch.changes[whole].before
        return before is not None and self.watch.trace.additions.get(whole, before) == before

    def makers_of(self, changes: list[Change]) -> list[Key | None]:
        """Return the notebooks that have left these files for the run. None stands for the author."""
        products = (self.watch.originals.product_at(change.path, change.before) for change in changes)
        return list(dict.fromkeys(product.notebook if product.is_made else None for product in products if product))

    def mention(self, whole: Path, remedy: str) -> None:
        name = self.watch.settings.name
        say(f"{name(self.watch.demo.path)}: continued {name(whole)}, which an earlier run has left; to start afresh, {remedy}")
