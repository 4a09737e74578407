"""Executions from their submit to their deletion.

In reading order: `submits`, `store_requirements` (what this store cannot run), `creation`, `deadlines`, `end_warnings` (what the
code has let pass), `manual_retry` with `retry_of_parents`, `time_index` (the latest), `search_index` (by workflow, status and
label), `purging`.
"""
