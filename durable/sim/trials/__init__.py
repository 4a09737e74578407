"""Trials of the simulated cluster: its workloads, its clients, and the invariants that it must keep.

Read in this order: `journal_invariants` and `log_invariants` (the guarantees of replication), `workloads` (what runs),
`linearizable` (the checker), `client_history` (the model of what clients may be told), `clients` (who asks, and checks the
answers), `dashboard` (a client that only reads), `limit_invariants` (workflows with limits, and their invariants), `seed_runner`
(one seed, from start to verdict).

`python -m durable.sim` plays many of them.
"""
