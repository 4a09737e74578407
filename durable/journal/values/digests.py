r"""Records a large argument of a call as its digest, so that a frame which goes to ten steps is stored only once.

A function gets its arguments from the workflow's code, even after a crash. The recorded ones serve only replay, which must notice
if they have changed, and people. So an argument above `BYTES_MAX` is recorded as
``{"\u0024durable.digest":SHA-256,"bytes":LENGTH,"\u0024durable.summary":[…]}``. Notes count neither for the digest nor for the
length.
"""

from __future__ import annotations

import hashlib
import re

import msgspec

from durable.journal.values import marks, summaries

BYTES_MAX = 65_536
"""The longest argument that is recorded whole. It is part of encoding 2, so it can never change."""
_SHOWN_CHARACTERS = 1_000

_split = msgspec.json.Decoder(list[msgspec.Raw] | dict[str, msgspec.Raw]).decode
_lengths_in = re.compile(rb'"\\u0024durable\.digest":"\w+","bytes":(\d+)').findall


def abridged(arguments_json: bytes) -> bytes:
    """Return what a journal keeps of the arguments of a call, which are a list, or an object if any was passed by name."""
    arguments = _split(arguments_json)
    if isinstance(arguments, list):
        return msgspec.json.encode([_abridged(each) for each in arguments])
    return msgspec.json.encode({name: _abridged(each) for name, each in arguments.items()})


def _abridged(argument: msgspec.Raw) -> msgspec.Raw:
    if len(argument) <= BYTES_MAX or len(data := marks.without_notes(whole := bytes(argument))) <= BYTES_MAX:
        return argument
    summary = marks.word(summaries.beginning(whole, _SHOWN_CHARACTERS))
    digest = {marks.DIGEST: hashlib.sha256(data).hexdigest(), "bytes": len(data), marks.SUMMARY: [summary]}
    return msgspec.Raw(marks.stored(msgspec.json.encode(digest)))


def is_digest(recorded: bytes) -> bool:
    """Whether one recorded argument is a digest."""
    return recorded.startswith(b'{"\\u0024durable.digest":')


def is_digest_of(recorded: bytes, argument_json: bytes) -> bool:
    return marks.are_same(recorded, bytes(_abridged(msgspec.Raw(argument_json))))


def whole_length(recorded: bytes) -> int:
    """Return a length that the arguments did not exceed before they were abridged, notes aside."""
    return len(recorded) + sum(map(int, _lengths_in(recorded)))
