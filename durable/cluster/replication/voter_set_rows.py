"""The rows that a node writes when a voter set is decided: the voter set's own log and, in a new cluster, its first replicas.

The voter set's log needs no transfers. A generation's base is the voter set itself, so a node that learns version v has all of
it. Indices equal versions: generation v begins at index v and ends with entry v + 1.
"""

from __future__ import annotations

from durable.cluster.replication.disk_rows import VOTER_SET_PARTITION, ReplicaState, applied_row, encode_row, log_key
from durable.cluster.replication.log_tail import LogTail
from durable.cluster.replication.messages import ZERO, Members, VoterSet
from durable.cluster.replication.replica import Replica
from durable.cluster.replication.shared_state import SharedState
from durable.journal.keys import VOTER_SET_KEY
from durable.ports import Write


def begin_voter_set_generation(log: Replica, voter_set: VoterSet) -> list[Write]:
    """R8, for the voter set itself: a node enters generation v as soon as it learns that version v is decided."""
    log.step_down(f"voter set {voter_set.version} was decided")
    log.transfer = None
    deletes: list[Write] = [(log_key(VOTER_SET_PARTITION, index), None) for index in range(log.log.base + 1, log.log.last + 1)]
    log.enter(voter_set.version, voter_set.voters)
    log.log = LogTail(voter_set.version)
    log.applied = log.commit = voter_set.version
    log.adopt(ZERO)
    row: Write = (VOTER_SET_KEY, encode_row(voter_set))
    return [*deletes, applied_row(VOTER_SET_PARTITION, voter_set.version), log.state_row(), row]


def first_states(
    shared: SharedState, replicas: dict[int, Replica], sets: list[Members], replica_class: type[Replica], applied: int
) -> list[Write]:
    """Create a founder's replicas and return their rows. Their base is empty, or whatever the store already holds."""
    writes: list[Write] = []
    for partition, members in enumerate(sets):
        known = replicas.get(partition)
        if members.get(shared.me) != shared.store_id or (known is not None and known.generation):
            continue
        promised = known.promised if known is not None else ZERO
        state = ReplicaState(generation=1, members=members, promised=promised, base=applied, ready=True)
        replica = replicas[partition] = replica_class(shared, partition, state, applied)
        writes += [replica.state_row(), applied_row(partition, applied)]
    return writes
