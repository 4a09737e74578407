"""Simulated runs for measurements, figures and transcripts. (`durable.sim.trials` checks runs against invariants.)

1. `swim_at_scale` (bare membership cores by the thousand), `swim_measurements` (what they do, against the papers' figures);
2. `swim_transcripts` (a run written down, as a test and as a figure at once), `replicas` and `replica_transcripts` (the same for
   replicas of a partition, each run by a `replica_shell`);
3. `broken_replicas` (replicas that each break one rule, for the tests and the book).

**Why a separate package.** These runs answer different questions, and strip the nodes down to make the answers affordable.
Nothing else in `durable` imports this package.
"""
