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
4. Reconfiguration: `moving`, `roster`, `birth`, `rosterlog`, `voters`. For operators: `roles`, `lag`.
5. `replication`, which puts it all together in the class that a shell drives.

**The life of an append**, on three nodes.
These are the main stops, in the order in which a real run first reaches them. Helpers and repeat visits are left out.
``python tests/tour.py`` traces that run and writes this list::

    cluster/replicated.py       owner ReplicatedLog.append       The shell takes a batch, and returns a future.
    replication/replication.py  owner Replication.append         The core checks that it owns the partition.
    replication/owner.py        owner Owner.append               Encodes the batch as the next entry.
    replication/replica.py      owner Replica.extend             Adds it to the log, and asks for a write.
    replication/owner.py        owner Owner.flush                At the end of the turn, makes an Append for the followers.
    cluster/replicated.py       owner ReplicatedLog._carry_out   Writes, sends, and only then starts the fsync.
    replication/owner.py        owner Owner.own_durable          After the fsync, the owner's own copy counts.
    cluster/replicated.py       follower ReplicatedLog.receive   Decodes the frame for the core.
    replication/following.py    follower on_append               Checks the epoch, and that the entry leaves no gap.
    replication/replica.py      follower Replica.extend          Adds it to the log, and asks for a write.
    replication/replica.py      follower Replica.flush           Makes an Ack, which has to wait for the disk.
    cluster/replicated.py       follower ReplicatedLog._on_disk  After the fsync, sends the Ack.
    replication/owner.py        owner Owner.on_ack               Notes the second copy of three: a majority.
    replication/replica.py      owner Replica.apply              Turns the committed entry into rows that can be read.
    cluster/replicated.py       owner ReplicatedLog._committed   Completes the future.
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
