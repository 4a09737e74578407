"""What rests costs nothing: an idle cluster says next to nothing, and still everybody knows at once who is gone."""

from __future__ import annotations

from typing import Any

import pytest
from support.replica_cluster import Cluster, Host

from durable.cluster.membership.member import NodeId
from durable.cluster.replication import decode
from durable.cluster.replication.messages import Heartbeat, HeartbeatAnswer

NAMES = ("a", "b", "c", "d", "e")


def idle_cluster(partitions: int = 32) -> Cluster:
    cluster = Cluster(*NAMES, partitions=partitions).founded(*NAMES)
    cluster.run(12)
    return cluster


def active(host: Host) -> list[int]:
    assert host.core is not None
    return sorted(host.core.shared.quiescence.active_replicas)


def listen(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """Every message from here on."""
    said: list[Any] = []
    carry = cluster.carry

    def heard(sender: Any, to: Any, frame: bytes) -> None:
        said.extend(decode(frame))
        carry(sender, to, frame)

    monkeypatch.setattr(cluster, "carry", heard)
    return said


def test_an_idle_cluster_lists_no_partition_and_looks_at_none(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = idle_cluster()
    assert [active(host) for host in cluster.hosts.values()] == [[]] * 5
    said = listen(cluster, monkeypatch)
    owners = cluster.owners()
    cluster.run(60)
    assert cluster.owners() == owners
    assert [host.lost for host in cluster.hosts.values()] == [[]] * 5
    heartbeats = [message for message in said if isinstance(message, Heartbeat)]
    assert len(heartbeats) >= 60 * 5 * 4
    assert not any(heartbeat.rows for heartbeat in heartbeats)
    assert sum(heartbeat.quiet for heartbeat in heartbeats) >= 60 * 2 * 32, "two replicas a partition and second"
    assert all(answer.known and not answer.rows for answer in said if isinstance(answer, HeartbeatAnswer))


def test_heartbeats_list_an_appended_partition_only_until_it_is_answered(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = idle_cluster()
    said = listen(cluster, monkeypatch)
    cluster[cluster.owners()[7]].append(7, b"x")
    cluster.run(4)
    rows = [row for message in said if isinstance(message, Heartbeat) for row in message.rows]
    assert [row[0] for row in rows] == [7, 7]
    assert {row[3:] for row in rows} == {(1, 1)}
    assert [active(host) for host in cluster.hosts.values()] == [[]] * 5


def test_quiescent_replica_hears_of_a_later_commit() -> None:
    """The owner's own disk is slow, and the third replica cut off: the other answers the heartbeat before anything is committed, so
    that there is nothing more to say about it; until there is.
    """
    cluster = Cluster("a", "b", "c", partitions=1).founded("a", "b", "c")
    cluster.run(12)
    owner = cluster.owners()[0]
    near, far = (name for name in "abc" if name != owner)
    cluster.cut([owner, near], [far])
    cluster.run(1)
    cluster[owner].syncing = True  # until it is done
    cluster[owner].append(0, b"x")
    cluster.run(4)
    said = cluster.core(owner).shared.quiescence.omitted_lines_by_follower[NodeId(near)]
    assert 0 in said.checksums
    assert cluster[owner].committed == {}
    assert cluster[near].rows(0) == []
    cluster[owner].syncing = False
    cluster[owner].turn()
    cluster.run(2.5)
    assert cluster[owner].committed == {0: 1}
    assert cluster[near].rows(0) == [b"x"]


def test_silent_death_of_an_idle_owner_is_detected_after_three_heartbeats() -> None:
    cluster = idle_cluster()
    silent = cluster.owners()[7]
    cluster.cut([silent], [name for name in NAMES if name != silent])
    cluster[silent].stop()
    took_s = cluster.run(20, until=cluster.all_owned)
    assert 2.5 < took_s < 6


def test_an_owner_that_rested_for_long_and_is_cut_off_resigns_after_a_third_of_the_rpc_timeout_and_not_at_once() -> None:
    cluster = idle_cluster()
    cluster.run(200)
    alone = cluster.owners()[7]
    cut_at = cluster.now
    cluster.cut([alone], [name for name in NAMES if name != alone])
    cluster.run(60, until=lambda: bool(cluster[alone].lost))
    assert 10 <= cluster[alone].lost[0][0] - cut_at <= 15


def test_heartbeat_lines_are_resent_at_once_to_a_restarted_replica(monkeypatch: pytest.MonkeyPatch) -> None:
    """A replica that was restarted knows no lines: the next heartbeat finds it out, and is followed by all lines."""
    cluster = idle_cluster()
    cluster["a"].stop()
    cluster.start("a")
    said = listen(cluster, monkeypatch)
    cluster.run(1.3)
    refused = [message for message in said if isinstance(message, HeartbeatAnswer) and not message.known]
    listed = [message for message in said if isinstance(message, Heartbeat) and message.rows]
    assert len(refused) == 4 <= len(listed)
    cluster.run(20, until=cluster.all_owned)
    cluster.run(12)
    assert [active(host) for host in cluster.hosts.values()] == [[]] * 5
