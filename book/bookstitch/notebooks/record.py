"""What the run of a notebook was seen to read and write."""

from __future__ import annotations

import os
from pathlib import Path

from bookstitch.caching import store
from bookstitch.config.settings import Settings
from bookstitch.notebooks.runner import Result


def paths_read(settings: Settings, result: Result) -> set[Path] | None:
    """Return the files that a run opened and the folders that it listed, or None if there is no record of that."""
    if result.demo.saved:
        return None
    inputs = store.read(result.path).get("inputs", {})
    return {Path(os.path.normpath(settings.root / name)) for name, mark in inputs.items() if mark != store.WRITTEN}


def files_written(settings: Settings, result: Result) -> set[Path]:
    """Return the files that a notebook's code has made."""
    inputs = {} if result.demo.saved else store.read(result.path).get("inputs", {})
    return {Path(os.path.normpath(settings.root / name)) for name, mark in inputs.items() if mark == store.WRITTEN}
