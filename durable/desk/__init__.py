"""Chapter 3: the requests about executions. A *face* is the public API that makes them, and a *desk* answers them.

In reading order: `requests` (the questions, as plain data), `desk` (where they are answered), `face` (the same with Python
values: submit, list, export), `arguments` (its checks), `listing` (its lists), `handle` (one execution, seen from outside),
`feeds` (its progress), `blocking` (for callers that are not async). On one node, the answers come from
`durable.runtime.localdesk`.
"""
