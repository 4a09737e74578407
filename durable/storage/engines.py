"""The table of storage engines. To add one, write a subclass of `DiskStore` in a file of its own, and give it a row here.

Everything else reads this table: the names that `durable.open` accepts, the check that keeps one engine out of another's folder,
reading beside a running program, and the contract tests. An engine's module is imported only when one of its stores is opened, so
its package need not be installed until then.
"""

from __future__ import annotations

from collections.abc import Collection
from fnmatch import fnmatchcase
from pkgutil import resolve_name
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from durable.storage.diskstore import DiskStore


class DiskEngine(NamedTuple):
    """One row of `ENGINES`."""

    home: str
    """Where its subclass of `DiskStore` is, as ``module:Class``."""
    root: str
    """The file at which reading begins. Without it there is no store yet, whatever an interrupted first opening left behind."""
    signs: tuple[str, ...] = ("*",)
    """Patterns of file names that tell it from a later row with the same ``root``. One match is enough."""

    def recognises(self, names: Collection[str]) -> bool:
        """Whether a folder with these files holds a store of this engine."""
        return self.root in names and any(fnmatchcase(name, sign) for name in names for sign in self.signs)

    def load(self) -> type[DiskStore]:
        """Import the engine. Raises `ImportError` if its package is not installed."""
        found: type[DiskStore] = resolve_name(self.home)
        return found


ENGINES = {
    # RocksDB has all of LevelDB's files, so it comes first. Its backups lack IDENTITY.
    "RocksDB": DiskEngine(
        "durable.storage.rocksdb:RocksDBStore",
        root="CURRENT",
        signs=("IDENTITY*", "OPTIONS-*", "rocksdict-config.json", "[0-9]*.sst"),
    ),
    "LevelDB": DiskEngine("durable.storage.leveldb:LevelDBStore", root="CURRENT"),
}
"""The engines, by the name in their class's ``ENGINE``. In lower case, that name is the scheme of a URL: ``leveldb:orders``."""

BY_SCHEME = {name.lower(): engine for name, engine in ENGINES.items()}
DEFAULT_SCHEME = "rocksdb"
"""The engine for a path that names none."""
