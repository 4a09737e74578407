"""Which nodes are alive: SWIM with Lifeguard, as a pure state machine.

Read in this order: `member` (claims about members, and which claim wins), `messages` (the wire format), `gossip` (how news
spreads), `suspicion` and `health` (how a slow member is kept from declaring a healthy one dead), `packet_builder` (what goes into a
packet), `probe` (the failure detector), `probe_order` (whom it probes next), `view` (what one member believes), `joining` (who gets
in), `timers` (when the core must be woken), `tuning` (the settings), `effects` (the shell's instructions), and `swim`, which puts
it all together in the class that a shell drives.
"""

from durable.address import NodeAddress
from durable.cluster.membership.effects import (
    Displaced,
    Effect,
    Joined,
    JoinRefused,
    Left,
    MemberChanged,
    Send,
    Stream,
)
from durable.cluster.membership.member import Claim, Member, MemberStatus, NodeId
from durable.cluster.membership.swim import Swim
from durable.cluster.membership.tuning import Tuning

__all__ = [
    "Claim",
    "Displaced",
    "Effect",
    "JoinRefused",
    "Joined",
    "Left",
    "Member",
    "MemberChanged",
    "MemberStatus",
    "NodeAddress",
    "NodeId",
    "Send",
    "Stream",
    "Swim",
    "Tuning",
]
