"""One node's view of the voter set: how it learns of a change, records it, and helps to prepare the next one.

===================  =============================================================================================================
subject              what the node does
===================  =============================================================================================================
founding             creates the first voter set once all founders have accepted (`cluster_bootstrap`)
news                 stores the newest decided voter set, and its own part in it (`voter_set_rows`)
a Hello              ignores a sender from another cluster; sends the voter set to one that has an older version
its own partitions   replicates to the members that the voter set or a plan adds, and closes the log once they are ready (`owner`)
the voter set's log  plans the next change, if it owns this log (`voter_changes`)
===================  =============================================================================================================
"""

from __future__ import annotations

from typing import NamedTuple

from durable.cluster.membership.member import NodeId
from durable.cluster.replication.cluster_bootstrap import ClusterBootstrap
from durable.cluster.replication.disk_rows import VOTER_SET_PARTITION, ClosingEntry, Loaded
from durable.cluster.replication.effects import VoterSetChanged
from durable.cluster.replication.messages import (
    Accepted,
    AskChange,
    Hello,
    Plan,
    PlanReady,
    Proposal,
    StoreIdByNode,
    VoterSet,
    VoterSetNews,
)
from durable.cluster.replication.replica import Replica
from durable.cluster.replication.shared_state import SharedState
from durable.cluster.replication.voter_changes import FRESH_INTERVALS, Planner, is_sound, replica_sets
from durable.cluster.replication.voter_set_rows import begin_voter_set_generation, create_first_replicas
from durable.cluster.replication.voter_status import count_needed_replicas

NEWS_INTERVALS = 0.25
"""The minimum time, in gossip intervals, between two VoterSetNews to a node that is behind."""
NAMES_MAX = 1_024
"""How many nodes to remember, or twice the number needed if that is more. Real clusters are smaller, but anyone with the key
can invent any number of names.
"""


class _Planned(NamedTuple):
    """The latest plan received, with its replica sets, its sender and its time of arrival."""

    plan: Plan
    replica_sets: list[StoreIdByNode]
    sender: NodeId
    received_at: float


