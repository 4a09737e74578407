"""`Budget`: how much the record of an exception may hold.

An exception is recorded in the event loop, and may carry any amount of data. So writing stops at the budget, and a value beyond it
is left out. A group's members are never left out, or ``except*`` would depend on their number. Only their values are.
"""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

VALUES_BYTES_MAX = 64 * 1024
VALUES_BYTES_MIN = 1024
"""A member of any group keeps its values up to this size: a handler must not miss an order's id because many orders failed."""


class Budget(msgspec.Struct, frozen=True):
    """The room for one exception, which may be the cause of another, a member of a group, or one of the values of another."""

    members_bytes: int
    """The limit for its members together, if it has any. Beyond that, it is recorded as a `ValueTooLarge`."""
    values_bytes: int = VALUES_BYTES_MAX
    """The limit for its arguments, and again for all its attributes together."""
    depth: int = 0
    """How many exceptions are around it."""
    has_traceback: bool = True
    """Whether its traceback is recorded. That of a member or a value is never shown."""

    def shared_by(self, member_count: int) -> Budget:
        return replace(self, values_bytes=max(self.values_bytes // member_count, VALUES_BYTES_MIN))

    def for_part(self) -> Budget:
        """Return the budget of an exception among this one's members or values."""
        return replace(self, depth=self.depth + 1, has_traceback=False)

    def for_cause(self, used_bytes: int) -> Budget:
        return replace(self, members_bytes=self.members_bytes - used_bytes, depth=self.depth + 1)
