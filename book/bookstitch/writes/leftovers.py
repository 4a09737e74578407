"""Gives a notebook a fresh start, although an earlier run has left a database, a store or a log to which it would add.

Such a *leftover* is set aside before a notebook uses it, if it holds what that notebook or a later one has written. Nothing is
deleted, because a lesson that doubles its rows has the same code as one that collects readings. A leftover stays if it has become
the author's data: she has changed it, git tracks it, or the notebook that made it no longer runs.

The *ledger* lists the leftovers. It is not in `_build`, which authors delete freely.
"""

from __future__ import annotations

import json
import os
import shutil
import textwrap
import threading
from collections.abc import Collection, Iterable
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from bookstitch import git
from bookstitch.caching import store
from bookstitch.caching.file_tracer import version_of
from bookstitch.caching.fingerprints import ORIGINALS, digest
from bookstitch.config.settings import Settings
from bookstitch.files import files, write_atomically
from bookstitch.notebooks.console import say
from bookstitch.notebooks.discovery import Key, Notebook
from bookstitch.writes import backups, stores, writing_code

LEDGER = "leftovers.json"
NAMES_CHARS_MAX = 200  # of the list of files in a message
RUNNING = ""  # in place of a stamp: whatever a killed build has left there is its work


class Leftover(NamedTuple):
    """The ledger's entry for a file, or for a store's folder."""

    stamp: str  # of its files, as the last run left them
    writers: list[Key]  # in the order of their runs
    may_be_cache: bool = False  # its code minds the files of earlier runs, and no later run has added to it
    is_mixed: bool = False  # a writer has continued data that it should not have found, and has to run again


class Move(NamedTuple):
    """A leftover that has been set aside."""

    creator: Key
    copy_by_part: dict[Path, Path]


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
    # The author may have renamed a lesson's folder. A stamp has the times of the files, so it fits no other.
    missing_entries = {(whole.name, entry.stamp): entry for whole, entry in entries.items() if not whole.exists()}
    missing_names = {name for name, _ in missing_entries}
    for path in files(settings.root) if missing_entries else ():
        for whole in (path, path.parent) if path.name == stores.CURRENT else (path,):
            if whole.name in missing_names and (entry := missing_entries.get((whole.name, stamp_of(whole)))):
                entries.setdefault(whole, entry)
    return unchanged(entries), dict(ledger.get("notebooks", ()))


