"""One node's view of the roster: how it learns of a change, records it, and helps to prepare the next one.

==================  =================================================================================================
subject             what the node does
==================  =================================================================================================
birth               creates the first roster once all founders have accepted (`cluster_bootstrap`)
news                stores the newest decided roster, and its own place in it (`voter_set_rows`)
a Hello             ignores a sender from another cluster; sends the roster to one that has an older version
its own partitions  replicates to the members that the roster or a plan adds, and seals once they are ready (`owner`)
the roster's log    plans the next change, if it owns this log (`voter_changes`)
==================  =================================================================================================
"""

from __future__ import annotations

from typing import NamedTuple

from durable.cluster.membership.member import NodeId
from durable.cluster.replication.cluster_bootstrap import Birth
from durable.cluster.replication.disk_rows import ROSTER, Loaded, Seal
from durable.cluster.replication.effects import RosterChanged
from durable.cluster.replication.messages import (
    Accepted,
    AskChange,
    Hello,
    Members,
    Plan,
    PlanReady,
    Proposal,
    Roster,
    RosterNews,
)
from durable.cluster.replication.replica import Replica
from durable.cluster.replication.shared_state import SharedState
from durable.cluster.replication.voter_changes import FRESH_INTERVALS, Planner, is_sound, replica_sets
from durable.cluster.replication.voter_set_rows import begin_roster_generation, first_states
from durable.cluster.replication.voter_status import needed_copies

NEWS_INTERVALS = 0.25
"""The minimum time, in gossip intervals, between two RosterNews to a node that is behind."""
NAMES_MAX = 1_024
"""How many nodes to remember, or twice the number needed if that is more. Real clusters are smaller, but anyone with the key
can invent any number of names.
"""


class _Planned(NamedTuple):
    """The latest plan received, with its replica sets, its sender and its time of arrival."""

    plan: Plan
    sets: list[Members]
    maker: NodeId
    at: float


