"""Limits on calls and on executions. Apart from `node_limits`, a node loads these modules only when it needs them.

Read `node_limits` (the way in), `limiter` (the pure core), `of_calls` and `of_workflows`. For limits that are kept in the store,
read `tickets` (the protocol), `owner` (the node that keeps a limit) and `requester` (the node that wants a place in it). For
operators, `report` sums up the queues, and `stalls` warns of one that is stuck.
"""
