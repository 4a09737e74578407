"""The files that the last run of each notebook has used, by its result or failure. `passes` orders the runs by that."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import NamedTuple

from bookstitch.caching import file_groups, store
from bookstitch.caching.fingerprints import fingerprint, group_fingerprint
from bookstitch.config.settings import Settings
from bookstitch.execution import failures
from bookstitch.files import write_atomically
from bookstitch.notebooks.results import Result
from bookstitch.writes import record


class Footprint(NamedTuple):
    """The files of one run, by their names."""

    marks: dict[str, str]  # of its inputs
    used: set[str]  # the inputs on whose content it depends
    written: set[str]
    overwritten: set[str]  # the author's files, which are put back


def record_path(settings: Settings, result: Result) -> Path:
    return result.path if result.path.exists() else failures.record_path(settings, result.demo, result.path)


def read(settings: Settings, result: Result) -> Footprint:
    content = {} if result.why_cannot_run else store.read(record_path(settings, result))
    marks = content.get("inputs", {})
    used_names = {name for name, mark in marks.items() if mark != store.WRITTEN}
    return Footprint(marks, used_names, set(content.get(record.WRITTEN, ())), set(content.get(record.OVERWRITES, ())))


def input_names(settings: Settings, paths: Iterable[Path]) -> set[str]:
    """Return the names of the inputs that change with these files: their own, and those of their folders and groups."""
    paths = set(paths)
    folders = {folder for path in paths for folder in path.parents}
    listings = [folder / file_groups.LISTING for folder in folders]
    return {*map(settings.name, (*paths, *folders, *listings)), *(file_groups.NAMES if paths else ())}


def refresh(settings: Settings, result: Result, names: Collection[str], fresh_paths: Collection[Path]) -> None:
    """Let a notebook's record list these inputs as they are now, so that the build's own writes don't make it stale."""
    path = record_path(settings, result)
    content = store.read(path)
    if path != result.path:  # a failure is never committed, and any change may mend it
        settings = dataclasses.replace(settings, committed_folder=None)
        fresh_paths = ()
    marks = dict(content.get("inputs", {}))
    for name in marks.keys() & names:
        if name in file_groups.NAMES:
            marks[name] = group_fingerprint(settings, name, fresh_paths)
        elif marks[name] == store.WRITTEN:
            if not (settings.root / name).exists():  # a later chapter removes it
                del marks[name]
        elif marks[name] != store.OVERTAKEN:
            prefix = store.OPTIONAL if marks[name].startswith(store.OPTIONAL) else ""
            marks[name] = prefix + fingerprint(settings, settings.root / name)
    if marks != content.get("inputs", {}):
        write_atomically(path, json.dumps(content | {"inputs": marks}, indent=1) + "\n")
