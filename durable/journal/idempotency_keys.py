"""The idempotency key of a call, which fits an HTTP header and 255 characters (Stripe's limit) whatever the workflow id is.

>>> key_of("order-7", b"01234567", 0, 4, ENCODING)
'order-7:3031323334353637:0:4'
>>> key_of("order-müller", b"01234567", 0, 4, encoding_for("order-müller"))
'52edf3c7fd48918b3e395336c61d0b88:3031323334353637:0:4'
"""

from __future__ import annotations

from hashlib import sha256

from durable.journal.entries import ENCODING, HASHED_KEYS

_ID_LENGTH_MAX = 220
"""It leaves 35 of the 255 characters to the rest of a key."""


def key_of(workflow_id: str, incarnation: bytes, run: int, sequence_number: int, encoding: int) -> str:
    """Return the key of a call in a run of this encoding. Banks and ``durable.outputs`` remember keys, so none may ever change."""
    if encoding >= HASHED_KEYS and not _fits_header(workflow_id):
        workflow_id = sha256(workflow_id.encode()).hexdigest()[:32]
    return f"{workflow_id}:{incarnation.hex()}:{run}:{sequence_number}"


def encoding_for(workflow_id: str, encoding: int = ENCODING) -> int:
    """Return the encoding of a run that gets new keys, and whose values have ``encoding``."""
    return HASHED_KEYS if encoding == ENCODING and not _fits_header(workflow_id) else encoding


def _fits_header(workflow_id: str) -> bool:
    is_printable_ascii = workflow_id.isascii() and workflow_id.isprintable()
    return is_printable_ascii and len(workflow_id) <= _ID_LENGTH_MAX and not workflow_id.startswith(" ")
