"""The owner (Raft's leader): it appends entries, sends them at once, counts the replicas, and reports what is committed.

**How it works.** The owner first has a majority adopt its log. The entries that it inherited are committed once that
majority holds them in the new epoch, and only then is the owner *in office*. From then on, each turn's entries go out in
one message while the local disk is still syncing. An entry is committed when a majority has it on stable storage; the
owner's replica counts like any other.

===========================  ===========================================================================
a peer that                  gets
===========================  ===========================================================================
has not adopted the log      a Sync, repeated whenever its answer to a heartbeat shows that it needs one
has adopted the log          every Append; it fetches any entries that it missed
is not a member (a learner)  the same, but does not count towards a majority
===========================  ===========================================================================

**When it ends.** The owner steps down when its node promises another epoch, when it has not heard from a majority for a
third of ``rpc_timeout`` (CheckQuorum), or when its closing entry is committed. It also hands the partition over to the preferred
owner, once that node is alive and has caught up.

**Limits.** With ``in_flight_entries_max`` uncommitted entries, `append` raises Overloaded.

Source: Viewstamped Replication Revisited, section 4.1.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from durable.cluster.membership.member import NodeId
from durable.cluster.replication.disk_rows import ClosingEntry, encode_entry, encode_row
from durable.cluster.replication.effects import Committed, Owned
from durable.cluster.replication.heartbeat_summaries import Lines, checksum
from durable.cluster.replication.messages import ZERO, Ack, Append, Epoch, HandOver, HeartbeatLine, LineAnswer, StoreIdByNode, Sync
from durable.cluster.replication.shared_state import backoff_factor
from durable.cluster.replication.size_limits import ENTRY_BYTES_MAX, FRAME_BYTES
from durable.errors import NoQuorum, NotOwner, Overloaded, ValueTooLarge
from durable.ports import Batch

if TYPE_CHECKING:
    from durable.cluster.replication.replica import Replica

NOT_ADOPTED = -1
"""Stands in for the last index of a replica that has not durably adopted the owner's log yet."""
LAG_ENTRIES = 64
"""A partition may move to a replica that lags by at most this many committed entries."""
SETTLED_INTERVALS = 5
"""How many gossip intervals an owner waits before it hands over unprompted. The wait grows after failed hand-overs."""


class Peer:
    """The owner's view of one follower (etcd's ``Progress``)."""

    __slots__ = ("heard_at", "line_checksum", "match_index", "promised_epoch", "target_index", "target_set_at")

    def __init__(self, now: float) -> None:
        self.target_index = 0
        """The index that the peer is to reach next: the owner's last index at ``target_set_at``."""
        self.target_set_at = now
        """When that target was set. A peer that has not reached it has lagged since then (`lag`)."""
        self.line_checksum = 0
        """The checksum of the last heartbeat line that was sent to the peer."""
        self.match_index = NOT_ADOPTED
        """The last index that the peer has acknowledged in this epoch (Raft's matchIndex). It never decreases."""
        self.heard_at = now
        """When the peer last answered about this partition. `Owner.last_heard_at` also covers the time when it is idle."""
        self.promised_epoch: Epoch = ZERO
        """The highest epoch with which the peer has rejected ours, or `ZERO`."""


