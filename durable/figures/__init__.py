"""Simulated runs for measurements, figures and transcripts. (`durable.sim` checks runs against invariants.)

1. `swarm` (bare membership cores by the thousand), `measures` (what they do, against the papers' figures);
2. `transcript` (a run written down, as a test and as a figure at once), `replicas` and `replicascript` (the same for copies of a
   partition, each run by a `station`).

**Why a separate package.** These runs answer different questions, and strip the nodes down to make the answers affordable.
Nothing else in `durable` imports this package.
"""
