"""Taking over, and not taking over: who is dead, who is only cut off, who comes back, and what two nodes cannot do."""

from __future__ import annotations

from collections import defaultdict

import pytest
from support.replica_cluster import Cluster

from durable.cluster.membership.member import NodeId
from durable.cluster.replication.messages import SnapshotPiece, decode, encode
from durable.errors import NoQuorum, NotOwner, Overloaded


def trio(**tuning: object) -> Cluster:
    cluster = Cluster("a", "b", "c", **tuning).founded("a", "b", "c")  # type: ignore[arg-type]
    cluster.run(1)
    return cluster


def owner_of(cluster: Cluster, partition: int = 0) -> str:
    return cluster.owners()[partition]


def test_committed_entry_reaches_every_replica_within_a_gossip_interval() -> None:
    cluster = trio()
    owner = owner_of(cluster)
    cluster[owner].append(0, b"x")
    cluster.run(0.006)
    assert cluster[owner].committed == {0: 1}, "one fsync of each, and a round trip, in parallel"
    cluster.run(1.1)
    assert [host.rows(0) for host in cluster.hosts.values()] == [[b"x"]] * 3


def test_a_commit_takes_one_round_trip_and_one_fsync_because_they_run_in_parallel() -> None:
    cluster = trio()
    owner = owner_of(cluster)
    cluster[owner].append(0, b"x")
    assert cluster.run(1, until=lambda: 0 in cluster[owner].committed) == pytest.approx(0.004)


def test_the_appends_of_a_turn_travel_in_one_message() -> None:
    cluster = trio()
    owner = owner_of(cluster)
    core = cluster.core(owner)
    for number in range(50):
        core.append(cluster.now, 0, [(b"\0\0%d" % number, b"")])
    effects = core.effects()
    appends = [effect for effect in effects if type(getattr(effect, "message", None)).__name__ == "Append"]
    assert len(appends) == 2  # type: ignore[union-attr]
    assert [len(effect.message.entries) for effect in appends] == [50, 50]  # type: ignore[union-attr]


def test_next_replica_takes_over_a_quarter_interval_after_the_owners_death_is_noticed() -> None:
    cluster = trio()
    dead, second = cluster.core("a").replica_set(0)[:2]
    cluster[dead].append(0, b"x")
    cluster.run(0.1)
    cluster.kill(dead)
    cluster.run(1)
    assert cluster.run(5, until=cluster.all_owned) < 0.3
    assert owner_of(cluster) == second
    assert cluster[second].rows(0) == [b"x"]


def test_returning_owner_gets_its_partition_by_hand_over_after_catching_up() -> None:
    cluster = trio()
    first, second = cluster.core("a").replica_set(0)[:2]
    cluster.kill(first)
    cluster.run(1.5)
    cluster.run(5, until=cluster.all_owned)
    for number in range(20):
        cluster[second].append(0, b"%02d" % number)
    cluster.run(1)
    cluster.start(first)
    cluster.run(1)
    assert owner_of(cluster) == second
    cluster.run(10, until=lambda: cluster.owners().get(0) == first)
    assert len(cluster[first].rows(0)) == 20
    assert [why for _, partition, why in cluster[second].lost if partition == 0] == [f"handed over to {first}"]


def test_a_hand_over_leaves_a_partition_without_an_owner_for_less_than_twenty_milliseconds() -> None:
    cluster = trio()
    first = cluster.core("a").replica_set(0)[0]
    cluster.kill(first)
    cluster.run(3)
    cluster.start(first)
    cluster.run(10, until=lambda: len(cluster.owners()) < 4)
    assert cluster.run(1, until=cluster.all_owned) < 0.02


def test_busy_partition_is_handed_over_when_idle() -> None:
    cluster = trio()
    first, second = cluster.core("a").replica_set(0)[:2]
    cluster.kill(first)
    cluster.run(3)
    cluster[second].busy = [0]
    cluster.start(first)
    owner = cluster.core(second).replicas[0].owner
    assert owner is not None
    cluster.run(20, until=lambda: owner.is_move_postponed)
    began = cluster.now
    cluster.at(began + 6, lambda: cluster[second].busy.clear())
    cluster.run(20, until=lambda: cluster.owners().get(0) == first)
    assert 6 <= cluster.now - began < 7.5


def test_an_owner_that_is_cut_off_from_its_replicas_resigns_and_another_owns_though_membership_holds_it_alive() -> None:
    """Three missed heartbeats start a pre-vote, so an owner that only its followers cannot hear is replaced too."""
    cluster = trio(rpc_timeout_s=12.0)
    first, second = cluster.core("a").replica_set(0)[:2]
    others = [name for name in "abc" if name != first]
    cluster.cut([first], others)
    index = cluster[first].append(0, b"never")
    cluster.run(10)
    assert 0 not in cluster[first].owned
    assert owner_of(cluster) == second
    assert [why for _, partition, why in cluster[first].lost if partition == 0] == ["it needs 2 copies and can reach 1"]
    cluster[second].append(0, b"x")
    cluster.cuts.clear()
    cluster.run(10)
    assert [host.rows(0) for host in cluster.hosts.values()] == [[b"x"]] * 3
    assert index == 1, "its entry gave way"


