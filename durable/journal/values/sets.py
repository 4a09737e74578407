"""Puts the members of a set in an order that is the same in every process. Python's own order depends on a random seed."""

from __future__ import annotations

from typing import Any

import msgspec

from durable.journal.values import marks


def in_order(items: list[Any]) -> list[Any]:
    """Sort the forms of the members of a set: text and numbers as Python does, and others by what replay compares of their JSON.

    >>> in_order([10, 9]), msgspec.json.encode(in_order([10, 9, None]))
    ([9, 10], b'[10,9,null]')
    """
    kinds = {type(item) for item in items}
    if len(kinds) <= 1 and kinds <= {int, str, float, bytes}:
        return sorted(items)
    written = sorted(map(msgspec.json.encode, items), key=lambda data: marks.without_notes(marks.stored(data)))
    return [msgspec.Raw(data) for data in written]
