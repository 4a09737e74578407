"""Builds every packet, adding what the receiver should know about itself and as much news as fits.

**How it works.** A packet is filled in this order, within ``packet_bytes_max``:

1. The message, if there is one.
2. *The reply*: our own claim, if the receiver pinged us with an accusation. It is always included and does not count as a
   ride. Otherwise, after a pause, twenty answers to one member would use up the rides that the others need.
3. *The claim we owe*: our belief that the receiver is suspect, dead, gone or in another life, so that it can refute it.
   This is Lifeguard's buddy system, and is also how a member learns that it was declared dead.
4. *The news*: claims from the gossip queue.

A packet without any of these is not sent.

Source: SWIM, section 4.1; Lifeguard, "Buddy System".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from durable.address import NodeAddress
from durable.cluster.membership.effects import Effect, Send, Stream
from durable.cluster.membership.gossip import rides_max
from durable.cluster.membership.member import Claim, MemberStatus, NodeId
from durable.cluster.membership.messages import Message, Packet, room_bytes

if TYPE_CHECKING:
    from durable.cluster.membership.gossip import GossipQueue
    from durable.cluster.membership.tuning import Tuning
    from durable.cluster.membership.view import View


class PacketBuilder:
    """Builds packets and hands them to the shell as effects."""

    def __init__(self, view: View, queue: GossipQueue, tuning: Tuning, effects: list[Effect], sequence: int) -> None:
        self._view = view
        self._queue = queue
        self._tuning = tuning
        self._effects = effects
        self._sequence = sequence

    def next_sequence(self) -> int:
        """Return a sequence number that this process has not used before."""
        self._sequence += 1
        return self._sequence

    def send(
        self,
        to: NodeAddress,
        to_id: NodeId,
        message: Message | None,
        *,
        boot: int | None = None,
        reply: tuple[Claim, ...] = (),
    ) -> None:
        """Send one datagram. For a reply, ``boot`` is the boot number in the packet being answered."""
        due = reply + self._owed(to_id, boot)
        while (room := room_bytes(self._packet(message, due), self._tuning.packet_bytes_max)) < 0 and due:
            due = due[:-1]  # only with names of several hundred bytes
        news = self._queue.take(room, rides_max(self._view.live), without=due)
        if message is not None or due or news:
            self._effects.append(Send(to, self._packet(message, due + news)))

    def stream(self, to: NodeAddress, to_id: NodeId | None, message: Message) -> None:
        """Send one frame on a connection. ``to_id`` is None if we do not know yet who listens at that address."""
        self._effects.append(Stream(to, self._packet(message, self._owed(to_id, None) if to_id else ())))

    def _packet(self, message: Message | None, claims: tuple[Claim, ...]) -> Packet:
        me = self._view.me
        return Packet(self._tuning.cluster, me.node_id, me.boot, message, claims, self._view.cluster_id)

    def _owed(self, to_id: NodeId, boot: int | None) -> tuple[Claim, ...]:
        known = self._view.known(to_id)
        if known is None or (boot is not None and boot > known.boot):
            return ()
        if known.status is MemberStatus.ALIVE and (boot is None or boot == known.boot):
            return ()
        if known.status is MemberStatus.SUSPECT and not self._tuning.lifeguard:
            return ()
        return (self._view.claim_about(known),)
