"""Remembers the files that runs have left on this machine, so that a later run does not take them for the author's.

A file is the author's again as soon as anything else changes it.
"""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import NamedTuple

from bookstitch.caching import store
from bookstitch.caching.file_tracer import version_of
from bookstitch.caching.traces import Version
from bookstitch.config.settings import Settings
from bookstitch.files import write_atomically
from bookstitch.notebooks.discovery import Key, Notebook


class Product(NamedTuple):
    """A file as a run has left it."""

    modified_ns: int
    notebook: Key | None = None  # the last one that wrote it
    is_made: bool = True  # False for a file of the author's that a run has changed
    is_answer: bool = False
    is_guess: bool = False  # it has only appeared during a run, so the author may have saved it

    def has_version(self, version: Version) -> bool:
        return version is not None and version[1] == self.modified_ns


def load(settings: Settings) -> dict[Path, Product]:
    products = {}
    for name, fields in store.read(settings.cache / "products.json").items():
        path = Path(os.path.normpath(settings.root / name))
        products[path] = Product(*fields) if isinstance(fields, list) else Product(fields)  # version 0.5 kept only the time
    return products


def save(settings: Settings, products: dict[Path, Product]) -> None:
    product_by_name = {settings.name(path): product for path, product in products.items()}
    write_atomically(settings.cache / "products.json", json.dumps(product_by_name))


def made_by(settings: Settings, demo: Notebook) -> dict[Path, Product]:
    """Return the files that any run of a notebook has made, and that are still as it left them."""
    own_products = {path: product for path, product in load(settings).items() if product.notebook == demo.key and product.is_made}
    return {path: product for path, product in own_products.items() if product.has_version(version_of(path))}
