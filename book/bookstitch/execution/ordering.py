"""Lets chapters run side by side, and still gives each the files that it would find if they ran in the book's order.

A chapter that has written files, or looks as if it will, runs after all earlier chapters and before all later ones. If that misses
a write, the reader's `inputs` show it afterwards, and the `scheduler` runs the reader again.

The author's own files are put back after every build (`originals`). So a chapter that changes one runs again before its readers do.
Demos have no order, but those that open the same database run one after another.
"""

from __future__ import annotations

import dataclasses
import json
import os
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping
from itertools import groupby
from pathlib import Path
from typing import Any

from bookstitch.caching import file_groups, store
from bookstitch.caching.fingerprints import fingerprint
from bookstitch.config.settings import Settings
from bookstitch.execution import failures
from bookstitch.files import write_atomically
from bookstitch.notebooks import named_files
from bookstitch.notebooks.discovery import Key
from bookstitch.notebooks.results import Result
from bookstitch.writes import products, stores
from bookstitch.writes.leftovers import Leftovers
from bookstitch.writes.run_record import OVERWRITES, WRITTEN
from bookstitch.writes.writing_code import added_files, may_write


def batches(settings: Settings, chapters: list[Result]) -> Iterator[list[Result]]:
    """Cut the chapters into consecutive groups whose members may run side by side."""
    known_writers = {product.notebook for path, product in products.load(settings).items() if path.is_relative_to(settings.root)}

    def must_run_alone(result: Result) -> bool:
        return result.demo.alone or result.demo.key in known_writers or may_write(result.demo)

    for runs_alone, group in groupby(chapters, must_run_alone):
        if runs_alone:
            yield from ([result] for result in group)
        else:
            yield list(group)


def sharing_a_database(demos: list[Result], leftovers: Leftovers) -> list[Result]:
    """Return the demos that open a database or a log which another demo opens too."""
    paths_by_key = {result.demo.key: added_files(result.demo) for result in demos}
    for whole, entry in leftovers.entries.items():
        for key in paths_by_key.keys() & entry.writers:
            paths_by_key[key].add(whole)
    user_counts = Counter(path for paths in paths_by_key.values() for path in paths)
    return [result for result in demos if any(user_counts[path] > 1 for path in paths_by_key[result.demo.key])]


def writers_of_missing_file(cause: str, earlier_chapters: list[Result]) -> list[Result]:
    """Return the chapters that may write the file which a failure misses. A checkout can have their results without that file."""
    if "NotFoundError" not in cause:
        return []
    missing_stems = {Path(name).stem for name in named_files.names_in(cause)}

    def is_writer(result: Result) -> bool:
        for path in map(Path, store.read(result.path).get(WRITTEN, ())):
            if path.name in cause or path.stem in missing_stems:
                return True
        # No record lists the folders that a run made, and the results of version 0.5 and earlier list nothing.
        return any(map(result.demo.code_contains, missing_stems)) and may_write(result.demo)

    return list(filter(is_writer, earlier_chapters))


def record_path_of(settings: Settings, result: Result) -> Path:
    """Return the file that tells of a chapter's last run: its result, or else its failure."""
    return result.path if result.path.exists() else failures.record_path(settings, result.demo, result.path)


def names_overwritten_by(settings: Settings, result: Result) -> set[str]:
    """Return the files that are not as a chapter leaves them: those that were put back, and those that this checkout lacks."""
    record = store.read(record_path_of(settings, result))
    made_names = {name.removesuffix(f"/{stores.CURRENT}") for name in record.get(WRITTEN, ())}  # that file stands for its store
    return {*record.get(OVERWRITES, ()), *(name for name in made_names if not os.path.exists(settings.root / name))}


def names_used_by(settings: Settings, result: Result) -> set[str]:
    paths = named_files.in_code(result.demo.path.parent, (cell["source"] for cell in result.demo.code_cells))
    paths += added_files(result.demo)
    return {*map(settings.name, paths), *store.read(record_path_of(settings, result)).get("inputs", ())}


def is_affected(settings: Settings, result: Result, new_names: set[str]) -> bool:
    """Whether a chapter writes one of these files too, or has read another version."""
    record = store.read(record_path_of(settings, result))
    if not new_names.isdisjoint([*record.get(WRITTEN, ()), *record.get(OVERWRITES, ())]):
        return True
    return any(
        name in new_names and not store.is_input_unchanged(settings, name, mark) for name, mark in record.get("inputs", {}).items()
    )


