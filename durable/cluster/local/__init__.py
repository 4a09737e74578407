"""A cluster that you can break: real processes on this machine, for notebooks and tests.

Read in this order: `local_cluster` (what you do to it), `observations` (what its nodes say they see), `parent` and `child` (the two
ends of the pipe to each node), `app_loader` (the code that they run), `notebook_cells` (when a cell runs again),
`faulty_transport` (a network that can be cut off), `printing` (what their code prints), `trace_events` and `tracer` (what they
report for a film or a panel).
"""
