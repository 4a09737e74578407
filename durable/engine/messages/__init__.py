"""Envelopes between executions, and the requests that travel as envelopes.

In reading order: `delivery`, `message_acceptance` (repeats and misfits), `remote_delivery` (to other nodes), `other_executions`
(awaiting and cancelling them), `unstarted_children`, `failed_rollbacks`, `failure_log`, `cancellation` (without the code),
`id_reuse` (a message that goes with a submit), `schedule_sync`.
"""
