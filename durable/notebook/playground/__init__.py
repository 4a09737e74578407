"""Processes that a notebook can start and kill. `durable.notebook` exports the public names.

Read in this order: `worker` (one to kill), `breakpoints` (how it stops at an exact step), `dead_ends` (when that step cannot
come), `http_service` (a server for it to call), `child_process` (the pipe to both), `temp_folders`, and `cluster_gates`
(where a function of a `LocalCluster` waits).
"""
