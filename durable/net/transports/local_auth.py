"""`LocalAuth`: a seal for connections on one machine. Both ends prove that they have the key, and nothing is encrypted.

**Why it exists.** Every user of a machine can reach its loopback address. So access depends on a key in a file, and the file's
permissions decide who has it.

**How it works.** Caller and acceptor each send 32 random bytes. The acceptor answers with a code (BLAKE2b, keyed) over both; the
caller puts another one before its first frame. Nothing that was recorded can be used again, and neither end learns the key from
the other.

**Limits.** For the loopback address, where only an administrator can read along or change what is sent.
"""

from __future__ import annotations

from collections.abc import Callable
from hashlib import blake2b
from hmac import compare_digest
from typing import TYPE_CHECKING

from durable.net.transports.encryption import HELLO_BYTES, RANDOM_BYTES, TAG_BYTES, Channel, Rejected, Unsealed

if TYPE_CHECKING:
    from durable.ports import Entropy


class LocalAuth(Unsealed):
    """``key`` is called for each greeting, because every new host has a new key."""

    def __init__(self, key: Callable[[], bytes], entropy: Entropy) -> None:
        super().__init__()
        self._key = key
        self._entropy = entropy

    def hello(self) -> bytes:
        return super().hello()[:-RANDOM_BYTES] + self._entropy.random_bytes(RANDOM_BYTES)

    def welcome(self, hello: bytes) -> tuple[bytes, Channel]:
        super().welcome(hello)  # it is one of ours
        greeting = self.hello()
        both = hello + greeting
        return greeting + self._proof(b"acceptor", both), _AuthenticatedChannel(self._proof(b"caller", both), is_caller=False)

    def enter(self, hello: bytes, welcome: bytes) -> Channel:
        both = hello + welcome[:HELLO_BYTES]
        if not compare_digest(welcome[HELLO_BYTES:], self._proof(b"acceptor", both)):
            raise Rejected("another key")
        return _AuthenticatedChannel(self._proof(b"caller", both), is_caller=True)

    def _proof(self, who: bytes, both: bytes) -> bytes:
        return blake2b(both, key=self._key(), person=who, digest_size=TAG_BYTES).digest()


class _AuthenticatedChannel:
    """The caller's first frame begins with its proof."""

    foreign = False

    def __init__(self, proof: bytes, *, is_caller: bool) -> None:
        self._to_send, self._to_see = (proof, b"") if is_caller else (b"", proof)

    def seal(self, frame: bytes) -> bytes:
        proof, self._to_send = self._to_send, b""
        return proof + frame

    def open(self, sealed: bytes) -> bytes:
        proof, self._to_see = self._to_see, b""
        if not compare_digest(sealed[: len(proof)], proof):
            raise Rejected("another key")
        return sealed[len(proof) :]
