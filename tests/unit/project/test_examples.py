"""Every example in a docstring of `durable` or `bookstitch` runs, and shows what it says."""

from __future__ import annotations

import doctest
import importlib
import linecache
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import bookstitch
import pytest

import durable

OPTIONAL = ("durable.notebook", "durable.postgres", "durable.storage.leveldb", "durable.storage.rocksdb")
"""Packages and modules that may need a dependency which is not installed."""


def modules_with_examples(package: ModuleType) -> Iterator[str]:
    """Search the files' text, because some modules run a program when they are imported, and others need a browser."""
    folder = Path(package.__path__[0])
    for path in sorted(folder.rglob("*.py")):
        if ">>> " in path.read_text("utf8"):
            yield ".".join(path.relative_to(folder.parent).with_suffix("").parts).removesuffix(".__init__")


@pytest.mark.parametrize("name", [*modules_with_examples(durable), *modules_with_examples(bookstitch)])
@pytest.mark.usefixtures("own_registrations")
def test_the_examples_run(name: str) -> None:
    if name == "durable.storage.leveldb":  # the book's reference may have imported it with a mock for plyvel
        pytest.importorskip("plyvel")
    try:
        module = importlib.import_module(name)
    except ImportError as missing:
        if not name.startswith(OPTIONAL):
            raise
        pytest.skip(str(missing))
    linecache.clearcache()  # for each docstring, doctest asks the disk about every file in this cache
    assert doctest.testmod(module).failed == 0
