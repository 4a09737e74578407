"""`Budget`: how much the record of an exception may hold.

An exception is recorded in the event loop, and may carry any amount of data. So writing stops at the budget, and a value beyond it
is left out. A group's members are never left out, or ``except*`` would depend on their number. Only their values are.
"""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

VALUES_BYTES_MAX = 64 * 1024
"""The limit for the arguments of one exception, and again for all its attributes together."""
VALUES_BYTES_MIN = 1024
"""A member of any group keeps its values up to this size: a handler must not miss an order's id because many orders failed."""
_ROOM_PER_VALUE = 4
"""The room that each byte of `Budget.values_bytes` needs in a group: for arguments, attributes, texts and their base64."""


class Budget(msgspec.Struct, frozen=True):
    """The room for one exception, which may be the cause of another, a member of a group, or one of the values of another."""

    members_bytes: int
    """The limit for its members together, if it has any. Beyond that, it is recorded as a `ValueTooLarge`."""
    share_bytes: int
    """Its fair share of the whole record, from which `values_bytes` follows."""
    depth: int = 0
    """How many exceptions are around it."""
    has_traceback: bool = True
    """Whether its traceback is recorded. That of a member or a value is never shown."""

    @classmethod
    def of(cls, value_bytes_max: int) -> Budget:
        """Return the budget of a whole record, on a node with this limit for any value."""
        record_bytes = max(value_bytes_max, _ROOM_PER_VALUE * VALUES_BYTES_MAX)
        return cls(members_bytes=record_bytes, share_bytes=record_bytes)

    @property
    def values_bytes(self) -> int:
        """The limit for its arguments, and again for its attributes."""
        return min(max(self.share_bytes // _ROOM_PER_VALUE, VALUES_BYTES_MIN), VALUES_BYTES_MAX)

    def shared_by(self, member_count: int) -> Budget:
        return replace(self, share_bytes=self.share_bytes // max(member_count, 1))

    def for_part(self, bytes_left: int) -> Budget:
        """Return the budget of an exception among this one's members or values."""
        return Budget(min(bytes_left, self.members_bytes), self.share_bytes, self.depth + 1, has_traceback=False)

    def for_cause(self, used_bytes: int) -> Budget:
        return replace(self, members_bytes=self.members_bytes - used_bytes, depth=self.depth + 1)
