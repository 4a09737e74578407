"""A node's role in replication, for monitoring: whether it votes or is waiting to, and which replicas it has.

**Limits.** This is one node's view, based on the newest voter set that it knows and the store ids that its peers last reported.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import StrEnum

from durable.cluster.membership.member import NodeId
from durable.cluster.replication.disk_rows import VOTER_SET_PARTITION
from durable.cluster.replication.messages import StoreIdByNode, VoterSet
from durable.cluster.replication.replica import Replica
from durable.cluster.replication.shared_state import SharedState


class Role(StrEnum):
    """A node's role in replicating a cluster's journals."""

    VOTER = "voter"
    """The node keeps replicas, counts towards their majorities, and may own partitions."""
    WITNESS = "witness"
    """The node keeps replicas and counts towards their majorities, but never owns a partition, and so runs no workflows."""
    LEARNER = "learner"
    """The node has joined, and is still copying data. It becomes a voter once its replicas have caught up."""
    NEW_DISK = "new disk"
    """The node was a voter, but its disk was lost or cannot be trusted. It votes again once its new disk has caught up."""
    MEMBER = "member"
    """The node is in the list of members, but has not reported that it has a store, so it keeps no replicas."""


def role_of(shared: SharedState, voter_set: VoterSet | None, node: NodeId) -> Role:
    """A node's role, judging by the voter set and the store id that the node last reported."""
    reported_store_id = shared.store_id_by_node.get(node)
    admitted_store_id = voter_set.voters.get(node) if voter_set is not None else None
    if voter_set is None or admitted_store_id is None:
        return Role.LEARNER if reported_store_id is not None else Role.MEMBER
    if reported_store_id not in (None, admitted_store_id):
        return Role.NEW_DISK
    return Role.WITNESS if node in voter_set.witnesses else Role.VOTER


def count_replicas(shared: SharedState, replicas: Mapping[int, Replica], replica_sets: Sequence[StoreIdByNode]) -> tuple[int, int]:
    """Count this node's complete replicas, and the partitions assigned to it in which it cannot vote yet."""
    complete_partitions = {
        partition for partition, replica in replicas.items() if replica.has_base and partition != VOTER_SET_PARTITION
    }
    voting_partitions = {partition for partition in complete_partitions if replicas[partition].is_member(shared.me)}
    assigned_partitions = {partition for partition, members in enumerate(replica_sets) if shared.me in members}
    return len(complete_partitions), len(assigned_partitions - voting_partitions)


def count_needed_replicas(shared: SharedState, replicas: Mapping[int, Replica]) -> int:
    """Count the replicas here that other nodes must still take over. These are the ones that this disk is a member for, and those
    whose members were asked and have not confirmed yet. A learner's replica, which was made for a plan, does not count before that.
    """
    complete_replicas = (
        replica for partition, replica in replicas.items() if replica.has_base and partition != VOTER_SET_PARTITION
    )
    return len([replica for replica in complete_replicas if replica.is_member(shared.me) or replica.move is not None])
