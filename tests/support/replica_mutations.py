"""The rules of replication, each switched off: what a test of the tests breaks on purpose.

=============  =====  ============================================================================================
mutation       rule   what goes wrong
=============  =====  ============================================================================================
zombie         R1     an owner of the past is still followed
forgetpromise  R1     a promise does not survive a crash
nofsync        R1/R4  promises and acknowledgements leave before they are on stable storage
longest        R2     the longest log wins, whoever's it is
norecover      R2     whoever campaigns keeps its own log
nosync         R3     entries are appended to a log that is not their epoch's
piece          R3     a log is swapped in before it is all there
oneack         R4     one replica is enough
resume         R6     after a restart an owner goes on
amnesia        R7     a disk that lost everything votes as before
forgiven       R7     a disk that lost something after a failed fsync votes again when its process is started anew
neverclosed    R8     entries are appended after a closing entry
earlyinstall   R8     the next generation begins before the closing entry is committed
=============  =====  ============================================================================================
"""

from __future__ import annotations

from msgspec import structs

from durable.cluster.replication.disk_rows import Loaded, encode_row, state_key
from durable.cluster.replication.replica import Replica
from durable.sim.experiments import broken_replicas
from support.replica_world import Disk, Node, P, ReplicaWorld, WatchedReplica, WatchedReplication


def watched(broken: type[Replica]) -> type[WatchedReplica]:
    return type(broken.__name__, (WatchedReplica, broken), {"__slots__": ()})


BROKEN: dict[str, type[WatchedReplica]] = {
    "zombie": watched(broken_replicas.FollowsAnybody),
    "longest": watched(broken_replicas.LongestWins),
    "norecover": watched(broken_replicas.KeepsOwnLog),
    "oneack": watched(broken_replicas.CommitsAlone),
    "nosync": watched(broken_replicas.AppendsToAnyLog),
    "piece": watched(broken_replicas.AdoptsByPieces),
    "neverclosed": watched(broken_replicas.NeverCloses),
    "earlyinstall": watched(broken_replicas.MovesEarly),
}


class ForgetfulWorld(ReplicaWorld):
    """Promises are kept in memory only."""

    def stop(self, node: Node) -> None:
        super().stop(node)
        state = Loaded(node.disk.safe.items()).states.get(P)
        if state is not None:
            row = encode_row(structs.replace(state, promised=state.log_epoch))
            node.disk.safe[state_key(P)] = node.disk.rows[state_key(P)] = row
        self.invariants.promised.pop(node.name, None)


class AmnesiacWorld(ReplicaWorld):
    """Now and then a disk wakes up as it was at the beginning, under its old id."""

    def restart(self, node: Node) -> None:
        if self.random.random() < 0.15:
            node.disk.safe = dict(self.first_rows[node.name])
            node.disk.rows = dict(node.disk.safe)
            self.invariants.promised.pop(node.name, None)
        super().restart(node)


class ForgivingWorld(ReplicaWorld):
    """A disk that lost something keeps its id."""

    def rename(self, disk: Disk) -> None:
        pass


class ResumingWorld(ReplicaWorld):
    """An owner goes on after a restart with the epoch that it led."""

    def start(self, node: Node) -> None:
        super().start(node)
        if node.core is not None and P in node.core.replicas:
            broken_replicas.resume_epoch(node.core.replicas[P])


def world_class(mutation: str) -> type[ReplicaWorld]:
    """The world in which that rule does not hold."""
    worlds = {"forgetpromise": ForgetfulWorld, "amnesia": AmnesiacWorld, "resume": ResumingWorld, "forgiven": ForgivingWorld}
    if mutation in worlds:
        return worlds[mutation]
    if mutation not in BROKEN:
        return ReplicaWorld
    core_class = type(f"{mutation}-core", (WatchedReplication,), {"replica_class": BROKEN[mutation]})
    return type(f"{mutation}-world", (ReplicaWorld,), {"core_class": core_class})
