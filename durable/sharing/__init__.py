"""Chapter 3: any number of processes on one machine use a folder, and one of them runs its workflows.

The process that has the folder's lock is the *host*. The others are *guests*: they send it the requests that the nodes of a cluster
use. When the host ends, a guest takes the folder over.

Read in this order: `succession` (which process should host), `program` (how a process describes itself), `seat` (how it
changes its role), `guest` and `folderhost` (the two ends of a link), `place` (the real `durable.ports.Place`;
`durable.sim.places` is the simulated one).
"""
