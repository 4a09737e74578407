"""`Ticket`: what a limit and the users of that limit tell each other, if the limit is kept in the store.

Each limit has one *owner*: the node that runs the partition of `limit_id`. A *requester* is the node that runs an execution which
needs a place, for itself or for one attempt of a call. Each side keeps one row for each ticket, and writes it before it acts:

========= ============================================= ==================================================
phase     the requester                                 the owner
========= ============================================= ==================================================
WAITING   asks                                          queues the ticket by its rank
GRANTED   may begin                                     reserves a place, also in every window, and says so
BEGUN     says so, if the limit has a rate              counts the windows from now
ENDED     says so, and deletes its row once it is heard frees the place; keeps the row until the windows pass
WITHDRAWN the same, for work that has never begun       frees the place, and the reservations too
========= ============================================= ==================================================

**No limit is exceeded.** Work begins only after both rows say GRANTED, and a node that has lost its partition can write neither.
Only the requester's word frees a place: no timeout does. A window counts from the moment at which the owner *hears* of a beginning,
which is never too early. A new owner reads the same rows, so it continues exactly there.

**No place is leaked.** The rows are in the outbox, so whoever adopts a partition finds them. A new requester keeps the tickets of
unfinished executions, and ends those of calls, which run again with new tickets. A message that arrives twice changes nothing,
except that a late WAITING may revive a ticket that has ended. Its requester then refuses the grant, which frees the place.

**A zombie is not counted.** A node that was replaced without knowing it can take no new place. But it may still run, or begin, a
body for which it had a place, after the new requester has ended that ticket.
"""

from __future__ import annotations

import enum
from hashlib import blake2b

import msgspec

from durable.engine.limiting.limiter import EVERY_FUNCTION
from durable.journal import keys
from durable.journal.codec import RowType, pack
from durable.journal.entries import Address, Envelope, EnvelopeKind

SHORT_WINDOW_S = 60.0
"""The longest window that is waited out if nobody knows how much of it was used."""
LIMIT_ID = "durable.limit:"
"""How every `limit_id` begins."""
EVERY_KEY = b""
"""The key of an ended ticket which says that every short window was full at its ``began_ms``."""


class Phase(enum.IntEnum):
    """How far a ticket has come. It never goes back."""

    WAITING = 0
    GRANTED = 1
    BEGUN = 2
    ENDED = 3
    WITHDRAWN = 4


class Ticket(msgspec.Struct, array_like=True):
    """One request for a place in one limit. Times are milliseconds since 1970."""

    token: int
    """A number that tells it from all other tickets."""
    holder: str
    """The id of the execution."""
    is_call: bool
    """Whether it is for one attempt of a call. Otherwise it is for the whole execution."""
    limit: str
    """The name of the limit."""
    key: bytes
    """The `digest` of the limit's ``key``."""
    rank: tuple[float, ...]
    """The lowest goes first."""
    at_once: int | None
    windows: tuple[tuple[float, int], ...]
    """As in `Limit`. The numbers travel with each ticket, because the owner may not have the code."""
    asked_ms: int
    """When the requester read those numbers. The newest ones apply."""
    phase: Phase = Phase.WAITING
    may_begin: bool = True
    """False while the call has yet to pass further limits. The next requester then knows that it has not used up any rate."""
    hold_off_s: float = 0.0
    """For how long the body has closed its lane to its function, by raising `TryAgain`."""
    arrival: int = 0
    """Set by the owner, like the two times below: its number among the limit's tickets, which decides between equal ranks."""
    began_ms: int = 0
    ended_ms: int = 0
    since_ms: int = 0
    """When the wait began, if that was before ``asked_ms``. Only operators need it."""
    function: str = EVERY_FUNCTION
    """The name of the call's function. A ticket that release 0.13 has written has none."""

    @property
    def limit_id(self) -> str:
        return limit_id(self.limit, is_call=self.is_call)

    def envelope(self, *, to_requester: bool, at_ms: int = 0) -> Envelope:
        """Return the ticket as a message. Its sender's address is unique to this phase, so that only a duplicate looks like one."""
        sender, receiver = (self.limit_id, self.holder) if to_requester else (self.holder, self.limit_id)
        address = Address(sender, b"", self.token, self.phase.value)
        return Envelope(EnvelopeKind.TICKET, address, receiver, self.phase.value, self.limit, body_json=pack(self), at_ms=at_ms)


TICKET_ROW = RowType(Ticket)


def limit_id(name: str, *, is_call: bool) -> str:
    """Return the id that places a limit in a partition. Executions are counted apart from calls."""
    return f"{LIMIT_ID}{'calls' if is_call else 'executions'}:{digest(name.encode(errors='replace')).hex()}"


def digest(data: bytes) -> bytes:
    return blake2b(data, digest_size=16).digest()


def key_of(envelope: Envelope) -> bytes:
    """Return the key of a ticket in its sender's outbox."""
    return keys.tickets(envelope.sender.workflow_id) + keys.number(envelope.sender.run, 8)
