"""The keys in ``DURABLE_KEYS``, which apply wherever the library opens a store, unless the program passes a keyring.

Keys mean that no value may be stored in plain text. But a shell may hold the variable for the sake of another store, and
encryption cannot be undone. So these keys encrypt only a new store. A plain store can be read with them, and refuses new values.

This module does not import ``cryptography`` unless the variable is set.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from durable.errors import StoreError
from durable.world import no_fork

if TYPE_CHECKING:
    from durable.storage.keyring import Keyring

KEYS = "DURABLE_KEYS"


def environment_keyring() -> Keyring | None:
    """Return the keys, or None without the variable. An empty one raises `ValueError`: a secret has probably failed to arrive."""
    if KEYS not in os.environ:
        return None
    with no_fork:
        from durable.storage.keyring import Keyring

    keyring = Keyring.from_env(KEYS)
    keyring._is_implicit = True
    return keyring


def plain_store_error(what: object, remedy: str = "stop its processes and run `durable seal`") -> StoreError:
    return StoreError(
        f"this process has keys, but {what} is not encrypted. Nothing was changed. To encrypt it for good, {remedy}. If the keys "
        f"are meant for another store, unset {KEYS}."
    )
