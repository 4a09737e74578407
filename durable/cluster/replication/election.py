"""Leader election: hold a pre-vote, collect promises, fetch the best log, and tell the others to adopt it.

**Why it exists.** SWIM only suggests who should campaign; the election decides. The pre-vote stops a node that was cut off,
or wrongly believes the owner dead, from ending a healthy epoch. It must first find a majority that cannot hear an owner
either.

=========  ===============================================  =======================================================
stage      ends when                                        next stage
=========  ===============================================  =======================================================
IDLE       the owner is silent, and it is this node's turn  ASKING, or PREPARING after a hand-over
ASKING     a majority would promise                         PREPARING, with an epoch above any that it has seen
PREPARING  a majority has promised, including this node     FETCHING if a voter has a better log, otherwise `owner`
FETCHING   that log has arrived and is swapped in           `owner`
any        a higher epoch appears, or time runs out         IDLE
=========  ===============================================  =======================================================

**Turns.** The first live node on the ring campaigns at once, and each of the others half a gossip interval after the one
before it, so candidates seldom collide. After a failure, a candidate waits for a random time. A candidate that is waiting
for promises grants no pre-votes, and a node that has promised waits for that candidate as it would for an owner. These
three waits double with every epoch that fails to produce an owner, because an fsync may take longer than a gossip interval.

Hand-overs back off too. A node that became owner after failed elections, or got back a partition that it had handed over,
keeps it longer before the next hand-over, and then gives its successor longer before it campaigns again.

**Limits.** An election takes three fsyncs in a row: the promise, the winner's swap and the followers' swap. If each takes
more than five gossip intervals, the election may never finish.
"""

from __future__ import annotations

from enum import IntEnum
from typing import TYPE_CHECKING

from durable.cluster.membership.member import NodeId
from durable.cluster.replication.log_transfer import Kind, Transfer
from durable.cluster.replication.messages import ZERO, Behind, Epoch, HandOver, Prepare, PreVote, PreVoted, Promise, Refused
from durable.cluster.replication.shared_state import PROMISED, backoff_factor

if TYPE_CHECKING:
    from durable.cluster.replication.replica import Replica

PATIENCE_INTERVALS = 4
"""How many gossip intervals a stage may take, unless earlier epochs have failed to produce an owner."""


class Stage(IntEnum):
    IDLE = 0
    ASKING = 1
    PREPARING = 2
    FETCHING = 3


