"""SWIM with Lifeguard, as a state machine that does nothing until a shell drives it.

**Why it exists.** Every member must learn quickly who else is alive: without a leader, at a cost per member that does not
grow with the cluster, and with as few false alarms as a slow machine allows. Because the core is pure, it behaves in a
seeded simulation exactly as it does in production.

**How it works.** A shell calls `receive` for each packet and `tick` at `next_deadline`, and carries out `effects` after
either. `View` holds the beliefs. This module decides what to send, and when:

========  =====================================  =====================================================================
timer     fires                                  does
========  =====================================  =====================================================================
period    every interval_s x local health        judges the last probe and starts the next
indirect  probe_timeout_s after a ping           asks k helpers to ping for us
nack      nack_timeout_s after a PingReq         tells its sender that we are still waiting
relay     two periods after a PingReq            forgets the request
gossip    every gossip_tick_s, if there is news  sends news to a few members, including the recently dead
exchange  every exchange_interval_s              swaps whole lists with one live member, and tries one believed dead
join      after 1, 2, 4, ... interval_s          asks the seeds that have not answered
suspect   at `Suspicion.deadline`                pings the suspect one last time; declares it dead a gossip tick later
reap      dead_timeout_s after a death           removes the member from the list
leave     two periods after leave()              stops, whether or not the news has spread
========  =====================================  =====================================================================

**The stall rule.** If a call comes long after a deadline, this member itself was stalled, and acks and refutations may be
waiting unread in its sockets. It judges nobody until it has had time to read them, does not count the lost time against any
suspect, and considers itself less healthy.

**Limits.** It says who seems alive, to within seconds, and is sometimes wrong; it never says who may commit
(`durable.cluster.replication`).

Source: Das, Gupta, Motivala, "SWIM" (DSN 2002); Dadgar, Phillips, Currey, "Lifeguard" (2017).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import TYPE_CHECKING, Any, TypeAlias

from durable.address import NodeAddress
from durable.cluster.membership.effects import Displaced, Effect, Joined, JoinRefused, Left, OtherClusterHeard
from durable.cluster.membership.gossip import GossipQueue
from durable.cluster.membership.health import Evidence, LocalHealth
from durable.cluster.membership.joining import OTHER_CLUSTER, Seeds, find_refusal, settings_that_differ
from durable.cluster.membership.member import Claim, Member, MemberStatus, NodeId
from durable.cluster.membership.messages import (
    Ack,
    Exchange,
    Join,
    JoinAck,
    Nack,
    Packet,
    Ping,
    PingReq,
    Refused,
)
from durable.cluster.membership.packet_builder import PacketBuilder
from durable.cluster.membership.probe import NACK, PERIOD, RELAY, Prober
from durable.cluster.membership.probe_order import ProbeOrder
from durable.cluster.membership.timers import Timers
from durable.cluster.membership.tuning import Tuning
from durable.cluster.membership.view import GOSSIP, REAP, SUSPECT, View

if TYPE_CHECKING:
    from random import Random

OnMessage: TypeAlias = Callable[[float, NodeAddress, Packet, Any], None]
OnTimer: TypeAlias = Callable[[float, Any], None]

EXCHANGE = ("exchange", "")
JOIN = ("join", "")
LEAVE = ("leave", "")


class Swim:
    """One member.

    >>> from random import Random
    >>> swim = Swim(NodeId("node-1"), NodeAddress("127.0.0.1", 7800), boot=1, random=Random(1))
    >>> swim.start(now=0.0)
    >>> [member.status.name for member in swim.members()], swim.effects()
    (['ALIVE'], ())

    Args:
        node_id: this member's name, unique in the cluster.
        address: where others reach it.
        boot: the boot number, greater than at any earlier start (milliseconds since 1970 will do).
        random: the only source of randomness. The same seed and the same calls give the same effects.
        tuning: the settings.
        remembered: claims about members that already know this one. They are believed but not gossiped.
    """

    def __init__(
        self,
        node_id: NodeId,
        address: NodeAddress,
        *,
        boot: int,
        random: Random,
        tuning: Tuning | None = None,
        remembered: Iterable[Claim] = (),
    ) -> None:
        self.tuning = tuning or Tuning()
        self.health = LocalHealth(enabled=self.tuning.lifeguard)
        self.dropped: Counter[str] = Counter()
        """Counts discarded packets and claims, by reason."""
        own_claim = Claim(node_id, address, boot, 0, MemberStatus.ALIVE, node_id)
        self._random = random
        self._timers = Timers()
        self._gossip_queue = GossipQueue()
        self._effects: list[Effect] = []
        """The effects that the shell has not collected yet. The view and the packet builder append to the same list."""
        probe_order = ProbeOrder(random)
        self._view = View(
            own_claim, self.tuning, self._timers, self._gossip_queue, probe_order, self.health, self._effects, self.dropped
        )
        # Sequence numbers start at random, so that an answer from before a restart does not match a new request.
        self._packet_builder = PacketBuilder(
            self._view, self._gossip_queue, self.tuning, self._effects, sequence=random.getrandbits(32)
        )
        prober = Prober(self._view, probe_order, self._packet_builder, self._timers, self.health, random, self.tuning, self.dropped)
        self._seeds = Seeds(self.tuning.interval_s, self.tuning.exchange_interval_s)
        self._message_handlers, self._timer_handlers = self._build_handler_tables(prober)
        """The handlers, by message type and by kind of timer."""
        self._started_at = 0.0
        self._cached_members: tuple[Member, ...] = ()
        """The cached result of `members`."""
        self._cached_change_count = -1
        """The value of ``View.change_count`` for which that cache is valid."""
        self._list_requested_at = float("-inf")
        """When we last asked an unknown sender for its list."""
        self._last_called_at = float("-inf")
        """When the shell last called us."""
        self._is_stopped = False
        for claim in remembered:
            self._view.hear(0.0, claim)
        self._gossip_queue.clear()
        self._effects.clear()
        if not self._view.other_members:
            self._gossip_queue.add(own_claim)

    # Queries

    @property
    def me(self) -> Claim:
        """This member's claim about itself: name, address, boot, incarnation, status."""
        return self._view.me

    @property
    def stopped(self) -> bool:
        """Whether this member has left or been displaced. If so, it does nothing more."""
        return self._is_stopped

    def members(self) -> tuple[Member, ...]:
        """All members sorted by name, including this one. Dead and departed members stay listed for ``dead_timeout_s``."""
        if self._cached_change_count != self._view.change_count:
            own_claim = self._view.me
            self._cached_change_count = self._view.change_count
            own_member = Member(
                own_claim.node_id, own_claim.address, own_claim.status, own_claim.incarnation, own_claim.boot, self._started_at
            )
            self._cached_members = tuple(
                sorted((own_member, *self._view.other_members.values()), key=lambda member: member.node_id)
            )
        return self._cached_members

    def next_deadline(self) -> float | None:
        """When to call `tick` next, in seconds on the caller's clock, or None if no timer is set."""
        return self._timers.next_deadline()

    def effects(self) -> tuple[Effect, ...]:
        """Return the pending effects, in order. Each is returned only once."""
        effects = tuple(self._effects)
        self._effects.clear()
        return effects

    # Inputs

    def start(self, now: float) -> None:
        """Start probing after a random part of a period, so that members that start together do not ping together."""
        self._started_at = now
        self._cached_change_count = -1
        self._timers.set(PERIOD, now + self._random.random() * self.tuning.interval_s)
        self._timers.set(EXCHANGE, now + self._random.random() * self.tuning.exchange_interval_s)

    def join(self, now: float, seeds: Sequence[NodeAddress]) -> None:
        """Ask these addresses to admit us, until each has answered. Our own address is skipped."""
        self._seeds.start_over([seed for seed in seeds if seed != self.me.address])
        self._timers.set(JOIN, now)

    def keep_asking_only(self, seeds: Collection[NodeAddress]) -> None:
        """Stop asking the addresses given to `join` that are not among these, and ignore their answers."""
        self._seeds.keep_only(seeds)

    def belong(self, cluster_id: bytes) -> None:
        """Tell this member which cluster's journals it keeps. From then on it ignores members of any other cluster."""
        self._view.cluster_id = cluster_id

    def leave(self, now: float) -> None:
        """Tell the others that we are leaving. A `Left` effect follows within two periods."""
        if self._is_stopped or self.me.status is MemberStatus.LEFT:
            return
        self._timers.clear()
        self._view.leave()
        self._timers.set(GOSSIP, now)
        self._timers.set(LEAVE, now + 2 * self.tuning.interval_s)

    def receive(self, now: float, sender: NodeAddress, packet: Packet) -> None:
        """Handle a packet from ``sender``. Never raises: invalid packets are counted in ``dropped``."""
        if self._is_stopped:
            return
        if packet.cluster != self.tuning.cluster:
            self.dropped["foreign cluster"] += 1
            return
        if packet.sender == self.me.node_id and packet.boot == self.me.boot:
            self.dropped["own echo"] += 1
            return
        if not self._may_read(packet):
            self._on_other_cluster(sender, packet)
            return
        self._notice_stall(now)
        for claim in packet.claims:
            self._view.hear(now, claim)
        if packet.message is not None:
            handler = self._message_handlers[type(packet.message)]
            handler(now, sender, packet, packet.message)
        self._exchange_with_newcomer(now, sender, packet)
        self._react_to_changes(now)

    def tick(self, now: float) -> None:
        """Do what is due. Calling it early, or twice, does nothing."""
        if self._is_stopped:
            return
        self._notice_stall(now)
        while timer := self._timers.pop_due(now):
            timer_kind, subject = timer
            handler = self._timer_handlers[timer_kind]
            handler(now, subject)
            self._react_to_changes(now)

    def _on_suspect_due(self, now: float, node_id: Any) -> None:
        if self.tuning.lifeguard and self._view.grant_last_call(now, node_id):
            suspect = self._view.other_members[node_id]
            self._packet_builder.send(suspect.address, node_id, Ping(self._packet_builder.next_sequence(), node_id))
        else:
            self._view.declare_dead(now, node_id)

    # News

    def _on_gossip_timer(self, now: float, _: Any) -> None:
        possible_receivers = [member for member in self._view.other_members.values() if member.status is not MemberStatus.LEFT]
        fanout = min(self.tuning.gossip_fanout, len(possible_receivers))
        for member in self._random.sample(possible_receivers, fanout):
            self._packet_builder.send(member.address, member.node_id, None)
        is_leaving = self.me.status is MemberStatus.LEFT
        if is_leaving and (self.me.node_id not in self._gossip_queue or not possible_receivers):
            self._finish_leaving(now, "")

    def _on_exchange_timer(self, now: float, _: Any) -> None:
        self._timers.set(EXCHANGE, now + self.tuning.exchange_interval_s)
        known_members = [*self._view.other_members.values(), *self._view.tombstones.values()]
        dead_members = [member for member in known_members if member.status is MemberStatus.DEAD]
        for candidates in (self._view.live_members(), dead_members):
            if candidates:
                member = candidates[self._random.randrange(len(candidates))]
                self._packet_builder.stream(member.address, member.node_id, self._build_exchange(is_answer=False))

    def _on_exchange_message(self, now: float, sender: NodeAddress, packet: Packet, exchange: Exchange) -> None:
        if settings_that_differ(self.tuning.settings, exchange.settings):
            self.dropped["other settings"] += 1
            return
        if not exchange.answer:
            # Send our list before merging theirs, or we would only repeat what they have just said.
            self._packet_builder.stream(sender, packet.sender, self._build_exchange(is_answer=True))
        for claim in exchange.members:
            self._view.hear(now, claim)

    def _exchange_with_newcomer(self, now: float, sender: NodeAddress, packet: Packet) -> None:
        """Exchange lists with a sender that we do not know. We may have missed or forgotten part of the cluster."""
        if isinstance(packet.message, Join | JoinAck | Refused | Exchange):
            return
        known_sender = self._view.belief_about(packet.sender)
        is_newcomer = known_sender is None or packet.boot > known_sender.boot
        if is_newcomer and now - self._list_requested_at >= self.tuning.interval_s:
            self._list_requested_at = now
            self._packet_builder.stream(sender, packet.sender, self._build_exchange(is_answer=False))

    def _build_exchange(self, *, is_answer: bool) -> Exchange:
        return Exchange(self._view.claims(), dict(self.tuning.settings), is_answer)

    # Coming and going

    def _on_join_timer(self, now: float, _: Any) -> None:
        for seed, sequence in self._seeds.begin_attempt(self._packet_builder.next_sequence):
            self._packet_builder.stream(seed, None, Join(sequence, self.me, dict(self.tuning.settings)))
        if self._seeds:
            self._timers.set(JOIN, now + self._seeds.next_pause_s())

    def _on_join(self, now: float, sender: NodeAddress, packet: Packet, join: Join) -> None:
        refusal = find_refusal(self._view, self.tuning, join)
        if refusal is not None:
            self._packet_builder.stream(sender, packet.sender, refusal)
            return
        self._view.hear(now, join.joiner)
        self._packet_builder.stream(sender, packet.sender, JoinAck(join.sequence, self._view.claims()))

    def _on_join_ack(self, now: float, sender: NodeAddress, packet: Packet, ack: JoinAck) -> None:
        if not self._seeds.mark_answered(ack.sequence):
            self.dropped["unasked answer"] += 1
            return
        knew_nobody = not self._view.other_members
        for claim in ack.members:
            self._view.hear(now, claim)
        if knew_nobody:
            # These members already know each other, and we knew no others to tell. The only news is our arrival.
            self._gossip_queue.clear()
            self._gossip_queue.add(self.me)
        self._effects.append(Joined(packet.sender))

    def _may_read(self, packet: Packet) -> bool:
        """Whether to read a packet. It is ignored if the sender belongs to another cluster, unless it is a refusal, which may say
        just that."""
        cluster_ids = {self._view.cluster_id, packet.cluster_id} - {b""}  # an empty id means "in no cluster yet"
        is_other_cluster = len(cluster_ids) == 2
        return not is_other_cluster or isinstance(packet.message, Refused)

    def _on_other_cluster(self, sender: NodeAddress, packet: Packet) -> None:
        if not self.dropped["another cluster of this name"]:
            self._effects.append(OtherClusterHeard(packet.sender, sender))
        self.dropped["another cluster of this name"] += 1
        if isinstance(packet.message, Join):
            is_final = self._view.live_count > 1  # a cluster of one may itself be the mistake, and must not stop others
            self._packet_builder.stream(sender, None, Refused(packet.message.sequence, OTHER_CLUSTER, is_final))

    def _on_refused(self, now: float, sender: NodeAddress, packet: Packet, refusal: Refused) -> None:
        if not self._seeds.is_awaited(refusal.sequence):
            self.dropped["unasked answer"] += 1
            return
        if refusal.final:
            self._seeds.mark_answered(refusal.sequence)
        self._effects.append(JoinRefused(packet.sender, sender, refusal.why, refusal.final))

    def _finish_leaving(self, now: float, _: Any) -> None:
        self._effects.append(Left())
        self._stop()

    # Shared helpers

    def _notice_stall(self, now: float) -> None:
        deadline = self._timers.next_deadline()
        if deadline is not None and self.tuning.lifeguard:
            overdue_s = now - max(deadline, self._last_called_at)
            if overdue_s > self.tuning.stall_s:
                self.health.record(Evidence.STALLED)
                sockets_drained_at = now + self.tuning.probe_timeout_s
                self._view.discount_stall(overdue_s, sockets_drained_at)
                self._timers.delay(PERIOD, sockets_drained_at)
        self._last_called_at = now

    def _react_to_changes(self, now: float) -> None:
        """Called after each packet and each timer. Stop if another process has our name, or schedule gossip if there is news."""
        if self._view.displaced_by is not None:
            self._effects.append(Displaced(self._view.displaced_by))
            self._stop()
        elif not self._is_stopped and self._gossip_queue and GOSSIP not in self._timers and self._view.other_members:
            self._timers.set(GOSSIP, now + self.tuning.gossip_tick_s)

    def _build_handler_tables(self, prober: Prober) -> tuple[dict[type, OnMessage], dict[str, OnTimer]]:
        """The handler for each type of message and each kind of timer."""
        message_handlers: dict[type, OnMessage] = {
            Ping: prober.on_ping,
            Ack: prober.on_ack,
            PingReq: prober.on_ping_req,
            Nack: prober.on_nack,
            Join: self._on_join,
            JoinAck: self._on_join_ack,
            Refused: self._on_refused,
            Exchange: self._on_exchange_message,
        }
        timer_handlers: dict[str, OnTimer] = {
            "period": prober.on_period,
            "indirect": prober.on_ping_timeout,
            NACK: prober.on_nack_due,
            RELAY: prober.on_relay_end,
            "gossip": self._on_gossip_timer,
            "exchange": self._on_exchange_timer,
            "join": self._on_join_timer,
            "leave": self._finish_leaving,
            SUSPECT: self._on_suspect_due,
            REAP: self._view.reap,
        }
        return message_handlers, timer_handlers

    def _stop(self) -> None:
        self._is_stopped = True
        self._timers.clear()