def overwriters(settings: Settings, readers: list[Result], earlier_chapters: list[Result]) -> list[Result]:
    """Return the earlier chapters that have to run first, because they change or make files that the readers use."""
    if not earlier_chapters:
        return []
    needed_names = {name for reader in readers for name in names_used_by(settings, reader)}
    if not needed_names:
        return []
    chapters: list[Result] = []
    for result in reversed(earlier_chapters):
        if needed_names & names_overwritten_by(settings, result):
            chapters.insert(0, result)
            needed_names |= names_used_by(settings, result)
    return chapters


def refresh_records(
    settings: Settings, chapters: list[Result], written_files: Mapping[Key, set[Path]], restored_names: Collection[str]
) -> None:
    """Keep the chapters' records current, although later chapters have changed their files, or originals have been put back.

    A chapter that used another's version of a restored file depends on that other notebook, and on its inputs, from now on.
    """
    last_writers: dict[str, int] = {}  # by an input's name, the position of the last chapter that has changed it
    for position, result in enumerate(chapters):
        for path in written_files.get(result.demo.key, ()):
            listings = [listing for folder in path.parents for listing in (folder, folder / file_groups.LISTING)]
            last_writers |= dict.fromkeys(map(settings.name, (path, *listings)), position)
    if not last_writers and not restored_names:
        return
    sources_by_name: dict[str, dict[str, str]] = defaultdict(dict)  # the marks of what the chapters so far have made each file from
    for position, result in enumerate(chapters):
        record_path = record_path_of(settings, result)
        record = store.read(record_path)
        fingerprints = record.get("inputs", {})
        new_fingerprints = {}
        for name, old_fingerprint in fingerprints.items():
            is_changed_by_build = name in restored_names or last_writers.get(name, -1) >= position
            if is_changed_by_build and not store.is_input_unchanged(settings, name, old_fingerprint):
                prefix = store.OPTIONAL if old_fingerprint.startswith(store.OPTIONAL) else ""
                new_fingerprints[name] = prefix + fingerprint(settings, settings.root / name)
                new_fingerprints |= sources_by_name[name]
        if new_fingerprints:
            write_record(record_path, record | {"inputs": fingerprints | new_fingerprints})
        for name in record.get(OVERWRITES, ()):
            sources_by_name[name] |= fingerprints | new_fingerprints
            sources_by_name[name][settings.name(result.demo.path)] = fingerprint(settings, result.demo.path)


def own_stores(settings: Settings, written_files: Mapping[Key, set[Path]]) -> dict[Key | None, set[Path]]:
    """Return, by notebook, the folders of the stores that it has made, or has just opened for writing."""
    folders_by_key: dict[Key | None, set[Path]] = defaultdict(set)
    for key, paths in written_files.items():
        folders_by_key[key].update(path.parent for path in paths if path.name == stores.CURRENT)
    for path, product in products.load(settings).items():
        if path.name in stores.FIRST_FILES:
            folders_by_key[product.notebook].add(path.parent)
    return folders_by_key


def outdate_readers(
    settings: Settings, chapters: list[Result], current_chapters: list[Result], restored_names: Collection[str]
) -> None:
    """Mark the chapters that were not asked to run, and that use a file which an earlier chapter has changed for a while."""
    overwritten_names: set[str] = set()
    for result in chapters:
        record_path = record_path_of(settings, result)
        record = store.read(record_path)
        if result in current_chapters:
            overwritten_names.update(name for name in record.get(OVERWRITES, ()) if name in restored_names)
        elif missed_names := overwritten_names.intersection(record.get("inputs", ())):
            write_record(record_path, record | {"inputs": record["inputs"] | dict.fromkeys(missed_names, store.OVERTAKEN)})


def refresh_group_fingerprints(settings: Settings, results: list[Result]) -> None:
    """Let the records of these notebooks list the `file_groups` as they are now."""
    for result in results:
        record_path = record_path_of(settings, result)
        record = store.read(record_path)
        fingerprints = record.get("inputs", {})
        is_failure = record_path != result.path  # a failure is never committed
        record_settings = dataclasses.replace(settings, committed_folder=None) if is_failure else settings
        new_fingerprints = {
            group: fingerprint(record_settings, settings.root / group) for group in file_groups.NAMES if group in fingerprints
        }
        updated_fingerprints = fingerprints | new_fingerprints
        if updated_fingerprints != fingerprints:
            write_record(record_path, record | {"inputs": updated_fingerprints})


def write_record(record_path: Path, record: dict[str, Any]) -> None:
    write_atomically(record_path, json.dumps(record, indent=1) + "\n")
