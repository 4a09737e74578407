"""Chapter 6: what the replicas of a partition send to each other, keep on disk, and ask of their shell.

Read in this order: `messages` (the wire format), `sizes` (size limits), `rows` (the disk format), `tail` (one replica's
entries in memory), `lines` (what two nodes already agree on), `tuning` (the settings), `effects` (the shell's
instructions).

The protocol itself is in `durable.replication`, which also gives Raft's words for ours.
"""