def test_cut_off_owner_refuses_new_work_after_three_unanswered_heartbeats() -> None:
    cluster = trio()
    first = cluster.core("a").replica_set(0)[0]
    cluster.cut([first], [name for name in "abc" if name != first])
    cluster.run(5)
    with pytest.raises(NoQuorum) as caught:
        cluster.core(first).check(0)
    assert caught.value.have == 1
    assert caught.value.need == 2
    assert caught.value.retry_after_s == 1.0
    cluster[first].append(0, b"x")  # what runs already goes on until the owner resigns


def test_node_returning_from_a_cut_does_not_force_a_new_epoch() -> None:
    """The pre-vote: while it was away it found no majority, so it promised itself nothing."""
    cluster = trio()
    before = {partition: cluster.core("a").epoch(partition) for partition in range(4)}
    third = cluster.core("a").replica_set(0)[2]
    cluster.cut([third], [name for name in "abc" if name != third])
    owned_elsewhere = [partition for partition, owner in cluster.owners().items() if owner != third]
    assert owned_elsewhere
    cluster.run(60)
    cluster.cuts.clear()
    cluster.run(5)
    for partition in owned_elsewhere:
        assert cluster.core(third).epoch(partition) == before[partition]


def test_two_nodes_lose_nothing_and_stop_when_one_is_gone() -> None:
    cluster = Cluster("a", "b").founded("a", "b")
    owner = owner_of(cluster)
    cluster[owner].append(0, b"x")
    cluster.run(2)
    cluster.kill("a" if owner == "b" else "b")
    cluster.run(30)
    assert cluster.owners() == {}
    with pytest.raises(NoQuorum) as caught:
        cluster[owner].append(0, b"y")
    assert caught.value.have == 1
    assert caught.value.need == 2
    cluster.start("a" if owner == "b" else "b")
    cluster.run(5, until=cluster.all_owned)
    assert cluster["a"].rows(0) == cluster["b"].rows(0) == [b"x"]


def test_two_nodes_and_a_witness_fail_over_and_the_witness_owns_nothing() -> None:
    cluster = Cluster("a", "b", "w", witnesses=["w"]).founded("a", "b", "w")
    assert set(cluster.owners().values()) == {"a", "b"}
    for partition, owner in cluster.owners().items():
        cluster[owner].append(partition, b"x")
    cluster.run(1)
    cluster.kill("a")
    cluster.run(1)
    cluster.run(5, until=cluster.all_owned)
    assert set(cluster.owners().values()) == {"b"}
    assert cluster["b"].rows(0) == [b"x"]


def test_a_restart_of_everybody_brings_everything_back_in_a_new_epoch() -> None:
    """R6: the owner of before campaigns like anybody else."""
    cluster = trio()
    before = dict(cluster.hosts[owner_of(cluster)].owned)  # type: ignore[index]
    cluster[owner_of(cluster)].append(0, b"x")
    cluster.run(0.1)
    for name in "abc":
        cluster[name].stop()
    for name in "abc":
        cluster.start(name)
    cluster.run(10, until=cluster.all_owned)
    owner = owner_of(cluster)
    assert cluster[owner].owned[0] > before[0]
    assert cluster[owner].rows(0) == [b"x"]


def test_a_node_that_does_not_own_a_partition_names_the_one_that_does() -> None:
    cluster = trio()
    owner = owner_of(cluster)
    other = "a" if owner != "a" else "b"
    with pytest.raises(NotOwner) as caught:
        cluster[other].append(0, b"x")
    assert caught.value.owner == owner
    assert caught.value.epoch == cluster.core(owner).epoch(0)[0]


def test_entries_under_way_are_bounded() -> None:
    cluster = trio(in_flight_entries_max=10)
    owner = owner_of(cluster)
    for number in range(10):
        cluster[owner].append(0, b"%d" % number)
    with pytest.raises(Overloaded, match="10 entries under way"):
        cluster[owner].append(0, b"one more")
    cluster.run(0.1)
    cluster[owner].append(0, b"one more")


def test_a_node_whose_disk_is_suspect_owns_nothing_votes_for_nobody_and_campaigns_no_more() -> None:
    cluster = trio()
    owner = owner_of(cluster)
    cluster.core(owner).distrust(cluster.now, "an fsync failed")
    cluster[owner].turn()
    assert cluster[owner].owned == {}
    cluster.run(10, until=cluster.all_owned)
    assert owner not in cluster.owners().values()
    cluster.kill(owner_of(cluster))
    cluster.run(20)
    assert cluster.owners() == {}, "of three, one is dead and one may not vote"


