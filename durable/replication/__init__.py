"""Chapter 6: who may commit. One log per partition, replicated to a majority by a pure state machine.

The protocol is Viewstamped Replication on durable state. If you know Raft, you know most of it under other names:

===========================  ==============================================================================
here                         in Raft
===========================  ==============================================================================
partition, replica set       a Raft group, and its servers
owner                        leader; it is *in office* once the log that it inherited is committed
replica, copy                one server's log and state machine
epoch                        a term, paired with the name of its candidate
PreVote, Prepare, Promise    pre-vote, RequestVote, a granted vote
Append, Ack                  AppendEntries and its reply
Digest                       the heartbeat, one for all the groups that a node leads
Fetch, Piece, SnapshotPiece  catching up and InstallSnapshot, both driven by the follower
Confirm                      ReadIndex
HandOver                     leadership transfer (TimeoutNow)
generation, seal             a group's configuration, and the entry that replaces it
roster                       the configuration of the whole cluster, itself kept in a replicated log
===========================  ==============================================================================

There are two main differences. A candidate with a stale log can win, and then fetches the best log among its voters. And
entries carry no term: a follower adopts the new owner's log as a whole before it accepts any of its entries.

The messages, the disk format and the effects are in `durable.copies`. Read this package in the following order:

1. `replica` (one replica's state, and the safety rules) and `home` (what a node's replicas share).
2. The roles: `following`, `transfer` (fetching a log), `election`, `owner`.
3. Messages that cover many partitions: `digests` (heartbeats), `quiet` (keeping them small), `reads`.
4. Reconfiguration: `moving`, `roster`, `birth`, `rosterlog`, `voters`. For operators: `roles`, `progress`.
5. `replication`, which puts it all together in the class that a shell drives.
"""

from durable.copies.messages import ZERO, Epoch, Message, Roster, decode, encode
from durable.copies.rows import PREFIX, ROSTER, applied_index
from durable.copies.tuning import ReplicationTuning
from durable.replication.replication import ReplicaStatus, Replication

__all__ = [
    "PREFIX",
    "ROSTER",
    "ZERO",
    "Epoch",
    "Message",
    "ReplicaStatus",
    "Replication",
    "ReplicationTuning",
    "Roster",
    "applied_index",
    "decode",
    "encode",
]
