"""Gives a notebook a fresh start, although an earlier run has left a database, a store or a log to which it would add.

Such a *leftover* is set aside before a notebook uses it, if it holds what that notebook or a later one has written. Nothing is
deleted, because a lesson that doubles its rows has the same code as one that collects readings. A leftover stays if it has become
the author's data: she has changed it, git tracks it, or the notebook that made it no longer runs.

The *ledger* lists the leftovers. It is not in `_build`, which authors delete freely.
"""

from __future__ import annotations

import json
import os
import threading
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from bookstitch import git
from bookstitch.caching import store
from bookstitch.caching.file_tracer import version_of
from bookstitch.caching.fingerprints import ORIGINALS, digest
from bookstitch.config.settings import Settings
from bookstitch.files import write_atomically
from bookstitch.notebooks.console import say
from bookstitch.notebooks.discovery import Key, Notebook
from bookstitch.writes import backups, stores, writing_code

LEDGER = "leftovers.json"
RUNNING = ""  # in place of a stamp: whatever a killed build has left there is its work


class Leftover(NamedTuple):
    """What the ledger says about a file, or about a store's folder."""

    stamp: str  # of its files, as the last run left them
    writers: list[Key]  # in the order of their runs
    may_be_cache: bool = False  # its code tests whether it exists, and no later run has added to it
    is_mixed: bool = False  # a writer has continued data that it should not have found, and has to run again


def stamp_of(whole: Path) -> str:
    """A mere reader of SQLite makes an empty log and a file of shared memory, so neither counts."""
    versions = {part.name: version_of(part) for part in stores.parts_of(whole) if not part.name.endswith("-shm")}
    return digest({name: version for name, version in versions.items() if version and version[0]})


def unchanged(entries: dict[Path, Leftover]) -> dict[Path, Leftover]:
    """Return the entries whose files are still as runs have left them, each with its real stamp."""
    stamps = {whole: stamp_of(whole) for whole in entries if stores.parts_of(whole)}
    return {
        whole: entries[whole]._replace(stamp=stamp) for whole, stamp in stamps.items() if entries[whole].stamp in (RUNNING, stamp)
    }


def read_ledger(settings: Settings) -> tuple[dict[Path, Leftover], dict[Key, str]]:
    """Return the leftovers that nobody has changed, and a hash of the code of each notebook that the book had."""
    ledger = store.read(settings.root / ORIGINALS / LEDGER)
    entries = {Path(os.path.normpath(settings.root / name)): Leftover(*fields) for name, *fields in ledger.get("leftovers", ())}
    return unchanged(entries), dict(ledger.get("notebooks", ()))


class Leftovers:
    """The ledger, during one pass over a book's notebooks."""

    def __init__(self, settings: Settings, notebooks: Iterable[Notebook]) -> None:
        """``notebooks`` are all those that can run, in their order."""
        self.settings = settings
        self.lock = threading.Lock()  # notebooks run on several threads
        self.notebooks = {demo.key: demo for demo in notebooks}
        self.position = {key: position for position, key in enumerate(self.notebooks)}
        self.moved_wholes: set[Path] = set()
        self.entries, old_code = read_ledger(settings)
        self.new_keys = self.notebooks.keys() - old_code.keys()
        key_by_code = {self.code_digest(key): key for key in self.new_keys} if old_code else {}
        new_names = {key: key_by_code[code] for key, code in old_code.items() if key not in self.notebooks and code in key_by_code}
        self.new_keys -= set(new_names.values())
        for whole, entry in self.entries.items():
            self.entries[whole] = entry._replace(writers=[new_names.get(key, key) for key in entry.writers])

    def code_digest(self, key: Key) -> str:
        return digest([cell["source"] for cell in self.notebooks[key].code_cells])

    def save(self) -> None:
        rows = [(self.settings.name(whole), *entry) for whole, entry in self.entries.items()]
        ledger = {"leftovers": rows, "notebooks": [(key, self.code_digest(key)) for key in self.notebooks]}
        write_atomically(backups.lasting_folder(self.settings) / LEDGER, json.dumps(ledger))

    def current(self) -> dict[Path, Leftover]:
        return unchanged(self.entries)

    def is_data(self, whole: Path) -> bool:
        return self.entries[whole].writers[0] not in self.notebooks or git.is_tracked(whole)

    def is_earlier(self, writer: Key | None, notebook: Key) -> bool:
        """Whether a notebook may find what a writer has left. No demo may depend on another."""
        if writer not in self.notebooks:  # its work is data now, unless it has been renamed to this notebook
            return notebook not in self.new_keys
        return self.notebooks[notebook].is_chapter and self.position[writer] < self.position[notebook]

    def is_ahead_of(self, notebook: Key, writers: Iterable[Key | None]) -> bool:
        return not all(self.is_earlier(writer, notebook) for writer in writers)

    def is_ahead_of_reader(self, notebook: Key, entry: Leftover) -> bool:
        """Whether a reader stands between two writers. If it stands before them all, it gets what they have left."""
        writers = [key for key in entry.writers if key in self.notebooks]
        return self.is_earlier(entry.writers[0], notebook) and self.is_ahead_of(notebook, writers)

    def in_way_of(self, demo: Notebook) -> dict[Path, Leftover]:
        """Return the leftovers that a notebook seems to use, and must not find."""
        added_files = writing_code.added_files(demo) if self.entries else set()

        def is_in_way(whole: Path, entry: Leftover) -> bool:
            if demo.key in entry.writers or whole in added_files:
                return self.is_ahead_of(demo.key, entry.writers)
            return demo.code_contains(whole.name) and self.is_ahead_of_reader(demo.key, entry)

        return {whole: entry for whole, entry in self.current().items() if is_in_way(whole, entry)}

    def can_be_moved(self, whole: Path) -> bool:
        return not (self.entries[whole].may_be_cache or self.is_data(whole) or stores.process_with(whole))

    def has_to_repeat(self, notebook: Key) -> bool:
        """Whether a notebook's last run has continued a leftover that can be set aside now."""
        wholes = [whole for whole, entry in self.entries.items() if entry.is_mixed and notebook in entry.writers]
        return any(whole in self.current() and self.can_be_moved(whole) for whole in wholes)

    def set_aside_for(self, demo: Notebook) -> tuple[set[Key], list[Path]]:
        """Move away the leftovers that a notebook must not find. Returns their writers, and the files that have gone."""
        writers: set[Key] = set()
        moved_files: list[Path] = []
        for whole, entry in self.in_way_of(demo).items():
            parts = stores.parts_of(whole)
            if not self.can_be_moved(whole):
                continue
            folder = backups.keep_leftover(self.settings, parts)
            with suppress(OSError):  # it is a file, or the author has other files there
                whole.rmdir()
            name = self.settings.name(whole)
            say(f"bookstitch: {name} starts afresh; the last run's version is {backups.name_in(self.settings, folder, whole)}")
            writers.update(entry.writers)
            moved_files += parts
            self.moved_wholes.add(whole)
            self.note({}, [whole])
        return writers, moved_files

    def note(self, entries: dict[Path, Leftover], ended_wholes: Collection[Path] = ()) -> None:
        with self.lock:
            new_entries = {whole: entry for whole, entry in self.entries.items() if whole not in ended_wholes} | entries
            if new_entries != self.entries:
                self.entries = new_entries
                self.save()
