"""What the run of a notebook was seen to read and write. `run_record` makes that record."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from bookstitch.caching import store
from bookstitch.config.settings import Settings
from bookstitch.notebooks.results import Result
from bookstitch.writes import writing_code
from bookstitch.writes.run_record import OVERWRITES, READ, WRITTEN


def paths_read(settings: Settings, result: Result) -> set[Path] | None:
    """Return the files that a run's Python code opened and the folders that it listed, or None if there is no record of that.

    A failed run has none, since its later cells did not run. Files that only native code or a command opened are missing.
    """
    names = None if result.fallback_cause else record_of(result).get(READ)
    return None if names is None else paths_of(settings, names)


def files_written(settings: Settings, result: Result) -> set[Path]:
    """Return the files that a notebook's code has made. Without the record of a whole run, its code is searched too."""
    record = record_of(result)
    paths = paths_of(settings, record.get(WRITTEN, ()))
    if WRITTEN in record and not result.fallback_cause:
        return paths
    writes = writing_code.writes_in(writing_code.sources_with_modules(result.demo))
    targets = writing_code.target_files(result.demo, writes.fresh_targets)
    return paths | (targets - paths_of(settings, record.get(OVERWRITES, ())))


def record_of(result: Result) -> dict[str, Any]:
    """Return the content of a notebook's result or failure. It is empty for a notebook that is never run."""
    record_path = result.failure_path if result.demo.saved else result.path
    return store.read(record_path) if record_path else {}


def paths_of(settings: Settings, names: Iterable[str]) -> set[Path]:
    return {Path(os.path.normpath(settings.root / name)) for name in names}