class Voters:
    """The decided roster, the replica sets that follow from it, and the changes that this node is requesting."""

    def __init__(
        self, home: SharedState, replicas: dict[int, Replica], replica_class: type[Replica], loaded: Loaded, witness: bool
    ) -> None:
        self.home = home
        self.replicas = replicas
        self.replica_class = replica_class
        self.witness = witness
        home.electable = not witness
        self.roster: Roster | None = None
        """The newest decided roster that this node knows, or None until it founds or joins a cluster."""
        self.sets: list[Members] = []
        """Each partition's replica set under that roster."""
        self.wishes: dict[NodeId, AskChange] = {}
        """The changes that this node wants, by the node affected. Each is requested whenever the roster differs from it."""
        self._names_max = NAMES_MAX
        """Unneeded nodes are forgotten once this many are known."""
        self.foreign: set[NodeId] = set()
        """Nodes of another cluster."""
        self.birth = Birth(home, loaded.found, witness=witness)
        self.planner = Planner(home)
        self._planned: _Planned | None = None
        """The plan for which this node is making copies, if any."""
        self._told_at: dict[NodeId, float] = {}
        """When each node that was behind was last sent the roster."""
        self._saved_before = 0
        """The roster version that was on stable storage when the latest write of a roster began."""
        self._saving = 0, loaded.roster.version if loaded.roster is not None else 0
        """The mark of that write, and the version that it stores."""
        self._at_rest = -1
        """The value of ``home.changes`` when a scan last found no partition to move. -1 forces another scan."""
        if loaded.roster is not None:
            self._use(loaded.roster)
            if home.me in loaded.roster.voters:
                self.want_in()

    @property
    def voter(self) -> bool:
        """Whether this node, with this disk, is in the roster."""
        return self.roster is not None and self.roster.voters.get(self.home.me) == self.home.store_id

    @property
    def asks_in(self) -> bool:
        wish = self.wishes.get(self.home.me)
        return wish is not None and wish.store_id is not None and not self.voter

    def may_leave(self) -> bool:
        """Whether this node is out of the roster and the plan and others hold its copies, or no other voter could take over."""
        home, voters = self.home, self.roster.voters if self.roster is not None else ()
        if home.me in voters and not any(home.may_own(node) for node in voters if node != home.me):
            return True
        return home.me not in voters and not self.is_planned(home.me) and not needed_copies(home, self.replicas)

    @property
    def leaving(self) -> str | None:
        """A description of what this node is still waiting for, if it has asked to leave."""
        wish = self.wishes.get(self.home.me)
        if wish is None or wish.store_id is not None or self.roster is None:
            return None
        if self.home.me not in self.roster.voters:
            copies = needed_copies(self.home, self.replicas)
            return f"the others do not hold {copies} of its copies yet" if copies else None
        voters, next_ones = self.roster.voters, self._planned.plan.roster.voters if self._planned is not None else {}
        away = ", ".join(node for node in voters if not self.home.is_live(node))
        first = ", ".join(node for node in next_ones if next_ones[node] != voters.get(node))
        return "a roster without it is not decided yet" + "".join(
            [
                f", and these voters are not there to do so: {away}" if away else "",
                f", and before it this one is to be let in: {first}" if first else "",
            ]
        )

    def is_planned(self, node: NodeId) -> bool:
        """Whether the latest plan would make the node a voter."""
        return self._planned is not None and node in self._planned.plan.roster.voters

    @property
    def hello(self) -> Hello:
        """The first message of every frame."""
        home, roster = self.home, self.roster
        stands = home.electable and not self.witness
        return Hello(home.store_id, roster.cluster_id if roster else b"", self._saved_version(), stands)

    def _saved_version(self) -> int:
        """The version of the roster on stable storage. Peers rely on the replicas that were written with it."""
        mark, version = self._saving
        return version if self.home.synced_mark >= mark else self._saved_before

    def peers(self) -> list[NodeId]:
        """Every other node that is alive or is a voter."""
        nodes = {**self.home.live, **dict.fromkeys(self.roster.voters if self.roster else ())}
        return [node for node in nodes if node != self.home.me]

    def want_in(self) -> None:
        self.wish(AskChange(self.home.me, self.home.store_id, self.witness))

    def withdraw_leave(self) -> None:
        """Ask to stay, and tell everybody at once: the planner would act on the old request until that expires."""
        self.want_in()
        self._request(self.wishes[self.home.me])

    def wish(self, change: AskChange) -> None:
        """Request a change, repeatedly, until the roster reflects it."""
        self.wishes[change.node] = change

    def bootstrap(self) -> None:
        """Found a cluster of one. The store's existing contents count as entry 1 of each partition."""
        self._learn(self.birth.first_roster({self.home.me: self.home.store_id}), applied=1)

    def beat(self) -> None:
        """Called every gossip interval. Advance the birth and any moves, and repeat this node's requests."""
        roster = self.roster
        self.birth.beat()
        if roster is not None:
            self.planner.watch(roster)
            self._move_on(roster)
        for node, change in self.wishes.items():
            if roster is None or roster.voters.get(node) != change.store_id:
                self._request(change)

    def _request(self, change: AskChange) -> None:
        self.planner.ask(change)
        for peer in self.peers():
            self.home.send(peer, change)

    # The decided roster

    def decide(self, roster: Roster) -> None:
        """Adopt a roster whose seal has been committed in the roster's log."""
        log = self.replicas[ROSTER]
        decided_here = log.owner is not None
        self._learn(roster)
        if decided_here:
            for node in self.peers():
                self.home.send_synced(node, RosterNews(roster))
            log.election.campaign()

    def _learn(self, roster: Roster, applied: int = 0) -> None:
        """Store and use a decided roster. ``applied`` is 1 for a cluster of one, whose existing rows count as entry 1."""
        home, known = self.home, self.roster
        if known is not None and (roster.version <= known.version or roster.cluster_id != known.cluster_id):
            return
        if not is_sound(roster, known, home.tuning):
            home.dropped["no roster"] += 1
            return
        log = self.replicas.get(ROSTER)
        if log is None:
            log = self.replicas[ROSTER] = self.replica_class(home, ROSTER)
        writes = begin_roster_generation(log, roster)
        self._use(roster)
        if roster.version == 1 and self.voter:
            writes += first_states(home, self.replicas, self.sets, self.replica_class, applied)
        self._saved_before = self._saved_version()
        mark = home.persist(writes)  # in one batch: a roster without the copies that go with it would be a cluster without data
        self._saving = mark, roster.version
        self.planner.forget()
        if self.voter:
            self.wishes.setdefault(home.me, AskChange(home.me, home.store_id, self.witness))
        home.effects.append(RosterChanged(roster))

    def _use(self, roster: Roster) -> None:
        self.roster = roster
        self.home.changes += 1
        self.home.witnesses = roster.witnesses
        self.sets = replica_sets(roster)

    def settle_birth(self) -> None:
        birth = self.birth
        if self.roster is None:
            birth.settle(self.home.synced_mark)
            if birth.decided is not None:
                self._learn(birth.decided)
                for node in birth.decided.voters:
                    if node != self.home.me:
                        self.home.send_synced(node, RosterNews(birth.decided))

    # The next roster

    def _move_on(self, roster: Roster) -> None:
        """R8, R9. Replicate to the members that the roster or the plan adds. Seal a partition once a decided move is ready."""
        planned, home = self._planned, self.home
        fresh_s = FRESH_INTERVALS * home.tuning.gossip_interval_s
        if planned is not None and (planned.plan.roster.version <= roster.version or home.now - planned.at > fresh_s):
            planned = self._planned = None
        ready: list[int] = []
        owned: list[int] = []
        if planned is None and self._at_rest == home.changes:
            self._plan(roster)
            return
        at_rest, self._at_rest = home.changes, -1
        for partition, replica in self.replicas.items():
            owner = replica.owner
            if owner is None or partition == ROSTER or not owner.in_office:
                continue
            owned.append(partition)
            if replica.generation > roster.version:
                continue
            goal = self.sets[partition] if replica.generation < roster.version else replica.members
            then = goal if planned is None else planned.sets[partition]
            owner.learn({**goal, **then})
            if goal != replica.members:
                at_rest = -1
            if goal != replica.members and owner.copies_made(goal) and not owner.puts_off():
                owner.seal(Seal(roster.version, goal))
            elif planned is not None and owner.copies_made(then):
                ready.append(partition)
        if planned is None and at_rest == home.changes:
            self._at_rest = at_rest
        if planned is not None:
            self._report(planned.maker, PlanReady(planned.plan.roster.version, planned.plan.number, ready, owned))
        self._plan(roster)

    def _report(self, to: NodeId, ready: PlanReady) -> None:
        if to == self.home.me:
            self.planner.report(to, ready)
        else:
            self.home.send(to, ready)

    def _plan(self, roster: Roster) -> None:
        log = self.replicas.get(ROSTER)
        if log is None or log.owner is None or not log.owner.in_office:
            self.planner.forget()
            return
        decided = self.planner.beat(roster)
        if decided is not None:
            log.owner.seal(Seal(decided.version, decided.voters, decided))
        elif self.planner.plan is not None:
            self.on_plan(self.home.me, self.planner.plan)

    def _forget_strangers(self) -> None:
        """Forget every node that is not alive, a voter, or involved with a local replica.

        Nothing is lost, because the Hello in every frame introduces its sender again.
        """
        home, needed = self.home, set(self.peers())
        needed.update([home.me], self.birth.founders, self._planned.plan.roster.voters if self._planned is not None else ())
        for replica in self.replicas.values():
            needed.update(replica.members, replica.next_members)
            needed.update(replica.owner.peers if replica.owner is not None else ())
            needed.update(replica.move.members if replica.move is not None else ())
        for node in {*home.stores, *self.foreign, *home.quiet.said} - needed:
            home.quiet.forget(node, self.replicas)
            home.stores.pop(node, None)
            home.unelectable.pop(node, None)
            self._told_at.pop(node, None)
            self.planner.forget_node(node)
            self.foreign.discard(node)
        self._names_max = max(NAMES_MAX, 2 * len(needed))

    # Messages

    def on_hello(self, sender: NodeId, hello: Hello) -> None:
        home, roster = self.home, self.roster
        if len(home.stores) + len(self.foreign) >= self._names_max:
            self._forget_strangers()
        if roster is not None and hello.cluster_id and hello.cluster_id != roster.cluster_id:
            self.foreign.add(sender)
            return
        self.foreign.discard(sender)
        if hello.roster_version and roster is not None and roster.voters.get(sender) == hello.store_id:
            self.planner.begun[sender] = None
        if hello.stands == (sender in home.unelectable):
            home.changes += 1
        if hello.stands:
            home.unelectable.pop(sender, None)
        else:
            home.unelectable[sender] = None
        known = home.stores.get(sender)
        if known != hello.store_id and sender != home.me:
            home.stores[sender] = hello.store_id
            if known is not None:
                for replica in self.replicas.values():
                    if replica.owner is not None:
                        replica.owner.disk_changed(sender)
        behind = roster is not None and hello.roster_version < roster.version
        if behind and home.now - self._told_at.get(sender, float("-inf")) >= NEWS_INTERVALS * self.home.tuning.gossip_interval_s:
            self._told_at[sender] = home.now
            home.send_synced(sender, RosterNews(roster))  # type: ignore[arg-type]

    def on_proposal(self, sender: NodeId, proposal: Proposal) -> None:
        if self.roster is not None:
            self.home.send_synced(sender, RosterNews(self.roster))  # a veto: a cluster already exists
        else:
            self.birth.on_proposal(sender, proposal)

    def on_accepted(self, sender: NodeId, accepted: Accepted) -> None:
        self.birth.on_accepted(sender, accepted)
        self.settle_birth()

    def on_roster(self, sender: NodeId, news: RosterNews) -> None:
        self._learn(news.roster)

    def on_ask(self, sender: NodeId, change: AskChange) -> None:
        voters = self.roster.voters if self.roster is not None else ()
        out = change.store_id is None and change.node in voters
        if out or (sender == change.node and self.home.stores[sender] == change.store_id):
            self.planner.ask(change)

    def on_plan(self, sender: NodeId, plan: Plan) -> None:
        roster, known = plan.roster, self._planned
        if self.roster is None or roster.version != self.roster.version + 1 or not is_sound(roster, self.roster, self.home.tuning):
            return
        sets = known.sets if known is not None and known.plan.roster == roster else replica_sets(roster)
        self._planned = _Planned(plan, sets, sender, self.home.now)
