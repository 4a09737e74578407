"""Starts the parent of the book's last kernel while Sphinx is imported. A wrong guess only keeps another core busy for a second."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path

from bookstitch.config.settings import Settings
from bookstitch.files import files, modified_ns, write_atomically
from bookstitch.kernels.parents import Parent

LAST_PARENT = "last-parent"  # a file in the cache


def remember(settings: Settings, parent: Parent) -> None:
    write_atomically(settings.cache / LAST_PARENT, json.dumps(asdict(parent)))


def start_last_parent(root: Path, *, is_preview: bool) -> None:
    """A build starts it only if a notebook has been saved since that parent was last started or used."""
    record = Settings.make(root, root / "_build", {}).cache / LAST_PARENT
    with suppress(OSError, ValueError, TypeError):
        parent = Parent(**json.loads(record.read_bytes()))
        last_use_ns = modified_ns(record)
        if is_preview or any(modified_ns(path) > last_use_ns for path in files(root, ".ipynb")):
            parent.connect().close()
            record.touch()
