"""Fetches a module when the reader's code first imports it. This module runs in the browser.

A page starts with only the modules that the author's code imports. The rest of the standard library, the rest of the book's library
and each of `bookstitch_packages` are archives beside it, which most readers never download.
"""

from __future__ import annotations

import io
import json
import site
import sys
import zipfile
from collections.abc import Callable, Sequence
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from types import ModuleType
from typing import Any


class Archives:
    """The last finder of `sys.meta_path`. ``download`` waits for the file at an address, and returns a JavaScript array."""

    def __init__(self, modules: dict[str, list[str]], download: Callable[[str], Any]) -> None:
        self.modules = modules  # the names of the modules in each archive, by its address
        self.download = download
        self.unpacked: set[str] = set()

    def unpack(self, address: str, folder: Path) -> None:
        """Fetch an archive once. Raises `ImportError` if the download fails; the next call tries again."""
        if address in self.unpacked:
            return
        try:
            with zipfile.ZipFile(io.BytesIO(self.download(address).to_bytes())) as archive:
                archive.extractall(folder)
        except Exception as error:
            raise ImportError(f"{address.rpartition('/')[2]} could not be loaded: {error}") from None
        self.unpacked.add(address)
        # Forget the old listings. `importlib.invalidate_caches` would import modules, which may have to be fetched in turn.
        for place in [place for place in sys.path_importer_cache if Path(place).is_relative_to(folder)]:
            del sys.path_importer_cache[place]

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        addresses = [address for address, names in self.modules.items() if name in names]
        folder = Path(site.getsitepackages()[0])
        for address in addresses:
            self.unpack(address, folder)
        return PathFinder.find_spec(name, [str(folder.joinpath(*name.split(".")[:-1]))]) if addresses else None


def install(modules: str, download: Callable[[str], Any]) -> None:
    """Prepare a Python that has just started. ``modules`` is JSON."""
    sys.path[:] = [entry or str(Path.cwd()) for entry in sys.path]  # the bundle is here, and a cell runs elsewhere
    sys.meta_path.append(Archives(json.loads(modules), download))


def unpack(address: str, folder: Path) -> None:
    """Fetch an archive that holds data files instead of modules."""
    next(finder for finder in sys.meta_path if isinstance(finder, Archives)).unpack(address, folder)