class Voters:
    """The decided voter set, the replica sets that follow from it, and the changes that this node is requesting."""

    def __init__(
        self,
        shared: SharedState,
        replicas: dict[int, Replica],
        replica_class: type[Replica],
        stored_state: Loaded,
        is_witness: bool,
    ) -> None:
        self.shared = shared
        self.replicas = replicas
        self.replica_class = replica_class
        self.is_witness = is_witness
        shared.is_electable = not is_witness
        self.voter_set: VoterSet | None = None
        """The newest decided voter set that this node knows, or None until it founds or joins a cluster."""
        self.replica_sets: list[StoreIdByNode] = []
        """Each partition's replica set under that voter set."""
        self.wanted_change_by_node: dict[NodeId, AskChange] = {}
        """The changes that this node wants, by the node affected. Each is requested whenever the voter set differs from it."""
        self._known_nodes_max = NAMES_MAX
        """Unneeded nodes are forgotten once this many are known."""
        self.foreign_nodes: set[NodeId] = set()
        """Nodes of another cluster."""
        self.founding = ClusterBootstrap(shared, stored_state.accepted_proposal, is_witness=is_witness)
        self.planner = Planner(shared)
        self._received_plan: _Planned | None = None
        """The plan for which this node is making replicas, if any."""
        self._voter_set_sent_at_by_node: dict[NodeId, float] = {}
        """When each node that was behind was last sent the voter set."""
        self._previous_saved_version = 0
        """The voter set version that was on stable storage when the latest write of a voter set began."""
        self._latest_save_mark = 0
        """The mark of that write."""
        self._latest_save_version = stored_state.voter_set.version if stored_state.voter_set is not None else 0
        """The version that it stores."""
        self._change_count_at_empty_scan = -1
        """The value of ``shared.change_count`` when a scan last found no partition to move. -1 forces another scan."""
        if stored_state.voter_set is not None:
            self._use_voter_set(stored_state.voter_set)
            if shared.me in stored_state.voter_set.voters:
                self.ask_in()

    @property
    def is_voter(self) -> bool:
        """Whether this node, with this disk, is in the voter set."""
        return self.voter_set is not None and self.voter_set.voters.get(self.shared.me) == self.shared.store_id

    @property
    def awaits_admission(self) -> bool:
        wish = self.wanted_change_by_node.get(self.shared.me)
        return wish is not None and wish.store_id is not None and not self.is_voter

    def may_leave(self) -> bool:
        """Whether this node is in neither the voter set nor the plan and others hold its data, or no voter could take over."""
        shared = self.shared
        voters = self.voter_set.voters if self.voter_set is not None else ()
        if shared.me in voters and not any(shared.may_own(node) for node in voters if node != shared.me):
            return True
        return shared.me not in voters and not self.is_planned(shared.me) and not count_needed_replicas(shared, self.replicas)

    @property
    def leave_obstacle(self) -> str | None:
        """A description of what this node is still waiting for, if it has asked to leave."""
        wish = self.wanted_change_by_node.get(self.shared.me)
        if wish is None or wish.store_id is not None or self.voter_set is None:
            return None
        if self.shared.me not in self.voter_set.voters:
            needed_count = count_needed_replicas(self.shared, self.replicas)
            return f"the others do not hold {needed_count} of its copies yet" if needed_count else None
        voters = self.voter_set.voters
        planned_voters = self._received_plan.plan.voter_set.voters if self._received_plan is not None else {}
        absent_names = ", ".join(node for node in voters if not self.shared.is_live(node))
        incoming_names = ", ".join(node for node, store_id in planned_voters.items() if store_id != voters.get(node))
        description = "a voter set without it is not decided yet"
        if absent_names:
            description += f", and these voters are not there to do so: {absent_names}"
        if incoming_names:
            description += f", and before it this one is to be let in: {incoming_names}"
        return description

    def is_planned(self, node: NodeId) -> bool:
        """Whether the latest plan would make the node a voter."""
        return self._received_plan is not None and node in self._received_plan.plan.voter_set.voters

    @property
    def hello(self) -> Hello:
        """The first message of every frame."""
        shared = self.shared
        voter_set = self.voter_set
        cluster_id = voter_set.cluster_id if voter_set else b""
        stands_for_election = shared.is_electable and not shared.doubts_time and not self.is_witness
        return Hello(shared.store_id, cluster_id, self._saved_version(), stands_for_election)

    def _saved_version(self) -> int:
        """The version of the voter set on stable storage. Peers rely on the replicas that were written with it."""
        is_synced = self.shared.synced_mark >= self._latest_save_mark
        return self._latest_save_version if is_synced else self._previous_saved_version

    def peers(self) -> list[NodeId]:
        """Every other node that is alive or is a voter."""
        voters = self.voter_set.voters if self.voter_set else ()
        nodes = {**self.shared.live_nodes, **dict.fromkeys(voters)}
        return [node for node in nodes if node != self.shared.me]

    def ask_in(self) -> None:
        self.add_wish(AskChange(self.shared.me, self.shared.store_id, self.is_witness))

    def withdraw_leave(self) -> None:
        """Ask to stay, and tell everybody at once: the planner would act on the old request until that expires."""
        self.ask_in()
        self._send_request(self.wanted_change_by_node[self.shared.me])

    def add_wish(self, change: AskChange) -> None:
        """Request a change, repeatedly, until the voter set reflects it."""
        self.wanted_change_by_node[change.node] = change

    def bootstrap(self) -> None:
        """Found a cluster of one. The store's existing contents count as entry 1 of each partition."""
        voter_set = self.founding.create_first_voter_set({self.shared.me: self.shared.store_id})
        self._learn_voter_set(voter_set, applied_index=1)

    def on_long_beat(self) -> None:
        """Called every gossip interval. Advance the founding and any moves, and repeat this node's requests."""
        voter_set = self.voter_set
        self.founding.send_proposals()
        if voter_set is not None:
            self.planner.track_voters(voter_set)
            self._advance_moves(voter_set)
        for node, change in self.wanted_change_by_node.items():
            if voter_set is None or voter_set.voters.get(node) != change.store_id:
                self._send_request(change)

    def _send_request(self, change: AskChange) -> None:
        self.planner.record_request(change)
        for peer in self.peers():
            self.shared.send(peer, change)

    # The decided voter set

    def on_decided(self, voter_set: VoterSet) -> None:
        """Adopt a voter set whose closing entry has been committed in its own log."""
        voter_set_replica = self.replicas[VOTER_SET_PARTITION]
        was_decided_here = voter_set_replica.owner is not None
        self._learn_voter_set(voter_set)
        if was_decided_here:
            for node in self.peers():
                self.shared.send_synced(node, VoterSetNews(voter_set))
            voter_set_replica.election.campaign()

    def _learn_voter_set(self, voter_set: VoterSet, applied_index: int = 0) -> None:
        """Store and use a decided voter set. ``applied_index`` is 1 for a cluster of one, whose existing rows are entry 1."""
        shared = self.shared
        current_voter_set = self.voter_set
        if current_voter_set is not None:
            is_newer = voter_set.version > current_voter_set.version
            if not is_newer or voter_set.cluster_id != current_voter_set.cluster_id:
                return
        if not is_sound(voter_set, current_voter_set, shared.tuning):
            shared.dropped["no voter set"] += 1
            return
        voter_set_replica = self.replicas.get(VOTER_SET_PARTITION)
        if voter_set_replica is None:
            voter_set_replica = self.replicas[VOTER_SET_PARTITION] = self.replica_class(shared, VOTER_SET_PARTITION)
        writes = begin_voter_set_generation(voter_set_replica, voter_set)
        self._use_voter_set(voter_set)
        if voter_set.version == 1 and self.is_voter:
            writes += create_first_replicas(shared, self.replicas, self.replica_sets, self.replica_class, applied_index)
        self._previous_saved_version = self._saved_version()
        # One batch, because a voter set without its replicas would be a cluster without data.
        self._latest_save_mark = shared.persist(writes)
        self._latest_save_version = voter_set.version
        self.planner.drop_plan()
        if self.is_voter:
            self.wanted_change_by_node.setdefault(shared.me, AskChange(shared.me, shared.store_id, self.is_witness))
        shared.effects.append(VoterSetChanged(voter_set))

    def _use_voter_set(self, voter_set: VoterSet) -> None:
        self.voter_set = voter_set
        self.shared.change_count += 1
        self.shared.witnesses = voter_set.witnesses
        self.replica_sets = replica_sets(voter_set)

    def finish_founding_if_ready(self) -> None:
        founding = self.founding
        if self.voter_set is None:
            founding.decide_if_all_accepted(self.shared.synced_mark)
            if founding.decided_voter_set is not None:
                self._learn_voter_set(founding.decided_voter_set)
                for node in founding.decided_voter_set.voters:
                    if node != self.shared.me:
                        self.shared.send_synced(node, VoterSetNews(founding.decided_voter_set))

    # The next voter set

    def _advance_moves(self, voter_set: VoterSet) -> None:
        """R8, R9. Replicate to the members that the voter set or the plan adds. Close a log once its decided move is ready."""
        received_plan = self._received_plan
        shared = self.shared
        max_age_s = FRESH_INTERVALS * shared.tuning.gossip_interval_s
        if received_plan is not None:
            is_overtaken = received_plan.plan.voter_set.version <= voter_set.version
            if is_overtaken or shared.now - received_plan.received_at > max_age_s:
                received_plan = self._received_plan = None
        ready_partitions: list[int] = []
        owned_partitions: list[int] = []
        if received_plan is None and self._change_count_at_empty_scan == shared.change_count:
            self._run_planner(voter_set)
            return
        changes_before_scan = shared.change_count
        has_pending_move = False
        self._change_count_at_empty_scan = -1
        for partition, replica in self.replicas.items():
            owner = replica.owner
            if owner is None or partition == VOTER_SET_PARTITION or not owner.in_office:
                continue
            owned_partitions.append(partition)
            if replica.generation > voter_set.version:
                continue
            decided_members = self.replica_sets[partition] if replica.generation < voter_set.version else replica.members
            planned_members = decided_members if received_plan is None else received_plan.replica_sets[partition]
            owner.set_learners({**decided_members, **planned_members})
            must_move = decided_members != replica.members
            if must_move:
                has_pending_move = True
            if must_move and owner.have_caught_up(decided_members) and shared.prepare_move(partition):
                owner.close_generation(ClosingEntry(voter_set.version, decided_members))
            elif received_plan is not None and owner.have_caught_up(planned_members):
                ready_partitions.append(partition)
        if received_plan is None and not has_pending_move and changes_before_scan == shared.change_count:
            self._change_count_at_empty_scan = changes_before_scan
        if received_plan is not None:
            plan = received_plan.plan
            report = PlanReady(plan.voter_set.version, plan.number, ready_partitions, owned_partitions)
            self._report_ready(received_plan.sender, report)
        self._run_planner(voter_set)

    def _report_ready(self, planner_node: NodeId, report: PlanReady) -> None:
        if planner_node == self.shared.me:
            self.planner.on_plan_ready(planner_node, report)
        else:
            self.shared.send(planner_node, report)

    def _run_planner(self, voter_set: VoterSet) -> None:
        voter_set_replica = self.replicas.get(VOTER_SET_PARTITION)
        if voter_set_replica is None or voter_set_replica.owner is None or not voter_set_replica.owner.in_office:
            self.planner.drop_plan()
            return
        next_voter_set = self.planner.advance_plan(voter_set)
        if next_voter_set is not None:
            voter_set_replica.owner.close_generation(ClosingEntry(next_voter_set.version, next_voter_set.voters, next_voter_set))
        elif self.planner.plan is not None:
            self.on_plan(self.shared.me, self.planner.plan)

    def _forget_strangers(self) -> None:
        """Forget every node that is not alive, a voter, or involved with a local replica.

        Nothing is lost, because the Hello in every frame introduces its sender again.
        """
        shared = self.shared
        needed_nodes = set(self.peers())
        needed_nodes.update([shared.me], self.founding.founders)
        if self._received_plan is not None:
            needed_nodes.update(self._received_plan.plan.voter_set.voters)
        for replica in self.replicas.values():
            needed_nodes.update(replica.members, replica.next_members)
            if replica.owner is not None:
                needed_nodes.update(replica.owner.peers)
            if replica.move is not None:
                needed_nodes.update(replica.move.members)
        known_nodes = {*shared.store_id_by_node, *self.foreign_nodes, *shared.quiescence.omitted_lines_by_follower}
        for node in known_nodes - needed_nodes:
            shared.quiescence.forget(node, self.replicas)
            shared.store_id_by_node.pop(node, None)
            shared.unelectable_nodes.pop(node, None)
            self._voter_set_sent_at_by_node.pop(node, None)
            self.planner.forget_node(node)
            self.foreign_nodes.discard(node)
        self._known_nodes_max = max(NAMES_MAX, 2 * len(needed_nodes))

    # Messages

    def on_hello(self, sender: NodeId, hello: Hello) -> None:
        shared = self.shared
        voter_set = self.voter_set
        if len(shared.store_id_by_node) + len(self.foreign_nodes) >= self._known_nodes_max:
            self._forget_strangers()
        if voter_set is not None and hello.cluster_id and hello.cluster_id != voter_set.cluster_id:
            self.foreign_nodes.add(sender)
            return
        self.foreign_nodes.discard(sender)
        if hello.voter_set_version and voter_set is not None and voter_set.voters.get(sender) == hello.store_id:
            self.planner.voters_with_first_replicas[sender] = None
        was_electable = sender not in shared.unelectable_nodes
        if hello.stands != was_electable:
            shared.change_count += 1
        if hello.stands:
            shared.unelectable_nodes.pop(sender, None)
        else:
            shared.unelectable_nodes[sender] = None
        old_store_id = shared.store_id_by_node.get(sender)
        if old_store_id != hello.store_id and sender != shared.me:
            shared.store_id_by_node[sender] = hello.store_id
            if old_store_id is not None:
                for replica in self.replicas.values():
                    if replica.owner is not None:
                        replica.owner.on_disk_changed(sender)
        if voter_set is not None and hello.voter_set_version < voter_set.version:
            since_last_news_s = shared.now - self._voter_set_sent_at_by_node.get(sender, float("-inf"))
            if since_last_news_s >= NEWS_INTERVALS * shared.tuning.gossip_interval_s:
                self._voter_set_sent_at_by_node[sender] = shared.now
                shared.send_synced(sender, VoterSetNews(voter_set))

    def on_proposal(self, sender: NodeId, proposal: Proposal) -> None:
        if self.voter_set is not None:
            self.shared.send_synced(sender, VoterSetNews(self.voter_set))  # a veto: a cluster already exists
        else:
            self.founding.on_proposal(sender, proposal)

    def on_accepted(self, sender: NodeId, reply: Accepted) -> None:
        self.founding.on_accepted(sender, reply)
        self.finish_founding_if_ready()

    def on_voter_set(self, sender: NodeId, news: VoterSetNews) -> None:
        self._learn_voter_set(news.voter_set)

    def on_ask_change(self, sender: NodeId, change: AskChange) -> None:
        voters = self.voter_set.voters if self.voter_set is not None else ()
        removes_voter = change.store_id is None and change.node in voters
        # Anybody may ask to remove a voter, but a node can ask only for its own admission, with the disk that it has.
        if removes_voter or (sender == change.node and self.shared.store_id_by_node[sender] == change.store_id):
            self.planner.record_request(change)

    def on_plan(self, sender: NodeId, plan: Plan) -> None:
        next_voter_set = plan.voter_set
        previous_plan = self._received_plan
        if (
            self.voter_set is None
            or next_voter_set.version != self.voter_set.version + 1
            or not is_sound(next_voter_set, self.voter_set, self.shared.tuning)
        ):
            return
        if previous_plan is not None and previous_plan.plan.voter_set == next_voter_set:
            planned_sets = previous_plan.replica_sets  # a plan is repeated every gossip interval
        else:
            planned_sets = replica_sets(next_voter_set)
        self._received_plan = _Planned(plan, planned_sets, sender, self.shared.now)
