"""`State`: a cluster at one moment of its trace."""

from __future__ import annotations

from dataclasses import dataclass, field

from durable.cluster.local import trace_events as events
from durable.cluster.membership.member import Member, NodeId, rank
from durable.cluster.routing.partitions import partition_of

DEAD_STATES = ("left", "killed", "gone")


@dataclass
class Attempt:
    """One run of a step's body."""

    step: events.Step
    node: NodeId
    epoch: int
    outcome: str = "running"
    refused_by: list[NodeId] = field(default_factory=list)


@dataclass
class Work:
    """One execution."""

    partition: int
    attempts: list[Attempt] = field(default_factory=list)
    status: str = ""
    """How it has finished; empty until then."""
    epoch: int = 0
    """The latest epoch in which it had an owner while it was unfinished."""

    def attempts_at(self, step: events.Step) -> list[Attempt]:
        return [attempt for attempt in self.attempts if attempt.step == step]

    def is_superseded(self, attempt: Attempt) -> bool:
        """Whether a later epoch has begun the step again, which shows that the journal has no answer from this attempt."""
        return any(other.epoch > attempt.epoch for other in self.attempts_at(attempt.step))

    def stale_answers(self, refusal: events.Fenced) -> list[Attempt]:
        """Return the attempts whose answers a replica refuses here."""
        if refusal.partition != self.partition:
            return []
        senders_attempts = [
            attempt for attempt in self.attempts if (attempt.node, attempt.epoch) == (refusal.sender, refusal.epoch)
        ]
        return [attempt for attempt in senders_attempts if attempt.outcome == "returned" and self.is_superseded(attempt)]


@dataclass
class State:
    at_s: float = 0.0
    processes: dict[NodeId, events.ProcessState] = field(default_factory=dict)
    views: dict[NodeId, dict[NodeId, Member]] = field(default_factory=dict)
    """Each node's list of members."""
    claims: dict[NodeId, dict[int, int]] = field(default_factory=dict)
    """The partitions that each node thinks it owns, with their epochs."""
    replica_sets: list[tuple[NodeId, ...]] = field(default_factory=list)
    unheard_peers: dict[NodeId, list[NodeId]] = field(default_factory=dict)
    work: dict[str, Work] = field(default_factory=dict)

    def is_up(self, node: NodeId) -> bool:
        return self.processes.get(node) in ("running", "leaving")

    def has_process(self, node: NodeId) -> bool:
        return self.processes.get(node, "gone") not in DEAD_STATES

    def claimant(self, partition: int) -> NodeId | None:
        """Return the node that claims a partition in the latest epoch, even if that node is down."""
        claims = [(epochs[partition], node) for node, epochs in self.claims.items() if partition in epochs]
        _, node = max(claims, default=(0, None))
        return node

    def owner(self, partition: int) -> NodeId | None:
        node = self.claimant(partition)
        return node if node is not None and self.is_up(node) else None

    def replicas(self, work: Work) -> tuple[NodeId, ...]:
        return self.replica_sets[work.partition]

    def lacks_majority(self, work: Work) -> bool:
        replicas = self.replicas(work)
        largest_group = max(sum(self._are_in_touch(node, peer) for peer in replicas) for node in replicas)
        return not work.status and 2 * largest_group <= len(replicas)

    def _are_in_touch(self, node: NodeId, peer: NodeId) -> bool:
        is_cut = peer in self.unheard_peers.get(node, ()) or node in self.unheard_peers.get(peer, ())
        return self.is_up(node) and self.is_up(peer) and not is_cut

    def outcome_of(self, work: Work, attempt: Attempt) -> str:
        """A superseded answer is "late" until a replica refuses it, or until its node no longer claims that epoch."""
        if attempt.refused_by:
            return "refused"
        if attempt.outcome != "returned" or not work.is_superseded(attempt):
            return attempt.outcome
        claims_epoch = self.is_up(attempt.node) and self.claims[attempt.node].get(work.partition) == attempt.epoch
        return "late" if claims_epoch else "lost"

    def is_first_to_believe(self, member: Member) -> bool:
        """Whether no other node holds this claim yet, or a later one."""
        beliefs = [view.get(member.node_id) for node, view in self.views.items() if node != member.node_id]
        return all(rank(belief) < rank(member) for belief in beliefs if belief is not None)

    def knows(self, event: events.Stamped) -> bool:
        """Whether the state already holds this event. A node describes itself and its running steps again for each new watcher."""
        match event:
            case events.Attached():
                return self.has_process(event.node)
            case events.Began() if event.workflow_id in self.work:
                return Attempt(event.step, event.node, event.epoch) in self.work[event.workflow_id].attempts
        return False

    def apply(self, event: events.Stamped) -> None:
        node = event.node
        match event:
            case events.Attached():
                if not self.has_process(node):
                    self.processes[node] = "running"
                self.views[node] = {member.node_id: member for member in event.members}
                self.claims[node] = dict(event.epoch_by_partition)
            case events.ProcessChanged() if self.has_process(node):
                has_left = (self.processes[node], event.state) == ("leaving", "gone")
                self.processes[node] = "left" if has_left else event.state
                if event.state in DEAD_STATES:
                    self._lose_attempts_of(node)
            case events.Cut():
                self.unheard_peers[node] = event.peers
            case events.Believed():
                self.views.setdefault(node, {})[event.member.node_id] = event.member
            case events.Placed():
                self.replica_sets = event.replica_sets
            case events.Owns(epoch=None):
                self.claims[node].pop(event.partition, None)
            case events.Owns(epoch=int(epoch)):
                self.claims[node][event.partition] = epoch
                for work in self.unfinished_in(event.partition).values():
                    work.epoch = max(work.epoch, epoch)
            case events.Fenced():
                for answer in (answer for work in self.work.values() for answer in work.stale_answers(event)):
                    answer.refused_by = sorted({*answer.refused_by, node})
            case events.Accepted() | events.Began() | events.Ended() | events.Finished() if not self.knows(event):
                self._apply_to_work(event)

    def unfinished_in(self, partition: int) -> dict[str, Work]:
        return {name: work for name, work in self.work.items() if work.partition == partition and not work.status}

    def add_work(self, workflow_id: str, node: NodeId) -> Work:
        """Return an execution that this node has reported, and add it if it is new."""
        partition = partition_of(workflow_id)
        return self.work.setdefault(workflow_id, Work(partition, epoch=self.claims[node].get(partition, 0)))

    def _apply_to_work(self, event: events.Accepted | events.Began | events.Ended | events.Finished) -> None:
        work = self.add_work(event.workflow_id, event.node)
        match event:
            case events.Began():
                outcome = "running" if self.has_process(event.node) else "lost"  # a kill is stamped just before its signal
                work.attempts.append(Attempt(event.step, event.node, event.epoch, outcome))
                if event.epoch >= work.epoch:  # not a former owner's attempt, so a finished execution has been retried
                    work.status = ""
            case events.Ended():
                own_attempts = [attempt for attempt in work.attempts_at(event.step) if attempt.node == event.node]
                if running_attempts := [attempt for attempt in own_attempts if attempt.outcome == "running"]:
                    running_attempts[0].outcome = event.outcome
            case events.Finished():
                work.status = event.status

    def _lose_attempts_of(self, node: NodeId) -> None:
        for work in self.work.values():
            for attempt in work.attempts:
                if attempt.node == node and attempt.outcome == "running":
                    attempt.outcome = "lost"
