"""Makes an idempotency key fit an HTTP header and 255 characters, which is Stripe's limit, whatever the workflow id is.

>>> [stand_in_for(workflow_id, HASHED_KEYS) for workflow_id in ("order-7", "order-müller")]
['order-7', '52edf3c7fd48918b3e395336c61d0b88']
"""

from __future__ import annotations

from hashlib import sha256

from durable.journal.entries import BUILT_INS_AS_TEXT, HASHED_KEYS

_ID_LENGTH_MAX = 220
"""It leaves 35 of the 255 characters to the rest of a key."""


def stand_in_for(workflow_id: str, encoding: int) -> str:
    """Return what the keys of a run with this encoding begin with. Banks remember keys, so this may never change."""
    if encoding < HASHED_KEYS or _fits_header(workflow_id):
        return workflow_id
    return sha256(workflow_id.encode()).hexdigest()[:32]


def encoding_for(workflow_id: str, encoding: int) -> int:
    """Return the encoding of a run that gets new keys, and whose values have ``encoding``."""
    return HASHED_KEYS if encoding == BUILT_INS_AS_TEXT and not _fits_header(workflow_id) else encoding


def _fits_header(workflow_id: str) -> bool:
    is_printable_ascii = workflow_id.isascii() and workflow_id.isprintable()
    return is_printable_ascii and len(workflow_id) <= _ID_LENGTH_MAX and not workflow_id.startswith(" ")
