"""The gossip queue: news waits here for a packet to ride on (piggybacking), and rides a limited number of times.

**Why it exists.** Telling everyone directly costs one member n messages. Passing news on like a rumour only adds a few
passengers to packets that are sent anyway, and reaches everyone in O(log n) rounds.

**How it works.** ``take`` fills a packet with the claims that have travelled least, breaking ties in favour of the newest.
A claim leaves the queue after `rides_max` rides, or when a greater claim about the same member arrives. Suspicions from
different accusers are queued separately, because each is a confirmation (`suspicion`) and must get through.

**Limits.** Delivery is probable, not certain. With ``3 ln(n + 1)`` rides, about one rumour in n**2 misses some member, and
the exchange of whole lists every 30 s repairs that. The queue holds at most one claim per member and accuser, and a member
has at most four accusers.

Source: SWIM, section 4.1 (piggyback, lambda log n, prefer the less gossiped).
"""

from __future__ import annotations

from dataclasses import dataclass
from math import ceil, log

from durable.cluster.membership.member import Claim, MemberStatus, NodeId, rank
from durable.cluster.membership.messages import claim_bytes

RIDES_FACTOR = 3
"""The paper's lambda. A member hears a rumour about as many times as each member passes it on. So a given member misses it
with a probability of about exp(-3 ln n) = n**-3, and the chance that any member misses it is n**-2.
"""


def rides_max(members: int) -> int:
    """How many times a member sends each claim (the retransmit limit): 3 ln(n + 1), where n is ``members``, including itself.

    >>> [rides_max(n) for n in (1, 5, 50, 1000)]
    [3, 6, 12, 21]
    """
    return ceil(RIDES_FACTOR * log(members + 1))


@dataclass(slots=True)
class _Passenger:
    claim: Claim
    size_bytes: int
    number: int
    rides: int = 0


class GossipQueue:
    """The claims that are waiting for a ride."""

    def __init__(self) -> None:
        self._waiting: dict[NodeId, dict[NodeId, _Passenger]] = {}
        """Indexed by member and then by accuser, so that merging a whole member list takes linear time."""
        self._number = 0
        """Counts the claims added, so that newer ones can go first."""

    def __len__(self) -> int:
        return sum(map(len, self._waiting.values()))

    def __bool__(self) -> bool:
        return bool(self._waiting)

    def __contains__(self, node_id: NodeId) -> bool:
        """Whether a claim about this member is still queued."""
        return node_id in self._waiting

    def add(self, claim: Claim) -> None:
        """Queue a claim in place of any lesser ones about the same member. Ignore it if a greater one is queued."""
        about = self._waiting.setdefault(claim.node_id, {})
        # All queued claims about one member have the same rank, so comparing with the first is enough.
        for passenger in list(about.values())[:1]:
            if rank(passenger.claim) > rank(claim):
                return
            if rank(passenger.claim) < rank(claim):
                about.clear()
        self._number += 1
        # Only suspicions are kept per accuser. Any other claim means the same whoever makes it.
        accuser = claim.origin if claim.status is MemberStatus.SUSPECT else claim.node_id
        about[accuser] = _Passenger(claim, claim_bytes(claim), self._number)

    def clear(self) -> None:
        """Empty the queue."""
        self._waiting.clear()

    def take(self, room_bytes: int, rides: int, without: tuple[Claim, ...] = ()) -> tuple[Claim, ...]:
        """Return the claims for one packet, least travelled first, within ``room_bytes``. Each uses up one of its ``rides``."""
        if not self._waiting:
            return ()
        taken: list[Claim] = []
        waiting = [
            (node_id, accuser, passenger) for node_id, about in self._waiting.items() for accuser, passenger in about.items()
        ]
        for node_id, accuser, passenger in sorted(waiting, key=_least_travelled):
            if passenger.size_bytes > room_bytes or passenger.claim in without:
                continue
            room_bytes -= passenger.size_bytes
            taken.append(passenger.claim)
            passenger.rides += 1
            if passenger.rides >= rides:
                about = self._waiting[node_id]
                del about[accuser]
                if not about:
                    del self._waiting[node_id]
        return tuple(taken)


def _least_travelled(item: tuple[NodeId, NodeId, _Passenger]) -> tuple[int, int]:
    return item[2].rides, -item[2].number
