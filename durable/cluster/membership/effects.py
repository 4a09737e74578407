"""Effects: the membership core's instructions. A shell carries them out in order and decides nothing.

=================  ============================================================================
effect             the shell
=================  ============================================================================
Send               encrypts the packet and sends it as one datagram, which may be lost
Stream             sends it over a new connection, or over the one on which the request arrived
MemberChanged      updates the ring and notifies its listeners
Joined             learns that a seed has admitted us and sent the member list
JoinRefused        logs the reason, and stops if the refusal is final
OtherClusterHeard  logs that two clusters with the same name can reach each other
Displaced          stops with an error, because another process has our name and outranks us
Left               may close, because our departure has been announced
=================  ============================================================================
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, TypeAlias

if TYPE_CHECKING:
    from durable.address import NodeAddress
    from durable.cluster.membership.member import Claim, Member, MemberStatus, NodeId
    from durable.cluster.membership.messages import Packet


@dataclass(frozen=True, slots=True)
class Send:
    """One datagram."""

    to: NodeAddress
    packet: Packet


@dataclass(frozen=True, slots=True)
class Stream:
    """One frame on a connection."""

    to: NodeAddress
    packet: Packet


@dataclass(frozen=True, slots=True)
class MemberChanged:
    """An event of `ClusterNode.events`: a member is new, has restarted, or has another status or address."""

    member: Member
    """The member, as it is after the change."""
    was: MemberStatus | None
    """The member's status before the change, or None if the member is new."""


@dataclass(frozen=True, slots=True)
class Joined:
    """``seed`` let us in."""

    seed: NodeId


@dataclass(frozen=True, slots=True)
class JoinRefused:
    """A seed refused to admit us. The core keeps trying unless the refusal is ``final``."""

    seed: NodeId
    address: NodeAddress
    why: str
    final: bool


@dataclass(frozen=True, slots=True)
class OtherClusterHeard:
    """``node`` belongs to another cluster that has the same name as ours. Only the first such packet is reported."""

    node: NodeId
    address: NodeAddress


@dataclass(frozen=True, slots=True)
class Displaced:
    """Another process uses our name. The core has stopped."""

    by: Claim


@dataclass(frozen=True, slots=True)
class Left:
    """We have told the others that we are leaving. The core has stopped."""


Effect: TypeAlias = Send | Stream | MemberChanged | Joined | JoinRefused | OtherClusterHeard | Displaced | Left