class Owner:
    """A replica's state while it owns ``epoch``. Each election that it wins creates a new instance."""

    __slots__ = (
        "best_own_or_peer_match_index",
        "commit_index_at_last_flush",
        "elected_at",
        "epoch",
        "had_quorum_at",
        "has_majority_adopted_log",
        "in_office",
        "is_move_postponed",
        "last_inherited_index",
        "own_match_index",
        "peers",
        "reachable_count",
        "replica",
        "reported_commit_index",
        "sent_index",
        "store_id_by_learner",
        "successor",
    )

    def __init__(self, replica: Replica, epoch: Epoch) -> None:
        now = replica.shared.now
        self.replica = replica
        self.epoch = epoch
        self.last_inherited_index = replica.log.last_index
        """The last index when the epoch began."""
        self.sent_index = replica.log.last_index
        """The last index sent to the followers. ``last_inherited_index <= sent_index <= log.last_index``."""
        self.commit_index_at_last_flush = replica.commit_index
        """The commit index at the last `flush`, kept to notice when it advances."""
        self.own_match_index = NOT_ADOPTED
        """The last index on this node's stable storage: the owner's equivalent of `Peer.match_index`."""
        self.best_own_or_peer_match_index = NOT_ADOPTED
        """The highest match index so far, ours or a peer's. Nothing beyond it can be committed, so counting can often wait."""
        self.peers = {node: Peer(now) for node in replica.ring_order if node != replica.shared.me}
        """The progress of the other members and of the learners."""
        self.store_id_by_learner: StoreIdByNode = {}
        """The nodes that get a replica ahead of a move, but do not count towards a majority."""
        self.has_majority_adopted_log = False
        """Whether a majority holds the log up to ``last_inherited_index`` in this epoch, which commits the inherited entries."""
        self.in_office = False
        """Whether the inherited entries have also been applied and the engine told. Appends are refused until then."""
        self.reported_commit_index = replica.applied_index
        """The last index reported to the engine as committed."""
        self.reachable_count = replica.quorum()
        """How many members were reachable at the last `watch_followers`, including this node. A new owner assumes a majority."""
        self.elected_at = now
        """When this node won the election."""
        self.had_quorum_at = now
        """When this node last knew a majority to be reachable."""
        self.is_move_postponed = False
        """Whether the last attempt at a hand-over had to wait for work in progress."""
        self.successor: NodeId | None = None
        """The node that the partition is being handed over to. Appends are refused once this is set."""

    def begin(self) -> None:
        """Ask the peers to adopt the log. The preceding write must have made it the log of this epoch."""
        self.replica.shared.notify_when_synced(self.replica, self.epoch, self.last_inherited_index)
        for node in self.peers:
            self.send_sync(node)

    # The followers

    def may_talk_to(self, node: NodeId) -> bool:
        """Whether to talk to a node. A member whose disk was wiped is ignored until it becomes a learner."""
        store_id = self.replica.shared.store_id_by_node.get(node)
        return store_id is None or store_id in (self.replica.members.get(node), self.store_id_by_learner.get(node))

    def is_following(self, peer: Peer) -> bool:
        """Whether to send new entries to the peer. It must first adopt the log that they extend."""
        return peer.match_index != NOT_ADOPTED

    def send_sync(self, node: NodeId) -> None:
        replica = self.replica
        if self.may_talk_to(node):
            sync = Sync(
                replica.partition, replica.generation, self.epoch, replica.members, self.last_inherited_index, replica.commit_index
            )
            replica.shared.send(node, sync)

    def heartbeat_line(self) -> HeartbeatLine:
        replica = self.replica
        return replica.partition, replica.generation, self.epoch, replica.log.last_index, replica.commit_index

    def on_ack(self, sender: NodeId, ack: Ack) -> None:
        peer = self.peers.get(sender)
        if peer is None or ack.epoch != self.epoch or ack.generation != self.replica.generation or not self.may_talk_to(sender):
            return
        peer.heard_at = self.replica.shared.now
        if ack.last > peer.match_index:
            is_first_ack = peer.match_index == NOT_ADOPTED
            peer.match_index = ack.last
            self.best_own_or_peer_match_index = max(self.best_own_or_peer_match_index, ack.last)
            self.replica.shared.dirty_replicas[self.replica.partition] = self.replica
            if is_first_ack:
                self._send_missed_entries(sender, ack.last)

    def _send_missed_entries(self, node: NodeId, last_index: int) -> None:
        """Send a peer the entries that were appended while it was adopting the log."""
        replica = self.replica
        if replica.log.base_index <= last_index < self.sent_index:
            missed_count = self.sent_index - last_index
            entries = replica.log.slice(last_index + 1, replica.shared.tuning.piece_bytes)[:missed_count]
            append = Append(replica.partition, replica.generation, self.epoch, last_index, entries, replica.commit_index)
            replica.shared.send(node, append)

    def on_answer(self, sender: NodeId, answer: LineAnswer) -> None:
        """Update a peer's progress from its answer to a heartbeat."""
        partition, generation, promised_epoch, log_epoch, last_index = answer
        peer = self.peers.get(sender)
        if peer is None or not self.may_talk_to(sender) or generation > self.replica.generation:
            return
        if promised_epoch > self.epoch:
            self.on_higher_epoch(sender, promised_epoch)
            return
        peer.heard_at = self.replica.shared.now
        if generation == self.replica.generation and log_epoch == self.epoch:
            self.on_ack(sender, Ack(partition, generation, log_epoch, last_index))
            self._omit_line_if_agreed(sender, peer, promised_epoch, last_index)
        else:
            self.send_sync(sender)

    def _omit_line_if_agreed(self, node: NodeId, peer: Peer, promised_epoch: Epoch, last_index: int) -> None:
        """Leave this partition out of the peer's heartbeats if the peer matches the last line and nothing has changed since."""
        replica = self.replica
        line = self.heartbeat_line()
        is_up_to_date = promised_epoch == self.epoch and last_index == replica.log.last_index
        if is_up_to_date and peer.line_checksum == checksum(line) and self.sent_index == last_index:
            omitted_lines = replica.shared.quiescence.omitted_lines_by_follower.setdefault(node, Lines())
            omitted_lines.put(replica.partition, peer.line_checksum)

    def mark_active(self, *, was_idle: bool) -> None:
        """Put this partition back into every peer's heartbeat, because its state is about to change."""
        replica = self.replica
        for node, peer in self.peers.items():
            omitted_lines = replica.shared.quiescence.omitted_lines_by_follower.get(node)
            if omitted_lines is not None and replica.partition in omitted_lines.checksums:
                peer.heard_at = max(peer.heard_at, omitted_lines.heard_at)
                omitted_lines.drop(replica.partition)
        if was_idle:
            self.had_quorum_at = replica.shared.now

    def last_heard_at(self, node: NodeId, peer: Peer) -> float:
        """When the peer was last heard from."""
        return self.replica.shared.quiescence.last_answered_at(self.replica.partition, node, peer.heard_at)

    def is_idle(self) -> bool:
        """Whether a majority is known to be up to date, and every peer that is not up to date is down."""
        replica = self.replica
        shared = self.replica.shared
        up_to_date_count = 1
        for node, peer in self.peers.items():
            omitted_lines = shared.quiescence.omitted_lines_by_follower.get(node)
            if omitted_lines is not None and replica.partition in omitted_lines.checksums:
                if replica.is_member(node):
                    up_to_date_count += 1
            elif shared.is_live(node):
                return False
            if peer.promised_epoch > self.epoch:
                return False
        has_quorum = min(up_to_date_count, self.reachable_count) >= replica.quorum()
        return has_quorum and self.in_office and self.successor is None and not replica.is_closed()

    def on_higher_epoch(self, sender: NodeId, promised_epoch: Epoch) -> None:
        """Note that a peer has promised a higher epoch and no longer follows us."""
        peer = self.peers.get(sender)
        if peer is not None and self.replica.is_plausible(promised_epoch):
            self.replica.shared.quiescence.mark_active(self.replica)
            peer.promised_epoch = max(peer.promised_epoch, promised_epoch)
            election = self.replica.election
            election.highest_epoch_seen = max(election.highest_epoch_seen, promised_epoch)

    def on_disk_changed(self, node: NodeId) -> None:
        """Forget a peer's progress, because it has come back with a different disk."""
        if node in self.peers:
            self.replica.shared.quiescence.mark_active(self.replica)
            self.peers[node] = Peer(self.replica.shared.now)

    # Entries

    def append(self, writes: Batch) -> int:
        """Append an entry to the log and return its index.

        Raises:
            NotOwner: this owner is not in office yet, or is giving up the partition.
            Overloaded: too many entries are uncommitted.
            ValueTooLarge: the entry would not fit in a frame.
        """
        replica = self.replica
        if not self.in_office or self.successor is not None or replica.is_closed():
            epoch_counter, _ = self.epoch
            raise NotOwner(replica.partition, self.successor, epoch_counter)
        uncommitted_count = replica.log.last_index - replica.commit_index
        if uncommitted_count >= replica.shared.tuning.in_flight_entries_max:
            raise Overloaded(
                f"partition {replica.partition} has {uncommitted_count} entries under way. Nothing was appended: "
                "try again when some are committed"
            )
        entry = encode_entry(writes)
        if len(entry) > ENTRY_BYTES_MAX:
            raise ValueTooLarge(f"{len(entry):,} bytes at once exceed the limit of {ENTRY_BYTES_MAX:,}. Nothing was appended")
        replica.extend((entry,))
        replica.shared.dirty_replicas[replica.partition] = replica
        return replica.log.last_index

    def check_quorum(self) -> None:
        """Raise `NoQuorum` if too few members have answered recently: a new entry would be committed late, or never."""
        replica = self.replica
        if self.reachable_count < replica.quorum():
            raise NoQuorum(replica.partition, self.reachable_count, replica.quorum(), replica.shared.tuning.gossip_interval_s)

    def close_generation(self, closing_entry: ClosingEntry) -> None:
        """R8. Append the last entry of the generation."""
        if not self.replica.is_closed():
            self.replica.extend((encode_row(closing_entry),))
            self.replica.shared.dirty_replicas[self.replica.partition] = self.replica

    def on_durable(self, last_index: int) -> None:
        """R4. Count the owner's replica up to ``last_index``, now that its fsync has finished."""
        if last_index > self.own_match_index:
            self.own_match_index = last_index
            self.best_own_or_peer_match_index = max(self.best_own_or_peer_match_index, last_index)
            self.replica.shared.dirty_replicas[self.replica.partition] = self.replica

    def flush(self) -> None:
        """At the end of a turn, send the new entries and advance the commit index."""
        replica = self.replica
        shared = self.replica.shared
        last_index = self.replica.log.last_index
        if self.sent_index < last_index:
            shared.quiescence.mark_active(replica)
            while self.peers and self.sent_index < last_index:
                self._send_next_entries()
            self.sent_index = last_index
            shared.notify_when_synced(replica, self.epoch, last_index)
        if self.best_own_or_peer_match_index > replica.commit_index or not self.has_majority_adopted_log:
            self._advance_commit()
        if replica.commit_index != self.commit_index_at_last_flush:
            self.commit_index_at_last_flush = replica.commit_index
            shared.quiescence.mark_active(replica)

    def _send_next_entries(self) -> None:
        """Send as many unsent entries as fit in one message."""
        replica = self.replica
        entries = replica.log.slice(self.sent_index + 1, FRAME_BYTES)
        append = Append(replica.partition, replica.generation, self.epoch, self.sent_index, entries, replica.commit_index)
        for node, peer in self.peers.items():
            if self.is_following(peer) and self.may_talk_to(node):
                replica.shared.send(node, append)
        self.sent_index += len(entries)

    def _majority_index(self) -> int:
        """The highest index that a majority holds in this epoch."""
        replica = self.replica
        match_indices = [peer.match_index for node, peer in self.peers.items() if replica.is_member(node)]
        match_indices.append(self.own_match_index)
        match_indices.sort(reverse=True)
        copies_needed = replica.copies_needed()
        return match_indices[copies_needed - 1] if len(match_indices) >= copies_needed else NOT_ADOPTED

    def _advance_commit(self) -> None:
        majority_index = self._majority_index()
        if majority_index >= self.last_inherited_index:
            self.has_majority_adopted_log = True
            self.replica.commit_index = max(self.replica.commit_index, min(majority_index, self.replica.log.last_index))

    def report_progress(self) -> None:
        """Take office, report commits, or complete a hand-over. Called after the committed entries have been applied."""
        replica = self.replica
        shared = self.replica.shared
        if not self.in_office:
            if not self.has_majority_adopted_log or replica.applied_index < self.last_inherited_index or replica.is_closed():
                return
            self.in_office = True
            shared.change_count += 1
            self.reported_commit_index = replica.applied_index
            shared.notify_engine(Owned(replica.partition, self.epoch))
        elif replica.applied_index > self.reported_commit_index:
            self.reported_commit_index = replica.applied_index
            shared.notify_engine(Committed(replica.partition, replica.applied_index))
        if self.successor is not None and replica.commit_index == replica.log.last_index:
            shared.send(self.successor, HandOver(replica.partition, replica.generation, self.epoch))
            replica.step_down(f"handed over to {self.successor}")
            replica.election.hand_over_doublings += 1

    # Once per gossip interval

    def watch_followers(self) -> None:
        """Count the reachable members, and step down if there has been no majority for too long."""
        replica = self.replica
        tuning = self.replica.shared.tuning
        now = self.replica.shared.now
        self.reachable_count = 1
        for node, peer in self.peers.items():
            if peer.match_index >= peer.target_index:
                peer.target_index = replica.log.last_index
                peer.target_set_at = now
            if replica.is_member(node) and peer.promised_epoch <= self.epoch:
                silent_s = now - self.last_heard_at(node, peer)
                if silent_s <= tuning.owner_timeout_s:
                    self.reachable_count += 1
        if self.reachable_count >= replica.quorum():
            self.had_quorum_at = now
        peer_promised_higher = any(peer.promised_epoch > self.epoch for peer in self.peers.values())
        patience_s = tuning.owner_timeout_s if peer_promised_higher else max(tuning.rpc_timeout_s / 3, tuning.owner_timeout_s)
        if now - self.had_quorum_at > patience_s:
            replica.step_down(f"it needs {replica.quorum()} copies and can reach {self.reachable_count}")
        elif peer_promised_higher and now - self.elected_at > SETTLED_INTERVALS * tuning.gossip_interval_s:
            # A follower has promised an epoch that nobody won. Only a still higher epoch can bring it back.
            replica.step_down("a copy has promised another epoch")
            replica.election.campaign()

    def may_hand_over_to(self, node: NodeId) -> bool:
        """Whether the node is a reachable member that holds every committed entry."""
        peer = self.peers.get(node)
        tuning = self.replica.shared.tuning
        if peer is None or not self.in_office or self.successor is not None or self.replica.is_closed():
            return False
        silent_s = self.replica.shared.now - self.last_heard_at(node, peer)
        return silent_s <= tuning.owner_timeout_s and self.replica.is_member(node) and peer.match_index >= self.replica.commit_index

    def has_owned_long_enough(self) -> bool:
        """Whether enough time has passed since the election for this owner to hand over unprompted."""
        required_s = (
            SETTLED_INTERVALS
            * self.replica.shared.tuning.gossip_interval_s
            * backoff_factor(self.replica.election.hand_over_doublings)
        )
        return self.replica.shared.now - self.elected_at >= required_s

    def hand_over(self, node: NodeId) -> None:
        """Stop appending, unless work is in progress. Once all is committed, `report_progress` tells ``node`` to campaign."""
        self.is_move_postponed = not self.replica.shared.prepare_move(self.replica.partition)
        if self.is_move_postponed:
            return
        self.replica.shared.quiescence.mark_active(self.replica)
        self.successor = node
        self.replica.shared.dirty_replicas[self.replica.partition] = self.replica

    # Learners

    def set_learners(self, target_members: StoreIdByNode) -> None:
        """Replicate to the nodes in ``target_members`` that are not members yet."""
        replica = self.replica
        shared = self.replica.shared
        learners = {node: store_id for node, store_id in target_members.items() if replica.members.get(node) != store_id}
        if learners == self.store_id_by_learner:
            return
        shared.quiescence.mark_active(replica)
        shared.change_count += 1
        self.store_id_by_learner = learners
        former_learners = [node for node in self.peers if node not in learners and node not in replica.members]
        for node in former_learners:
            del self.peers[node]
        for node in learners:
            if node != shared.me and node not in self.peers:
                self.peers[node] = Peer(shared.now)
                self.send_sync(node)

    def have_caught_up(self, target_members: StoreIdByNode) -> bool:
        """Whether a majority of ``target_members``, including every live node in it, has caught up to within `LAG_ENTRIES`.

        The owner does not wait for a disk whose node has come back with a different one. It may be impossible to replace
        that disk in the voter set until this partition has moved.
        """
        replica = self.replica
        shared = self.replica.shared
        caught_up_count = 0
        for node, store_id in target_members.items():
            peer = self.peers.get(node)
            match_index = peer.match_index if peer is not None else NOT_ADOPTED
            has_same_disk = shared.store_id_by_node.get(node) == store_id
            is_caught_up = has_same_disk and match_index != NOT_ADOPTED and match_index >= replica.commit_index - LAG_ENTRIES
            if node == shared.me or is_caught_up:
                caught_up_count += 1
            elif shared.is_live(node) and (has_same_disk or node not in shared.store_id_by_node):
                return False
        return caught_up_count > len(target_members) // 2
