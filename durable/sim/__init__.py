"""Deterministic simulation: virtual time, a network that drops and delays, processes that pause and die, disks that forget.

Read in this order:

1. `network` (what can happen to a packet), `event_queue` (what happens next), `process_timers` and `loop` (an event loop on virtual
   time);
2. `disk`, `process`, `sockets`, `connections`, `shared_folder` (a machine and its processes' ports), `world` (whole nodes on them);
3. `records` and `membership_monitor` (the trace), `invariants`, `faults` (fault injection), `__main__` (playing many seeds).

Two packages build on these: `trials` gives whole clusters their workloads and invariants, and `experiments` makes measurements and
transcripts. Nothing else imports any of this; `durable.testing` shares only `durable.timeless`.
"""
