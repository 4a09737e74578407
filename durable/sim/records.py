"""The records of a run: who sent what, and who came to believe what."""

from __future__ import annotations

from dataclasses import dataclass

from durable.address import NodeAddress
from durable.cluster.membership.member import Member, MemberStatus, NodeId
from durable.cluster.membership.messages import Packet, decode
from durable.errors import ProtocolError
from durable.net.rpc.frames import MEMBERSHIP


@dataclass(frozen=True, slots=True)
class Belief:
    """At ``at`` seconds, ``observer`` came to believe this of a member."""

    at: float
    observer: NodeId
    member: Member
    was: MemberStatus | None

    def __str__(self) -> str:
        was = "unknown" if self.was is None else self.was.name
        return f"believes: {self.member.node_id} was {was}, is {self.member.status.name} {self.member.incarnation}"


@dataclass(frozen=True, slots=True)
class Sent:
    """A membership packet that was sent. ``arrivals`` holds each copy's arrival time, and is empty if it was lost."""

    at: float
    source: NodeId
    target: NodeAddress
    packet: Packet
    arrivals: tuple[float, ...]

    @property
    def copies(self) -> int:
        """How many copies will arrive."""
        return len(self.arrivals)


@dataclass(frozen=True, slots=True)
class Transmission:
    """Any datagram or frame that one machine sends to another, and whether it arrives."""

    at: float
    source: NodeId
    target: NodeAddress
    arrives: bool


@dataclass(frozen=True, slots=True)
class Note:
    """A line of a world's trace."""

    at: float
    who: str
    what: str

    def __str__(self) -> str:
        return f"{self.at:10.6f}  {self.who} {self.what}"


def packet_of(data: bytes) -> Packet | None:
    """The packet in a datagram, a question or an answer; None if it is something else."""
    try:
        return decode(data.removeprefix(MEMBERSHIP))
    except ProtocolError:
        return None
