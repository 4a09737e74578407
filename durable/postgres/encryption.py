"""`Cipher`: how values are encrypted on their way to the database, and which keys a schema needs.

A sealed value has the form that `durable.storage.keyring` describes, and goes into a column of bytes that the schema has anyway.
For each key that has sealed anything, one row of ``durable.rows`` holds a *proof*: an empty value, sealed with that key. A process
refuses a schema unless it can open every proof, and it seals with the newest key that has one.

A new key gets its proof only while no worker is running, because the others might lack it. So workers can be given a further key
one at a time, and none ever meets a row that it cannot read.

Limits: plain values are still accepted, since a schema may hold them from before its first key. Keys therefore hide values, and
reveal a change to a sealed one, but do not stop somebody who may write to the tables from adding rows.
"""

from __future__ import annotations

import base64
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from durable.errors import StoreError
from durable.postgres.copies import IS_COPIED
from durable.storage.environment_keys import KEYS, plain_store_error
from durable.storage.format import MARK, PROOF_KEY

if TYPE_CHECKING:
    from durable.storage.keyring import Keyring

_PROOF_BYTES = 42
_ROW = f"decode('{PROOF_KEY.hex()}', 'hex')"
PROOFS = f"select (select encode(value, 'hex') from durable.rows where workflow_id = '' and digest = sha256({_ROW}))"
"""Returns the proofs as one text, which every driver reads alike, or null for a plain schema."""
DROP_PROOFS = f"delete from durable.rows where workflow_id = '' and digest = sha256({_ROW})"
_ADD_PROOF = f"""
    insert into durable.rows as r values ('', sha256({_ROW}), {_ROW}, %s)
    on conflict (workflow_id, digest) do update set value = r.value || excluded.value"""
_HAS_WORKERS = """
    select exists (select from durable.workers where renewed_at + lease > clock_timestamp()
                   and (session < 0 or not pg_try_advisory_xact_lock_shared(session)))"""
_WAS_USED = "select exists (select from durable.partitions where epoch > 0) or exists (select from durable.requests)"
_IN_JSON = b'"' + base64.b64encode(MARK)[:6]
_ADVICE = f"Give this process the keys: set {KEYS}, or pass keyring=...."

Run = Callable[..., Any]
"""Runs a statement with its arguments in a transaction, and returns its cursor."""


class Cipher:
    """Seals and opens the values of one schema. It changes nothing until `fit` has found that the schema is encrypted."""

    def __init__(self, keyring: Keyring | None = None, *, is_worker: bool = False) -> None:
        self.keyring = keyring
        self.is_worker = is_worker
        self._sealing: Keyring | None = None
        """The same keys, with the schema's newest one in use. It stays if a restore loses all proofs."""
        self.proofs: str | None = None
        """The last answer to `PROOFS` that has fitted."""

    @classmethod
    def without_proofs(cls, keyring: Keyring | None) -> Cipher:
        """Return the cipher for a database that holds only the results of transactions. It seals with the newest key."""
        cipher = cls(keyring)
        cipher._sealing = keyring
        return cipher

    @property
    def is_on(self) -> bool:
        return self._sealing is not None

    def fit(self, proofs: str | None, what: str) -> None:
        """Take the answer to `PROOFS`. Raises `StoreError` if a key is missing or wrong."""
        if not proofs:
            self.proofs = None
            return
        if self.keyring is None:
            raise StoreError(f"{what} is encrypted. Nothing was changed. {_ADVICE}")
        data = bytes.fromhex(proofs)
        by_number = {data[at + len(MARK)]: data[at : at + _PROOF_BYTES] for at in range(0, len(data), _PROOF_BYTES)}
        for number, proof in sorted(by_number.items()):
            if self.keyring.unseal(PROOF_KEY, proof) is None:
                problem = "has another key under that number" if number in self.keyring else "lacks it"
                raise StoreError(f"{what} is encrypted with key {number}, and the keyring {problem}. Nothing was changed.")
        if self._sealing is None or self._sealing.newest != max(by_number):
            self._sealing = self.keyring._sealing_with(max(by_number))
        self.proofs = proofs

    @property
    def has_unused_keys(self) -> bool:
        """Whether this is a client of a plain schema, whose keys may be meant for another store. It must send no values."""
        return self.keyring is not None and self.keyring._is_implicit and not self.is_worker and not self.is_on

    @property
    def is_unproven(self) -> bool:
        """Whether this process is to bring in the schema's first key. It must then write nothing before `prove`."""
        return self.keyring is not None and self.proofs is None and not self.has_unused_keys

    def wants_proof(self) -> bool:
        """Whether `prove` has anything to do. Only a worker brings in a further key."""
        return self.is_unproven or (self.is_worker and self._has_newer_key())

    def _has_newer_key(self) -> bool:
        return self.keyring is not None and self._sealing is not None and self._sealing.newest != self.keyring.newest

    def prove(self, run: Run, what: str) -> bool:
        """Begin to use the newest key, unless workers are running. Returns whether it is in use. Raises `StoreError` if the schema
        has to stay plain."""
        assert self.keyring is not None
        run("lock table durable.workers in exclusive mode")
        self.fit(run(PROOFS).fetchone()[0], what)
        if self.keyring._is_implicit and not self.is_on and run(_WAS_USED).fetchone()[0]:
            raise plain_store_error(what)
        if run(_HAS_WORKERS).fetchone()[0]:
            if self.is_unproven:
                raise StoreError(f"{what} has workers without keys, and they could not read what is encrypted. Stop them first.")
            return False
        run(f"delete from durable.workers where not {IS_COPIED}")  # one that only seems dead has to check its keys again
        if self.is_unproven or self._has_newer_key():
            run(_ADD_PROOF, self.keyring.seal(PROOF_KEY, b""))
        self.fit(run(PROOFS).fetchone()[0], what)
        return True

    def seal(self, place: bytes, value: bytes) -> bytes:
        """Encrypt a value so that it opens only at this place. An empty value stays empty."""
        return self._sealing.seal(place, value) if self._sealing is not None and value else value

    def open(self, place: bytes, value: bytes) -> bytes:
        """Decrypt a value. A plain or damaged one comes back as it is, and its reader reports the damage.

        Raises `StoreError` if a key has come since this client last looked. A worker has every key.
        """
        if not value.startswith(MARK):
            return value
        number = int.from_bytes(value[len(MARK) : len(MARK) + 1], "big")
        if self.keyring is not None and number in self.keyring:
            return self.keyring.unseal(place, value) or value
        if self.is_worker:
            return value
        raise StoreError(f"a value in the database is encrypted with key {number}, which this process lacks. {_ADVICE}")

    def seal_json(self, place: str, value: bytes) -> str:
        """Like `seal`, for a json column."""
        return f'"{base64.b64encode(self.seal(place.encode(), value)).decode()}"' if self.is_on else value.decode()

    def open_json(self, place: str, text: str) -> bytes:
        value = text.encode()
        return self.open(place.encode(), base64.b64decode(value[1:-1])) if value.startswith(_IN_JSON) else value


def not_encrypted_yet(what: str) -> StoreError:
    return plain_store_error(what, "start its first worker with the keys, or run `durable seal` if it has been used")


PLAIN = Cipher(is_worker=True)
"""For a schema without keys."""
