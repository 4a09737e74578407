"""Any number of processes on one machine use a folder, and one of them runs its workflows.

The process that has the folder's lock is the *host*. The others are *guests*: they send it the requests that the nodes of a cluster
use. When the host ends, a guest takes the folder over.

Read in this order: `host_choice` (which process should host), `process_identity` (how a process describes itself), `role` (how it
changes its role), `guest` and `host` (the two ends of a link), `rendezvous` (the real `durable.ports.Rendezvous`;
`durable.sim.shared_folder` is the simulated one).
"""