class Election:
    """One replica's state as a candidate."""

    __slots__ = (
        "epoch",
        "epochs_since_log_adopted",
        "give_up_at",
        "hand_over_doublings",
        "highest_epoch_seen",
        "pre_vote_at",
        "pre_vote_round",
        "pre_voters",
        "promises",
        "replica",
        "stage",
    )

    def __init__(self, replica: Replica) -> None:
        self.replica = replica
        self.stage = Stage.IDLE
        """How far the current candidacy has got."""
        self.epoch: Epoch = ZERO
        """The epoch that this node last campaigned for."""
        self.highest_epoch_seen: Epoch = ZERO
        """The highest epoch that peers have reported. The next candidacy must exceed it."""
        self.pre_vote_round = 0
        """A random number that matches replies to the current pre-vote."""
        self.pre_voters: set[NodeId] = set()
        """The members that have granted the pre-vote, including this node."""
        self.promises: dict[NodeId, Promise] = {}
        """The votes for ``epoch``. This node's own is added only once it is durable."""
        self.pre_vote_at: float | None = None
        """When to start the next pre-vote, or None if none is scheduled."""
        self.give_up_at = 0.0
        """When the current stage times out."""
        self.epochs_since_log_adopted = 0
        """How many epochs this replica has promised since it last adopted a log. All but the latest have failed."""
        self.hand_over_doublings = 0
        """How many times to double the waits before and after a hand-over. Reset when the preferred owner takes over."""

    # When to campaign

    def owner_seems_gone(self) -> bool:
        """Whether there is nobody to follow: no node was promised, or it is dead or silent, or it is this node and has given up."""
        replica = self.replica
        shared = self.replica.shared
        _, promised_node = replica.promised_epoch
        if promised_node == shared.me:
            return self.stage < Stage.PREPARING
        silent_s = shared.now - shared.quiescence.last_heard_at(replica)
        if not shared.is_live(promised_node):
            return True
        failed_epochs = self.epochs_since_log_adopted - 1
        return silent_s > backoff_factor(failed_epochs) * shared.tuning.owner_timeout_s

    def on_log_adopted(self, new_owner: NodeId) -> None:
        """Adjust the back-off, now that this replica has adopted the log of ``new_owner``."""
        if new_owner == self.replica.preferred_owner():
            self.hand_over_doublings = 0
        elif new_owner == self.replica.shared.me:
            self.hand_over_doublings = max(self.hand_over_doublings, self.epochs_since_log_adopted - 1)
        self.epochs_since_log_adopted = 0

    def may_campaign(self) -> bool:
        replica = self.replica
        shared = self.replica.shared
        if not (shared.is_electable and shared.knows_time) or shared.me in shared.witnesses or replica.owner is not None:
            return False
        return replica.may_vote()

    def check_deadlines(self) -> None:
        """Called on every short beat. Start a pre-vote if one is due, or give up a candidacy that has timed out."""
        shared = self.replica.shared
        if self.stage is not Stage.IDLE:
            if shared.now >= self.give_up_at:
                self._give_up()
        elif not self.may_campaign() or not self.owner_seems_gone():
            self.pre_vote_at = None
        elif self.pre_vote_at is None:
            delay_s = self._count_candidates_ahead() * shared.tuning.stagger_s * backoff_factor(self.hand_over_doublings)
            self.pre_vote_at = shared.now + delay_s
        if self.pre_vote_at is not None and shared.now >= self.pre_vote_at and self.stage is Stage.IDLE:
            self.start_pre_vote()

    def poll_members(self) -> None:
        """Repeat unanswered Prepares, and find out whether the partition has moved.

        A replica that may not campaign still sends a PreVote when its owner is silent, because the reply may show that its
        replica is no longer needed. That includes a member whose disk was replaced, which nobody would tell otherwise.
        """
        replica = self.replica
        shared = self.replica.shared
        if shared.me in replica.members and not self.may_campaign() and self.owner_seems_gone():
            self._send_to_other_members(PreVote(replica.partition, replica.generation, round=0))
        # A plain send will do, because this node's own promise is counted only once it is on stable storage.
        if self.stage is Stage.PREPARING and shared.me in self.promises:
            for node in replica.ring_order:
                if node not in self.promises:
                    shared.send(node, Prepare(replica.partition, replica.generation, self.epoch))

    def _count_candidates_ahead(self) -> int:
        shared = self.replica.shared
        nodes_ahead = 0
        for node in self.replica.ring_order:
            if node == shared.me:
                break
            if shared.may_own(node):
                nodes_ahead += 1
        return nodes_ahead

    def stop(self) -> None:
        self.stage = Stage.IDLE
        self.pre_vote_at = None
        self.pre_voters.clear()
        self.promises.clear()

    def _give_up(self) -> None:
        """Give up, and retry after a random delay so that the same candidates do not collide again."""
        replica = self.replica
        shared = self.replica.shared
        shared.quiescence.mark_active(replica)
        self.stop()
        if replica.transfer is not None and replica.transfer.kind is Kind.CANDIDATE:
            replica.transfer = None
        failed_epochs = self.epochs_since_log_adopted - 1
        delay_intervals = 1 + backoff_factor(failed_epochs) * shared.random.random()
        self.pre_vote_at = shared.now + delay_intervals * shared.tuning.gossip_interval_s

    def _enter_stage(self, stage: Stage) -> None:
        shared = self.replica.shared
        shared.quiescence.mark_active(self.replica)
        self.stage = stage
        self.pre_vote_at = None
        self.extend_deadline()

    def extend_deadline(self) -> None:
        """Extend the deadline. Called on any progress, so that a long log or snapshot can take as long as it needs."""
        shared = self.replica.shared
        failed_epochs = self.epochs_since_log_adopted - 1 if self.stage is Stage.PREPARING else 0
        self.give_up_at = shared.now + PATIENCE_INTERVALS * backoff_factor(failed_epochs) * shared.tuning.gossip_interval_s

    # The pre-vote

    def start_pre_vote(self) -> None:
        """Start a pre-vote: ask whether a majority would promise."""
        replica = self.replica
        shared = self.replica.shared
        self._enter_stage(Stage.ASKING)
        self.pre_vote_round = shared.random.getrandbits(32)
        self.pre_voters = {shared.me}
        self._send_to_other_members(PreVote(replica.partition, replica.generation, self.pre_vote_round))
        self._campaign_if_granted()

    def on_pre_vote(self, sender: NodeId, request: PreVote) -> None:
        replica = self.replica
        if request.generation > replica.known_generation:
            replica.shared.send(sender, Behind(replica.partition, request.generation, ZERO))  # we never got that generation's base
            return
        if replica.redirect_if_outdated(sender, request.generation) or not replica.may_vote() or not replica.is_member(sender):
            return
        _, promised_node = replica.promised_epoch
        is_owner_gone = self.owner_seems_gone() or sender == promised_node
        is_granted = request.generation == replica.generation and replica.owner is None and is_owner_gone
        highest_epoch = max(replica.promised_epoch, self.highest_epoch_seen)
        answer = PreVoted(replica.partition, replica.generation, request.round, is_granted, highest_epoch)
        replica.shared.send(sender, answer)

    def on_pre_voted(self, sender: NodeId, reply: PreVoted) -> None:
        if self.stage is not Stage.ASKING or reply.round != self.pre_vote_round or reply.generation != self.replica.generation:
            return
        if not self.replica.is_plausible(reply.promised):
            return
        self.highest_epoch_seen = max(self.highest_epoch_seen, reply.promised)
        if reply.granted and self.replica.is_member(sender):
            self.pre_voters.add(sender)
            self._campaign_if_granted()

    def _campaign_if_granted(self) -> None:
        if len(self.pre_voters) >= self.replica.quorum():
            self.campaign()

    # The vote (R2)

    def campaign(self) -> None:
        """Choose an epoch above any seen so far, make it durable, and ask for promises."""
        replica = self.replica
        shared = self.replica.shared
        if not self.may_campaign():
            return
        highest_counter, _ = max(replica.promised_epoch, self.highest_epoch_seen)
        epoch = (highest_counter + 1, shared.me)
        replica.promise(epoch, "campaigns itself")
        self._enter_stage(Stage.PREPARING)
        self.epoch = epoch
        shared.notify_when_synced(replica, epoch, PROMISED)
        for node in replica.ring_order:
            if node != shared.me:
                shared.send_synced(node, Prepare(replica.partition, replica.generation, epoch))

    def count_own_promise(self, epoch: Epoch) -> None:
        """Count this node's own promise, which has reached stable storage."""
        replica = self.replica
        if self.stage is Stage.PREPARING and epoch == self.epoch == replica.promised_epoch:
            log = replica.log
            promise = Promise(replica.partition, replica.generation, epoch, replica.log_epoch, log.last_index, replica.commit_index)
            self.on_promise(replica.shared.me, promise)

    def on_promise(self, sender: NodeId, promise: Promise) -> None:
        replica = self.replica
        if self.stage is not Stage.PREPARING or promise.epoch != self.epoch or promise.generation != replica.generation:
            return
        if not replica.is_member(sender):
            return
        self.promises[sender] = promise
        if replica.shared.me in self.promises and len(self.promises) >= replica.quorum():
            self._take_best_log()

    def voter_with_best_log(self) -> NodeId:
        """Return the voter with the best log. This node wins ties."""
        replica = self.replica
        best_voter = replica.shared.me
        for node in replica.ring_order:
            if node in self.promises and replica.rank(self.promises[node]) > replica.rank(self.promises[best_voter]):
                best_voter = node
        return best_voter

    def _take_best_log(self) -> None:
        replica = self.replica
        best_voter = self.voter_with_best_log()
        if best_voter == replica.shared.me:
            replica.adopt(self.epoch)
            replica.save_state()
            self.win()
            return
        self._enter_stage(Stage.FETCHING)
        last_index = self.promises[best_voter].last
        Transfer(replica, Kind.CANDIDATE, best_voter, replica.generation, replica.members, self.epoch, last_index).begin()

    def win(self) -> None:
        """Become the owner, and tell the others to adopt this log. It is the best one, and already belongs to the new epoch."""
        replica = self.replica
        epoch = self.epoch
        replica.shared.quiescence.mark_active(replica)
        self.stop()
        replica.owner = replica.owner_class(replica, epoch)
        replica.owner.begin()

    def on_refused(self, refusal: Refused) -> None:
        """Note that a peer has promised a higher epoch. The next candidacy will exceed it."""
        if not self.replica.is_plausible(refusal.promised):
            return
        self.highest_epoch_seen = max(self.highest_epoch_seen, refusal.promised)
        if self.stage >= Stage.PREPARING and refusal.epoch == self.epoch:
            self._give_up()

    def on_hand_over(self, sender: NodeId, hand_over: HandOver) -> None:
        """Campaign at once, because the owner has stepped down in our favour. An order from an earlier owner is ignored.

        A pre-vote does not stand in the way. A node that has just started is still in the one that it began before it heard anyone.
        """
        replica = self.replica
        _, epoch_owner = hand_over.epoch
        is_current = hand_over.generation == replica.generation and hand_over.epoch == replica.log_epoch
        is_from_owner = hand_over.epoch == ZERO or epoch_owner == sender  # the previous generation's owner sends ZERO
        if is_current and is_from_owner and self.stage < Stage.PREPARING:
            self.campaign()

    def _send_to_other_members(self, message: PreVote) -> None:
        shared = self.replica.shared
        for node in self.replica.ring_order:
            if node != shared.me:
                shared.send(node, message)
