"""Deterministic simulation: virtual time, a network that drops and delays, processes that pause and die, disks that forget.

Read in this order:

1. `network` (what can happen to a packet), `eventqueue` (what happens next), `agenda` and `loop` (an event loop on virtual time);
2. `disk`, `process`, `sockets`, `links`, `places` (a machine and its processes' ports), `world` (whole nodes on them);
3. `records` and `beliefs` (the trace), `checks` (the invariants), `faults` (fault injection), `__main__` (playing many seeds).

The workloads for whole clusters, and their invariants, are in `durable.trials`.

Production code never imports this package. `durable.testing` shares its loop, and `durable.figures` builds on it.
"""
