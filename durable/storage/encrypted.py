"""`SealedStore`: a wrapper around a store that encrypts every value on its way to the disk.

The keys of rows stay readable, because they have to sort. They hold ids and times. An empty value stays empty.

Three kinds of row describe a sealed store:

============== =================================================================================================================
`FORMAT_KEY`   `SEALED_FORMAT`, in clear. A process without keys refuses the store, and so does a version that cannot decrypt.
               In an upgraded store it is `UPGRADED_FORMAT`, sealed
`PROOF_KEY`    one for each key that has sealed anything, sealed with that key. A missing or wrong key is found at opening
`_MIXED`       present while values from before the first key may be left. Without it, a plain value counts as damage
============== =================================================================================================================

Limits: somebody who can write the files can still delete a row, or put back an older value of it.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import starmap
from typing import Generic, TypeVar

from durable.errors import StoreCorrupted, StoreError
from durable.journal import keys
from durable.ports import Batch, Snapshot, Store, Write
from durable.storage.diskstore import DiskStore
from durable.storage.environment_keys import plain_store_error
from durable.storage.format import (
    FORMAT,
    FORMAT_KEY,
    MARK,
    MOVED_TO_KEY,
    PROOF_KEY,
    SEALED_FORMAT,
    UPGRADED_FORMAT,
    check_format,
    is_sealed,
    moved_to,
)
from durable.storage.keyring import Keyring
from durable.storage.queries import NodeStorage, clock_write

BATCH_BYTES = 4 << 20
_MIXED = keys.NODE + b"sealed-in-part"
R = TypeVar("R", bound=Snapshot)


class SealedReader(Generic[R]):
    """Decrypts what it reads from ``inner``. Raises `StoreError` at once if the ring lacks a key that the store needs."""

    def __init__(self, inner: R, keyring: Keyring) -> None:
        self.inner = inner
        self.keyring = keyring
        for key, proof in list(inner.scan(PROOF_KEY)):
            if keyring.unseal(key, proof) is None:
                problem = "has another key under that number" if key[-1] in keyring else "lacks it"
                raise StoreError(f"the store is encrypted with key {key[-1]}, and the keyring {problem}. Nothing was changed.")
        self._is_mixed = keyring.unseal(_MIXED, inner.get(_MIXED) or b"") is not None

    def get(self, key: bytes) -> bytes | None:
        value = self.inner.get(key)
        return value and self._row(key, value)[1]

    def scan(self, prefix: bytes, *, start: bytes | None = None, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        return starmap(self._row, self.inner.scan(prefix, start=start, reverse=reverse))

    def close(self) -> None:
        self.inner.close()

    def _row(self, key: bytes, value: bytes) -> tuple[bytes, bytes]:
        if value.startswith(MARK):
            if (plain := self.keyring.unseal(key, value)) is not None:
                return key, plain
        elif key == FORMAT_KEY:
            return key, keys.number(FORMAT)  # the format of the decrypted rows
        elif not value or self._is_mixed or key == MOVED_TO_KEY:
            return key, value
        raise StoreCorrupted(f"the row {key!r} is damaged, or was written without the keys. Restore the store from a backup.")


class SealedStore(SealedReader[Store]):
    """Implements `durable.ports.Store`. Make one with `around`."""

    @classmethod
    def around(cls, store: Store, keyring: Keyring) -> SealedStore:
        """Check the keys, and record durably that the newest one is in use. The store may be new, plain or sealed."""
        if moved_to(store) is not None:
            check_format(store)
        proof = PROOF_KEY + bytes([keyring.newest])
        if (sealed := cls(store, keyring)).get(proof) is None:
            upgraded = keys.number(UPGRADED_FORMAT)
            is_upgraded = upgraded in (store.get(FORMAT_KEY), sealed.get(FORMAT_KEY))
            batch = [
                (FORMAT_KEY, keyring.seal(FORMAT_KEY, upgraded) if is_upgraded else keys.number(SEALED_FORMAT)),
                (proof, keyring.seal(proof, b"")),
            ]
            if not is_sealed(store) and check_format(store) is not None:
                first_key, _ = next(store.scan(b""))
                if keyring._is_implicit and first_key < keys.NODE:  # a store that has only a node's own rows holds no values
                    raise plain_store_error("the store")
                batch.append((_MIXED, keyring.seal(_MIXED, b"")))
            store.write(batch)
            store.sync()
        return cls(store, keyring)

    def write(self, batch: Batch) -> None:
        seal = self.keyring.seal
        self.inner.write([(key, value and seal(key, value)) for key, value in batch])

    def sync(self) -> None:
        self.inner.sync()

    def snapshot(self) -> Snapshot:
        return SealedReader(self.inner.snapshot(), self.keyring)


def _drop_search_rows(store: SealedStore) -> None:
    """Their keys hold hashes of labels and of the names of workflows, from before the first key."""
    for partition in range(keys.PARTITIONS):
        rows: list[Write] = [(key, None) for table in keys.BY_SEARCH for key, _ in store.scan(keys.table(partition, table))]
        if (storage := NodeStorage(store)).is_searchable(partition) and rows:
            rows.append(clock_write(partition, storage.clock_ms(partition), indexed=True))
        store.write(rows)


def seal_all(store: DiskStore, keyring: Keyring) -> int:
    """Rewrite every value with the newest key, and return how many there are. Afterwards the store needs no other key, and its
    files hold no older form of a value. If this is interrupted, the store still opens with the same ring."""
    sealed = SealedStore.around(store, keyring)
    batch: list[Write] = []
    count = size = 0
    _drop_search_rows(sealed)
    for key, value in sealed.scan(b""):
        if value and (key, value) != (FORMAT_KEY, keys.number(FORMAT)):
            batch.append((key, value))
            count = count + (key != FORMAT_KEY)
            size = size + len(key) + len(value)
        if size > BATCH_BYTES:
            sealed.write(batch)
            batch = []
            size = 0
    retired = [key for key, _ in store.scan(PROOF_KEY) if key[-1] != keyring.newest]
    sealed.write(batch + [(key, None) for key in (*retired, _MIXED)])
    store.compact()
    return count