def test_replica_fetches_missed_entries_after_a_heartbeat() -> None:
    cluster = trio()
    owner, _, third = cluster.core("a").replica_set(0)
    cluster.cut([owner], [third])
    for number in range(5):
        cluster[owner].append(0, b"%d" % number)
    cluster.run(0.5)
    cluster.cuts.clear()
    cluster.run(2.2)
    assert cluster[third].rows(0) == cluster[owner].rows(0) != []


def test_a_replica_that_missed_more_than_the_tail_gets_a_snapshot() -> None:
    cluster = trio(tail_entries=4, piece_bytes=200)
    owner, _, third = cluster.core("a").replica_set(0)
    cluster.kill(third)
    for number in range(300):
        cluster[owner].append(0, b"%03d" % number)
        cluster.run(0.01)
    status = cluster.core(owner).replicas[0].log
    assert len(status.entries) <= 9, "the log was truncated"
    cluster.start(third)
    cluster.run(5)
    assert cluster[third].rows(0) == cluster[owner].rows(0)
    cluster.run(20)
    assert len(cluster[third].rows(0)) == 300


def test_handing_over_everything_leaves_a_node_without_partitions() -> None:
    cluster = trio()
    cluster.core("a").hand_over_all(cluster.now)
    cluster["a"].turn()
    cluster.run(2, until=lambda: cluster.core("a").owned == () and cluster.all_owned())
    cluster.run(30)
    assert "a" not in cluster.owners().values()
    assert cluster.all_owned()


class SlowLink(Cluster):
    """Pieces of a snapshot take 50 ms each, one behind the other; everything else passes them."""

    def carry(self, sender: NodeId, to: NodeId, frame: bytes) -> None:
        hello, *messages = decode(frame)
        free = self.__dict__.setdefault("free", defaultdict(float))
        for piece in [one for one in messages if isinstance(one, SnapshotPiece)]:
            free[sender, to] = max(free[sender, to], self.now) + 0.05
            part = encode([hello, piece])
            self.at(free[sender, to], lambda part=part: self.hosts[to].receive(sender, part))  # type: ignore[misc]
        rest = [one for one in messages if not isinstance(one, SnapshotPiece)]
        if rest:
            super().carry(sender, to, encode([hello, *rest]))


@pytest.mark.parametrize("why", ["witness", "leaving"])
def test_a_candidate_waits_for_a_snapshot_as_long_as_pieces_come(why: str) -> None:
    """Nobody else may own, and the snapshot takes longer than an election without news would be waited for."""
    cluster = SlowLink("a", "b", "c", partitions=1, witnesses=["c"] if why == "witness" else [], tail_entries=2).founded(
        "a", "b", "c"
    )
    cluster.run(8)
    owner = owner_of(cluster)
    behind, third = [name for name in "abc" if name != owner]
    cluster.kill(behind)
    cluster.run(2)
    for number in range(300):
        cluster[owner].append(0, b"%03d" % number + bytes(60))
        cluster.run(0.01)
    cluster.run(2)
    if why == "leaving":
        cluster.core(third).hand_over_all(cluster.now)
    cluster.kill(owner)
    cluster.start(behind)
    cluster.run(20, until=cluster.all_owned)
    assert cluster.owners() == {0: behind}
    assert len(cluster[behind].rows(0)) == 300


def test_a_replica_that_lags_catches_up_although_its_partition_is_written_all_the_time() -> None:
    """More is written while the snapshot travels than a tail holds. If that were truncated, the next snapshot would follow."""
    cluster = SlowLink("a", "b", "c", partitions=1, tail_entries=8).founded("a", "b", "c")
    cluster.run(8)
    owner = owner_of(cluster)
    behind = next(name for name in "abc" if name != owner)
    cluster.kill(behind)
    cluster.run(2)

    def write_for(seconds: float) -> None:
        for number in range(int(seconds * 20)):
            cluster[owner].append(0, b"%03d" % (number % 300) + bytes(60))
            cluster.run(0.05)

    write_for(20)
    cluster.start(behind)
    write_for(20)
    last = cluster.core(owner).status(0).last  # type: ignore[union-attr]
    assert cluster.core(behind).status(0).last >= last - 1  # type: ignore[union-attr]


def test_postponed_hand_over_does_not_use_up_the_turn_of_another_partition() -> None:
    cluster = trio(partitions=32, handovers_max=1)
    returning_partitions = set(cluster["a"].owned)
    cluster.kill("a")
    cluster.run(10)
    busy_partition = min(returning_partitions)
    cluster["b"].busy = [busy_partition]
    cluster["c"].busy = [busy_partition]
    cluster.start("a")
    cluster.run(60)
    assert set(cluster["a"].owned) == returning_partitions - {busy_partition}
