"""Trials of the simulated cluster: its workloads, its clients, and the laws (invariants) that it must obey.

Read in this order: `journals` and `logs` (the guarantees of replication), `workloads` (what runs), `linearizable` (the
checker), `story` (the model of what clients may be told), `clients` (who asks, and checks the answers), `runs` (one seed,
from start to verdict).

`python -m durable.sim` plays many of them.
"""