class Leftovers:
    """The ledger, during one pass over a book's notebooks."""

    def __init__(self, settings: Settings, notebooks: Iterable[Notebook]) -> None:
        """``notebooks`` are all those that can run, in their order."""
        self.settings = settings
        self.lock = threading.Lock()  # notebooks run on several threads
        self.notebooks = {demo.key: demo for demo in notebooks}
        self.position = {key: position for position, key in enumerate(self.notebooks)}
        self.moves: dict[Path, Move] = {}  # of this pass
        self.found_by_key: dict[Key, set[Path]] = {}  # what each notebook's last run has opened, and should not have found
        self.entries, self.old_code = read_ledger(settings)
        new_keys = self.notebooks.keys() - self.old_code.keys()
        gone_keys = {key for key in self.old_code.keys() - self.notebooks.keys() if not os.path.exists(settings.root / str(key))}
        key_by_code = {self.code_digest(key): key for key in new_keys} if gone_keys else {}
        new_names = {key: key_by_code[self.old_code[key]] for key in gone_keys if self.old_code[key] in key_by_code}
        # The notebooks that have come while another has gone. Any of them may be that one, renamed and edited.
        self.successors = new_keys - set(new_names.values()) if gone_keys - new_names.keys() else set()
        for whole, entry in self.entries.items():
            self.entries[whole] = entry._replace(writers=[new_names.get(key, key) for key in entry.writers])

    def code_digest(self, key: Key) -> str:
        return digest([cell["source"] for cell in self.notebooks[key].code_cells])

    def save(self) -> None:
        rows = [(self.settings.name(whole), *entry) for whole, entry in self.entries.items()]
        ledger = {"leftovers": rows, "notebooks": [(key, self.code_digest(key)) for key in self.notebooks]}
        write_atomically(backups.lasting_folder(self.settings) / LEDGER, json.dumps(ledger))

    def note_notebooks(self) -> None:
        """From here on, a new notebook is not one of those that have gone."""
        if self.entries and self.old_code.keys() != self.notebooks.keys():
            self.save()

    def current(self) -> dict[Path, Leftover]:
        return unchanged(self.entries)

    @cached_property
    def tracked_files(self) -> set[Path]:
        return git.tracked_files(self.settings.root)

    def is_data(self, whole: Path) -> bool:
        return self.entries[whole].writers[0] not in self.notebooks or not self.tracked_files.isdisjoint(stores.parts_of(whole))

    def is_demo(self, key: Key) -> bool:
        return key in self.notebooks and not self.notebooks[key].is_chapter

    def is_earlier(self, writer: Key | None, notebook: Key) -> bool:
        """Whether a notebook may find what a writer has left. No demo may depend on another."""
        if writer not in self.notebooks:  # its work is data now, unless it has been renamed to this notebook
            return notebook not in self.successors
        return self.notebooks[notebook].is_chapter and self.position[writer] < self.position[notebook]

    def is_ahead_of(self, notebook: Key, writers: Iterable[Key | None]) -> bool:
        return not all(self.is_earlier(writer, notebook) for writer in writers)

    def is_ahead_of_reader(self, notebook: Key, entry: Leftover) -> bool:
        """Whether a reader stands between two writers. If it stands before them all, it gets what they have left."""
        writers = [key for key in entry.writers if key in self.notebooks]
        return self.is_earlier(entry.writers[0], notebook) and self.is_ahead_of(notebook, writers)

    def is_in_way(self, demo: Notebook, whole: Path, added_files: set[Path]) -> bool:
        """Whether a notebook seems to use a leftover, and must not find it. `additions` notices the uses that this misses."""
        entry = self.entries[whole]
        if demo.key in entry.writers:
            return True
        if demo.is_chapter:
            return demo.code_contains(whole.name) and self.is_ahead_of_reader(demo.key, entry)
        return whole in added_files and demo.code_contains(whole.stem) and self.is_demo(entry.writers[0])

    def movable(self, wholes: Iterable[Path]) -> list[Path]:
        entries = unchanged({whole: self.entries[whole] for whole in wholes})
        wholes = [whole for whole, entry in entries.items() if not (entry.may_be_cache or self.is_data(whole))]
        holders = stores.holders() if wholes else {}
        return [whole for whole in wholes if not stores.holder_of(whole, holders)]

    def has_to_repeat(self, notebook: Key) -> bool:
        """Whether a notebook's last run has continued a leftover that can be set aside now."""
        return bool(self.movable(whole for whole, entry in self.entries.items() if entry.is_mixed and notebook in entry.writers))

    def set_aside_for(self, demo: Notebook) -> tuple[set[Key], list[Path]]:
        """Move away the leftovers that a notebook must not find. Returns their writers, and the files that have gone."""
        added_files = writing_code.added_files(demo) if self.entries and not demo.is_chapter else set()
        wholes = self.movable(whole for whole in self.entries if self.is_in_way(demo, whole, added_files))
        if not wholes:
            return set(), []
        parts_by_whole = {whole: stores.parts_of(whole) for whole in wholes}
        moved_files = [part for parts in parts_by_whole.values() for part in parts]
        folder = backups.keep_leftover(self.settings, moved_files)
        for whole, parts in parts_by_whole.items():
            copy_by_part = {part: folder / backups.inner_name(self.settings, part) for part in parts}
            self.moves[whole] = Move(self.entries[whole].writers[0], copy_by_part)
            with suppress(OSError):  # it is a file, or the author has other files there
                whole.rmdir()
        names = textwrap.shorten(", ".join(sorted(map(self.settings.name, wholes))), NAMES_CHARS_MAX)
        say(f"bookstitch: starting afresh with {names}; what the last run left is in {self.settings.name(folder)}")
        writers = {key for whole in wholes for key in self.entries[whole].writers}
        self.note({}, set(wholes))
        return writers, moved_files

    def note_clash(self, notebook: Key) -> bool:
        """Note that a run has failed on data that was there already. Returns whether a leftover may be the cause."""
        wholes = self.found_by_key.get(notebook, set()) & self.entries.keys()
        entries = {}
        for whole in wholes:
            entry = self.entries[whole]
            entries[whole] = entry._replace(writers=[*entry.writers, notebook], may_be_cache=False, is_mixed=True)
        self.note(entries)
        return self.has_to_repeat(notebook)

    def bring_back(self, demo: Notebook, *, is_missed: bool) -> list[Path]:
        """Copy back the leftovers that a notebook has not made again, and return their files.

        ``is_missed`` says that the notebook has failed on missing data.
        """
        moves = {whole: move for whole, move in self.moves.items() if move.creator == demo.key}
        moves = {whole: move for whole, move in moves.items() if not any(part.stat().st_size for part in stores.parts_of(whole))}
        if not moves or not (is_missed or writing_code.minds_earlier_files(demo)):
            return []
        for whole, move in moves.items():
            for part, copy in move.copy_by_part.items():
                part.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(copy, part)
            del self.moves[whole]
            say(f"bookstitch: {self.settings.name(whole)} is back, and is yours now, since its notebook did not make it again")
        self.note({}, moves)
        return [part for move in moves.values() for part in move.copy_by_part]

    def note(self, entries: dict[Path, Leftover], ended_wholes: Collection[Path] = ()) -> None:
        with self.lock:
            new_entries = {whole: entry for whole, entry in self.entries.items() if whole not in ended_wholes} | entries
            if new_entries != self.entries:
                self.entries = new_entries
                self.save()
