"""The row that records a store's format: plain, encrypted, or moved to a database."""

from __future__ import annotations

from durable.errors import StoreCorrupted, StoreError
from durable.journal import keys
from durable.ports import Reader

FORMAT = 1
"""The first format. Such a store gets `UPGRADED_FORMAT` when it is opened for writing."""
UPGRADED_FORMAT = 2
"""The same rows, but runs may have encoding 2. In an encrypted store the number itself is sealed, because any number in clear
stands for `FORMAT` there."""
SEALED_FORMAT = 0x100 | FORMAT
"""The same rows with their values encrypted: see `durable.storage.encrypted`."""
MOVED_FORMAT = 0x200 | FORMAT
"""The same rows, after ``durable move`` has copied them to a database. No version of this library runs such a store."""
MARK = b"\xc1gcm\xc1"
"""Begins a sealed value. Neither JSON nor msgpack can begin with 0xc1, so no plain value does, with or without a checksum."""
PROOF_KEY = keys.NODE + b"sealed-with"
ENCRYPTED = "the store is encrypted. Nothing was changed; set DURABLE_KEYS, or open it with NodeConfig(keyring=...)."
FORMAT_KEY = keys.NODE + b"format"
MOVED_TO_KEY = keys.NODE + b"moved-to"


def is_sealed(store: Reader) -> bool:
    found = store.get(FORMAT_KEY) or b""
    return _says_sealed(found) or (found == keys.number(MOVED_FORMAT) and any(store.scan(PROOF_KEY)))


def _says_sealed(found: bytes) -> bool:
    return found == keys.number(SEALED_FORMAT) or found.startswith(MARK)


def moved_to(store: Reader) -> str | None:
    """Return the database that a store was moved to, without its password, or None."""
    return (store.get(MOVED_TO_KEY) or b"").decode() or None


def check_format(store: Reader) -> int | None:
    """Return the format, or None for an empty store. Raises `StoreError` if this version cannot run the store as it is."""
    found = store.get(FORMAT_KEY)
    if found is None:
        return None
    if _says_sealed(found):
        raise StoreError(ENCRYPTED)
    if (database := moved_to(store)) is not None:
        raise StoreError(
            f"the store was moved to {database}, and its executions continue there. Nothing was changed; open that database "
            "instead. If `durable move` was interrupted, run it again."
        )
    if found not in (keys.number(FORMAT), keys.number(UPGRADED_FORMAT)):
        raise StoreCorrupted(
            f"the store has format {int.from_bytes(found, 'big')}, and this version of durable reads formats up to "
            f"{UPGRADED_FORMAT}. Nothing was changed; open it with the version that wrote it."
        )
    return int.from_bytes(found, "big")
