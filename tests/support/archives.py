"""Unpacks the archives that this repository keeps for its tests."""

import tarfile
from pathlib import Path


def unpack(path: Path, folder: Path) -> None:
    with tarfile.open(path) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)  # Debian 12's Python, 3.11.2, has no filters
        archive.extractall(folder)
