"""The `ledger`'s record of each *whole*: a written file, or all the files of a store.

The histories are saved both beside the `vault` and in `_build`, since the author may delete either.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from bookstitch.caching import store
from bookstitch.caching.file_tracer import version_of
from bookstitch.caching.fingerprints import ORIGINALS
from bookstitch.config.settings import Settings
from bookstitch.files import write_atomically
from bookstitch.writes import stores, upgrade, vault

FILE_NAME = "ledger-1.json"  # the number is that of its format

Cells = dict[str, list[str]]
"""The hashes of each notebook's cells at its last run, by its key, in the book's order."""


@dataclass
class History:
    """One whole. A version is a `vault.stamp_of`, and a notebook is its key as text. Either is "" if there is none."""

    on_disk: str  # the version that the build last saw in its place
    original: str = ""  # the author's version, which has to be there after a build
    steps: dict[str, str] = field(default_factory=dict)  # the version that each writer's last run has left
    maker: str = ""  # the notebook that has created it
    adders: list[str] = field(default_factory=list)  # the writers that must not find their own additions
    cache: str = ""  # its latest version, once it has proved to be a cache
    answer_of: str = ""  # the assignment whose solution has written it
    is_adopted: bool = False  # the author has declared it as her data, or its maker no longer runs
    is_anew: bool = False  # its last writer has made it anew, so that a page may show that version
    is_foreign: bool = False  # it is named as a cache, or lies outside the project
    is_tested_for: bool = False  # its maker may create it only if it is missing
    is_doubted: bool = False  # the build has asked about it; by deleting it, the author answers that it starts afresh

    @property
    def is_made(self) -> bool:
        """Whether its first writer starts from nothing, and not from the author's version."""
        return bool(self.maker) and not (self.is_adopted if self.adders else self.original)

    @property
    def starts_afresh(self) -> bool:
        return self.is_made and bool(self.adders)

    @property
    def has_versions(self) -> bool:
        """Whether it matters which version a notebook finds. It doesn't for a file that only one notebook writes, in one go."""
        is_continued_in_place = self.cache and self.maker
        return bool(self.original or self.adders or len(self.steps) > 1) and not is_continued_in_place

    def note_adder(self, key: str) -> None:
        self.cache = ""
        if key not in self.adders:
            self.adders.append(key)


def read_histories(settings: Settings) -> tuple[dict[Path, History], Cells]:
    saved_content = store.read(settings.root / ORIGINALS / FILE_NAME) or store.read(settings.cache / FILE_NAME)
    content = saved_content or {"files": upgrade.rows(settings), "cells": {}}
    histories = {Path(os.path.normpath(settings.root / name)): History(**row) for name, row in content["files"].items()}
    return histories, content["cells"]


def save_histories(settings: Settings, histories: Mapping[Path, History], cells: Cells) -> None:
    rows = {settings.name(whole): vars(history) for whole, history in histories.items()}
    text = json.dumps({"files": rows, "cells": cells})
    for folder in (vault.make_folder(settings), settings.cache):
        write_atomically(folder / FILE_NAME, text)


def load(settings: Settings) -> dict[Path, History]:
    return read_histories(settings)[0]


def made_wholes(settings: Settings) -> dict[Path, History]:
    """Return the wholes that runs have made, and that have not become the author's."""
    return {
        whole: history
        for whole, history in load(settings).items()
        if history.starts_afresh or (history.is_made and history.on_disk == vault.stamp_on_disk(whole))
    }


def fresh_paths(histories: Mapping[Path, History]) -> set[Path]:
    """Return the wholes that start afresh, with their files. No run depends on what these hold between two builds."""
    wholes = {whole for whole, history in histories.items() if history.starts_afresh}
    return wholes.union(*map(stores.parts_of, wholes))


def in_flux(settings: Settings) -> set[Path]:
    """Return the files that a running build has overwritten, deleted or set aside. It takes no lock."""
    paths = {path for (path, version), copy in vault.pending(settings).items() if copy.writer and version_of(path) != version}
    return paths | {whole for whole, history in load(settings).items() if history.original not in ("", history.on_disk)}


def follow_renames(settings: Settings, histories: dict[Path, History], old_cells: Cells, cells: Cells) -> Cells:
    """Let a new notebook take the place of one that has gone, if it has most of its cells. Returns ``old_cells`` renamed."""
    new_keys = cells.keys() - old_cells.keys()
    renamed = {}
    for old_key in sorted(old_cells.keys() - cells.keys()):
        hashes = set(old_cells[old_key])
        shared_count, key = max(((len(hashes.intersection(cells[key])), key) for key in new_keys), default=(0, ""))
        if 2 * shared_count > len(hashes):
            renamed[old_key] = key
            new_keys.remove(key)
    for whole, history in list(histories.items()) if renamed else ():
        for old_key in renamed.keys() & history.steps:  # its folder may have a new name too
            old_folder = (settings.root / old_key).parent
            if whole in histories and whole.is_relative_to(old_folder) and not old_folder.exists():
                histories[(settings.root / renamed[old_key]).parent / whole.relative_to(old_folder)] = histories.pop(whole)
        history.steps = {renamed.get(writer, writer): stamp for writer, stamp in history.steps.items()}
        history.adders = [renamed.get(writer, writer) for writer in history.adders]
        history.maker = renamed.get(history.maker, history.maker)
        history.answer_of = renamed.get(history.answer_of, history.answer_of)
    return {renamed.get(key, key): hashes for key, hashes in old_cells.items()}
