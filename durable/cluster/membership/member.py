"""Members, and the total order on claims about them: the greater claim wins, in whatever order they arrive.

**Why it exists.** Gossip arrives late, twice, and out of order. For two members that have heard the same claims to agree,
merging must be commutative. It is if claims are totally ordered and a merge keeps the greater one. That needs neither a
vote nor a clock.

**How it works.** A claim is compared field by field, in the order of `SUPERSEDES`. Only the member itself
raises its boot number and its incarnation, so only the member itself can overrule what others say about it.

A claim is filtered through `HEARD` before it is compared. Another node's verdict of DEAD is only a suspicion here, which
the member can refute until this node's own timer expires. And only the member itself can say that it has left.

===========  ===================  ====================  ======================================================
claimed      by the member        by another            because
===========  ===================  ====================  ======================================================
ALIVE        ALIVE                ALIVE                 the incarnation in it was raised by the member itself
SUSPECT      (ignored)            SUSPECT               nobody suspects itself
DEAD         (ignored)            SUSPECT               one slow observer must not bury a member for everyone
LEFT         LEFT                 (ignored)             only the member itself can decide to leave
===========  ===================  ====================  ======================================================

**Limits.** A member that holds the cluster's key and lies about another's incarnation is believed. SWIM does not tolerate
Byzantine faults.

Source: SWIM (Das, Gupta, Motivala 2002), section 4.2, where incarnation numbers order claims. The boot number
is ours: without it an old suspicion with a high incarnation would kill a process that was just restarted
under the same name.
"""

from __future__ import annotations

from enum import IntEnum
from operator import attrgetter
from typing import Annotated, NewType

from msgspec import Meta, Struct

from durable.address import NodeAddress as NodeAddress  # stored failures look for it here

NodeId = NewType("NodeId", str)
"""A member's name, unique in its cluster: 1 to 64 characters."""

NAME_CHARS_MAX = 64
COUNTER_MAX = 2**53 - 1
_Name = Annotated[NodeId, Meta(min_length=1, max_length=NAME_CHARS_MAX)]
_Counter = Annotated[int, Meta(ge=0, le=COUNTER_MAX)]


class MemberStatus(IntEnum):
    """What a node believes about a member of its cluster. If two claims about a member have the same `Member.incarnation`, the
    later status in this order wins: ALIVE, SUSPECT, DEAD, LEFT. The numeric values are part of the wire format."""

    ALIVE = 0
    """The member is believed to be running."""
    SUSPECT = 1
    """The member has failed to answer a probe. It is declared dead unless it shows in time that it is alive."""
    DEAD = 2
    """The member was suspected, and did not show in time that it is alive."""
    LEFT = 3
    """The member has announced that it stops, or that it leaves the cluster."""

    @property
    def is_live(self) -> bool:
        """Whether the status is ALIVE or SUSPECT. Such a member is still probed, and stays on the hash ring."""
        return self <= MemberStatus.SUSPECT


class Member(Struct, frozen=True):
    """One node of a cluster, as another node, or the node itself, sees it in its list of members."""

    node_id: NodeId
    """The member's name, unique in its cluster."""
    address: NodeAddress
    """The address at which other nodes reach the member."""
    status: MemberStatus
    """Whether the member is believed to be alive, suspected, dead, or to have left."""
    incarnation: int
    """A counter that the member raises to refute a claim that it is suspect or dead. It starts at 0 after each restart."""
    boot: int
    """A number that grows with each restart of the member's process, so that news about an earlier process can be ignored."""
    since: float
    """When the member entered its status, in seconds on the observing node's clock. In a `NodeView`, it is the seconds that have
    passed since then."""


class Claim(Struct, frozen=True, array_like=True):
    """A statement by ``origin`` about ``node_id``: the unit of gossip (SWIM's membership update).

    ``boot`` identifies one *life* of the member, and grows with each restart of its process. ``incarnation`` starts at 0 in
    each life, and the member raises it to refute a suspicion. ``origin`` stays the same when the claim is passed on, and plays no
    part in the order of claims.
    """

    node_id: _Name
    address: NodeAddress
    boot: _Counter
    incarnation: _Counter
    status: MemberStatus
    origin: _Name


SUPERSEDES = (
    ("boot", "a restart outranks everything said about earlier lives"),
    ("incarnation", "the member itself has refuted the earlier claims"),
    ("status", "within one incarnation: ALIVE < SUSPECT < DEAD < LEFT"),
    ("address", "two processes with one name and one boot number: any rule will do, as long as everyone uses it"),
)
"""The order over claims, most important first: (field, why)."""

rank = attrgetter(*(field for field, _ in SUPERSEDES))
"""The sort key of a `Claim` or a `Member` in that order."""


def supersedes(claim: Claim, belief: Claim | Member) -> bool:
    """Whether the claim is strictly greater than what is known of the same member.

    >>> alive = Claim(NodeId("b"), NodeAddress("b"), 1, 0, MemberStatus.ALIVE, NodeId("b"))
    >>> suspect = Claim(NodeId("b"), NodeAddress("b"), 1, 0, MemberStatus.SUSPECT, NodeId("a"))
    >>> supersedes(suspect, alive), supersedes(alive, alive)
    (True, False)
    """
    return bool(rank(claim) > rank(belief))


BY_ITSELF = True
BY_ANOTHER = False

HEARD: dict[tuple[MemberStatus, bool], MemberStatus | None] = {
    (MemberStatus.ALIVE, BY_ITSELF): MemberStatus.ALIVE,
    (MemberStatus.ALIVE, BY_ANOTHER): MemberStatus.ALIVE,
    (MemberStatus.SUSPECT, BY_ITSELF): None,
    (MemberStatus.SUSPECT, BY_ANOTHER): MemberStatus.SUSPECT,
    (MemberStatus.DEAD, BY_ITSELF): None,
    (MemberStatus.DEAD, BY_ANOTHER): MemberStatus.SUSPECT,
    (MemberStatus.LEFT, BY_ITSELF): MemberStatus.LEFT,
    (MemberStatus.LEFT, BY_ANOTHER): None,
}
"""The status under which a claim is recorded, or None if the claim is ignored."""


def claim_to_record(claim: Claim) -> Claim | None:
    """Return the claim as this node records it, or None if its origin may not make it."""
    is_by_itself = claim.origin == claim.node_id
    recorded_status = HEARD[claim.status, is_by_itself]
    if recorded_status is None:
        return None
    if recorded_status is claim.status:
        return claim
    return Claim(claim.node_id, claim.address, claim.boot, claim.incarnation, recorded_status, claim.origin)
